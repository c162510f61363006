//! Members in the pods of a StatefulSet. Runs change their data, and never their definitions.

use runbook_dsl::catalogue::Verb;
use runbook_model::action::{Action, ServiceState};
use runbook_model::guard::listed_member;
use runbook_model::host::MemberSpec;
use runbook_model::pod::{JoinMethod, PodFacts, PodJoin};

use super::{container, wait_s};
use crate::error::PlanResult;
use crate::verbs::member::configure::has_no_data;
use crate::verbs::{ActionDraft, VerbContext, Work, changes, cluster, data, unchanged};

/// The settings that a joining member shares with its pod, by the start of their names.
const SHARED_SETTINGS: [&str; 7] = [
    "peer-",
    "cipher-suites",
    "tls-",
    "quota-backend-bytes",
    "max-request-bytes",
    "heartbeat-interval",
    "election-timeout",
];

pub(super) fn change_state(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    pod: &PodFacts,
    state: ServiceState,
) -> ActionDraft {
    let to = |state, join| Action::Pod {
        service: spec.unit.clone(),
        state,
        join,
        // The step's time also has to be enough to report a failure.
        wait_s: wait_s(context) * 5 / 6,
    };
    let service = context.facts.services.get(&spec.unit);
    let runs = service.is_none_or(|service| service.is_running());
    let now = match (runs, pod.started_s) {
        (false, _) => "stopped",
        (true, Some(_)) => "running",
        (true, None) => &pod.state,
    };
    let join = join(context, spec, pod).filter(|_| !runs && state != ServiceState::Stopped);
    let (word, new) = match state {
        ServiceState::Stopped => ("stop", runs.then_some("deleted, and held by a finalizer")),
        _ if join.is_some() => {
            ("start", Some("running, after its maintenance pod has joined for it"))
        }
        ServiceState::Restarted => ("restart", Some("deleted, and created again")),
        ServiceState::Running | ServiceState::Reloaded => {
            ("start", (!runs || pod.held_by.is_some()).then_some("released, and running"))
        }
    };
    let before = if runs { ServiceState::Running } else { ServiceState::Stopped };
    let mut undo: Vec<_> = new.map(|_| to(before, None)).into_iter().collect();
    if join.is_some() {
        undo.extend(data::move_new_data(context, spec));
    }
    ActionDraft {
        summary: format!("{word} pod {}", pod.name),
        change: new.map_or_else(|| unchanged(now), |new| changes(format!("{now} -> {new}"))),
        action: to(state, join),
        undo,
    }
}

/// None unless the member was added to the cluster, and has yet to join it.
fn join(context: &VerbContext<'_>, spec: &MemberSpec, pod: &PodFacts) -> Option<Box<PodJoin>> {
    let listed = listed_member(&spec.host, context.view)
        .filter(|listed| listed.name.is_empty() && has_no_data(context, spec))?;
    let settings = &pod.etcd.settings;
    let any_address = format!("{}://0.0.0.0:{}", spec.peer_scheme(), spec.peer_port);
    let listener = settings.get("listen-peer-urls");
    // The maintenance pod has another IP address than the member's pod.
    let listener = listener.filter(|urls| urls.contains("[::]") || urls.contains("0.0.0.0"));
    let client_url = spec.client_url();
    let own = [
        ("name", spec.name.as_str()),
        ("data-dir", &spec.data_dir),
        ("initial-cluster", &cluster::initial_cluster(context)?),
        ("initial-cluster-state", "existing"),
        ("initial-advertise-peer-urls", &listed.peer_urls.join(",")),
        ("listen-peer-urls", listener.unwrap_or(&any_address)),
        ("advertise-client-urls", &client_url),
        // No client may reach it: it has neither the member's certificate nor its settings for tokens.
        ("listen-client-urls", "unix://runbook-join:0"),
    ];
    let wal_dir = spec.wal_dir.as_deref().map(|dir| ("wal-dir", dir));
    let shared = settings
        .iter()
        .filter(|(flag, _)| SHARED_SETTINGS.iter().any(|start| flag.starts_with(start)))
        .map(|(flag, setting)| (flag, setting.value.as_str()));
    let all = own.into_iter().chain(wal_dir).chain(shared);
    Some(Box::new(PodJoin {
        data_dir: spec.data_dir.clone(),
        // `build/pod_joins.rs` decides this from the step's other actions.
        method: JoinMethod::default(),
        flags: all.map(|(flag, value)| format!("--{flag}={value}")).collect(),
    }))
}

/// What happens instead of a verb that needs a host. None for the verbs that work on a claim.
#[expect(clippy::wildcard_enum_match_arm, reason = "these are verbs, not runtimes")]
pub(super) fn instead_of(
    verb: Verb,
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<Option<Work>> {
    let call = &context.call;
    match verb {
        Verb::Configure if call.required_text("state")? == "existing" => Ok(Some(Work::default())),
        Verb::RestoreSecrets => {
            Ok(Some(Work::skipped("a pod has its certificates from Secrets".to_owned())))
        }
        Verb::Template if call.text("dest")? == Some(spec.unit_file()) => Ok(Some(Work::default())),
        Verb::Shell | Verb::Template => Err(crate::pods::needs_host(verb, &spec.host).into()),
        _ => container::instead_of(verb, context, spec),
    }
}
