//! Rejects `shell` programs that do the work of a verb, because no guard protects them.

use super::checker::Checker;
use super::shell::Variable;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

/// The words of forbidden commands, in order, and the verbs that replace them.
static BYPASSES: &[(&[&str], &str)] = &[
    (&["--force-new-cluster"], "`recover-majority.etcdrb`"),
    (&["etcdctl", "member", "add"], "`add-member as learner`"),
    (&["etcdctl", "member", "promote"], "`promote-member`"),
    (&["etcdctl", "member", "remove"], "`remove-member`"),
    (&["etcdctl", "member", "update"], "`update-member`"),
    (&["etcdctl", "move-leader"], "`move-leader`"),
    (&["etcdctl", "snapshot", "restore"], "`restore data-dir`"),
    (&["etcdutl", "snapshot", "restore"], "`restore data-dir`"),
    (&["etcdctl", "snapshot", "save"], "`save-snapshot`"),
    (&["etcdctl", "compact"], "`compact`"),
    (&["etcdctl", "compaction"], "`compact`"),
    (&["etcdctl", "defrag"], "`defragment`"),
    (&["etcdctl", "alarm", "disarm"], "`disarm nospace`"),
    (&["systemctl", "stop", "etcd"], "`service etcd stopped`"),
    (
        &["systemctl", "restart", "etcd"],
        "`service etcd restarted`",
    ),
    (&["systemctl", "start", "etcd"], "`service etcd running`"),
    (&["systemctl", "reboot"], "`reboot`"),
    (&["shutdown", "-r"], "`reboot`"),
    (&["rm", "/var/lib/etcd"], "`archive data-dir`"),
    (&["rm", "{member.data_dir}"], "`archive data-dir`"),
];

impl Checker<'_> {
    pub(super) fn check_bypass(&mut self, script: &Node<Expr>, variables: &[Variable]) {
        let mut text = program_text(script, |span| self.source_text(span));
        for (name, value) in variables {
            let value = format!("{{{}}}", self.source_text(value.span));
            text = text
                .replace(&format!("${name}"), &value)
                .replace(&format!("${{{name}}}"), &value);
        }
        // A backslash at the end of a line continues the command.
        let text = with_member_as_owner(&text.replace("\\\n", " "));
        for command in text.split(['\n', ';', '|', '&']) {
            let words: Vec<&str> = command
                .split(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '(' | ')'))
                .filter(|word| !word.is_empty())
                .collect();
            let Some((found, instead)) = BYPASSES
                .iter()
                .find(|(wanted, _)| contains_in_order(&words, wanted))
            else {
                continue;
            };
            self.report(
                Diagnostic::new(
                    Code::ShellBypasses,
                    format!("`{}` in a program bypasses every guard", found.join(" ")),
                    script.span,
                )
                .label("can't be checked or undone")
                .help(format!("use {instead} instead")),
            );
            return;
        }
    }
}

/// Turns `{m.data_dir}` into `{member.data_dir}`: only hosts have this field.
fn with_member_as_owner(text: &str) -> String {
    let parts = text
        .split_inclusive('{')
        .map(|part| match part.split_once(".data_dir}") {
            Some((owner, rest)) if !owner.contains([' ', '}']) => {
                format!("member.data_dir}}{rest}")
            }
            _ => part.to_owned(),
        });
    parts.collect()
}

/// The program's text, with expressions as written.
fn program_text(script: &Node<Expr>, source_text: impl Fn(Span) -> String) -> String {
    let Expr::Text(parts) = &script.value else {
        return String::new();
    };
    parts
        .iter()
        .map(|part| match part {
            TextPart::Literal(text) => text.clone(),
            TextPart::Expr(expr) => format!("{{{}}}", source_text(expr.span)),
        })
        .collect()
}

/// Whether a command has all wanted words in this order. A program also matches with its path, and
/// a path also matches anything below it.
fn contains_in_order(command: &[&str], wanted: &[&str]) -> bool {
    let mut words = command.iter();
    wanted.iter().all(|wanted| {
        words.any(|word| {
            let rest = word.strip_prefix(wanted);
            *word == *wanted
                || word.ends_with(&format!("/{wanted}"))
                || (wanted.starts_with(['/', '{'])
                    && rest.is_some_and(|r| r.starts_with(['/', '*'])))
                || (wanted.starts_with("--") && rest.is_some_and(|r| r.starts_with('=')))
                || rest == Some(".service")
        })
    })
}
