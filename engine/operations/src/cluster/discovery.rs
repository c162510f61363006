//! Finds out how etcd is installed on the members' hosts, so that the inventory needs to say only
//! what isn't there.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_dsl::checked::CheckedRunbook;
use runbook_etcd::{CertificateFiles, client_certificates};
use runbook_model::facts::DataDirFacts;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Runtime;
use runbook_model::silence::lacks_certificates;
use runbook_model::view::View;
use runbook_report::text::escape;
use tokio::task::JoinSet;

use super::RealWorld;
use crate::context::Context;

/// Looks at a host may show where to look next: its processes name the unit, which names a file. A
/// unit without data takes one more.
const MAX_ROUNDS: usize = 4;
const CLIENT_CERT: &str = "etcd_client_cert";

/// What was found so far. Each view may show more, until one shows nothing new.
#[derive(Default)]
pub struct Discovery {
    rounds: usize,
    /// The members as the inventory describes them.
    declared: BTreeMap<HostName, MemberSpec>,
    /// From all rounds. A leftover unit's directory would otherwise be new in every second one.
    data_dirs: BTreeMap<HostName, BTreeMap<String, DataDirFacts>>,
    has_asked: bool,
    /// Whether the run moves members to the inventory's peer URLs.
    moves_peers: bool,
}

impl Discovery {
    pub fn for_runbook(runbook: &CheckedRunbook) -> Self {
        Self { moves_peers: runbook_plan::moves_peers(runbook), ..Self::default() }
    }

    /// Learns from a view of the hosts. Returns the members if there is something new about them,
    /// so that the hosts have to be observed again.
    pub async fn learn(
        &mut self,
        view: &View,
        world: &mut Arc<RealWorld>,
        context: &Context,
    ) -> Option<BTreeMap<HostName, MemberSpec>> {
        if self.rounds == 0 {
            self.declared.clone_from(&view.specs);
        }
        self.rounds += 1;
        let mut members = self.with_known_dirs(view).installed_members(&self.declared);
        for (host, member) in &mut members {
            if let Some(located) = view.locate(member, self.moves_peers && !member.switches_to_tls)
            {
                *member = located;
            }
            if member.switches_to_tls {
                member.switch_to_tls();
            } else if self.moves_peers {
                member.use_declared_peer_url(&self.declared[host]);
            }
        }
        // A certificate that the inventory names may only work once the member's CA file is found.
        let is_named = members.values().any(|spec| spec.is_declared(CLIENT_CERT));
        let may_work_later = is_named && members != view.specs;
        if !self.has_asked && !may_work_later {
            self.has_asked = offer_certificates(view, &mut members, world, context).await;
        }
        if members == view.specs || self.rounds == MAX_ROUNDS {
            for warning in view.unreadable_warning().into_iter().chain(pending_moves(view)) {
                context.warn_once(&warning);
            }
            return None;
        }
        *world = Arc::new(world.with_members(members.clone()));
        Some(members)
    }

    fn with_known_dirs(&mut self, view: &View) -> View {
        let mut view = view.clone();
        for (host, facts) in &mut view.hosts {
            if let Ok(facts) = facts {
                let known = self.data_dirs.entry(host.clone()).or_default();
                known.append(&mut facts.data_dirs);
                facts.data_dirs.clone_from(known);
            }
        }
        view
    }
}

fn pending_moves(view: &View) -> impl Iterator<Item = String> {
    let serving = view
        .specs
        .values()
        .filter(|spec| !spec.may_move && view.cluster.status(&spec.host).is_some());
    serving.filter_map(|spec| {
        Some(escape(&format!(
            "{} serves at {}, but its `etcd_address` is {}: correct that variable, or move the member with `member-update.etcdrb`",
            spec.host, spec.runs_at.as_ref()?.address, spec.address
        )))
    })
}

/// Offers the client certificates on the members' hosts if this machine has none. With one on every
/// host, any host can be off. Returns whether there was something to offer.
async fn offer_certificates(
    view: &View,
    members: &mut BTreeMap<HostName, MemberSpec>,
    world: &Arc<RealWorld>,
    context: &Context,
) -> bool {
    // With the certificate of the first host, the hosts that were found from it respond, too.
    let borrows_one =
        members.values().any(|spec| spec.client_cert.is_some() && !spec.is_declared(CLIENT_CERT));
    let mut tasks = JoinSet::new();
    for (host, spec) in members.iter().filter(|(_, spec)| spec.client_cert.is_none()) {
        let candidates = view.runtime(host).and_then(|runtime| match runtime {
            Runtime::Pod(pod) => Some(pod.client_certificates()),
            Runtime::Unit
            | Runtime::Process
            | Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => {
                let settings = view.installation_on_host(host)?.current_settings();
                settings.map(client_certificates)
            }
        });
        if let Some(candidates) = candidates
            && (borrows_one || lacks_certificates(view, host).is_some())
        {
            let world = world.clone();
            let spec = spec.clone();
            tasks.spawn(async move {
                let found = world.find_client_certificate(&spec, candidates).await;
                Some((spec.host, found.ok()??))
            });
        }
    }
    let found: BTreeMap<_, _> = tasks.join_all().await.into_iter().flatten().collect();
    let Some((host, files)) = found.first_key_value() else {
        return false;
    };
    if may_use(host, files, context) {
        for (host, files) in found {
            if let Some(spec) = members.get_mut(&host) {
                (spec.client_cert, spec.client_key) = (Some(files.cert), Some(files.key));
            }
        }
    }
    true
}

/// Asks once, however often a command looks at the cluster. Without a terminal, says what to set.
fn may_use(host: &HostName, files: &CertificateFiles, context: &Context) -> bool {
    let cert = escape(&files.cert);
    let key = escape(&files.key);
    *context.cluster.may_use_host_certificate.get_or_init(|| {
        if !context.ui.can_confirm() {
            context.inform(format!(
                "The control node has no client certificate for the cluster, but {host} has one. To use it, pass --yes to `status`, `repair`, `adopt`, `plan`, `exec` or `rehearse`, or set these for that host in the inventory:\n  etcd_client_cert={cert} etcd_client_key={key}"
            ));
            return false;
        }
        context.ui.confirm(&format!(
            "The control node has no client certificate for the cluster. Use the one on {host}, {cert}?\nIts key is read from there and stays in memory."
        ))
    })
}
