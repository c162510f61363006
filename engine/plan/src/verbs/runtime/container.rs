//! Members in containers of Docker or Podman. Runs change their data, and never their definitions.

use runbook_dsl::catalogue::Verb;
use runbook_etcd::flag_of;
use runbook_model::action::{Action, ServiceState};
use runbook_model::container::{ContainerFacts, JoiningTwin};
use runbook_model::guard::{Guard, listed_member};
use runbook_model::host::MemberSpec;

use super::wait_s;
use crate::error::PlanResult;
use crate::verbs::member::configure::{QUOTA, has_no_data};
use crate::verbs::member::setting::is_of_api_server;
use crate::verbs::{ActionDraft, VerbContext, Work, changes, cluster, data, unchanged};

/// Stops, starts or restarts the container. Every stop outlasts a reboot.
pub(super) fn change_state(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    found: &ContainerFacts,
    state: ServiceState,
) -> ActionDraft {
    let to = |state, is_held, join| Action::Container {
        service: spec.unit.clone(),
        container: found.container.clone(),
        data_dir: spec.data_dir.clone(),
        state,
        is_held,
        join,
        // The step's time also has to be enough to report a failure.
        wait_s: wait_s(context) * 2 / 3,
    };
    let service = context.facts.services.get(&spec.unit);
    let runs = service.is_some_and(|service| service.is_running());
    let now = match service.map(|service| service.active.as_str()) {
        Some("active") => "running",
        _ if runs => "restarting",
        _ => "stopped",
    };
    let stops = state == ServiceState::Stopped;
    let join = twin(context, spec, found).filter(|_| !stops);
    let (word, summary) = match state {
        ServiceState::Stopped if runs => {
            ("stop", Some(format!("{now} -> stopped, {}", how_long(found))))
        }
        ServiceState::Stopped => {
            ("stop", (!found.is_held).then(|| format!("stays stopped, {}", how_long(found))))
        }
        _ if join.is_some() => (
            "start",
            Some(format!("{now} -> running, after a temporary container has joined for it")),
        ),
        ServiceState::Restarted => ("restart", Some(format!("{now} -> restarted"))),
        ServiceState::Running | ServiceState::Reloaded if now != "running" => {
            ("start", Some(format!("{now} -> running")))
        }
        ServiceState::Running | ServiceState::Reloaded => {
            ("start", found.is_held.then(|| "starts at boot as it is defined".to_owned()))
        }
    };
    let before = match runs {
        true => to(ServiceState::Running, false, None),
        false => to(ServiceState::Stopped, found.is_held, None),
    };
    let mut undo = Vec::from_iter(summary.is_some().then_some(before));
    if join.is_some() {
        undo.extend(data::move_new_data(context, spec));
    }
    ActionDraft {
        summary: format!("{word} container {}", found.container.name),
        change: summary.map_or_else(|| unchanged(now), changes),
        action: to(state, stops, join),
        undo,
    }
}

fn how_long(found: &ContainerFacts) -> String {
    let units = found.container.compose_units.iter();
    let units: Vec<_> = units.map(|unit| format!("{unit}.service")).collect();
    if units.is_empty() {
        return "also after a reboot".to_owned();
    }
    format!("also after a reboot; meanwhile {} can't start", units.join(" and "))
}

/// None unless the member was added to the cluster, and has yet to join it.
fn twin(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    found: &ContainerFacts,
) -> Option<Box<JoiningTwin>> {
    let listed = listed_member(&spec.host, context.view)
        .filter(|listed| listed.name.is_empty() && has_no_data(context, spec))?;
    let rest = [
        format!("--env=ETCD_INITIAL_CLUSTER={}", cluster::initial_cluster(context)?),
        format!("--env=ETCD_INITIAL_ADVERTISE_PEER_URLS={}", listed.peer_urls.join(",")),
        "--env=ETCD_INITIAL_CLUSTER_STATE=existing".to_owned(),
        found.image.clone(),
    ];
    Some(Box::new(JoiningTwin {
        arguments: [&found.network.options[..], &found.twin_options, &rest].concat(),
        other_networks: found.network.others.clone(),
        owner: data::new_owner(context, spec),
        wal_dir: spec.wal_dir.clone(),
    }))
}

/// What happens instead of a verb that sets a member up: nothing if the definition has it all, or else
/// a refusal. None for all other verbs.
#[expect(clippy::wildcard_enum_match_arm, reason = "these are verbs, not runtimes")]
pub(super) fn instead_of(
    verb: Verb,
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<Option<Work>> {
    let call = &context.call;
    let certificates = || "its certificates".to_owned();
    let change = match verb {
        Verb::User if [Some("etcd"), Some(&spec.user)].contains(&call.text("name")?.as_deref()) => {
            None
        }
        Verb::Install => (call.text("version")?.is_some() || !has_no_data(context, spec))
            .then(|| "its image".to_owned()),
        Verb::EnableDowngrade | Verb::CheckData => Some("its image".to_owned()),
        // A member that only gets new data keeps its certificates.
        Verb::IssueCertificates | Verb::InstallCertificates => {
            (!spec.certificate_files().is_empty()
                && (call.is_true("anew") || !has_no_data(context, spec)))
            .then(certificates)
        }
        Verb::RotateCa => Some(certificates()),
        Verb::Configure if call.required_text("state")? == "existing" => {
            other_setting(context, spec)
        }
        Verb::Configure => Some("how it is installed".to_owned()),
        Verb::Setting if !is_of_api_server(call) => Some("its settings".to_owned()),
        Verb::ServeTls | Verb::TrustPeers | Verb::UpdateMember => Some("its URLs".to_owned()),
        Verb::Move => Some("its volume".to_owned()),
        _ => return Ok(None),
    };
    let refusal = change.map(|change| Guard::DefinitionKept { host: spec.host.clone(), change });
    Ok(Some(Work { requires: refusal.into_iter().collect(), ..Work::default() }))
}

/// A setting for which the inventory has another value than the container.
fn other_setting(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<String> {
    let settings = context.installation(spec).start_settings();
    let extra =
        spec.extra.iter().filter_map(|(variable, value)| Some((flag_of(variable)?, value.clone())));
    let mut wanted =
        extra.chain(spec.quota_bytes.map(|bytes| (QUOTA.to_owned(), bytes.to_string())));
    if let Some((flag, _)) = wanted.find(|(flag, value)| settings.value(flag) != value) {
        return Some(format!("its setting `{flag}`"));
    }
    let is_chosen = ["etcd_peer_address", "etcd_peer_port", "etcd_peer_scheme"]
        .iter()
        .any(|variable| spec.is_declared(variable));
    let has_url = settings
        .list("initial-advertise-peer-urls")
        .any(|url| url.trim_end_matches('/') == spec.peer_url())
        || !settings.is_on("initial-advertise-peer-urls") && spec.peer_address() == "localhost";
    (is_chosen && !has_url || !spec.former_addresses.is_empty()).then(|| "its URLs".to_owned())
}
