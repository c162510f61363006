//! Runs the README's commands, and checks that the output in the guides is what the commands print.
//!
//! A block of output follows `<!-- output: NAME -->`. `.tools/update-docs` records all of them again.

use std::fs;
use std::process::Command;

use crate::documents::read;
use crate::guides::run;
use crate::local_cluster::LocalCluster;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

struct Recorder {
    cluster: LocalCluster,
    variables: String,
}

impl Recorder {
    fn deploy() -> Self {
        // The etcd of the other tests has known faults, which plans warn about.
        let mut versions = Command::new(format!("{ROOT}/tests/lab/etcd-versions"));
        let found = versions.args(["path", "3.5.36"]).output().unwrap();
        assert!(found.status.success(), "{found:?}");
        let variables =
            format!("etcd_bin_dir={}/bin\n", String::from_utf8_lossy(&found.stdout).trim());
        let cluster = LocalCluster::prepare(3, &variables);
        cluster.write_inventory("prod.inv", &[1, 2, 3], &variables);
        cluster.succeeds(&["exec", "deploy", "-i", "prod.inv"]);
        for key in ["a", "b", "c"] {
            cluster.etcdctl(&["put", key, "value"]);
        }
        // A read through all members, so that each has the writes.
        cluster.etcdctl(&["endpoint", "health", "--cluster"]);
        cluster.succeeds(&["exec", "backup", "-i", "prod.inv"]);
        Self { cluster, variables }
    }

    /// The output of a line of shell, with the manual's names for the cluster and its directory.
    fn output(&self, line: &str, code: i32) -> String {
        let (ended, text) = run(&self.cluster.sandbox, line);
        assert_eq!(ended, code, "{line}: {text}");
        text.replace(self.cluster.sandbox.path().to_str().unwrap(), "/srv")
            .replace(&self.cluster.name(), "prod")
    }
}

/// From the line that contains `first` to the line before the one that contains `next`.
fn excerpt(text: &str, first: &str, next: Option<&str>) -> String {
    let lines = text.lines().skip_while(|line| !line.contains(first));
    let lines = lines.take_while(|line| next.is_none_or(|next| !line.contains(next)));
    let lines = Vec::from_iter(lines);
    assert!(!lines.is_empty(), "`{first}` is not in: {text}");
    lines.join("\n")
}

/// The words that are the same in every run: no times, revisions, ports, IDs or digests.
fn stable_words(text: &str) -> Vec<&str> {
    let is_separator = |c: char| c.is_whitespace() || "(),`".contains(c);
    let words = Vec::from_iter(text.split(is_separator).filter(|word| !word.is_empty()));
    let is_unit = |word: &str| ["s", "d", "second", "seconds", "minutes"].contains(&word);
    let varies = |at: usize| {
        let word = words[at];
        let is_id = word.len() > 11 && word.chars().all(|c| c.is_ascii_hexdigit() || c == '.');
        let is_long_number = word.len() > 4 && word.starts_with(|c: char| c.is_ascii_digit());
        let has_unit = words.get(at + 1).is_some_and(|next| is_unit(next));
        let is_revision = at > 0 && words[at - 1] == "revision";
        is_id || is_long_number || has_unit || is_unit(word) || is_revision
    };
    (0..words.len()).filter(|at| !varies(*at)).map(|at| words[at]).collect()
}

#[track_caller]
pub fn assert_shown(path: &str, name: &str, output: &str) {
    let page = read(path);
    let start = format!("<!-- output: {name} -->\n\n```text\n");
    let (before, rest) = page.split_once(&start).unwrap();
    let (shown, after) = rest.split_once("```").unwrap();
    if std::env::var_os("UPDATE").is_some() {
        let page = format!("{before}{start}{}\n```{after}", output.trim_end());
        return fs::write(format!("{ROOT}/{path}"), page).unwrap();
    }
    assert!(
        stable_words(shown) == stable_words(output),
        "`{name}` in {path} is out of date: run .tools/update-docs. The output is now:\n{output}"
    );
}

#[runbook_test::needs(server)]
#[test]
fn the_manual_shows_real_output() {
    let recorder = Recorder::deploy();
    let rehearsal = recorder.output("runbook rehearse restore.etcdrb -i prod.inv -q", 0);
    assert_shown("docs/guides/rehearse.md", "times", &excerpt(&rehearsal, "PHASE", None));
    review(&recorder);
}

/// The content of a page's first code block in this language.
fn first_block(path: &str, language: &str) -> String {
    let page = read(path);
    let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0.to_owned()
}

/// The lab's scenario `guides` deploys that guide's inventory on blank hosts.
#[test]
fn the_readme_has_the_inventory_of_the_guide_to_deploying() {
    assert_eq!(first_block("README.md", "ini"), first_block("docs/guides/deploy.md", "ini"));
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the README"))]
#[test]
fn the_commands_of_the_readme_work() {
    let cluster = LocalCluster::prepare(4, "");
    cluster.write_inventory("prod.inv", &[1, 2, 3], "");
    let runbook = first_block("README.md", "etcdrb");
    cluster.sandbox.write("my-own.etcdrb", runbook.as_bytes());

    let page = read("README.md");
    let lines = page.lines().filter(|line| line.starts_with("    runbook "));
    let lines: Vec<_> = lines.collect();
    assert!(lines.len() > 6, "{lines:?}");
    for line in lines {
        let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
        if comment.contains("added etcd4") {
            cluster.write_inventory("prod.inv", &[1, 2, 3, 4], "");
        }
        if comment.contains("lost quorum") {
            for member in [1, 2, 3] {
                cluster.kill(member);
            }
        }

        // Without a terminal, nobody can answer a confirmation prompt.
        let is_plan = command.contains("runbook plan ");
        let answer = if is_plan { "" } else { " --yes" };
        let (code, output) = run(&cluster.sandbox, &format!("{command}{answer}"));
        assert_eq!(code, 0, "{line}: {output}");

        // As the run has asked for at its end.
        if command.contains("scale-down") {
            cluster.write_inventory("prod.inv", &[1, 2, 3], "");
        }
    }
}

fn review(recorder: &Recorder) {
    const PAGE: &str = "docs/guides/review.md";
    let Recorder { cluster, variables } = recorder;
    for key in ["/orders/1", "/orders/2", "/users/1", "a"] {
        cluster.etcdctl(&["put", key, "later"]);
    }
    let restore =
        "runbook plan restore.etcdrb -i prod.inv --override restore-over-live --reason test";
    let summary = excerpt(&recorder.output(restore, 0), "Does ", None);
    assert_shown(PAGE, "impact", &summary);
    let with_quota = format!("{variables}etcd_quota_bytes=4GiB\n");
    cluster.write_inventory("prod.inv", &[1, 2, 3], &with_quota);
    let plan = "runbook plan set-quota.etcdrb -i prod.inv -o change.plan --format markdown";
    let document = recorder.output(plan, 0);
    assert!(document.contains("## READY"), "{document}");
    let stale = recorder.output("echo '# edited' >>e2/etcd.conf; runbook exec change.plan", 8);
    assert_shown(PAGE, "stale", &stale);
    cluster.write_inventory("prod.inv", &[1, 2, 3], variables);
}
