//! Tests of imports and of inlined procedure calls.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::cell::Cell;
use std::fmt::Write as _;

use proptest::prelude::*;
use runbook_dsl::checked::{CheckedRunbook, Item, SourceText};
use runbook_dsl::codes::Code;
use runbook_dsl::expr::Expr;
use runbook_dsl::{Diagnostic, Loader, LoaderError, check, format};

/// Finds no files.
struct NoFiles;

impl Loader for NoFiles {
    fn template(&self, _: &str) -> Result<SourceText, LoaderError> {
        Err(LoaderError::NotFound { looked_in: Vec::new() })
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        self.template(path)
    }
}

/// Returns a new file for every import, and each file imports another one. Counts the imports.
struct EndlessImports(Cell<usize>);

impl Loader for EndlessImports {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        NoFiles.template(name)
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        self.0.set(self.0.get() + 1);
        Ok(SourceText {
            name: format!("{path} {}", self.0.get()),
            text: "edition 1\nimport \"next.etcdrb\"\nprocedure prove(members: target) {\n  ensure writable(members)\n}\n"
                .to_owned(),
        })
    }
}

fn check_text(
    text: &str,
    loader: &dyn Loader,
) -> Result<(CheckedRunbook, Vec<Diagnostic>), Vec<Diagnostic>> {
    let source = SourceText { name: "own.etcdrb".to_owned(), text: text.to_owned() };
    check(source, loader)
}

/// A runbook with these lines.
fn runbook_with(lines: &str) -> String {
    format!(
        "runbook own {{\n  about   \"Own.\"\n  edition 1\n\n  target members = group(etcd)\n  target apis    = group(apis)\n\n{lines}}}\n"
    )
}

/// Number of items, including those of inlined calls.
fn count_items(items: &[Item]) -> usize {
    items
        .iter()
        .map(|item| match item {
            Item::ProcedureCall { items, .. } | Item::Outage { items, .. } => {
                1 + count_items(items)
            }
            _ => 1,
        })
        .sum()
}

#[test]
fn limits_the_number_of_imports() {
    let loader = EndlessImports(Cell::new(0));
    let text =
        format!("import \"first.etcdrb\"\n\n{}", runbook_with("  prove(members)\n  prove(apis)\n"));
    let problems = check_text(&text, &loader).unwrap_err();
    let found = problems.iter().any(|d| d.code() == Code::TooManyItems);
    assert!(found, "{problems:#?}");
    assert_eq!(loader.0.get(), 65, "the manual allows 64");
}

/// Returns files of 1 MiB.
struct LargeFiles;

impl Loader for LargeFiles {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        NoFiles.template(name)
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText {
            name: path.to_owned(),
            text: format!(
                "edition 1\n#{}\nprocedure {}(members: target) {{\n  ensure writable(members)\n}}\n",
                "x".repeat(1 << 20),
                path.trim_end_matches(".etcdrb")
            ),
        })
    }
}

#[test]
fn limits_the_total_size() {
    let text = |files: usize| {
        let imports: String = (0..files).map(|n| format!("import \"f{n}.etcdrb\"\n")).collect();
        let calls: String = (0..files).map(|n| format!("  f{n}(members)\n")).collect();
        format!("{imports}\n{}", runbook_with(&format!("{calls}  f0(apis)\n")))
    };
    assert!(check_text(&text(3), &LargeFiles).is_ok());
    let problems = check_text(&text(4), &LargeFiles).unwrap_err();
    let codes: Vec<Code> = problems.iter().map(Diagnostic::code).collect();
    assert_eq!(codes, [Code::TooLarge]);
}

#[runbook_test::needs(time)]
#[test]
fn handles_thousands_of_procedures() {
    let mut text = runbook_with("  p0(members)\n  p0(apis)\n");
    for n in 0..5_000 {
        let _ = write!(text, "procedure p{n}(a: target) {{\n  p{}(a)\n  nobody(a)\n}}\n", n + 1);
    }
    let problems = check_text(&text, &NoFiles).unwrap_err();
    // The 100 that are shown, and a note that there are more.
    assert_eq!(problems.len(), 101);
}

#[test]
fn plain_words_are_not_replaced() {
    // The parameters have the same names as a service, a group and a state.
    let text = format!(
        "{}\nprocedure restart(etcd: target, running: target) {{\n  step \"Restart\" on etcd rolling 1 {{\n    require quorum-safe(etcd)\n    service etcd restarted\n    service kubelet running\n  }}\n  step \"Look\" on first(group(etcd) union running) parallel {{\n    user etcd\n  }}\n}}\n",
        runbook_with("  restart(apis, members)\n")
    );
    let (runbook, _) = check_text(&text, &NoFiles).unwrap();
    let [Item::ProcedureCall { items, .. }] = runbook.body() else { panic!("one call") };
    let [Item::Step(restart), Item::Step(look)] = items.as_slice() else { panic!("two steps") };
    let name = |text: &str| Expr::Name(text.to_owned());
    assert_eq!(restart.on.value, name("apis"));
    assert_eq!(restart.calls[0].arguments["name"].value, name("etcd"));
    assert_eq!(restart.calls[1].arguments["state"].value, name("running"));
    let Expr::Call(_, chosen) = &look.on.value else { panic!("a function") };
    let Expr::Binary(_, group, union) = &chosen[0].value else { panic!("a union") };
    assert!(matches!(&group.value, Expr::Call(_, of) if of[0].value == name("etcd")));
    assert_eq!(union.value, name("members"));
}

#[test]
fn parameters_are_replaced_in_one_pass() {
    // The arguments swap the names. Replaced one after the other, both would end up the same.
    let text = format!(
        "{}\nprocedure one(members: target, apis: target) {{\n  two(apis, members)\n}}\n\nprocedure two(members: target, apis: target) {{\n  ensure writable(members)\n  ensure reachable(apis)\n}}\n",
        runbook_with("  one(members, apis)\n")
    );
    let (runbook, _) = check_text(&text, &NoFiles).unwrap();
    let [Item::ProcedureCall { items, .. }] = runbook.body() else { panic!("one call") };
    let [Item::ProcedureCall { items, .. }] = items.as_slice() else { panic!("a call in it") };
    let [Item::Ensure(writable), Item::Ensure(reachable)] = items.as_slice() else {
        panic!("two lines")
    };
    let name = |text: &str| Expr::Name(text.to_owned());
    assert_eq!(writable.built_ins().next().unwrap().arguments["members"].value, name("apis"));
    assert_eq!(reachable.built_ins().next().unwrap().arguments["hosts"].value, name("members"));
}

const ARGUMENTS: [&str; 5] = ["a", "b", "a union b", "first(b)", "a except a union b"];

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn calls_stay_within_the_limits(
        calls in prop::collection::vec(
            prop::collection::vec((any::<usize>(), 0usize..5, 0usize..5), 0..4),
            1..14,
        ),
        forward_only in any::<bool>(),
    ) {
        // With `forward_only`, there is no recursion, and the result grows as large as the limits
        // allow.
        let procedures: Vec<Vec<(usize, usize, usize)>> = calls
            .iter()
            .enumerate()
            .map(|(at, list)| {
                let later = calls.len() - at - 1;
                list.iter()
                    .filter(|_| !forward_only || later > 0)
                    .map(|(to, a, b)| {
                        let to = if forward_only { at + 1 + to % later } else { to % calls.len() };
                        (to, *a, *b)
                    })
                    .collect()
            })
            .collect();
        let mut text = runbook_with("  p0(members, apis)\n");
        for (at, list) in procedures.iter().enumerate() {
            let _ = write!(text, "\nprocedure p{at}(a: target?, b: target?) {{\n");
            for (to, a, b) in list {
                let _ = writeln!(text, "  p{to}({}, {})", ARGUMENTS[*a], ARGUMENTS[*b]);
            }
            text.push_str("  ensure reachable(a)\n  ensure reachable(b)\n}\n");
        }
        let is_recursion = |d: &Diagnostic| d.code() == Code::RecursiveProcedure;
        match check_text(&text, &NoFiles) {
            Ok((runbook, _)) => prop_assert!(count_items(runbook.body()) <= 2_001),
            Err(problems) => {
                prop_assert!(!forward_only || !problems.iter().any(is_recursion), "{problems:#?}");
                let known = |d: &Diagnostic| matches!(
                    d.code(),
                    Code::RecursiveProcedure | Code::TooManyItems | Code::UnusedProcedure
                );
                prop_assert!(problems.iter().all(known), "{problems:#?}");
            }
        }
        prop_assert_eq!(format(&text).unwrap(), text);
    }
}
