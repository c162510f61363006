//! Combines a step's actions into lines: the same action on several hosts is one line.

use runbook_model::action::{Action, DataDirChange, FileState, LocalUse, Resource};
use runbook_model::backup_name::PendingBackup;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::{Change, Plan, PlanStep, PlannedAction};

use super::made_up::DRY_RUN;
use super::programs::{beside_summary, shell_program};
use super::selection::{authors_undo, creates_directory};
use super::settings::describe_diff;
use super::{Detail, change_effect, change_sign, host_list, lacks_undo, without_made_up_id};
use crate::text::replace_word;

/// An action with the same effect on one or more hosts.
pub struct ActionLine<'a> {
    /// The action on the first host.
    pub action: &'a PlannedAction,
    /// What it does. If there are several hosts, `{host}` stands for each one's name in paths and
    /// programs, here and below.
    pub what: String,
    pub effect: String,
    /// The program of a `shell`, if `what` doesn't show all of it.
    pub program: Option<String>,
    /// The undo that the runbook's author wrote.
    pub undo: Option<String>,
    pub hosts: Vec<&'a HostName>,
    /// Diffs by host, for a changed file.
    pub diffs: Vec<(&'a HostName, &'a str)>,
}

impl<'a> ActionLine<'a> {
    fn new(plan: &Plan, action: &'a PlannedAction, host: &'a HostName, detail: Detail) -> Self {
        let undo = authors_undo(plan, action).map(describe_undo);
        let summary = action.summary.clone();
        let (what, program) = match &action.action {
            _ if detail.verbose => (summary, shell_program(&action.action)),
            Action::RestoreDataDir { data_dir, .. } => (format!("restore {data_dir}"), None),
            _ if plan.is_authors_program(action) => beside_summary(action),
            _ => (summary, None),
        };
        let mut line = Self {
            action,
            what,
            effect: effect(plan, action, detail),
            program,
            undo: undo.reduce(|all, next| all + "\n" + &next),
            hosts: vec![host],
            diffs: Vec::from_iter(changed_file_diff(action).map(|diff| (host, diff))),
        };
        for text in line.texts() {
            *text = without_made_up_id(plan, text);
        }
        line
    }

    /// In a sentence, a placeholder looks like a mistake.
    fn with_hosts_in_words(mut self, plan: &Plan) -> Self {
        if plan.is_authors_program(self.action) {
            return self;
        }
        let noun = match self.action.action {
            Action::ChangeCluster { .. } | Action::SaveSnapshot { .. } => "the member",
            _ => "the host",
        };
        let what = self.what.replace(" pod {host}", " the pod");
        let words = what.split(' ');
        let words: Vec<_> = words.map(|word| if word == "{host}" { noun } else { word }).collect();
        self.what = words.join(" ");
        self
    }

    fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        [&mut self.what, &mut self.effect]
            .into_iter()
            .chain(&mut self.program)
            .chain(&mut self.undo)
    }

    /// The same for lines that differ only in their host's name.
    fn key(&self) -> String {
        let texts =
            [Some(&self.what), Some(&self.effect), self.program.as_ref(), self.undo.as_ref()];
        let texts = texts.map(|text| text.map(|text| with_host_placeholder(text, self.hosts[0])));
        format!("{} {texts:?}", change_sign(&self.action.change))
    }

    fn add_host(&mut self, other: Self) {
        if let [first] = self.hosts[..] {
            self.texts().for_each(|text| *text = with_host_placeholder(text, first));
        }
        self.hosts.extend(other.hosts);
        self.diffs.extend(other.diffs);
    }

    /// Its hosts, unless they are those of the whole step, and whether it lacks an undo.
    pub fn note(&self, plan: &Plan, step: &PlanStep) -> String {
        let hosts = (self.hosts.len() < step.work.len()).then(|| host_list(&self.hosts));
        let undo = lacks_undo(plan, self.action).then(|| "no undo".to_owned());
        Vec::from_iter(hosts.into_iter().chain(undo)).join("; ")
    }
}

/// Actions that differ only in the host's name share a line. Each host's lines are in the order
/// of its actions.
pub fn action_lines<'a>(plan: &Plan, step: &'a PlanStep, detail: Detail) -> Vec<ActionLine<'a>> {
    let mut lines: Vec<(String, ActionLine<'_>)> = Vec::new();
    for work in &step.work {
        let shown = work.actions.iter().filter(|action| detail.shows_action(plan, action));
        let mut of_host =
            Vec::from_iter(shown.map(|action| ActionLine::new(plan, action, &work.host, detail)));
        if !detail.verbose
            && let Some(member) = plan.members.get(&work.host)
        {
            let is_new = creates(plan, &work.host, &member.pki_dir);
            join_certificates(&mut of_host, member, is_new);
        }
        // Lines that no earlier host has go before the next shared one.
        let mut own = Vec::new();
        let mut next = 0;
        for line in of_host {
            let key = line.key();
            match lines[next..].iter().position(|(known, _)| *known == key) {
                Some(offset) => {
                    let at = next + offset;
                    lines[at].1.add_host(line);
                    next = at + own.len() + 1;
                    lines.splice(at..at, own.drain(..));
                }
                None => own.push((key, line)),
            }
        }
        lines.append(&mut own);
    }
    let lines = lines.into_iter();
    lines.map(|(_, line)| line.with_hosts_in_words(plan)).collect()
}

fn creates(plan: &Plan, host: &HostName, dir: &str) -> bool {
    let work = plan.steps().flat_map(|step| &step.work);
    let mut actions = work.filter(|work| work.host == *host).flat_map(|work| &work.actions);
    actions.any(|planned| {
        matches!(&planned.action, Action::Directory { path, .. } if path == dir)
            && creates_directory(planned)
    })
}

/// Makes one line of the uploads that install a member's certificates from `pki_dir`.
fn join_certificates(lines: &mut Vec<ActionLine<'_>>, member: &MemberSpec, is_new: bool) {
    let dir = &member.pki_dir;
    let name = |line: &ActionLine<'_>| match &line.action.action {
        Action::Upload { source, dest, .. }
            if line.undo.is_none()
                && (is_new
                    || (line.diffs.is_empty()
                        && source.as_str().starts_with(&member.control_pki_dir))) =>
        {
            Some(dest.strip_prefix(dir)?.strip_prefix('/')?.to_owned())
        }
        _ => None,
    };
    let mut joined: Option<(&PlannedAction, Vec<String>)> = None;
    lines.dedup_by(|next, line| {
        let Some((first, next)) = name(line).zip(name(next)) else {
            return false;
        };
        joined.take_if(|(action, _)| !std::ptr::eq(*action, line.action));
        let (_, names) = joined.get_or_insert_with(|| (line.action, vec![first]));
        names.push(next);
        line.what = format!("upload to {dir}");
        let state = if is_new { "absent ->" } else { "new" };
        line.effect = format!("{state} {}", names.join(", "));
        true
    });
}

/// A rewritten file shows its settings instead of its sizes. A restore and a backup only show the
/// first part of their effect: a cluster's ID and a manifest are details.
fn effect(plan: &Plan, planned: &PlannedAction, detail: Detail) -> String {
    let effect = change_effect(&planned.change);
    let (main, more) = planned.change.parts();
    match planned.action.resources().next() {
        Some(
            Resource::DataDir { change: DataDirChange::Restored(_), .. }
            | Resource::LocalFile { usage: LocalUse::SavedBackup, .. },
        ) if !detail.verbose && !saves_to_store(planned) => main.unwrap_or(effect).to_owned(),
        // The new name has the ID of the run, which a dry run doesn't know.
        Some(Resource::DataDir { change: DataDirChange::Archived, .. })
            if !detail.verbose && plan.run.starts_with(DRY_RUN) =>
        {
            match effect.split_once(" -> ") {
                Some((size, _)) => format!("{size}, kept on the host"),
                None => effect.to_owned(),
            }
        }
        Some(Resource::File { state: FileState::Written { .. }, .. }) => {
            match changed_file_diff(planned).filter(|diff| has_old_lines(diff)) {
                Some(diff) if detail.verbose => format!("{}, {effect}", describe_diff(diff)),
                Some(diff) => {
                    describe_diff(diff) + &more.map_or(String::new(), |more| format!(", {more}"))
                }
                None => effect.to_owned(),
            }
        }
        _ => effect.to_owned(),
    }
}

/// A backup in the store says how it is kept.
fn saves_to_store(planned: &PlannedAction) -> bool {
    matches!(&planned.action, Action::SaveSnapshot { dest, .. } if PendingBackup::parse(dest.as_ref()).is_some())
}

/// Whether a unified diff starts from a file with content.
fn has_old_lines(diff: &str) -> bool {
    let header = diff.lines().find(|line| line.starts_with("@@"));
    header.is_none_or(|header| !header.starts_with("@@ -0,0 "))
}

/// An undo has no summary, so this names its kind and what it works on.
pub fn describe_undo(action: &Action) -> String {
    if let Some(program) = shell_program(action) {
        return program;
    }
    let fields = serde_json::to_value(action).unwrap_or_default();
    let names = [
        "/action",
        "/change/change",
        "/unit",
        "/name",
        "/state",
        "/value",
        "/path",
        "/dest",
        "/data_dir",
        "/line",
    ];
    Vec::from_iter(names.iter().filter_map(|name| fields.pointer(name)?.as_str())).join(" ")
}

fn changed_file_diff(action: &PlannedAction) -> Option<&str> {
    match &action.change {
        Change::Changes { diff, .. } => diff.as_deref(),
        _ => None,
    }
}

/// Replaces the host's name with `{host}`, but only whole words.
pub fn with_host_placeholder(text: &str, host: &HostName) -> String {
    replace_word(text, host.as_str(), "{host}")
}

#[cfg(test)]
mod tests {
    use runbook_model::host::HostName;

    use super::with_host_placeholder;

    #[test]
    fn replaces_only_whole_words() {
        let cases = [
            ("upload pki/etcd1/server.crt", "upload pki/{host}/server.crt"),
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
