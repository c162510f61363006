//! Verbs around a change of etcd's version: `check-data`, `enable-downgrade`, `cancel-downgrade`.

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::facts::ProbeRequest;
use runbook_model::plan::Change;
use runbook_model::version::Version;

use super::cluster::{draft, status};
use super::{ActionDraft, VerbCall, VerbContext, Work, changes, unchanged};
use crate::error::PlanResult;
use crate::{member, paths};

/// The first version that doesn't start with v2 data.
const WITHOUT_V2: (u32, u32) = (3, 6);

/// Works while the member is running. The tool needs etcd 3.5.32.
const CHECK_V2: &str = r#""$ETCDUTL" check v2store --data-dir "$DATA_DIR" && exit
echo "delete the v2 data first: see \"Upgrade and downgrade etcd\" in the documentation"
exit 1"#;

pub(super) fn check_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    Ok(ProbeRequest {
        tools: true,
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
        return Ok(Work::skipped(format!(
            "there is nothing to check before etcd {to}"
        )));
    }
    let etcd = member::binary(spec, Some(context.facts), "etcd");
    let tool = format!("{}/etcdutl", paths::parent(&etcd));
    Ok(vec![ActionDraft {
        summary: format!("check that etcd {to} can start with the member's data"),
        action: Action::Shell {
            script: CHECK_V2.to_owned(),
            env: vec![
                ("ETCDUTL".to_owned(), tool),
                ("DATA_DIR".to_owned(), spec.data_dir.clone()),
            ],
            creates: None,
            check: None,
            read_only: true,
        },
        change: Change::Reads,
        undo: Vec::new(),
    }]
    .into())
}

pub(super) fn enable_downgrade(context: &VerbContext<'_>) -> PlanResult<Work> {
    let version = context.call.required_text("version")?;
    let wanted = Version::parse(&version).map(Version::series);
    let serving = context.view.cluster.serving();
    let storage = serving.map(|(_, status)| status.data_series());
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
    Ok(vec![ActionDraft {
        undo,
        ..draft(context, change, &[], planned, summary)
    }]
    .into())
}

pub(super) fn cancel_downgrade(context: &VerbContext<'_>) -> PlanResult<Work> {
    Ok(vec![cancellation(context)].into())
}

fn cancellation(context: &VerbContext<'_>) -> ActionDraft {
    let planned = Change::Unknown {
        why: "etcd may have ended it itself by then".to_owned(),
    };
    let summary = "end the downgrade".to_owned();
    draft(
        context,
        ClusterChange::CancelDowngrade,
        &[],
        planned,
        summary,
    )
}
