//! Combines a step's actions into lines: the same action on several hosts is one line.

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlanStep, PlannedAction};

use super::{change_effect, change_sign, host_list};

/// An action with the same effect on one or more hosts.
pub struct ActionLine<'a> {
    /// The action on the first host.
    pub action: &'a PlannedAction,
    /// What it does. If there are several hosts, `{host}` stands for each one's name, here and
    /// below.
    pub what: String,
    pub effect: String,
    /// The program of a `shell`, if `what` doesn't show all of it.
    pub program: Option<String>,
    pub hosts: Vec<&'a HostName>,
    /// Diffs by host, for a changed file.
    pub diffs: Vec<(&'a HostName, &'a str)>,
}

impl ActionLine<'_> {
    /// `all 3`, or host names.
    pub fn host_text(&self, step: &PlanStep) -> String {
        if self.hosts.len() > 1 && self.hosts.len() == step.work.len() {
            format!("all {}", self.hosts.len())
        } else {
            host_list(&self.hosts)
        }
    }
}

/// Actions that differ only in the host's name share a line. Each host's lines are in the order
/// of its actions.
pub fn action_lines(step: &PlanStep) -> Vec<ActionLine<'_>> {
    let mut lines: Vec<(String, ActionLine<'_>)> = Vec::new();
    for work in &step.work {
        // Lines that no earlier host has go before the next shared one.
        let (mut own, mut next) = (Vec::new(), 0);
        for action in &work.actions {
            let what = with_host_placeholder(&action.summary, &work.host);
            let effect = with_host_placeholder(change_effect(&action.change), &work.host);
            let own_program = shell_program(action);
            let program = own_program
                .as_ref()
                .map(|text| with_host_placeholder(text, &work.host));
            let key = format!(
                "{} {what}: {effect}\n{}",
                change_sign(&action.change),
                program.as_deref().unwrap_or_default()
            );
            let diff = changed_file_diff(action).map(|diff| (&work.host, diff));
            let is_same = |(k, _): &(String, ActionLine<'_>)| *k == key;
            match lines[next..].iter().position(is_same) {
                Some(offset) => {
                    let at = next + offset;
                    let (_, line) = &mut lines[at];
                    line.hosts.push(&work.host);
                    line.diffs.extend(diff);
                    line.what = what;
                    line.effect = effect;
                    line.program = program;
                    next = at + own.len() + 1;
                    lines.splice(at..at, own.drain(..));
                }
                None => own.push((
                    key,
                    ActionLine {
                        action,
                        what: action.summary.clone(),
                        effect: change_effect(&action.change).to_owned(),
                        program: own_program,
                        hosts: vec![&work.host],
                        diffs: diff.into_iter().collect(),
                    },
                )),
            }
        }
        lines.append(&mut own);
    }
    lines.into_iter().map(|(_, line)| line).collect()
}

/// The program of a `shell`, with its variables first. None if the summary already shows it.
fn shell_program(action: &PlannedAction) -> Option<String> {
    let Action::Shell {
        script, env, check, ..
    } = &action.action
    else {
        return None;
    };
    let mut text = String::new();
    for (name, value) in env {
        text += &format!("{name}='{}'\n", value.replace('\'', "'\\''"));
    }
    if let Some(check) = check {
        text += "# skipped if this succeeds:\n";
        let lines = check.trim_end().lines();
        text += &lines
            .map(|line| format!("#   {line}\n"))
            .collect::<String>();
    }
    text += script.trim_matches('\n').trim_end();
    (action.summary != format!("run {}", text.trim())).then_some(text)
}

fn changed_file_diff(action: &PlannedAction) -> Option<&str> {
    match &action.change {
        Change::Changes { diff, .. } => diff.as_deref(),
        _ => None,
    }
}

/// Replaces the host's name with `{host}`, but only whole words.
pub fn with_host_placeholder(text: &str, host: &HostName) -> String {
    let name = host.as_str();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut before = None;
    while let Some((head, tail)) = rest.split_once(name) {
        let left = head.chars().next_back().or(before);
        let right = tail.chars().next();
        let is_whole_word = !left.is_some_and(is_word) && !right.is_some_and(is_word);
        out.push_str(head);
        out.push_str(if is_whole_word { "{host}" } else { name });
        before = name.chars().next_back();
        rest = tail;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use runbook_model::host::HostName;

    use super::with_host_placeholder;

    #[test]
    fn replaces_only_whole_words() {
        let cases = [
            (
                "upload pki/etcd1/server.crt",
                "upload pki/{host}/server.crt",
            ),
            ("run-etcd1: 3", "run-{host}: 3"),
            ("etcd10 and myetcd1 stay", "etcd10 and myetcd1 stay"),
            ("etcd1etcd1", "etcd1etcd1"),
        ];
        let host = HostName::new("etcd1");
        for (text, expected) in cases {
            assert_eq!(with_host_placeholder(text, &host), expected);
        }
    }
}
