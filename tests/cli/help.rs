//! `--help`, `explain`, `view`, `check` and `fmt`.

use std::collections::BTreeSet;

use crate::documents::{COMMANDS, help, options};
use crate::support::Sandbox;

#[test]
fn the_main_jobs_fit_on_one_screen() {
    for word in ["--help", "-h"] {
        let output = Sandbox::new().runbook(&[word]);
        assert_eq!(output.code, 0);
        let text = output.stdout;
        for job in "deploy scale-up scale-down replace backup restore status repair new".split(' ')
        {
            assert!(text.contains(&format!("\n  {job}  ")), "{job} isn't in {text}");
        }
        assert!(text.contains("runbook help "), "{text}");
        assert!(text.contains("`runbook restore` is short for"), "{text}");

        // The shell's prompt takes the last line.
        assert!(text.lines().count() < 24, "{text}");
        assert_eq!(text.lines().find(|line| line.chars().count() > 80), None);
    }
}

#[test]
fn without_arguments_shows_the_first_steps() {
    let output = Sandbox::new().runbook(&[]);
    let steps = ["status -i 10.0.0.11,", "adopt 10.0.0.11", "exec backup"];
    output.assert_stderr(64, &steps);
}

/// The groups are written by hand, so they are compared with the generated completions.
#[test]
fn overview_lists_every_command_and_shipped_runbook() {
    let sandbox = Sandbox::new();
    let fish = sandbox.runbook(&["completions", "fish"]).stdout;
    let known: BTreeSet<&str> = fish
        .lines()
        .filter(|line| line.contains("__fish_runbook_needs_command\" -f -a \""))
        .filter_map(|line| line.split("-a \"").nth(1)?.split('"').next())
        .collect();
    assert!(known.len() > 20, "{known:?}");
    let shipped = sandbox.runbook(&["view"]).stdout;
    let shipped = shipped.lines().filter_map(|line| Some(line.split_once(".etcdrb")?.0));
    let complete = sandbox.runbook(&["help"]).stdout;
    for name in shipped.filter(|name| !name.contains('/')).chain(known) {
        assert_eq!(complete.matches(&format!("\n  {name}  ")).count(), 1, "{name}");
    }
}

#[test]
fn the_name_of_every_shipped_runbook_is_a_command() {
    let sandbox = Sandbox::new();
    let shipped = sandbox.runbook(&["view"]).stdout;
    let names = shipped.lines().filter_map(|line| Some(line.split_once(".etcdrb")?.0));
    let names: Vec<_> = names.filter(|name| !name.contains('/')).collect();
    assert!(names.len() > 20, "{names:?}");
    for name in names {
        let file = format!("{name}.etcdrb");
        assert_eq!(help(&sandbox, &[name]), help(&sandbox, &["exec", &file]));
    }
}

#[test]
fn the_short_help_of_exec_fits_on_one_screen() {
    let text = Sandbox::new().runbook(&["exec", "-h"]).stdout;
    assert!(text.lines().count() <= 32, "{text}");
    for option in ["--inventory", "--extra-vars", "--dry-run", "--override"] {
        assert!(options(&text).contains(option), "{option}");
    }
}

#[test]
fn the_long_help_of_exec_groups_all_its_options() {
    let sandbox = Sandbox::new();
    let text = help(&sandbox, &["exec"]);
    assert!(text.lines().count() <= 130, "{text}");
    for (heading, option) in [
        ("Preview options:", "--list-hosts"),
        ("Override options:", "--reason <TEXT>"),
        ("Output options:", "- jsonl: One JSON object"),
        ("StatefulSet options:", "--kubeconfig"),
        ("Fleet options:", "--no-wait"),
    ] {
        let mut sections = text.split("\n\n");
        let section = sections.find(|section| section.starts_with(heading));
        assert!(section.unwrap().contains(option), "{option}: {text}");
    }
}

#[test]
fn rehearse_needs_a_runbook_unless_it_cleans_up() {
    let sandbox = Sandbox::new();
    let text = help(&sandbox, &["rehearse"]);
    assert!(text.contains("rehearse [OPTIONS] <RUNBOOK>"), "{text}");
    sandbox.runbook(&["rehearse", "-i", "missing.inv"]).assert_stderr(64, &["RUNBOOK"]);
    sandbox
        .runbook(&["rehearse", "--clean", "-i", "missing.inv"])
        .assert_stderr(10, &["missing.inv"]);
}

#[test]
fn only_the_short_help_leaves_options_out() {
    let sandbox = Sandbox::new();
    let short = options(&sandbox.runbook(&["plan", "-h"]).stdout);
    assert!(short.contains("--inventory"));
    let complete = help(&sandbox, &["plan"]);
    for (heading, option) in [
        ("Inventory options:", "--vault-password-file"),
        ("Connection options:", "--become-user"),
        ("Fleet options:", "--waves"),
    ] {
        assert!(!short.contains(option), "{option}");
        let (before, _) = complete.split_once(option).unwrap();
        assert_eq!(
            before.lines().rfind(|line| line.starts_with(char::is_uppercase)),
            Some(heading)
        );
    }
}

#[test]
fn other_ways_to_ask_get_the_same_answer() {
    let sandbox = Sandbox::new();
    let answer = |line: &str| {
        let output = sandbox.runbook(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, 0, "{line}: {}", output.stderr);
        output.stdout + &output.stderr
    };
    for (tried, usual) in [
        ("help help", "help"),
        ("help exec", "exec --help"),
        ("help keys list", "keys list --help"),
        ("keys help list", "keys list --help"),
        ("backups help", "backups --help"),
        ("help restore", "exec restore --help"),
        ("exec -h -i local.inv restore", "exec restore --help"),
        ("help exit-codes", "explain exit-codes"),
        ("runs list", "runs"),
        ("backups list -i local.inv --format json", "backups -i local.inv --format json"),
        ("backups list --fleet *.inv", "backups --fleet *.inv"),
    ] {
        assert_eq!(answer(tried), answer(usual), "{tried}");
    }
    sandbox.runbook(&["help", "frobnicate"]).assert_stderr(10, &["`frobnicate`"]);
}

#[test]
fn every_format_option_takes_human_and_table() {
    let sandbox = Sandbox::new();
    for command in COMMANDS {
        if options(&help(&sandbox, command)).contains("--format") {
            for (format, code) in [("human", 0), ("table", 0), ("chair", 64)] {
                let output = sandbox.runbook(&[command, &["--format", format, "--help"]].concat());
                assert_eq!(output.code, code, "{command:?} {format}: {}", output.stderr);
            }
        }
    }
}

#[test]
fn the_help_of_a_runbook_only_offers_overrides_that_apply() {
    let sandbox = Sandbox::new();
    for (runbook, name, is_offered) in [
        ("backup", "replace-files", false),
        ("backup", "without-hash", false),
        ("recover-majority", "without-hash", false),
        ("retire", "discard-data", false),
        ("restore", "without-hash", true),
        ("deploy", "replace-files", true),
    ] {
        assert_eq!(
            help(&sandbox, &["exec", runbook]).contains(name),
            is_offered,
            "{runbook} {name}"
        );
    }
}

#[test]
fn the_help_of_a_runbook_has_its_parameters_and_overrides() {
    let sandbox = Sandbox::new();
    let flat = |words: &[&str]| Vec::from_iter(help(&sandbox, words).split_whitespace()).join(" ");
    for command in ["exec", "plan", "rehearse", "simulate"] {
        let text = flat(&[command, "restore"]);
        for part in [
            "[backup, default: latest]",
            "[sha256, optional]",
            "restore-over-live,",
            "`runbook explain overrides`",
        ] {
            assert!(text.contains(part), "`{part}` is not in: {text}");
        }
    }
    let explained = sandbox.runbook(&["explain", "overrides"]).stdout;
    let explained = explained.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(explained.contains("loses every write made after the snapshot"), "{explained}");
    sandbox.write(
        "own.etcdrb",
        b"runbook own {\nabout \"Mine.\"\nedition 1\nparam n: int \"how many\"\ntarget web = group(web)\nstep \"Make\" on web {\ndirectory \"/srv/{n}\"\n}\n}\n",
    );
    assert!(flat(&["exec", "own.etcdrb"]).contains("n how many [int, required]"));
    sandbox.write("own.etcdrb", b"runbook own {");
    let broken = sandbox.runbook(&["exec", "own.etcdrb", "--help"]);
    broken.assert_stderr(0, &["`runbook check own.etcdrb` says why"]);
    assert_eq!(broken.stdout, help(&sandbox, &["exec"]));
}

#[test]
fn every_shipped_override_says_when_to_use_it() {
    let sandbox = Sandbox::new();
    let shipped = sandbox.runbook(&["view"]).stdout;
    let names = shipped.lines().filter_map(|line| line.split(' ').next());
    let all: String = names.map(|name| help(&sandbox, &["exec", name])).collect();
    assert!(all.contains("too-small"), "{all}");
    let lacking: Vec<_> = all.lines().filter(|l| l.contains(" Overrides")).collect();
    assert!(lacking.is_empty(), "add to `OVERRIDES`: {lacking:#?}");
}

#[test]
fn a_shipped_override_name_on_another_guard_gets_no_advice() {
    let sandbox = Sandbox::new();
    let text = sandbox.runbook(&["view", "restore"]).stdout;
    let text = text.replace("override clock-skew", "override too-small");
    sandbox.write("own.etcdrb", text.as_bytes());
    let text = help(&sandbox, &["exec", "own.etcdrb"]);
    assert!(text.contains("Overrides `clocks-agree`"), "{text}");
}

#[test]
fn shipped_runbooks_are_valid_and_formatted() {
    let sandbox = Sandbox::new();
    std::fs::create_dir(sandbox.path().join("lib")).unwrap();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks");
    let files = std::fs::read_dir(folder).unwrap();
    let names = files.map(|f| f.unwrap().file_name().into_string().unwrap());
    let runbooks = names.filter(|n| n.ends_with(".etcdrb"));
    for name in ["members", "membership", "versions"]
        .map(|name| format!("lib/{name}.etcdrb"))
        .into_iter()
        .chain(runbooks)
    {
        let name = name.as_str();
        let text = sandbox.runbook(&["view", name]);
        assert_eq!(text.code, 0);
        sandbox.write(name, text.stdout.as_bytes());
        assert_eq!(sandbox.runbook(&["check", name]).code, 0, "{name}");
        assert_eq!(sandbox.runbook(&["fmt", "--check", name]).code, 0, "{name}");
    }
}

#[test]
fn fmt_keeps_comments_and_is_idempotent() {
    let sandbox = Sandbox::new();
    sandbox.write("a.etcdrb", b"# why\nrunbook a {\nabout \"x\" # here\n   edition 1\n}\n");
    assert_eq!(sandbox.runbook(&["fmt", "--check", "a.etcdrb"]).code, 10);
    assert_eq!(sandbox.runbook(&["fmt", "a.etcdrb"]).code, 0);
    assert_eq!(sandbox.runbook(&["fmt", "--check", "a.etcdrb"]).code, 0);
    let text = std::fs::read_to_string(sandbox.path().join("a.etcdrb")).unwrap();
    assert!(text.contains("# why") && text.contains("# here"), "{text}");
}

#[test]
fn explains_verbs_guards_and_keywords() {
    let sandbox = Sandbox::new();
    for word in ["restore", "quorum-safe", "snapshot-verified", "service", "import", "procedure"] {
        let output = sandbox.runbook(&["explain", word]);
        assert!(
            output.code == 0 && output.stdout.lines().count() > 2,
            "{word}: {}{}",
            output.stdout,
            output.stderr
        );
    }
    assert!(
        sandbox.runbook(&["explain"]).stdout.contains("Options of a step:\n  parallel, rolling")
    );
    sandbox.runbook(&["explain", "nothing-like-it"]).assert_stderr(10, &["nothing-like-it"]);
}

/// `runbook ... | head` ends quietly.
#[test]
fn ignores_a_closed_pipe() {
    let binary = env!("CARGO_BIN_EXE_runbook");
    let script = format!("{binary} view restore.etcdrb | head -n 1");
    let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
    assert!(output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn backup_and_restore_stand_for_their_runbooks() {
    let sandbox = Sandbox::new();
    for name in ["backup", "restore"] {
        let long = sandbox.runbook(&["exec", &format!("{name}.etcdrb"), "--help"]);
        assert_eq!(sandbox.runbook(&[name, "--help"]).stdout, long.stdout);
    }
    assert_eq!(sandbox.runbook(&["rehearse", "--help"]).stderr, "");
}

#[test]
fn every_override_of_a_command_is_explained() {
    let sandbox = Sandbox::new();
    for command in ["repair", "resume"] {
        let error = sandbox.runbook(&[command, "--override", "x"]).stderr;
        let (_, rest) = error.split_once("possible values: ").unwrap();
        for name in rest.split_once(']').unwrap().0.split(", ") {
            let text = sandbox.runbook(&["explain", name]).stdout;
            assert!(text.starts_with("override "), "{name}: {text}");
        }
    }
}

#[test]
fn an_argument_for_the_runbook_is_answered_with_its_option() {
    let sandbox = Sandbox::new();
    for (line, said) in [
        ("restore --snapshot a.db", "`-e snapshot=VALUE`"),
        ("restore snapshot=hidden", "`-e snapshot=VALUE`"),
        ("plan restore --replace-ca=hidden", "`-e replace_ca=VALUE`"),
        ("restore a.db", "restore.etcdrb are `snapshot`, `revision`"),
        ("restore misspelled=hidden", "`misspelled`: pass"),
        ("exec recover-corrupt prod.inv", "`-i FILE`; "),
        ("backup list", "`list` is a command of `runbook backups`"),
        ("restore --dryrun", "--dry-run"),
    ] {
        let output = sandbox.runbook(&line.split(' ').collect::<Vec<_>>());
        output.assert_stderr(64, &[said]);
        assert!(!output.stderr.contains("hidden"), "{}", output.stderr);
    }
}
