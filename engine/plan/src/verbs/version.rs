//! Verbs around a change of etcd's version: `check-data`, `enable-downgrade`, `cancel-downgrade`.

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::facts::ProbeRequest;
use runbook_model::host::MemberSpec;
use runbook_model::plan::Change;
use runbook_model::version::Version;

use super::cluster::{draft, status};
use super::runtime::{self, LaterTool};
use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged};
use crate::error::PlanResult;
use crate::member;

/// The first version that doesn't start with v2 data.
pub(super) const WITHOUT_V2: (u32, u32) = (3, 6);

/// The first etcdutl that also looks for v2 data in the write-ahead log. That of 3.6 has no check.
const CHECKS_V2: Version = Version::new(3, 5, 32);

/// Works while the member is running. Other errors say nothing about v2 data.
const CHECK_V2: &str = r#"said=$("$TOOL" check v2store --data-dir "$DATA_DIR" ${WAL_DIR:+--wal-dir "$WAL_DIR"} 2>&1) && exit
printf '%s\n' "$said"
case $said in
  *"detected custom"*) echo "delete the v2 data first: see \"Upgrade and downgrade etcd\" in the documentation" ;;
esac
exit 1"#;

pub(super) fn check_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    Ok(ProbeRequest {
        tools: true,
        etcdutl_version: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        ..ProbeRequest::default()
    })
}

pub(super) fn check(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let to = context.call.required_text("version")?;
    let series = |version: &str| Version::parse(version).map(Version::series);
    let running = status(context, &spec.host).and_then(|status| series(&status.version));
    if running >= Some(WITHOUT_V2) || series(&to) < Some(WITHOUT_V2) {
        return Ok(Work::skipped(format!("there is nothing to check before etcd {to}")));
    }
    let (find_tool, mut env) = match v2_checker(context, spec)? {
        LaterTool::Path(path) => (String::new(), vec![("TOOL".to_owned(), path)]),
        LaterTool::Found { script, env } => (script, env),
    };
    env.push(("DATA_DIR".to_owned(), spec.data_dir.clone()));
    env.push(("WAL_DIR".to_owned(), spec.wal_dir.clone().unwrap_or_default()));
    Ok(vec![ActionDraft {
        summary: format!("check that etcd {to} can start with the member's data"),
        action: Action::Shell {
            script: find_tool + CHECK_V2,
            env,
            creates: None,
            check: None,
            read_only: true,
            late: Default::default(),
        },
        change: Change::Reads,
        undo: Vec::new(),
    }]
    .into())
}

/// The etcdutl that checks for v2 data: the one that the run has installed by then, or else the
/// host's.
fn v2_checker(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<LaterTool> {
    let host = &spec.host;
    let before = context.at_start.facts(host);
    let before = before.and_then(|facts| member::installed_version(spec, facts));
    let installed =
        member::installed_version(spec, context.facts).filter(|now| Some(now) != before.as_ref());
    let later = installed
        .and_then(|version| runtime::later_tool(&context.installation(spec), "etcdutl", &version));
    if let Some(tool) = later {
        return Ok(tool);
    }
    let needed = format!("the check for v2 data needs etcdutl {CHECKS_V2} or a later 3.5");
    let Some(tool) = context.facts.tool("etcdutl") else {
        return refuse(
            format!("`{host}` has no etcdutl, and {needed}"),
            "copy it from etcd's release archive to /usr/local/bin on that host",
        );
    };
    if let Some(why) = context.facts.binaries.why_unknown([tool], host) {
        let why = format!("{why}, but {needed}");
        return Err(crate::error::PlanErrorKind::UnknownTool { why }.into());
    }
    let can_check = |version: Version| version >= CHECKS_V2 && version.series() < WITHOUT_V2;
    match &context.facts.binaries.etcdutl_version {
        Some(version) if !Version::parse(version).is_some_and(can_check) => refuse(
            format!("`{}` on `{host}` is version {version}, but {needed}", tool.path),
            "put the etcdutl from a release archive of 3.5 there until the members run 3.6",
        ),
        _ => Ok(LaterTool::Path(tool.path.clone())),
    }
}

pub(super) fn enable_downgrade(context: &VerbContext<'_>) -> PlanResult<Work> {
    let version = context.call.required_text("version")?;
    let wanted = Version::parse(&version).map(Version::series);
    let serving = context.view.cluster.serving();
    let storage =
        serving.map(|(_, status)| context.view.cluster.data_version(status).map(Version::series));
    let planned = if storage.max().flatten() <= wanted {
        unchanged(format!("etcd {version} can read the data"))
    } else {
        changes(format!("the cluster converts its data for {version}"))
    };
    let undo = match planned {
        Change::None { .. } => Vec::new(),
        _ => vec![cancellation(context).action],
    };
    let summary = format!("enable the downgrade to {version}");
    let change = ClusterChange::EnableDowngrade { version };
    Ok(vec![ActionDraft { undo, ..draft(context, change, &[], planned, summary) }].into())
}

pub(super) fn cancel_downgrade(context: &VerbContext<'_>) -> PlanResult<Work> {
    let mut versions = context
        .at_start
        .cluster
        .serving()
        .filter_map(|(_, status)| Version::parse(&status.version));
    if versions.any(|version| version.series() < (3, 5)) {
        return Ok(Work::skipped("a cluster at etcd 3.4 has no downgrade to end".to_owned()));
    }
    Ok(vec![cancellation(context)].into())
}

fn cancellation(context: &VerbContext<'_>) -> ActionDraft {
    let planned = Change::Unknown { why: "etcd may have ended it itself by then".to_owned() };
    let summary = "end the downgrade".to_owned();
    draft(context, ClusterChange::CancelDowngrade, &[], planned, summary)
}
