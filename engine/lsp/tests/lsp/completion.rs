use runbook_dsl::catalogue::{GUARDS, VERBS};
use serde_json::json;

use crate::editor::{Editor, list, texts};
use crate::{runbook, step};

fn offered(text: &str) -> Vec<String> {
    let items = Editor::open(text).ask("completion");
    texts(&items, "/label").into_iter().map(str::to_owned).collect()
}

#[test]
fn offers_the_whole_catalogue() {
    let in_step = offered(&step("‸"));
    assert!(VERBS.iter().all(|verb| in_step.iter().any(|word| word == verb.name)));
    let in_condition = offered(&step("require ‸"));
    let (guards, values) = in_condition.split_at(GUARDS.len());
    assert_eq!(guards, GUARDS.iter().map(|guard| guard.name).collect::<Vec<_>>());
    assert!(values.iter().any(|word| word == "key"));
}

#[test]
fn offers_only_what_fits() {
    for (text, fits, does_not) in [
        ("‸".to_owned(), "runbook", "step"),
        (runbook("st‸"), "step", "service"),
        (runbook("param p: ‸"), "duration", "members"),
        (runbook("target t = group(‸"), "web", "members"),
        (runbook("step \"x\" on ‸"), "members", "rolling"),
        (runbook("step \"x\" on members ‸"), "leader last", "members"),
        (runbook("step \"x\" on members\n      ti‸ {\n  }"), "timeout", "step"),
        (runbook("step \"x\" on members when not ‸"), "cluster-formed", "rolling"),
        (runbook("let a = 1\n  let b = ‸\n  let c = 1"), "a", "c"),
        (runbook("let s = snapshot.inspect(\"f\")\n  let r = s.‸"), "revision", "name"),
        (runbook("on failure { ‸ }"), "rollback", "param"),
        (runbook("") + "procedure p(own: target) {\n  require reachable(‸", "own", "members"),
        (format!("import \"lib/members.etcdrb\"\n{}", runbook("‸")), "restart-rolling", "service"),
        (step("ensure same-‸"), "same-hash", "reachable"),
        (step("service etcd ‸"), "restarted", "enabled"),
        (step("service \"{member.unit}\" running ‸"), "enabled", "restarted"),
        (step("directory \"/a\" mode 0755 ‸"), "owner", "mode"),
        (step("directory \"/{host.‸"), "address", "members"),
        (
            runbook("for dir in [\"/a\"] {\n step \"x\" on members {\n     directory \"{‸"),
            "dir",
            "mode",
        ),
        (step("ensure same-hash(members) ‸"), "within", "members"),
    ] {
        let words = offered(&text);
        let has = |word| words.iter().any(|w| w == word);
        assert!(has(fits) && !has(does_not), "{text}{words:?}");
    }
    for line in ["# ser‸", "directory \"/ser‸", "shell \"\"\"\n ser‸"] {
        assert_eq!(offered(&step(line)), [""; 0], "{line}");
    }
}

#[test]
fn replaces_a_word_with_dashes_as_a_whole() {
    let mut editor = Editor::open(&runbook("require cluster-he‸(members)"));
    let items = editor.ask("completion");
    let item = list(&items).iter().find(|item| item["label"] == "cluster-healthy");
    editor.apply(&json!([item.unwrap()["textEdit"]]));
    assert_eq!(editor.text, runbook("require cluster-healthy(members)"));
}
