//! Shows above each step that stops members what it leaves of quorum.

use runbook_dsl::check::MemberStop;
use runbook_dsl::checked::Strategy;
use runbook_model::quorum::{Quorum, fault_tolerance};
use serde_json::{Value, json};

use crate::document::Document;
use crate::workspace::Workspace;

pub fn lenses(workspace: &Workspace, document: &Document) -> Vec<Value> {
    let analysis = workspace.analysis(document);
    let sizes = match workspace.settings.groups.get("etcd") {
        Some(hosts) if !hosts.is_empty() => vec![hosts.len()],
        _ if analysis.cluster_sizes.is_empty() => vec![3, 5],
        _ => analysis.cluster_sizes.clone(),
    };
    let title = |stop| {
        let cases: Vec<String> = sizes.iter().map(|voters| describe(stop, *voters)).collect();
        format!("Worst case in a healthy cluster: {}", cases.join(" · "))
    };
    let mut titles: Vec<_> = analysis.stops.iter().map(|stop| (stop.line, title(stop))).collect();
    titles.sort();
    titles.dedup();
    let lenses = titles.into_iter().map(|(line, title)| {
        json!({"range": document.text.range(line.bytes()), "command": {"title": title, "command": ""}})
    });
    lenses.collect()
}

fn describe(stop: &MemberStop, voters: usize) -> String {
    let stopped = match stop.strategy {
        _ if stop.is_single_host => 1,
        Strategy::Rolling(batch) if !stop.stays_stopped => batch,
        Strategy::RollingQuorumSafe if !stop.stays_stopped => fault_tolerance(voters).max(1),
        _ => voters,
    };
    let healthy = voters.saturating_sub(stopped);
    let quorum = Quorum { voters, healthy, unknown: 0 };
    if quorum.holds() {
        format!("{healthy}/{voters} healthy, can lose {}", quorum.can_lose())
    } else if stop.is_guarded {
        format!("{healthy}/{voters} is refused by quorum-safe")
    } else {
        format!("{healthy}/{voters} healthy, NO QUORUM")
    }
}
