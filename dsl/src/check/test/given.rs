//! Checks `given` lines from the command line. The inventory has the hosts, so they keep its names.

use super::given_secrets::hide_values;
use crate::ast::TopLevelItem;
use crate::check::checker::{Checker, Given};
use crate::checked::{CheckedRunbook, SourceText};
use crate::parse::parse_source;
use crate::span::Node;
use crate::test_spec::{Test, TestSetup};

impl Checker<'_> {
    pub(in crate::check) fn check_given(
        &mut self,
        given: Given<'_>,
        runbook: &CheckedRunbook,
    ) -> Option<Test> {
        let source = self.sources.len();
        let test = self.check_given_as_test(given, runbook);
        hide_values(source, &mut self.sources[source].text, &mut self.problems);
        test
    }

    fn check_given_as_test(&mut self, given: Given<'_>, runbook: &CheckedRunbook) -> Option<Test> {
        let source = SourceText { name: "--given".to_owned(), text: as_test(given) };
        let parsed = parse_source(&source.text, self.sources.len(), None);
        self.sources.push(source);
        let file = parsed.map_err(|problems| self.problems.extend(problems));
        let file = file.ok()?;
        let TopLevelItem::Test(test) = &file.lines.first()?.value else {
            return None;
        };

        let name = Node::new("offline".to_owned(), test.name.span);
        let hosts = TestSetup {
            members: given.members.len(),
            named_hosts: [given.members, given.other_hosts].concat(),
            ..TestSetup::default()
        };
        Some(Test {
            given: self.check_setup(&name, &test.block.lines, runbook, hosts),
            name,
            when: Vec::new(),
            expect: Vec::new(),
        })
    }
}

fn as_test(given: Given<'_>) -> String {
    // A name with a dot, or an address, isn't a word of the language.
    let quote_host = |word: &str| {
        let mut hosts = given.members.iter().chain(given.other_hosts);
        let is_word = word.starts_with(|c: char| c.is_ascii_lowercase()) && !word.contains('.');
        if !is_word && hosts.any(|host| host == word) {
            format!("\"{word}\"")
        } else {
            word.to_owned()
        }
    };
    let mut text = "test \"offline\" {\n".to_owned();
    for line in given.lines.iter().flat_map(|lines| lines.lines()) {
        let line = line.trim();
        let words = line.strip_prefix("given ").unwrap_or(line).split(' ');
        let words: Vec<_> = words.map(quote_host).collect();
        text += &format!("  given {}\n", words.join(" "));
    }
    // A file with nothing but a test isn't valid.
    text + "}\n\nprocedure unused() {}\n"
}
