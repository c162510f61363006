//! Turns verbs into actions, one file per family of verbs. Each verb has two functions: `needs`
//! lists what must be observed on a host, and `work` plans what the verb does there.

mod access;
pub(crate) mod api_server_users;
pub(crate) mod api_setting;
pub(crate) mod auth;
mod bump;
pub(crate) mod certificates;
mod cluster;
pub(crate) mod copied_binaries;
mod copy;
mod data;
pub(crate) mod directory;
mod download;
mod file;
mod install;
mod joining_version;
mod kept_keys;
pub(crate) mod keys;
mod leases;
mod line;
mod member;
pub(crate) mod neighbors;
mod package;
pub(crate) mod programs;
pub(crate) mod put_key;
mod reboot;
mod restore_version;
mod restored_start;
pub(crate) mod runtime;
pub(crate) mod secrets;
mod service;
mod shell;
mod snapshot;
pub(crate) mod starting_version;
mod sysctl;
mod typed_version;
mod uninstall;
mod unknown_version;
mod version;

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Call, CheckedRunbook};
use runbook_model::action::Action;
use runbook_model::advice::command::KEYS;
use runbook_model::facts::{FileKind, FileQuery, HostFacts, ProbeRequest};
use runbook_model::guard::Guard;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Installation;
use runbook_model::keys::KeyName;
use runbook_model::plan::Change;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, PlanResult, refuse};
use crate::eval::EvalScope;
use crate::excerpts::EditedFiles;
use crate::host_files::CONTENT_LIMIT;
use crate::predict::SettingsEdits;
use crate::program::Script;
use crate::request::Files;
use crate::template::TemplateHost;
use crate::value::Value;

pub(crate) use certificates::continuity::other_ca_warning;
pub(crate) use certificates::new_certificates;
pub(crate) use certificates::source_needs;
pub use certificates::{certificate_requests, has_other_certificates};
pub(crate) use file::reload_after;
pub(crate) use member::configure::check_values;
pub(crate) use member::moves::needs_after as move_needs;
pub(crate) use package::PackageLists;

type NeedsFn = fn(&VerbCall<'_>) -> PlanResult<ProbeRequest>;
type WorkFn = fn(&VerbContext<'_>) -> PlanResult<Work>;

pub(crate) struct VerbDefinition {
    pub(crate) needs: NeedsFn,
    pub(crate) work: WorkFn,
}

pub(crate) fn definition(verb: Verb) -> VerbDefinition {
    let (needs, work): (NeedsFn, WorkFn) = match verb {
        Verb::Install => (install::needs, install::work),
        Verb::User => (install::user_needs, install::user),
        Verb::Directory => (directory::needs, directory::work),
        Verb::Copy => (copy::needs, copy::work),
        Verb::Template => (file::template_needs, file::template),
        Verb::Upload => (file::upload_needs, leases::upload),
        Verb::Link => (file::path_needs, file::link),
        Verb::File => (access::needs, access::work),
        Verb::Line => (line::needs, line::work),
        Verb::Sysctl => (sysctl::needs, sysctl::work),
        Verb::Package => (package::needs, package::work),
        Verb::Reboot => (reboot::needs, reboot::work),
        Verb::RemoveUpload => (file::remove_needs, file::remove),
        Verb::IssueCertificates => (certificates::issue_needs, certificates::issue),
        Verb::RestoreSecrets => (no_needs, secrets::restore),
        Verb::RotateCa => (certificates::rotation::needs, certificates::rotation::work),
        Verb::InstallCertificates => (certificates::needs, certificates::install),
        Verb::InstallClientCertificates => {
            (certificates::client::needs, certificates::client::install)
        }
        Verb::ClientCertificate => {
            (certificates::named_client::needs, certificates::named_client::work)
        }
        Verb::Uninstall => (uninstall::needs, uninstall::work),
        Verb::Configure => (member::configure::needs, member::configure::work),
        Verb::Setting => (member::setting::needs, member::setting::work),
        Verb::ServeTls => (member::tls::needs, member::tls::work),
        Verb::Move => (member::move_data::needs, member::move_data::work),
        Verb::Download => (download::needs, download::file),
        Verb::DeleteKeys => (keys::needs, keys::delete),
        Verb::PutKey => (no_needs, put_key::work),
        Verb::EtcdRole => (no_needs, auth::role),
        Verb::EtcdUser => (no_needs, auth::user),
        Verb::Auth => (no_needs, auth::switch),
        Verb::TrustPeers => (member::peers::needs, member::peers::trust),
        Verb::Service => (service::needs, restored_start::service),
        Verb::MeasureDisk => (no_needs, data::measure),
        Verb::TrialRestore => (data::needs, data::trial),
        Verb::Archive => (data::needs, data::archive),
        Verb::Restore => (data::restore_needs, data::restore),
        Verb::SaveSnapshot => (snapshot::needs, snapshot::save),
        Verb::RestoreKeys => (keys::needs, keys::restore),
        Verb::AddMember => (no_needs, cluster::add),
        Verb::PromoteMember => (no_needs, cluster::promote),
        Verb::RemoveMember => (no_needs, cluster::remove),
        Verb::UpdateMember => (no_needs, cluster::update),
        Verb::MoveLeader => (no_needs, cluster::move_leader),
        Verb::Compact => (no_needs, cluster::compact),
        Verb::Defragment => (cluster::defragment_needs, cluster::defragment),
        Verb::Disarm => (no_needs, cluster::disarm),
        Verb::CheckData => (version::check_needs, version::check),
        Verb::EnableDowngrade => (no_needs, version::enable_downgrade),
        Verb::CancelDowngrade => (no_needs, version::cancel_downgrade),
        Verb::Shell | Verb::Print => (shell::needs, shell::work),
    };
    VerbDefinition { needs, work }
}

fn no_needs(_: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest::default())
}

/// What is the same for every verb of a run.
#[derive(Clone, Copy)]
pub(crate) struct RunContext<'a> {
    pub(crate) id: &'a str,
    /// The cluster's name.
    pub(crate) cluster: &'a str,
    /// In inventory order.
    pub(crate) members: &'a [MemberSpec],
    pub(crate) checked: &'a CheckedRunbook,
    /// Files on this machine.
    pub(crate) files: &'a dyn Files,
    /// Seconds since the epoch.
    pub(crate) now: i64,
    /// Whether the operator allows it to replace files that runbook didn't write.
    pub(crate) replaces_files: bool,
    /// Whether the operator allows it to restore a backup of another cluster.
    pub(crate) accepts_other_cluster: bool,
    /// Whether the operator allows a restore to lower the revision.
    pub(crate) accepts_no_bump: bool,
}

/// A verb with its arguments on a host, before the host is observed.
#[derive(Clone, Copy)]
pub(crate) struct VerbCall<'a> {
    pub(crate) run: RunContext<'a>,
    pub(crate) host: &'a HostName,
    /// The host's member, if it has one.
    pub(crate) member: Option<&'a MemberSpec>,
    /// Arguments by the catalogue's names.
    pub(crate) arguments: &'a BTreeMap<&'static str, Value>,
    /// The values of loops and procedures that its template reads.
    pub(crate) locals: &'a BTreeMap<String, Value>,
}

/// Everything that planning a verb on a host can use.
#[derive(Clone, Copy)]
pub(crate) struct VerbContext<'a> {
    pub(crate) call: VerbCall<'a>,
    /// The verb's line in the runbook.
    pub(crate) line: &'a Call,
    /// The predicted state of the host.
    pub(crate) facts: &'a HostFacts,
    /// The predicted state of everything.
    pub(crate) view: &'a View,
    /// The state before the run.
    pub(crate) observed: &'a View,
    /// The state in which the verb's runbook begins. It's predicted if earlier runbooks change it.
    pub(crate) at_start: &'a View,
    /// For templates.
    pub(crate) scope: EvalScope<'a>,
    /// The step's hosts with work to do, in order.
    pub(crate) step_hosts: &'a [HostName],
    /// Whether an earlier verb of the step changes something on the host, or may do so.
    pub(crate) changed: bool,
    /// Whether that is known before the run.
    pub(crate) surely_changed: bool,
    /// Like `changed`, without changes that a running member ignores.
    pub(crate) needs_restart: bool,
    /// Whether an earlier program of the runbook may have changed anything.
    pub(crate) follows_program: bool,
    /// Whether the run may have waited for a file by now.
    pub(crate) follows_wait: bool,
    pub(crate) settings_edits: SettingsEdits,
    /// For `move-leader`: whether an earlier step may change something on any host.
    pub(crate) follows_changes: bool,
    /// Whether an earlier `uninstall etcd` removes files on the host.
    pub(crate) follows_uninstall: bool,
    /// Whether an earlier shell command may have reinstalled the host.
    pub(crate) may_be_blank: bool,
    /// The paths that earlier programs on this machine create or mention.
    pub(crate) named_here: &'a [String],
    /// The files that the run has uploaded to this host by now, and that only this run uses.
    pub(crate) uploads: &'a [String],
    /// For [`Self::restarts`]. It goes through the step's verbs, so it's only called when needed.
    pub(crate) finds_restart: &'a dyn Fn() -> bool,
    pub(crate) edited_files: &'a EditedFiles,
    /// The time limit of the step.
    pub(crate) timeout_ms: u64,
    /// Only for `shell`.
    pub(crate) script: Option<&'a Script>,
    pub(crate) package_lists: PackageLists,
}

impl VerbContext<'_> {
    /// An earlier program or package may create files, users and groups.
    fn may_have_new_files(&self) -> bool {
        self.follows_program || self.has_new_packages()
    }

    /// Whether a file that is missing now may be there when the verb runs.
    fn may_file_appear(&self) -> bool {
        self.may_have_new_files() || self.follows_wait
    }

    /// Whether the host has a file that an earlier verb removes.
    fn is_removed(&self, path: &str) -> bool {
        let is_absent = |facts: &HostFacts| Some(facts.files.get(path)?.kind == FileKind::Absent);
        let before = self.observed.facts(self.call.host).and_then(is_absent);
        before == Some(false) && is_absent(self.facts) == Some(true)
    }

    fn template_host(&self) -> TemplateHost<'_> {
        TemplateHost {
            name: self.call.host,
            scope: &self.scope,
            view: self.view,
            members: self.call.run.members,
            locals: self.call.locals,
        }
    }

    /// The hosts of the cluster's members, in inventory order.
    fn member_hosts(&self) -> Vec<HostName> {
        let members = self.call.run.members.iter();
        members.map(|member| member.host.clone()).collect()
    }

    /// Refuses a change of the whole cluster in a step with several hosts.
    fn check_single_host(&self, what: &str) -> PlanResult<()> {
        match self.step_hosts {
            [_, _, ..] => refuse(
                format!("several members would {what}"),
                "choose one, as in `on best(members)`",
            ),
            _ => Ok(()),
        }
    }

    /// Whether an earlier step creates or restores the cluster, so that its keys and users aren't the
    /// observed ones.
    fn is_new_cluster(&self) -> bool {
        let id = self.view.cluster.main_cluster_id();
        id.is_some() && id != self.observed.cluster.main_cluster_id()
    }

    /// For a verb that can't read the cluster. If the cluster isn't healthy, that guard has the better
    /// explanation, and makes this a refusal instead of bad input.
    fn without_answer(&self, why: String) -> PlanResult<Work> {
        let members = self.member_hosts();
        match self.failing([
            Guard::AccessGranted { members: members.clone() },
            Guard::ClusterHealthy { members },
        ]) {
            requires if requires.is_empty() => {
                let help = runbook_model::guard::hints::REPAIR.to_owned();
                Err(PlanErrorKind::Fault { why, help }.into())
            }
            requires => Ok(Work { requires, ..Work::skipped(why) }),
        }
    }

    /// The guards that don't hold where the runbook begins. A plan lists the rarer dangers only if they are there.
    fn failing(&self, guards: impl IntoIterator<Item = Guard>) -> Vec<Guard> {
        let fails = |guard: &Guard| !runbook_model::guard::evaluate(guard, self.at_start).holds();
        guards.into_iter().filter(fails).collect()
    }

    /// Whether an earlier `package` installs something on the host. Its files and services are
    /// unknown until then.
    pub(crate) fn has_new_packages(&self) -> bool {
        let before = self.observed.facts(self.call.host);
        self.facts.packages.iter().any(|(name, version)| {
            let old = before.and_then(|facts| facts.packages.get(name));
            version.is_some()
                && old != Some(version)
                && !crate::etcd_packages::ETCD_PACKAGES.contains(&name.as_str())
        })
    }

    /// Whether a later verb of the step restarts the member, or the service that this verb names.
    pub(crate) fn restarts(&self) -> bool {
        (self.finds_restart)()
    }

    /// How a member is installed on this host by now.
    pub(crate) fn installation<'m>(&'m self, member: &'m MemberSpec) -> Installation<'m> {
        Installation::new(member, self.facts, self.view)
    }

    /// Whether the member gets runbook's own files: it has them already, or the run converts it, and
    /// may replace its files. In any other run, the override only covers the files of a refusal.
    pub(crate) fn writes_own_files(&self, member: &MemberSpec) -> bool {
        let installation = self.installation(member);
        let run = self.call.run;
        let takes_over = run.replaces_files
            && crate::walk::converts_members(run.checked)
            && runtime::is_convertible(&installation).is_ok();
        installation.settings.is_ours() || takes_over
    }
}

/// A planned action, before its place in the runbook is added.
#[derive(Debug)]
pub(crate) struct ActionDraft {
    pub(crate) action: Action,
    pub(crate) summary: String,
    pub(crate) change: Change,
    pub(crate) undo: Vec<Action>,
}

/// What a verb does on a host.
#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) actions: Vec<ActionDraft>,
    /// Guards that the verb adds.
    pub(crate) requires: Vec<Guard>,
    /// They become the plan's warnings.
    pub(crate) notes: Vec<String>,
    /// They become the plan's details, which only `-v` shows.
    pub(crate) details: Vec<String>,
    /// It only changes settings that a member with data ignores.
    pub(crate) only_lists_members: bool,
}

impl From<Vec<ActionDraft>> for Work {
    fn from(actions: Vec<ActionDraft>) -> Self {
        Self { actions, ..Self::default() }
    }
}

impl Work {
    pub(crate) fn append(&mut self, next: Work) {
        self.actions.extend(next.actions);
        self.requires.extend(next.requires);
        self.notes.extend(next.notes);
        self.details.extend(next.details);
    }

    /// Leaves out the actions that are there already, such as the directory of several uploads.
    fn append_new(&mut self, mut next: Work) {
        next.actions.retain(|new| self.actions.iter().all(|known| known.action != new.action));
        self.append(next);
    }

    /// Nothing needs to be done on this host.
    pub(crate) fn skipped(why: String) -> Self {
        Self { details: vec![why], ..Self::default() }
    }

    /// Nothing can be done on this host, although the reviewer may expect it.
    pub(crate) fn left_undone(why: String) -> Self {
        Self { notes: vec![why], ..Self::default() }
    }
}

/// A change without a diff.
pub(crate) fn changes(summary: impl Into<String>) -> Change {
    Change::Changes { summary: summary.into(), diff: None, unstored_diff: None }
}

/// Nothing changes, because the host already has what is needed.
pub(crate) fn unchanged(found: impl Into<String>) -> Change {
    Change::None { found: found.into() }
}

impl<'a> VerbCall<'a> {
    /// The host's member, or an error.
    pub(crate) fn member(&self) -> PlanResult<&'a MemberSpec> {
        self.member.ok_or_else(|| {
            PlanErrorKind::Expression { why: format!("`{}` has no etcd member here", self.host) }
                .into()
        })
    }

    /// A text argument; none if it isn't set or not known yet.
    pub(crate) fn text(&self, name: &str) -> PlanResult<Option<String>> {
        match self.arguments.get(name) {
            None | Some(Value::Unset | Value::Unknown(_)) => Ok(None),
            Some(Value::Secret(secret)) => {
                Err(PlanErrorKind::SecretShown { name: secret.name.clone(), into: "the plan" }
                    .into())
            }
            Some(value) => Ok(value.text()),
        }
    }

    /// A text argument that must have a value.
    pub(crate) fn required_text(&self, name: &str) -> PlanResult<String> {
        match self.text(name)? {
            Some(text) => Ok(text),
            None => Err(PlanErrorKind::Expression {
                why: match self.arguments.get(name) {
                    Some(Value::Unknown(why)) => format!("`{name}` isn't known yet: {why}"),
                    _ => format!("`{name}` has no value"),
                },
            }
            .into()),
        }
    }

    /// An argument that names keys.
    fn prefix(&self, name: &str) -> PlanResult<Option<KeyName>> {
        let parsed = self.known_text(name)?.map(|text| text.parse::<KeyName>()).transpose();
        parsed.or_else(|error| {
            refuse(
                error.to_string(),
                format!("write the prefix as {keys} prints it", keys = KEYS.with("list")),
            )
        })
    }

    /// A text argument that may be left out, but must not be unknown.
    fn known_text(&self, name: &str) -> PlanResult<Option<String>> {
        match self.arguments.get(name) {
            None | Some(Value::Unset) => Ok(None),
            Some(_) => self.required_text(name).map(Some),
        }
    }

    /// Whether an argument is set to `true`.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.arguments.get(name) == Some(&Value::Bool(true))
    }

    /// A whole number argument.
    pub(crate) fn int(&self, name: &str) -> Option<i64> {
        match self.arguments.get(name) {
            Some(Value::Int(n)) => Some(*n),
            _ => None,
        }
    }

    /// A duration argument, in seconds.
    pub(crate) fn seconds(&self, name: &str) -> Option<u64> {
        match self.arguments.get(name) {
            Some(Value::Duration(ms)) => Some(ms.div_ceil(1000)),
            _ => None,
        }
    }

    /// The argument `mode`.
    pub(crate) fn mode(&self, default: u32) -> PlanResult<u32> {
        match self.arguments.get("mode") {
            None | Some(Value::Unset) => Ok(default),
            Some(Value::Mode(bits)) => Ok(*bits),
            Some(other) => Err(PlanErrorKind::Expression {
                why: match other {
                    Value::Unknown(why) => format!("`mode` isn't known yet: {why}"),
                    other => {
                        format!("`mode` must be permission bits, but this is {}", other.kind())
                    }
                },
            }
            .into()),
        }
    }

    /// The run's directory for temporary files on the host. It contains the host's name, because
    /// several local hosts may share one machine.
    pub(crate) fn scratch_dir(&self) -> String {
        format!("/var/tmp/runbook-{}-{}", self.run.id, self.host)
    }
}

/// Requests a file's kind, access and text.
pub(crate) fn with_content(path: String) -> FileQuery {
    FileQuery { path, content_limit: CONTENT_LIMIT }
}

/// Requests a file's kind, access and digest.
pub(crate) fn digest_only(path: String) -> FileQuery {
    FileQuery { path, content_limit: 0 }
}
