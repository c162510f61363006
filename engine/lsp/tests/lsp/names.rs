use crate::editor::{Editor, list};
use crate::{runbook, shipped_runbooks, step};

fn with_library(line: &str) -> String {
    format!("import \"lib/members.etcdrb\"\n{}", runbook(line))
}

#[test]
fn hover_explains_words_and_names() {
    for (text, expected) in [
        (step("serv‸ice chrony running"), "Starts, stops, restarts or reloads"),
        (step("directory \"/a\" mo‸de 0755"), "verb `directory`"),
        (step("directory \"/{host.na‸me}\""), "built-in name `host`"),
        (runbook("require no-al‸arm(members"), "Holds when no member has an alarm"),
        (
            runbook("let room = 3 * 1GiB\n  require disk-free(members, ro‸om)"),
            "let room = 3 * 1GiB\n\ntype: bytes",
        ),
        (runbook("target fr‸ont = group(web)"), "group web: web1, web2"),
        (runbook("step \"unfinished\" on memb‸ers"), "target members = group(etcd)"),
        (with_library("restart-ro‸lling(members, 1m)"), "procedure restart-rolling("),
    ] {
        let hover = Editor::open(&text).ask("hover");
        let shown = hover["contents"]["value"].as_str().unwrap_or_default();
        assert!(shown.contains(expected), "{text}{shown}");
    }
}

#[test]
fn finds_a_definition_in_a_library() {
    let found = Editor::open(&with_library("restart-ro‸lling(members, 1m)")).ask("definition");
    assert!(found["uri"].as_str().unwrap().ends_with("/playbooks/lib/members.etcdrb"));
    let library = std::fs::read_to_string(crate::editor::playbooks().join("lib/members.etcdrb"));
    assert_eq!(Editor::open(&library.unwrap()).text_in(&found["range"]), "restart-rolling");
}

#[test]
fn renames_only_the_words_that_mean_the_name() {
    let text = runbook(
        "param NAME: mode # mode\n  p(0600)\n  step \"mode {NAME}\" on members {\n    directory \"/a\" mode ‸NAME\n  }",
    ) + "procedure p(mode: mode) {\n  confirm \"{mode}?\"\n}\n"
        + "test \"t\" {\n  given cluster of 1\n  given param NAME = 0700\n  expect done\n}\n";
    let mut editor = Editor::open(&text.replace("NAME", "mode"));
    assert_eq!(list(&editor.ask("references")).len(), 3);
    editor.rename("access").unwrap();
    assert_eq!(editor.text, text.replace("NAME", "access").replace('‸', ""));
}

/// Finds uses that the checker doesn't record.
#[test]
fn renames_every_name_of_the_shipped_runbooks() {
    for text in shipped_runbooks() {
        for keyword in ["\n  param ", "\n  target ", "\n  let ", "\n  for ", "\nprocedure "] {
            for (at, _) in text.match_indices(keyword) {
                let mut editor = Editor::open(&text);
                editor.cursor = at + keyword.len();
                editor.rename("renamed").unwrap();
                assert!(editor.diagnostics.is_empty(), "{:?}", editor.diagnostics);
            }
        }
    }
}

#[test]
fn refuses_a_rename_that_could_break_something() {
    let valid = runbook("let ‸room = 1GiB\n  require disk-free(members, room)");
    for (text, new, reason) in [
        (valid.clone(), "members", "declared twice"),
        (valid.clone(), "token", "reserved"),
        (valid.clone(), "2nd", "cannot rename"),
        (valid.clone(), "a b", "isn't a name"),
        (valid.replace("room)", "room"), "space", "fix this first"),
        (step("‸measure-disk"), "other", "can be renamed"),
        (with_library("‸restart-rolling(members, 1m)"), "other", "any file may use it"),
        (
            "edition 1\nprocedure ‸p() {\n  confirm \"?\"\n}".to_owned(),
            "other",
            "any file may use it",
        ),
    ] {
        let refusal = Editor::open(&text).rename(new).unwrap_err();
        assert!(refusal.contains(reason), "{text}{refusal}");
    }
}
