//! What the server says about a document as a whole.

use serde_json::json;

use crate::editor::{Editor, URI, playbooks, texts};
use crate::{runbook, step};

#[test]
fn reports_errors_of_an_unsaved_library_at_its_import() {
    let text = format!("import \"lib/members.etcdrb\"\n{}", runbook("verify-members(members)"));
    let mut editor = Editor::open(&text);
    assert!(editor.diagnostics.is_empty());
    let uri = format!("file://{}/lib/members.etcdrb", playbooks().display());
    editor.notify("didOpen", json!({"textDocument": {"uri": uri, "text": "procedure p("}}));
    assert_eq!(editor.text_in(&editor.diagnostics[0]["range"]), "\"lib/members.etcdrb\"");
    editor.notify("didClose", json!({"textDocument": {"uri": uri}}));
    assert!(editor.diagnostics.is_empty());
}

#[test]
fn shows_what_a_step_leaves_of_quorum() {
    let guarded = |head: &str, line: &str| {
        runbook(&format!("step \"x\" on {head} {{\n require quorum-safe(members)\n {line}\n }}"))
    };
    let restart = "service etcd restarted";
    let stop = "service etcd stopped";
    let one_at_a_time = "2/3 healthy, can lose 0 · 4/5 healthy, can lose 1";
    for (text, expected) in [
        (guarded("members rolling 1", "reboot within 5m"), one_at_a_time),
        (guarded("members rolling 1", restart), one_at_a_time),
        (guarded("first(members) rolling 1", stop), one_at_a_time),
        (
            format!("import \"lib/members.etcdrb\"\n{}", runbook("restart-rolling(members, 1m)")),
            one_at_a_time,
        ),
        (
            guarded("members rolling quorum-safe", restart).replace("(etcd)", "(etcd) expect 7"),
            "4/7 healthy, can lose 0",
        ),
        (
            guarded("members rolling 2", restart),
            "1/3 is refused by quorum-safe · 3/5 healthy, can lose 0",
        ),
        (
            guarded("members rolling 1", stop),
            "0/3 is refused by quorum-safe · 0/5 is refused by quorum-safe",
        ),
        (step(restart), "0/3 healthy, NO QUORUM · 0/5 healthy, NO QUORUM"),
        (step("service chrony restarted"), ""),
    ] {
        let lenses = Editor::open(&text).ask("codeLens");
        let titles = texts(&lenses, "/command/title");
        let quorum: String = titles
            .iter()
            .filter_map(|title| title.strip_prefix("Worst case in a healthy cluster: "))
            .collect();
        assert_eq!(quorum, expected, "{text}");
    }
}

#[test]
fn outlines_an_unfinished_file() {
    let text =
        "runbook r {\n  let a = 1\n  outage \"why\" {\n    step \"Stop {a}\" on all {\n      serv";
    let outline = Editor::open(text).ask("documentSymbol");
    assert_eq!(texts(&outline, "/name"), ["r"]);
    assert_eq!(texts(&outline[0]["children"], "/name"), ["a", "why"]);
    assert_eq!(texts(&outline[0]["children"][1]["children"], "/name"), ["Stop {a}"]);
}

#[test]
fn highlights_an_unfinished_file() {
    let editor = Editor::open("step \"😀\" on all { # why\r\n  directory \"/{run.id}\" mode 0755");
    let [keyword, function, property, variable, string, number, comment] = [0, 1, 3, 4, 5, 6, 7];
    let expected = [
        ("step", keyword),
        ("\"😀\"", string),
        ("on", keyword),
        ("all", variable),
        ("# why", comment),
        ("directory", function),
        ("\"/{", string),
        ("run", variable),
        ("id", property),
        ("}\"", string),
        ("mode", keyword),
        ("0755", number),
    ];
    assert_eq!(editor.highlights(), expected);
}

#[test]
fn refuses_bad_requests_and_keeps_serving() {
    let editor = Editor::open(&runbook(""));
    let command = |name| json!({"command": name, "arguments": [URI]});
    for (method, params, reason) in [
        ("workspace/symbol", json!({}), "isn't supported"),
        ("textDocument/hover", json!({"position": "here"}), "invalid type"),
        ("textDocument/hover", json!({"textDocument": {"uri": "file:///other"}}), "isn't open"),
        ("workspace/executeCommand", command("runbook.exec"), "no command"),
        ("workspace/executeCommand", command("runbook.test"), "save /my runbooks/own.etcdrb first"),
    ] {
        let refusal = editor.request(method, params).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}
