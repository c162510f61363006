//! Tests of the formatter.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::path::Path;

use runbook_dsl::format;

fn formatted(text: &str) -> String {
    match format(text) {
        Ok(out) => out,
        Err(problems) => panic!("{problems:#?}\n{text}"),
    }
}

#[test]
fn shipped_runbooks_are_formatted() {
    let playbooks = Path::new(env!("CARGO_MANIFEST_DIR")).join("../playbooks");
    let library = std::fs::read_dir(playbooks.join("lib")).unwrap();
    for entry in std::fs::read_dir(playbooks).unwrap().chain(library) {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|e| e != "etcdrb") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let out = formatted(&text);
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, out).unwrap();
        } else {
            assert_eq!(text, out, "{}", path.display());
        }
    }
}

#[test]
fn formats_an_ugly_runbook() {
    let ugly = include_str!("../format/ugly.etcdrb");
    let canonical = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format/canonical.etcdrb");
    let out = formatted(ugly);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&canonical, &out).unwrap();
    }
    assert_eq!(std::fs::read_to_string(canonical).unwrap(), out);
    assert_eq!(formatted(&out), out);
}

#[test]
fn refuses_invalid_syntax() {
    assert!(format("runbook x {").is_err());
}

#[runbook_test::needs(time)]
#[test]
fn keeps_comments_anywhere() {
    // The file has every construct. Try a comment at the end of each line, and after each line.
    let base = include_str!("../format/canonical.etcdrb");
    let lines: Vec<&str> = base.lines().collect();
    let mut inside_text = false;
    for (i, line) in lines.iter().enumerate() {
        let marks = line.matches("\"\"\"").count();
        let was_inside = inside_text;
        if marks % 2 == 1 {
            inside_text = !inside_text;
        }
        if inside_text || was_inside && marks == 0 {
            continue;
        }
        for commented in [format!("{line} # here"), format!("{line}\n# here")] {
            let mut all = lines.clone();
            all[i] = &commented;
            let text = all.join("\n");
            let out = formatted(&text);
            assert_eq!(out.matches("# here").count(), 1, "{text}\n----\n{out}");
            assert_eq!(formatted(&out), out, "{text}");
        }
    }
}

#[test]
fn formats_guards_and_conditions() {
    let canonical = r#"guard small(hosts: target, limit: bytes = 1GiB) = member.db_size < limit on hosts
  else "Compact first."

runbook example {
  about   "An example."
  edition 1

  param guard: int = 1
  param where: string = "main"

  target some = group(etcd) where where == "main"

  require (small(some) or not cluster-healthy) and guard > 0

  step "Hand over" on leader(group(etcd)) when no-alarm or guard == 2 {
    move-leader to some where member.role == "follower"
    print where
  }
}
"#;

    assert_eq!(formatted(canonical), canonical);
    assert_eq!(formatted(&canonical.replace(" = ", "  =  ")), canonical);
}

#[test]
fn keeps_the_parentheses_that_when_requires() {
    for condition in [
        "no-alarm(m) and (a or b)",
        "(a and b) or c",
        "a or (b and c) or d",
        "not ((a and b) or c) and d",
        "chosen((a and b) or c)",
        "a and b on new or m",
    ] {
        let out = formatted(&format!("runbook r {{\n  done when  {condition}\n}}\n"));
        assert!(out.contains(&format!("done when {condition}\n")), "{out}");
    }
}
