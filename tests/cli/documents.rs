//! The documents, help texts, man pages and completions are complete and correct.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::Sandbox;

pub const COMMANDS: [&[&str]; 48] = [
    &["exec"],
    &["plan"],
    &["plan", "diff"],
    &["rehearse"],
    &["status"],
    &["repair"],
    &["resume"],
    &["rollback"],
    &["runs"],
    &["show"],
    &["unlock"],
    &["new"],
    &["check"],
    &["simulate"],
    &["test"],
    &["fmt"],
    &["explain"],
    &["lsp"],
    &["view"],
    &["inventory"],
    &["inventory", "list"],
    &["inventory", "graph"],
    &["inventory", "hosts"],
    &["vars"],
    &["adopt"],
    &["csr"],
    &["backups"],
    &["backups", "list"],
    &["backups", "get"],
    &["backups", "verify"],
    &["backups", "prune"],
    &["backups", "forget"],
    &["keys"],
    &["keys", "list"],
    &["keys", "get"],
    &["keys", "log"],
    &["keys", "diff"],
    &["keys", "top"],
    &["keys", "export"],
    &["snapshot"],
    &["snapshot", "inspect"],
    &["snapshot", "verify"],
    &["snapshot", "salvage"],
    &["schedule"],
    &["monitor"],
    &["capacity"],
    &["completions"],
    &["man"],
];

pub fn read(name: &str) -> String {
    let path = format!("{}/../../{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap()
}

pub fn help(sandbox: &Sandbox, command: &[&str]) -> String {
    let output = sandbox.runbook(&[command, &["--help"]].concat());
    assert_eq!(output.code, 0, "{command:?}: {}", output.stderr);
    output.stdout
}

#[test]
fn help_texts_describe_every_option() {
    let sandbox = Sandbox::new();
    for command in COMMANDS {
        let text = help(&sandbox, command);
        let lines: Vec<_> = text.lines().collect();
        assert!(lines.iter().all(|line| line.chars().count() <= 100), "{command:?}: {text}");
        // The description follows after two spaces, or on the next line.
        for (at, line) in lines.iter().enumerate() {
            let option = line.trim_start();
            let bare =
                line.len() - option.len() <= 6 && option.starts_with('-') && !option.contains("  ");
            let below = lines.get(at + 1).is_some_and(|l| l.starts_with("          "));
            assert!(!bare || below, "{command:?}: `{option}` is not described");
        }
        if command.len() == 1 {
            assert!(text.contains("Examples:"), "{command:?} has no example");
        }
    }
}

/// The long options that a help text lists.
pub fn options(help: &str) -> BTreeSet<String> {
    let listed =
        help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let words = listed.flat_map(|line| line.split([' ', ',', '.']).take(10));
    let long = words.filter(|word| word.starts_with("--") && word.len() > 2);
    long.map(str::to_owned).collect()
}

#[test]
fn man_pages_list_every_option() {
    let sandbox = Sandbox::new();
    let plan = sandbox.runbook(&["man", "plan"]).stdout;
    assert!(plan.contains("Sizes of the waves"), "{plan}");
    let main = sandbox.runbook(&["man"]);
    assert_eq!(main.code, 0, "{}", main.stderr);
    assert!(main.stdout.contains(".TH runbook") && main.stdout.contains("rollback"));
    let generated = sandbox.runbook(&["man", "--out", "man1"]);
    assert_eq!(generated.code, 0, "{}", generated.stderr);
    let pages = std::fs::read_dir(sandbox.path().join("man1")).unwrap();
    let pages = pages.map(|page| page.unwrap().file_name().into_string().unwrap());
    let commands = pages.filter(|name| name != "runbook.1" && !name.contains("-help"));
    assert_eq!(commands.count(), COMMANDS.len(), "COMMANDS lacks a command");
    for command in COMMANDS {
        let page = sandbox.runbook(&[&["man"], command].concat());
        let name = format!("runbook-{}", command.join("-"));
        assert!(page.stdout.contains(&format!(".TH {name} 1")), "{}", page.stdout);
        let file = std::fs::read_to_string(sandbox.path().join(format!("man1/{name}.1")));
        assert_eq!(file.unwrap(), page.stdout, "{name}");
        let plain = page.stdout.replace("\\-", "-");
        for option in options(&help(&sandbox, command)) {
            assert!(plain.contains(&option), "{name} lacks {option}");
        }
    }
    sandbox.runbook(&["man", "frobnicate"]).assert_stderr(64, &["no command `frobnicate`"]);
}

#[test]
fn completions_include_every_option() {
    let sandbox = Sandbox::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = sandbox.runbook(&["completions", shell]);
        assert_eq!(script.code, 0, "{}", script.stderr);
        for command in COMMANDS {
            for option in options(&help(&sandbox, command)) {
                // fish writes `-l step` for `--step`.
                let word = match shell {
                    "fish" => option.replacen("--", "-l ", 1),
                    _ => option,
                };
                assert!(script.stdout.contains(&word), "{shell}: {command:?}: {word}");
            }
        }
    }
}

#[test]
fn reports_a_missing_snapshot() {
    let sandbox = Sandbox::new();
    sandbox.write("a.inv", b"[etcd]\nh1 ansible_connection=local\n");
    sandbox
        .runbook(&["plan", "restore.etcdrb", "-i", "a.inv", "-e", "snapshot=bakup.db"])
        .assert_stderr(10, &["there is no snapshot", "bakup.db"]);
}

/// The Markdown files in a directory of the project and below it, by path.
pub fn pages(dir: &str) -> BTreeMap<String, String> {
    crate::advice::files(dir, "md")
}

#[test]
fn readme_and_guide_cover_every_shipped_runbook() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks");
    let readme = read("README.md");
    let guide: String = pages("docs/guides").into_values().collect();
    let mut seen = BTreeSet::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let Some(stem) = name.strip_suffix(".etcdrb") else {
            continue;
        };
        assert!(readme.contains(&format!("`{stem}`")), "README lacks {stem}");
        let command = format!("runbook exec {name} -i prod.inv");
        assert!(guide.contains(&command), "the guide lacks `{command}`");
        seen.insert(stem.to_owned());
    }
    // Alerts suggest only shipped runbooks.
    for runbook in runbook_monitor::RUNBOOKS {
        let name = runbook.name().trim_end_matches(".etcdrb");
        assert!(seen.contains(name), "an alert names {name}");
    }
}

#[test]
fn the_table_of_contents_lists_every_page_by_its_title() {
    assert!(read("docs/README.md").contains("[All pages](SUMMARY.md)"));
    let contents = read("docs/SUMMARY.md");
    for (path, page) in pages("docs") {
        let name = path.trim_start_matches("docs/");
        let title = page.lines().next().unwrap().trim_start_matches("# ");
        let link = format!("[{title}]({name})");
        let is_listed = name == "SUMMARY.md" || contents.contains(&link);
        assert!(is_listed, "docs/SUMMARY.md lacks {link}");
    }
}

#[test]
fn documents_are_wrapped_and_their_links_work() {
    let root = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let pages = pages("docs").into_keys().map(|name| root.join(name));
    let mut wrong = Vec::new();
    for page in pages.chain(["README.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(|n| root.join(n)))
    {
        let text = std::fs::read_to_string(&page).unwrap();
        let name = page.file_name().unwrap().to_string_lossy();
        // Rows of a table can't be wrapped.
        let wide = |line: &&str| line.chars().count() > 100 && !line.starts_with('|');
        let wide = text.lines().filter(wide);
        wrong.extend(wide.map(|line| format!("{name}: {line}")));
        for link in text.split("](").skip(1).filter_map(|l| l.split(')').next()) {
            if link.starts_with("https://") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                _ => page.with_file_name(file),
            };
            let there = std::fs::read_to_string(&target).unwrap_or_default();
            let found = match anchor {
                "" => target.exists(),
                _ => there.lines().any(|line| heading_anchor(line) == anchor),
            };
            if !found {
                wrong.push(format!("{name}: {link} leads nowhere"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The anchor that GitHub gives to a heading. Empty if the line isn't a heading.
fn heading_anchor(line: &str) -> String {
    let Some(title) = line.strip_prefix('#') else {
        return String::new();
    };
    let title = title.trim_start_matches('#').trim().to_lowercase();
    let characters = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    characters.collect::<String>().replace(' ', "-")
}
