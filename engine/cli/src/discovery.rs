//! Finds out how etcd is installed on the members' hosts, so that the inventory needs to say only
//! what isn't there.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use runbook_dsl::checked::CheckedRunbook;
use runbook_etcd::{CertificateFiles, client_certificates};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::View;
use runbook_report::text::escape;
use runbook_world::RealWorld;

use crate::environment::Environment;

/// Looks at a host may show where to look next: its processes name the unit, which names a file. A
/// unit without data takes one more.
const MAX_ROUNDS: usize = 4;

/// What was found so far. Each view may show more, until one shows nothing new.
#[derive(Default)]
pub struct Discovery {
    rounds: usize,
    /// The members as the inventory describes them.
    declared: BTreeMap<HostName, MemberSpec>,
    has_asked: bool,
    /// Whether the run moves members to the inventory's peer URLs.
    moves_peers: bool,
}

impl Discovery {
    pub fn for_runbook(runbook: &CheckedRunbook) -> Self {
        Self {
            moves_peers: runbook_plan::moves_peers(runbook),
            ..Self::default()
        }
    }

    /// Learns from a view of the hosts. Returns the members if there is something new about them,
    /// so that the hosts have to be observed again.
    pub async fn learn(
        &mut self,
        view: &View,
        world: &mut Arc<RealWorld>,
        environment: &Environment,
    ) -> Option<BTreeMap<HostName, MemberSpec>> {
        if self.rounds == 0 {
            self.declared.clone_from(&view.specs);
        }
        self.rounds += 1;
        let mut members = view.installed_members(&self.declared);
        for (host, member) in members.iter_mut().filter(|_| self.moves_peers) {
            member.use_declared_peer_url(&self.declared[host]);
        }
        // A certificate that the inventory names may only work once the member's CA file is found.
        let is_named = members.values().any(|spec| spec.client_cert.is_some());
        let may_work_later = is_named && members != view.specs;
        if environment.can_ask && !self.has_asked && !may_work_later {
            self.has_asked = ask_for_certificate(view, &mut members, world).await;
        }
        if members == view.specs || self.rounds == MAX_ROUNDS {
            return None;
        }
        *world = Arc::new(world.with_members(members.clone()));
        Some(members)
    }
}

/// Offers a client certificate on a member's host if this machine has none. Returns whether it
/// asked.
async fn ask_for_certificate(
    view: &View,
    members: &mut BTreeMap<HostName, MemberSpec>,
    world: &RealWorld,
) -> bool {
    for (host, spec) in members {
        if view.lacks_certificates(host).is_none() {
            continue;
        }
        let settings = view.installation(host).and_then(|i| i.current_settings());
        let Some(settings) = settings.filter(|_| spec.client_cert.is_none()) else {
            continue;
        };
        let candidates = client_certificates(settings);
        let Ok(Some(files)) = world.find_client_certificate(spec, candidates).await else {
            continue;
        };
        if may_use(host, &files) {
            spec.client_cert = Some(files.cert);
            spec.client_key = Some(files.key);
        }
        return true;
    }
    false
}

fn may_use(host: &HostName, files: &CertificateFiles) -> bool {
    eprint!(
        "This machine has no client certificate for the cluster. Use the one on {host}, {}?\nIts key is read over SSH and stays in memory. (y/N) ",
        escape(&files.cert)
    );
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    let is_read = std::io::stdin().read_line(&mut answer).is_ok();
    is_read && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
