//! How etcd is installed on a host. [`Installation`] decides that from the facts, and everything else
//! asks it. It is never stored, so it is as fresh as the view that it comes from.
//!
//! The inventory's defaults apply only to what runbook creates. If etcd is already installed, the
//! facts on the hosts take precedence:
//!
//! 1. Each host's probe reports the running etcd, and how its unit or manifest will start it next
//!    time.
//! 2. [`Installation`] combines these facts. It has the runtime (unit, process, static pod,
//!    container or distribution), and says which tool owns the configuration files.
//! 3. `View::installed_members` uses the discovered values for the variables that the inventory
//!    doesn't set. If the plan then needs more files, only those are read
//!    (`Observation::complete`). If it needs any other facts, the hosts are observed again.
//! 4. `configure member` renders runbook's own configuration file from a template, but edits single
//!    settings in the files of other tools. `NextStart::set` in `engine/etcd` finds the file that
//!    takes precedence, and changes only the value. `FlagClass` says how a run treats each other
//!    setting.
//! 5. `restart.rs` derives the checks around a member's stop and start from the plan's actions. The
//!    planner applies them to the predicted hosts, and the executor to the real ones.
//!
//! General code doesn't test for a kind of installation. It asks what it needs to know, such as
//! `has_own_host` or `loses_data_on_stop`. `Platform` answers the questions that the inventory
//! decides, even for a host that wasn't observed, and `Runtime` answers the others. In
//! `engine/plan`, `verbs/runtime/` has what differs between runtimes, and `rules/pods.rs` and
//! `build/pod*.rs` have the rules for pods.

mod api_server_link;
pub mod binary_source;
mod client_move;
mod container;
mod dependencies;
pub(crate) mod differences;
mod discovery;
mod distribution;
mod hazards;
mod installer;
mod listeners;
pub mod missing;
mod new_listeners;
mod old_host;
mod platform;
mod process;
mod restart;
mod runtime;
mod side_effects;
mod unreadable;
mod urls;

use std::borrow::Cow;

use runbook_etcd::{NextStart, Settings};

pub use api_server_link::{ApiServerLink, api_server_link, may_lead_to_member};
pub use client_move::ClientMove;
pub use dependencies::Dependency;
pub use discovery::{INHERITED, has_member_settings};
pub use distribution::{Datastore, Distribution, Server};
pub use hazards::Hazard;
pub use installer::Installer;
pub use new_listeners::{Listeners, Side, wider_listener};
pub(crate) use old_host::too_old;
pub use platform::Platform;
pub(crate) use process::{own_process, several_etcds};
pub(crate) use restart::is_literal;
pub use restart::{PlannedStart, hazards_of_work, is_program, stops_service};
pub use runtime::Runtime;
pub use unreadable::BECOME_HELP;
pub use urls::{listens_at, moved_urls};

use crate::facts::{EtcdProcess, FileKind, HostFacts, ServiceFacts};
use crate::host::{HostName, Install, MemberSpec, Scheme};
use crate::view::View;

/// A member as it is installed on its host, or as a run would install it there.
#[derive(Clone, Copy, Debug)]
pub struct Installation<'a> {
    pub spec: &'a MemberSpec,
    pub facts: &'a HostFacts,
    pub runtime: Runtime<'a>,
    pub settings: SettingsOwner<'a>,
    /// The member's etcd, if it runs.
    pub process: Option<&'a EtcdProcess>,
}

/// Who wrote the files that decide how etcd starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsOwner<'a> {
    /// runbook writes them from its templates.
    Ours,
    /// Another tool wrote these files. Only single settings are changed in them.
    Theirs(&'a [String]),
    /// They are part of a container's definition, which is never changed.
    Fixed,
}

impl<'a> SettingsOwner<'a> {
    pub fn of(spec: &'a MemberSpec) -> Self {
        match spec.settings_files.as_slice() {
            _ if spec.defining_container().is_some() => Self::Fixed,
            [] => Self::Ours,
            files => Self::Theirs(files),
        }
    }

    pub const fn is_ours(self) -> bool {
        matches!(self, Self::Ours)
    }
}

impl<'a> Installation<'a> {
    /// `view` has the host's other members, if there are any.
    pub fn new(spec: &'a MemberSpec, facts: &'a HostFacts, view: &View) -> Self {
        let process = own_process(spec, facts, view);
        Self {
            spec,
            facts,
            runtime: Runtime::of_member(spec, facts, process),
            settings: SettingsOwner::of(spec),
            process,
        }
    }

    /// The same etcd, described by other variables.
    fn with_spec(&self, spec: &'a MemberSpec) -> Self {
        Self {
            spec,
            runtime: Runtime::of_member(spec, self.facts, self.process),
            settings: SettingsOwner::of(spec),
            ..*self
        }
    }

    /// The member's unit, static pod or pid file, if it was observed.
    pub fn service(&self) -> Option<&'a ServiceFacts> {
        self.facts.services.get(&self.spec.unit)
    }

    /// How the unit or static pod will start etcd next time.
    pub fn next_start(&self) -> Option<&'a NextStart> {
        match self.runtime {
            Runtime::Unit | Runtime::StaticPod(_) | Runtime::Container(_) => {
                self.service()?.next_start.as_ref()
            }
            Runtime::Process | Runtime::Pod(_) | Runtime::Unmanaged(_) | Runtime::Embedded(_) => {
                None
            }
        }
    }

    /// The settings in the files of the member's unit, pod, container or distribution.
    pub(crate) fn written_settings(&self) -> Option<&'a Settings> {
        match self.server() {
            Some(server) => Some(&server.etcd),
            None => Some(&self.next_start()?.settings),
        }
    }

    /// The settings that the member would start with now.
    pub fn start_settings(&self) -> Cow<'a, Settings> {
        match self.next_start() {
            Some(next) => Cow::Borrowed(&next.settings),
            None => Cow::Owned(next_settings(self.facts, self.spec)),
        }
    }

    /// The absolute path of the etcd that the member's unit starts.
    pub fn unit_program(&self) -> Option<&'a str> {
        let next = self.next_start().filter(|_| self.runtime == Runtime::Unit)?;
        next.program.as_deref().filter(|path| path.starts_with('/'))
    }

    /// The settings that etcd runs with, if it runs and they can be read.
    pub fn running_settings(&self) -> Option<&'a Settings> {
        let settings = &self.process.filter(|p| !p.has_hidden_settings)?.settings;
        (!settings.is_empty()).then_some(settings)
    }

    /// The settings that etcd runs with, or else those of its next start.
    pub fn current_settings(&self) -> Option<&'a Settings> {
        self.running_settings().or_else(|| self.written_settings())
    }

    /// Whether the member has to be set up before it can start. Files that weren't looked for don't
    /// count as missing.
    pub fn is_blank(&self) -> bool {
        let Self { spec, facts, .. } = self;
        if self.unreadable_settings().is_some()
            || facts.container_obstacle.is_some()
            || self.file_of_other_tool().is_some()
        {
            return false;
        }
        let lacks =
            |path: &String| facts.files.get(path).is_some_and(|f| f.kind == FileKind::Absent);
        let lacks_unit = match self.runtime {
            Runtime::Unit => self.service().is_some_and(|unit| !unit.exists),
            Runtime::Process => false,
            Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => return false,
        };
        // A stopped container of another engine looks like this.
        let may_run_otherwise = lacks_unit
            && facts.files.get(&spec.config).is_none_or(|file| !file.ours)
            && spec.install == Install::Present
            && facts.data_dirs.get(&spec.data_dir).is_some_and(|dir| dir.has_member);
        let is_incomplete = lacks_unit
            || lacks(&spec.config)
            || facts.tool("etcd").is_none()
            || spec.scheme == Scheme::Https && lacks(&spec.pki_file("server.crt"));
        is_incomplete && self.process.is_none() && self.settings.is_ours() && !may_run_otherwise
    }

    /// Whether systemd creates the member's user at each start, and gives it its directories.
    pub fn has_dynamic_user(&self) -> bool {
        self.service().is_some_and(|unit| unit.has_dynamic_user)
    }

    /// Whether the host has a member's settings, even if the user can't read them.
    pub fn exists(&self) -> bool {
        let next = self.next_start();
        self.process.is_some()
            || self.distribution().is_some()
            || self.facts.container.is_some()
            || next.is_some_and(|next| has_member_settings(&next.settings))
            || self.unreadable_settings().is_some()
    }

    /// The tool that installed etcd, if it is a known one.
    pub fn tool(&self) -> Option<Installer> {
        Installer::of(self.current_settings()?)
    }
}

/// The settings with which a member will start next time. A file of runbook's own is read from its
/// text, because a run may write the file before there is a unit.
pub fn next_settings(facts: &HostFacts, spec: &MemberSpec) -> Settings {
    if let Some(pod) = &facts.pod {
        return pod.etcd.settings.clone();
    }
    let service = facts.services.get(&spec.unit);
    let of_service = || Some(service?.next_start.as_ref()?.settings.clone());
    match SettingsOwner::of(spec) {
        SettingsOwner::Theirs(_) | SettingsOwner::Fixed => of_service().unwrap_or_default(),
        SettingsOwner::Ours => {
            let text = facts.files.get(&spec.config).map(|file| &file.content);
            let text = text.and_then(Option::as_deref).unwrap_or_default();
            Settings::from_environment_file(text, &spec.config)
        }
    }
}

impl View {
    /// How a member is installed, in whichever runtime. None if its host wasn't observed.
    pub fn installation(&self, host: &HostName) -> Option<Installation<'_>> {
        Some(Installation::new(self.specs.get(host)?, self.facts(host)?, self))
    }

    /// The installation, for code that examines a host's units, files or processes. None if those
    /// are unknown: the host wasn't observed, or the member has no host of its own.
    pub fn installation_on_host(&self, host: &HostName) -> Option<Installation<'_>> {
        self.installation(host).filter(|found| found.spec.platform().has_own_host())
    }
}
