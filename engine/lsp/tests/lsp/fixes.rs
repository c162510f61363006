use crate::editor::{Editor, URI, texts};
use crate::{runbook, step};

const QUORUM: &str = "Stop members only while quorum is safe";

#[test]
fn replaces_wrong_words() {
    let with_unit = |line| step(line).replace("edition 1", "edition 1\n  param unit: string");
    assert_fixes_leave_valid_files([
        (runbook("").replace("runbook", "runbok"), "Change to `runbook`"),
        (runbook("requier no-alarm(members)"), "Change to `require`"),
        (runbook("require no-alarms(members)"), "Change to `no-alarm`"),
        (runbook("require no-alarm(membres)"), "Change to `members`"),
        (runbook("require reachable(frist(members))"), "Change to `first`"),
        (runbook("step \"😀\" on members paralel { measure-disk }"), "Change to `parallel`"),
        (runbook("") + "test \"t\" {\n  givn cluster of 3\n  expect done\n}", "Change to `given`"),
        (step("servce chrony running"), "Change to `service`"),
        (step("service chrony runing"), "Change to `running`"),
        (step("service chrony started"), "Change to `running`"),
        (step("directory \"/a\" mod 0755"), "Change to `mode`"),
        (step("directory \"/é/{host.nmae}\""), "Change to `name`"),
        (step("directory \"/{inventory_hostname}\""), "Change to `host.name`"),
        (step("directory \"/{{ inventory_hostname }}\""), "Change to `{host.name}`"),
        (with_unit("directory \"/{{ unit }}\""), "Change to `{unit}`"),
        (with_unit("service unit running"), "Change to `\"{unit}\"`"),
    ]);
}

#[test]
fn adds_and_removes_lines() {
    let restart = |options| step("service etcd restarted").replace("on members", options);
    assert_fixes_leave_valid_files([
        (runbook("").replace("edition 1", ""), "Add `edition 1`"),
        (runbook("").replace("about \"x\"", ""), "Add `about \"r\"`"),
        (runbook("param p: int\n    \"on two lines\""), "Remove `p`"),
        (runbook("target web = group(web)\n    expect any"), "Remove `web`"),
        (runbook("let l = [\n    1,\n  ]"), "Remove `l`"),
        (
            format!("import \"lib/members.etcdrb\"\n{}", runbook("")),
            "Remove `\"lib/members.etcdrb\"`",
        ),
        (restart("on members"), QUORUM),
        (restart("on members parallel leader last"), QUORUM),
        (restart("on members rolling 1"), QUORUM),
        (restart("on first(members)").replace("members", "nodes"), QUORUM),
        (step("require quorum-safe(members)\n    service etcd restarted"), QUORUM),
        (runbook("step \"x\" on members{service etcd restarted}"), QUORUM),
    ]);
}

fn assert_fixes_leave_valid_files<const N: usize>(examples: [(String, &str); N]) {
    for (text, title) in examples {
        let mut editor = Editor::open(&text);
        let fixes = editor.quick_fixes();
        assert_eq!(texts(&fixes, "/title"), [title], "{text}{:#?}", editor.diagnostics);
        editor.apply(&fixes[0]["edit"]["changes"][URI]);
        assert!(editor.diagnostics.is_empty(), "{}{:#?}", editor.text, editor.diagnostics);
    }
}
