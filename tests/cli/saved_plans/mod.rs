//! Saved plans: they run once, exactly as reviewed, or are refused with a list of differences.

mod drift;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use runbook_model::saved_plan::SavedPlan;
use runbook_plan::{read_plan_file, write_plan_file};

use crate::support::{CommandOutput, Sandbox, remove_receipts};

const RUNBOOK: &str = "\
runbook NAME {
  about \"Writes a note.\"
  edition 1

  param dir:  path \"where the notes are\"
  param note: string = \"one\" \"what they say\"

  target hosts = group(web)

  step \"Write\" on hosts parallel {
    template \"note.j2\" to \"{dir}/{host.name}.txt\" mode 0640
    upload \"{dir}/payload\" to \"{dir}/{host.name}.bin\"
  }
}
";

const HOSTS: &str = "[web]\nh1\nh2\n\n[web:vars]\nansible_connection=local\n";

/// A sandbox with a runbook, a template and a file to upload. The runbook's name is unique, as in
/// `Fixture`.
struct PlanFixture {
    sandbox: Sandbox,
    name: String,
}

impl Drop for PlanFixture {
    fn drop(&mut self) {
        remove_receipts(&self.name);
    }
}

impl PlanFixture {
    fn with_runbook(runbook: &str) -> Self {
        let sandbox = Sandbox::new();
        let name = sandbox.unique_name("review");
        sandbox.write("own.etcdrb", runbook.replace("NAME", &name).as_bytes());
        sandbox.write("web.inv", HOSTS.as_bytes());
        sandbox.write("payload", b"first");
        fs::create_dir(sandbox.path().join("templates")).unwrap();
        sandbox.write("templates/note.j2", b"{{ note }}\n");
        sandbox.write("h1.txt", b"# Written by runbook: zero\n");
        Self { sandbox, name }
    }

    fn new() -> Self {
        Self::with_runbook(RUNBOOK)
    }

    /// Saves `a.plan`.
    fn saved(self) -> Self {
        let output = self.save("a.plan", &[]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
        self
    }

    fn save(&self, file: &str, more: &[&str]) -> CommandOutput {
        let words = ["plan", "own.etcdrb", "-i", "web.inv", "-e", "dir=.", "-o", file];
        self.sandbox.runbook(&[&words, more].concat())
    }

    fn exec(&self, more: &[&str]) -> CommandOutput {
        self.sandbox.runbook(&[&["exec", "a.plan"], more].concat())
    }

    fn plan_text(&self) -> String {
        fs::read_to_string(self.sandbox.path().join("a.plan")).unwrap()
    }

    fn digest(&self) -> String {
        read_plan_file(&self.plan_text()).unwrap().digest
    }

    /// Changes the plan, and updates its digest.
    fn edit_plan(&self, change: impl FnOnce(&mut SavedPlan)) {
        let mut saved = read_plan_file(&self.plan_text()).unwrap().saved;
        change(&mut saved);
        let (text, _) = write_plan_file(&saved).unwrap();
        self.sandbox.write("a.plan", text.as_bytes());
    }

    /// Asserts that the plan is refused as stale with these messages, and that nothing is written.
    #[track_caller]
    fn assert_stale(&self, messages: &[&str]) {
        let mut before = self.sandbox.tree();
        let output = self.exec(&["--yes"]);
        output.assert_stderr(8, messages);
        let mut after = self.sandbox.tree();
        // Control sockets of ssh connections may come and go.
        for tree in [&mut before, &mut after] {
            tree.retain(|path, _| !path.contains("/runbook-"));
        }
        assert_eq!(after, before, "something was written");
    }
}

#[test]
fn runs_a_saved_plan_once() {
    let fixture = PlanFixture::new();
    let output = fixture.save("a.plan", &[]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    let digest = fixture.digest();
    let command = format!("runbook exec a.plan --digest {digest}");
    assert!(output.stderr.contains(&command), "{}", output.stderr);
    assert!(output.stdout.contains("h2.txt"), "the plan is shown: {}", output.stdout);
    let meta = fs::metadata(fixture.sandbox.path().join("a.plan")).unwrap();
    assert_eq!(meta.permissions().mode() & 0o777, 0o600);

    // A dry run doesn't use it up.
    let dry_run = fixture.exec(&["-C"]);
    assert!(dry_run.code == 0 && dry_run.stdout.contains("h2.txt"), "{}", dry_run.stderr);
    let done = fixture.exec(&["--digest", &digest]);
    assert_eq!(done.code, 0, "{}{}", done.stdout, done.stderr);
    let note = fs::read_to_string(fixture.sandbox.path().join("h2.txt")).unwrap();
    assert_eq!(note, "one\n");
    // The journal has the plan's digest, and the reviewed run ID.
    let run = read_plan_file(&fixture.plan_text()).unwrap().saved.plan.run;
    let shown = fixture.sandbox.runbook(&["show", "last"]);
    assert!(shown.stdout.contains(&digest), "{}", shown.stdout);
    assert!(shown.stdout.contains(&run), "{}", shown.stdout);
    fixture.assert_stale(&["already used", &run, "runbook show", "a plan can run only once"]);
}

/// Whoever approves the page in a ticket also approves the file.
#[test]
fn pages_of_a_saved_plan_include_its_digest() {
    let fixture = PlanFixture::new();
    for format in ["markdown", "html"] {
        let output = fixture.save("a.plan", &["--format", format]);
        let command = format!("runbook exec a.plan --digest {}", fixture.digest());
        assert_eq!(output.code, 0, "{}", output.stderr);
        assert!(output.stdout.contains(&command), "{}", output.stdout);
        assert!(output.stderr.contains(&command), "{}", output.stderr);
    }
}

#[test]
fn refuses_a_plan_that_another_machine_has_used() {
    // The effects of this program are unknown, so no drift shows that it ran.
    let fixture = PlanFixture::with_runbook(
        "runbook NAME {\n  about \"Counts.\"\n  edition 1\n  param dir: path \"where\"\n  target hosts = group(web)\n  \
         step \"Count\" on hosts rolling 1 {\n    shell \"echo x >> {dir}/count\"\n  }\n}\n",
    )
    .saved();
    let done = fixture.exec(&["--yes"]);
    assert_eq!(done.code, 0, "{}", done.stderr);
    let count = || fs::read_to_string(fixture.sandbox.path().join("count")).unwrap();
    assert_eq!(count(), "x\nx\n");
    // On the other machine, the plan isn't marked as used and has no journal.
    let path = fixture.sandbox.path();
    fs::rename(path.join("state"), path.join("elsewhere")).unwrap();
    let output = fixture.exec(&["--yes"]);
    output.assert_stderr(8, &["already used", "h1, h2", "another machine"]);
    assert_eq!(count(), "x\nx\n");
}

#[test]
fn runs_from_any_directory() {
    let fixture = PlanFixture::new().saved();
    let away = fixture.sandbox.path().join("away");
    fs::create_dir(&away).unwrap();
    let output = fixture.sandbox.runbook_in("away", &["exec", "../a.plan"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(fixture.sandbox.path().join("h2.txt").exists());
}

#[test]
fn refuses_a_plan_that_was_not_approved() {
    let fixture = PlanFixture::new().saved();
    let wrong = "0".repeat(64);
    fixture.exec(&["--digest", &wrong]).assert_stderr(8, &[&wrong, &fixture.digest()]);
    let text = fixture.plan_text();
    fixture.sandbox.write("a.plan", text.replace("0640", "0666").replace("416", "438").as_bytes());
    fixture.exec(&[]).assert_stderr(8, &["edited or damaged", "have it approved"]);
    // Formatting doesn't matter.
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    fixture.sandbox.write("a.plan", json.to_string().as_bytes());
    assert_eq!(fixture.exec(&["-C"]).code, 0);
    // Truncated files and other JSON aren't plans.
    fixture.sandbox.write("a.plan", &text.as_bytes()[..text.len() / 2]);
    fixture.exec(&[]).assert_stderr(10, &["it isn't a plan file"]);
    fixture.sandbox.write("a.plan", b"{}");
    fixture.exec(&[]).assert_stderr(10, &["it isn't a plan file"]);
    let mut newer: serde_json::Value = serde_json::from_str(&text).unwrap();
    newer["version"] = 99.into();
    fixture.sandbox.write("a.plan", newer.to_string().as_bytes());
    fixture.exec(&[]).assert_stderr(10, &["format is 99"]);
}

#[test]
fn runs_another_versions_plan_only_if_the_changes_are_the_same() {
    let of_other_version = || {
        let fixture = PlanFixture::new().saved();
        fixture.edit_plan(|saved| "0.0.1".clone_into(&mut saved.plan.tool));
        fixture
    };
    let same = ["made by runbook 0.0.1", "makes the same changes"];
    of_other_version().exec(&[]).assert_stderr(0, &same);
    let fixture = of_other_version();
    fixture.sandbox.write("h1.txt", b"edited since");
    fixture.assert_stale(&["made by runbook 0.0.1"]);
}

#[test]
fn refuses_expired_plans() {
    let fixture = PlanFixture::new().saved();
    fixture.edit_plan(|saved| saved.expires_s = saved.made_s);
    fixture.assert_stale(&["expired at", "make a new one"]);
    let fixture = PlanFixture::new();
    fixture.save("a.plan", &["--valid-for", "soon"]).assert_stderr(64, &["--valid-for soon"]);
    assert_eq!(fixture.save("a.plan", &["--valid-for", "2d"]).code, 0);
    let saved = read_plan_file(&fixture.plan_text()).unwrap().saved;
    assert_eq!(saved.expires_s - saved.made_s, 2 * 86_400);
}

#[test]
fn overwrites_only_plan_files() {
    let fixture = PlanFixture::new();
    for name in ["own.etcdrb", "templates", "nowhere/a.plan"] {
        let before = fs::read(fixture.sandbox.path().join(name)).unwrap_or_default();
        fixture.save(name, &[]).assert_stderr(10, &["cannot write", name]);
        let after = fs::read(fixture.sandbox.path().join(name)).unwrap_or_default();
        assert_eq!(after, before);
    }
    assert!(!fixture.sandbox.tree().keys().any(|path| path.ends_with(".part")));
}

#[test]
fn never_stores_secrets() {
    const CANARY: &str = "canary-77e1";
    // No host runs the step that uses the secret.
    let text = RUNBOOK
        .replace("  param note", "  param password: secret \"of the notes\"\n  param note")
        .replace("\n  step", "\n  target nobody = group(ungrouped) expect any\n  step")
        .replace("  }\n}\n", "  }\n  step \"Lock\" on nobody {\n    template \"lock.j2\" to \"/srv/lock\" mode 0600\n  }\n}\n");
    let fixture = PlanFixture::with_runbook(&text);
    fixture.sandbox.write("templates/lock.j2", b"{{ password }}\n");
    let secret = format!("password={CANARY}");
    let output = fixture.save("a.plan", &["-e", &secret]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stderr.contains("-e password=SECRET"), "{}", output.stderr);
    assert!(!fixture.plan_text().contains(CANARY));
    fixture.exec(&[]).assert_stderr(10, &["needs the secret `password`", "-e password=SECRET"]);
    assert_eq!(fixture.exec(&["-C", "-e", &secret]).code, 0);
    fixture
        .exec(&["-e", &secret, "-e", "note=x"])
        .assert_stderr(64, &["includes its own parameters"]);
    let done = fixture.exec(&["-e", &secret]);
    assert_eq!(done.code, 0, "{}", done.stderr);
    for (path, bytes) in fixture.sandbox.tree() {
        assert!(!String::from_utf8_lossy(&bytes).contains(CANARY), "{path}");
    }
}

#[test]
fn refuses_arguments_that_the_plan_includes() {
    let fixture = PlanFixture::new().saved();
    for (words, message) in [
        (&["-l", "h1"][..], "--limit"),
        (&["-e", "note=x"], "parameters"),
        (&["--override", "x", "--reason", "y"], "--override"),
    ] {
        fixture.exec(words).assert_stderr(64, &["includes its own", message]);
    }
    let sandbox = &fixture.sandbox;
    sandbox
        .runbook(&["exec", "own.etcdrb", "-i", "web.inv", "--digest", "x"])
        .assert_stderr(64, &["isn't a saved plan"]);
    sandbox
        .runbook(&["plan", "a.plan", "-i", "web.inv"])
        .assert_stderr(64, &["is a saved plan, not a runbook"]);
    assert_eq!(sandbox.runbook(&["plan"]).code, 64);
}

#[test]
fn compares_two_plans() {
    let fixture = PlanFixture::new().saved();
    let diff = |second: &str| fixture.sandbox.runbook(&["plan", "diff", "a.plan", second]);
    assert_eq!(fixture.save("b.plan", &[]).code, 0);
    let same = diff("b.plan");
    assert_eq!(same.code, 0, "{}{}", same.stdout, same.stderr);

    fixture.sandbox.write(
        "own.etcdrb",
        RUNBOOK.replace("NAME", &fixture.name).replace("0640", "0600").as_bytes(),
    );
    assert_eq!(fixture.save("b.plan", &["-e", "note=two", "-l", "h1"]).code, 0);
    let other = diff("b.plan");
    assert_eq!(other.code, 20, "{}", other.stderr);
    for words in [
        "parameter note: value one -> two",
        "limit: (none) -> h1",
        "works on h1, h2 -> h1",
        "access mode 0640 -> 0600",
        "h1.txt: content ",
        "h2.txt: changes -> (none)",
        "own.etcdrb: sha256",
        "-    template \"note.j2\" to \"{dir}/{host.name}.txt\" mode 0640",
    ] {
        assert!(other.stdout.contains(words), "`{words}` is not in:\n{}", other.stdout);
    }
    assert_eq!(diff("nothing.plan").code, 10);
}

/// Apart from the times and the run ID.
#[test]
fn same_inputs_give_the_same_file() {
    let fixture = PlanFixture::new();
    let text = |file: &str| {
        assert_eq!(fixture.save(file, &[]).code, 0);
        let text = fs::read_to_string(fixture.sandbox.path().join(file)).unwrap();
        let mut saved = read_plan_file(&text).unwrap().saved;
        (saved.made_s, saved.expires_s) = (0, 0);
        let run = saved.plan.run.clone();
        write_plan_file(&saved).unwrap().0.replace(&run, "RUN")
    };
    let without_digest = |text: String| {
        let lines = text.lines().filter(|line| !line.starts_with("  \"sha256\""));
        lines.collect::<Vec<_>>().join("\n")
    };
    assert_eq!(without_digest(text("a.plan")), without_digest(text("b.plan")));
}

#[runbook_test::needs(server)]
#[test]
fn accepts_the_stricter_guards_of_release_0_5() {
    use runbook_model::guard::Guard;
    use runbook_model::plan::{PlanItem, PlannedGuard};

    let cluster = crate::local_cluster::LocalCluster::new(4, 3);
    for job in [
        "replace -i 3.inv -e member=etcd3",
        "scale-up -i 4.inv",
        "scale-down -i 3.inv -e member=etcd3",
    ] {
        let words = format!("plan {job} -o a.plan");
        cluster.succeeds(&words.split(' ').collect::<Vec<_>>());
        let text = fs::read_to_string(cluster.sandbox.path().join("a.plan")).unwrap();
        let mut saved = read_plan_file(&text).unwrap().saved;

        // That release required these two guards, and a join ended with a wait for one version.
        let plan = &mut saved.plan;
        "0.5.0".clone_into(&mut plan.tool);
        for planned in &mut plan.requires {
            let is_version = matches!(planned.guard, Guard::SameVersion { .. });
            if is_version || matches!(planned.guard, Guard::ClocksAgree { .. }) {
                planned.warn_only = false;
            }
            if is_version {
                plan.items.push(PlanItem::Ensure(Box::new(PlannedGuard {
                    guard: Guard::SameVersion { members: plan.members.keys().cloned().collect() },
                    within_ms: Some(60_000),
                    ..planned.clone()
                })));
            }
        }
        cluster.sandbox.write("a.plan", write_plan_file(&saved).unwrap().0.as_bytes());
        let output = cluster.sandbox.runbook(&["exec", "a.plan", "--dry-run"]);
        output.assert_stderr(0, &["makes the same changes"]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_replacement_that_removes_first_is_stale() {
    use runbook_model::plan::PlanItem;

    let cluster = crate::local_cluster::LocalCluster::new(3, 3);
    let plan = "plan replace -i 3.inv -e member=etcd3 -o a.plan";
    cluster.succeeds(&plan.split(' ').collect::<Vec<_>>());
    let text = fs::read_to_string(cluster.sandbox.path().join("a.plan")).unwrap();
    let mut saved = read_plan_file(&text).unwrap().saved;

    // Release 0.6 had the point of no return and the removal right before the move.
    let items = &mut saved.plan.items;
    let place = |title: &str| {
        let has_title =
            |item: &PlanItem| matches!(item, PlanItem::Step(step) if step.title == title);
        items.iter().position(has_title).unwrap()
    };
    let moves = place("Move its data away");
    let removes = place("Remove it");
    items[moves..=removes].rotate_right(2);
    let steps = items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step),
        _ => None,
    });
    for (number, step) in (1..).zip(steps) {
        step.number = number;
    }
    "0.6.0".clone_into(&mut saved.plan.tool);
    cluster.sandbox.write("a.plan", write_plan_file(&saved).unwrap().0.as_bytes());

    let output = cluster.sandbox.runbook(&["exec", "a.plan", "--yes"]);
    output.assert_stderr(8, &["0.6.0", "the plan is stale"]);
    assert_eq!(cluster.voters().len(), 3);
}
