//! Rejects `shell` programs that do the work of a verb, because no guard protects them.

use runbook_text::shell::invocations;

use super::checker::Checker;
use super::etcdctl::ETCDCTL;
use super::shell::Variable;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::Node;

/// The words of forbidden commands, in order, and the verbs that replace them.
static BYPASSES: &[(&[&str], &str)] = &[
    (&["etcd", "--force-new-cluster"], "`recover-majority.etcdrb`"),
    (&["etcdctl", "member", "add"], "`add-member as learner`"),
    (&["etcdctl", "member", "promote"], "`promote-member`"),
    (&["etcdctl", "member", "remove"], "`remove-member`"),
    (&["etcdctl", "member", "update"], "`update-member`"),
    (&["etcdctl", "move-leader"], "`move-leader`"),
    (&["etcdctl", "snapshot", "restore"], "`restore data-dir`"),
    (&["etcdutl", "snapshot", "restore"], "`restore data-dir`"),
    (&["etcdctl", "snapshot", "save"], "`save-snapshot`"),
    (&["etcdctl", "compact"], COMPACT),
    (&["etcdctl", "compaction"], COMPACT),
    (&["etcdctl", "defrag"], "`defragment`"),
    (&["etcdctl", "alarm", "disarm"], "`disarm nospace`"),
    (&["systemctl", "stop", "etcd"], "`service etcd stopped`"),
    (&["systemctl", "restart", "etcd"], "`service etcd restarted`"),
    (&["systemctl", "start", "etcd"], "`service etcd running`"),
    (&["systemctl", "reboot"], "`reboot`"),
    (&["shutdown", "-r"], "`reboot`"),
    (&["rm", "/var/lib/etcd"], "`archive data-dir`"),
    (&["rm", DATA_DIR], "`archive data-dir`"),
];

/// Stands for the data directory of any member.
const DATA_DIR: &str = "member.data_dir";

/// Programs whose later arguments are a command.
const RUNNERS: [&str; 10] =
    ["crictl", "docker", "flock", "kubectl", "nerdctl", "podman", "runuser", "sg", "ssh", "su"];

/// Without `keep`, the verb leaves 1,000 revisions, and etcdctl's users usually want none.
const COMPACT: &str = "`compact keep 0`, or `keep` with the number of revisions to leave,";

impl Checker<'_> {
    pub(super) fn check_bypass(&mut self, script: &Node<Expr>, variables: &[Variable]) {
        let (text, variables) = with_stand_ins(script, variables);
        if let Some((found, instead)) = find_bypass(&text, &variables) {
            let message = format!("`{}` in a program bypasses every guard", found.join(" "));
            self.report(
                Diagnostic::new(Code::ShellBypasses, message, script.span)
                    .label("can't be checked or undone")
                    .help(format!("use {instead} instead")),
            );
        }
    }
}

/// A program and its variables, with a word in place of each value.
pub(super) fn with_stand_ins(
    script: &Node<Expr>,
    variables: &[Variable],
) -> (String, Vec<(String, String)>) {
    let parts = match &script.value {
        Expr::Text(parts) => parts.as_slice(),
        _ => &[],
    };
    let text = parts.iter().map(|part| match part {
        TextPart::Literal(text) => text,
        TextPart::Expr(value) => stand_in(value),
    });
    let variables =
        variables.iter().map(|(name, value)| (name.clone(), stand_in(value).to_owned()));
    (text.collect(), variables.collect())
}

fn stand_in(value: &Node<Expr>) -> &'static str {
    match &value.value {
        Expr::Field(_, field) if field.value == "data_dir" => DATA_DIR,
        Expr::Field(_, field) if field.value == ETCDCTL => ETCDCTL,
        _ => "_",
    }
}

fn find_bypass(
    program: &str,
    variables: &[(String, String)],
) -> Option<(&'static [&'static str], &'static str)> {
    invocations(program, variables).iter().find_map(|command| {
        let name = command.first()?.as_str();
        let mut all = BYPASSES.iter().copied();
        let is_runner = RUNNERS.contains(&name);
        let mut quoted = command.iter().filter(|word| {
            is_runner && word.contains(char::is_whitespace) && word.len() < program.len()
        });
        all.find(|(wanted, _)| {
            (wanted[0] == name || is_runner) && contains_in_order(command, wanted)
        })
        .or_else(|| quoted.find_map(|inner| find_bypass(inner, &[])))
    })
}

/// Whether a command has all wanted words in this order. A program also matches with its path, and
/// a path also matches anything below it.
fn contains_in_order(command: &[String], wanted: &[&str]) -> bool {
    let mut words = command.iter();
    wanted.iter().all(|wanted| {
        let is_path = wanted.starts_with('/') || *wanted == DATA_DIR;
        words.any(|word| {
            word.ends_with(&format!("/{wanted}"))
                || word.strip_prefix(wanted).is_some_and(|rest| {
                    matches!(rest, "" | ".service")
                        || is_path && rest.starts_with(['/', '*'])
                        || wanted.starts_with("--") && rest.starts_with('=')
                })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::find_bypass;

    #[test]
    fn refuses_commands_but_not_texts() {
        for (program, is_refused) in [
            ("sudo /bin/etcdctl --endpoints=a defrag", true),
            ("docker exec etcd etcdctl defrag", true),
            ("sh -c 'systemctl stop etcd.service'", true),
            ("ssh h 'etcdctl defrag'", true),
            ("docker exec etcd sh -c 'etcdctl member remove x'", true),
            ("su etcd -c 'etcdctl defrag'", true),
            ("runuser -u etcd -- etcdctl defrag", true),
            ("flock /l systemctl stop etcd", true),
            ("sh <<END\netcdctl defrag\nEND", true),
            ("ssh h 'echo etcdctl defrag'", false),
            ("du /a # after etcdctl defrag", false),
            ("echo run etcdctl defrag", false),
            ("grep -e --force-new-cluster /etc/default/etcd", false),
            ("cat >job <<END\netcdctl defrag\nEND", false),
        ] {
            assert_eq!(find_bypass(program, &[]).is_some(), is_refused, "{program}");
        }
    }
}
