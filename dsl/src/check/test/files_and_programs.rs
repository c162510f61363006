//! Checks the `given` and `expect` lines about files and programs on the hosts.

use super::{pattern, span_of};
use crate::check::checker::Checker;
use crate::checked::HERE;
use crate::expr::Expr;
use crate::parse::plain;
use crate::span::Node;
use crate::test_spec::{Expectation, HostFile, ProgramPattern, TestSetup};

const GIVEN: &str = "write `file \"/etc/x\" = \"TEXT\"`, or `program \"curl\"` and then `fails`, `succeeds` or `prints \"TEXT\"`; `on etcd2` can follow";
const EXPECT: &str = "write `file \"/etc/x\" = \"TEXT\"`, or `program \"curl\"` and then `ran` or `never ran`; `on etcd2` can follow";

pub(super) fn is_file_or_program(terms: &[Node<Expr>]) -> bool {
    matches!(pattern(terms).as_slice(), ["file" | "program", "\"", ..])
}

impl Checker<'_> {
    pub(super) fn add_file_or_program(
        &mut self,
        terms: &[Node<Expr>],
        setup: &mut TestSetup,
    ) -> Option<()> {
        let (terms, hosts) = self.split_hosts(terms, setup)?;
        let output = match pattern(terms).as_slice() {
            ["file", _, "=", "\""] => {
                setup.host_files.push(self.check_host_file(terms, hosts)?);
                return Some(());
            }
            ["program", _, "fails"] => None,
            ["program", _, "succeeds"] => Some(String::new()),
            ["program", _, "prints", "\""] => Some(self.check_plain_text(&terms[3])?),
            _ => {
                self.report_unknown_fact(span_of(terms), "a test can't set this", GIVEN);
                return None;
            }
        };
        setup.programs.push((self.check_program_pattern(&terms[1], hosts)?, output));
        Some(())
    }

    pub(super) fn expect_file_or_program(
        &mut self,
        terms: &[Node<Expr>],
        setup: &TestSetup,
    ) -> Option<Expectation> {
        let (terms, hosts) = self.split_hosts(terms, setup)?;
        let ran = match pattern(terms).as_slice() {
            ["file", _, "=", "\""] => {
                return self.check_host_file(terms, hosts).map(Expectation::File);
            }
            ["program", _, "ran"] => true,
            ["program", _, "never", "ran"] => false,
            _ => {
                self.report_unknown_fact(span_of(terms), "a test can't expect this", EXPECT);
                return None;
            }
        };
        Some(Expectation::ProgramRan(self.check_program_pattern(&terms[1], hosts)?, ran))
    }

    /// Takes `on HOSTS` off the end of a line. Without it, the line is about all hosts.
    pub(super) fn split_hosts<'t>(
        &mut self,
        terms: &'t [Node<Expr>],
        setup: &TestSetup,
    ) -> Option<(&'t [Node<Expr>], Vec<String>)> {
        Some(match (terms, pattern(terms).as_slice()) {
            ([rest @ .., _, _], ["program", .., "on", "here"]) => (rest, vec![HERE.to_owned()]),
            ([rest @ .., _, hosts], [.., "on", _]) => (rest, self.resolve_hosts(hosts, setup)?),
            (_, ["program", ..]) => (terms, [setup.all_hosts(), vec![HERE.to_owned()]].concat()),
            _ => (terms, setup.all_hosts()),
        })
    }

    fn check_host_file(&mut self, terms: &[Node<Expr>], hosts: Vec<String>) -> Option<HostFile> {
        let path = self.check_plain_text(&terms[1])?;
        if !path.starts_with('/') {
            self.report_unknown_fact(
                terms[1].span,
                "the path isn't absolute",
                "write the whole path on the host, such as `\"/etc/x\"`",
            );
        }
        let text = self.check_plain_text(&terms[3])?;
        Some(HostFile { path, text, hosts })
    }

    fn check_program_pattern(
        &mut self,
        term: &Node<Expr>,
        hosts: Vec<String>,
    ) -> Option<ProgramPattern> {
        let text = self.check_plain_text(term)?;
        if !self.shell_texts.iter().any(|known| known.contains(&text)) {
            self.report_unknown_fact(
                term.span,
                "no program of the runbook contains this text",
                "copy a part of the program that has no values in braces, such as its first word",
            );
        }
        Some(ProgramPattern { text, hosts })
    }

    pub(super) fn check_plain_text(&mut self, term: &Node<Expr>) -> Option<String> {
        let text = plain(term);
        if text.is_none() {
            self.report_unknown_fact(
                term.span,
                "this text can't have values in braces",
                "leave them out; for a literal brace, write `{{`",
            );
        }
        text
    }
}
