//! `setting`.

use runbook_etcd::{
    CONFIG_FILE, Settings, check_value, flag_of, flags, spelling, value_text, variable_of,
};
use runbook_model::advice::{Job, Offer};
use runbook_model::cluster::DEFAULT_QUOTA;
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::facts::ProbeRequest;
use runbook_model::host::MemberSpec;
use runbook_model::installation::next_settings;
use runbook_model::plan::Change;
use runbook_model::units;
use runbook_text::literal;

use super::configure::{QUOTA, member_version};
use super::settings::{self, Edits};
use crate::error::refuse_with_offer;
use crate::error::{PlanResult, quoted};
use crate::member_state::check_known_setting;
use crate::template;
use crate::value::Value;
use crate::verbs::{VerbCall, VerbContext, Work, api_setting, refuse};

const GATES: &str = "feature-gates";

pub(in crate::verbs) fn is_of_api_server(call: &VerbCall<'_>) -> bool {
    matches!(call.arguments.get("service"), Some(Value::Text(name)) if name == api_setting::API_SERVER)
}

/// The flag, and its value unless it is removed.
fn arguments(call: &VerbCall<'_>) -> PlanResult<(String, Option<String>)> {
    let name = call.required_text("name")?;
    let value = match call.arguments.get("value") {
        // Go knows no days.
        Some(Value::Duration(ms)) if *ms >= 86_400_000 => Some(format!("{}s", ms / 1000)),
        _ => call.known_text("value")?,
    };
    let (name, value) = match (name.split_once('='), value, call.arguments.contains_key("state")) {
        (Some((name, value)), None, false) if !value.is_empty() => (name, Some(value.to_owned())),
        (None, Some(value), false) if !value.is_empty() => (name.as_str(), Some(value)),
        (None, None, true) => (name.as_str(), None),
        _ => {
            return refuse(
                format!("the setting {} needs exactly one value", quoted(&name)),
                "write `NAME to VALUE` or `NAME=VALUE`; `setting NAME absent` removes it",
            );
        }
    };
    let flag = flag_of(name).unwrap_or_else(|| name.trim_start_matches('-').to_owned());
    let value = value.map(|value| match literal::bytes(&value) {
        Some(bytes) if flag.ends_with("-bytes") => bytes.to_string(),
        _ => value,
    });
    if !is_of_api_server(call) {
        check(&flag, value.as_deref())?;
    }
    Ok((flag, value))
}

/// What can be checked without the host.
fn check(flag: &str, value: Option<&str>) -> PlanResult<()> {
    if let Some(help) = other_way(flag).filter(|_| value.is_some() || flag != "force-new-cluster") {
        let why = format!("`setting` can't change `{flag}` safely");
        return match job_for(flag, value) {
            Some(job) => refuse_with_offer(why, help, Offer::Job(job)),
            None => refuse(why, help),
        };
    }
    let Some(value) = value else { return Ok(()) };
    check_known_setting(flag)?;
    check_value(flag, &value_text(flag, value, false)).or_else(|expected| {
        refuse(
            format!("etcd wouldn't start with {} for `{flag}`", quoted(value)),
            format!("write {expected}"),
        )
    })
}

/// What to do instead, if a change of the flag takes more than a restart.
fn other_way(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "data-dir" => "the data has to move, too: in a runbook, write `move data-dir to PATH`",
        "name" => {
            "set `etcd_name` for one host at a time, and run `replace.etcdrb` with that host as `member`"
        }
        "wal-dir" => {
            "only a member on a new host can get another WAL directory: set `etcd_wal_dir` for that host, and name it as `with` in `replace.etcdrb`"
        }
        "listen-peer-urls" | "initial-advertise-peer-urls" => {
            "set `etcd_address` or `etcd_peer_port` in the inventory, and then run `member-update.etcdrb`"
        }
        "initial-cluster" | "initial-cluster-state" | "initial-cluster-token" => {
            "write `configure member state existing`"
        }
        "force-new-cluster" => {
            "if the cluster has lost quorum, `repair` rebuilds it from a survivor"
        }
        "discovery-password" => "the plan would show it: write the file with `template`",
        CONFIG_FILE => "the settings have to move to another file, too",
        _ => return None,
    })
}

/// The shipped runbook that makes this change, if it needs nothing but the value.
fn job_for(flag: &str, value: Option<&str>) -> Option<Job> {
    match (flag, value) {
        ("data-dir", Some(to)) => Some(Job::MoveData { to: to.to_owned() }),
        (CONFIG_FILE, None) => Some(Job::Convert),
        _ => None,
    }
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    if !call.arguments.values().any(|value| matches!(value, Value::Unknown(_))) {
        arguments(call)?;
    }
    Ok(match is_of_api_server(call) {
        true => api_setting::needs(),
        false => settings::needs(call.member()?),
    })
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let (flag, value) = arguments(&context.call)?;
    let mut work = match is_of_api_server(&context.call) {
        true => api_setting::work(context, &flag, value.as_deref())?,
        false => of_member(context, &flag, value.as_deref())?,
    };
    if !context.restarts()
        && work.actions.iter().any(|draft| matches!(draft.change, Change::Changes { .. }))
    {
        work.notes.push(format!("`{flag}` takes effect at the next start"));
    }
    Ok(work)
}

fn of_member(context: &VerbContext<'_>, flag: &str, value: Option<&str>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let next = next_settings(context.facts, spec);
    let text = value.map(|value| value_text(flag, value, next.get(CONFIG_FILE).is_some()));
    let edits = match &text {
        Some(text) => spelled(context, &next, flag, text)?,
        None if next.get(flag).is_some() => vec![(flag.to_owned(), None)],
        None => check_known_setting(flag).map(|()| vec![(format!("experimental-{flag}"), None)])?,
    };
    check_serving(context, spec, flag, text.as_deref())?;
    let mut work = settings::apply(context, spec, edits)?;
    work.notes.extend(inventory_note(context, spec, flag, text));
    Ok(work)
}

/// The setting by the name that the member's version knows.
fn spelled(
    context: &VerbContext<'_>,
    next: &Settings,
    flag: &str,
    value: &str,
) -> PlanResult<Edits> {
    let Some(version) = member_version(context, context.call.member()?) else {
        return Ok(vec![(flag.to_owned(), Some(value.to_owned()))]);
    };
    let mut edits = Edits::new();
    for (name, mut value) in spelling::spell(flag, value, version) {
        if !flags::has(version, &name) {
            return refuse(
                format!("etcd {version} on `{}` has no setting `{flag}`", context.call.host),
                "`etcd --help` there lists its settings",
            );
        }
        if name == GATES && flag != GATES {
            let others =
                next.list(GATES).filter(|gate| gate.split('=').next() != value.split('=').next());
            value = Vec::from_iter(others.chain([value.as_str()])).join(",");
        }
        // etcd doesn't start with both names of a setting.
        edits.push((format!("experimental-{name}"), None));
        edits.push((name, Some(value)));
    }
    Ok(edits)
}

/// Refuses a value with which etcd would start, but be of no use.
fn check_serving(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    flag: &str,
    value: Option<&str>,
) -> PlanResult<()> {
    let mut urls = value.unwrap_or_default().split(',').filter_map(EndpointUrl::parse);
    let is_own = |url: EndpointUrl| {
        url.port == spec.client_port && url.scheme == Some(spec.scheme.to_string())
    };
    if flag == "listen-client-urls" && !urls.any(is_own) {
        return refuse(
            format!("`{}` would no longer respond at {}", spec.name, spec.client_url()),
            "keep that URL in the list; `enable-tls.etcdrb` changes the scheme",
        );
    }
    if flag == QUOTA {
        check_quota(context, spec, value)?;
    }
    Ok(())
}

fn check_quota(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    value: Option<&str>,
) -> PlanResult<()> {
    let quota = match value {
        None | Some("0") => Ok(DEFAULT_QUOTA),
        Some(text) => text.parse(),
    };
    let (Ok(quota), Some(status)) = (quota, context.view.cluster.status(&spec.host)) else {
        return Ok(());
    };
    let size = status.db_size.unsigned_abs();
    if quota > size {
        return Ok(());
    }

    let why = format!(
        "the database of `{}` has {}, so this quota would stop all writes",
        spec.name,
        units::bytes(size)
    );
    // Defragmenting only frees the pages that aren't in use.
    if status.db_size_in_use.unsigned_abs() < quota {
        let help = "choose a larger quota, or defragment first";
        return refuse_with_offer(why, help, Offer::Job(Job::Maintain));
    }
    refuse(why, "choose a larger quota, or first delete keys, compact and defragment")
}

/// Says so if the next `configure member` would take the change back.
fn inventory_note(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    flag: &str,
    value: Option<String>,
) -> Option<String> {
    let variable = variable_of(flag);
    let is_ours = context.installation(spec).settings.is_ours();
    let extra =
        spec.extra.iter().find(|(name, _)| *name == variable).map(|(_, value)| value.clone());
    let (place, declared) = match flag {
        _ if extra.is_some() => ("`etcd_extra`", extra),
        QUOTA => ("`etcd_quota_bytes`", Some(spec.quota_bytes?.to_string())),
        _ if is_ours && template::sets_variable(&variable) => {
            return Some(format!(
                "the next run that configures the member takes `{flag}` from `etcd.conf.j2` again"
            ));
        }
        _ if is_ours && !spec.keeps_extra_settings() => ("`etcd_extra`", None),
        _ => return None,
    };
    (declared != value).then(|| format!("change `{flag}` in the inventory's {place}, too: otherwise the next run that configures the member takes it back"))
}
