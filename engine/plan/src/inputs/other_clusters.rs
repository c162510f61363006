//! Evaluates the lines `run PATH on CLUSTER`. The caller carries them out before it plans the rest.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_dsl::checked::OtherClusterRun;
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::backup_name::PendingBackup;
use serde_json::Value as Json;

use crate::error::{PlanError, PlanErrorKind, PlanResult, SpannedError};
use crate::eval::eval;
use crate::hosts;
use crate::prepare::{PreparedRequest, scope_before_probe};
use crate::value::Value;

#[derive(Debug)]
pub enum OtherCluster {
    /// A group of this run's inventory.
    Group(String),
    /// The group `etcd` of the inventory at this path.
    Inventory(String),
}

#[derive(Debug)]
pub struct OtherClusterRequest {
    pub runbook: String,
    pub cluster: OtherCluster,
    /// As if they came from `-e`.
    pub arguments: BTreeMap<String, Json>,
}

impl PreparedRequest<'_> {
    /// # Errors
    /// A group doesn't exist, or a value isn't known before hosts are probed.
    pub fn other_clusters(&self) -> Result<Vec<OtherClusterRequest>, Vec<PlanError>> {
        let checked = self.request.checked;
        let all = checked.other_clusters().iter().map(|line| self.other_cluster(line));
        all.collect::<PlanResult<_>>().map_err(|problem| vec![PlanError::new(problem, checked)])
    }

    fn other_cluster(&self, line: &OtherClusterRun) -> PlanResult<OtherClusterRequest> {
        let cluster = match &line.on.value {
            Expr::Name(group) => {
                hosts::in_group(self.request.inventory, group)
                    .map_err(|problem| problem.at(line.on.span))?;
                OtherCluster::Group(group.clone())
            }
            _ => OtherCluster::Inventory(self.argument(&line.on)?.unwrap_or_default()),
        };
        let mut arguments = BTreeMap::new();
        for (name, value) in &line.arguments {
            arguments.extend(self.argument(value)?.map(|text| (name.value.clone(), text.into())));
        }
        Ok(OtherClusterRequest { runbook: line.runbook.clone(), cluster, arguments })
    }

    fn argument(&self, node: &Node<Expr>) -> PlanResult<Option<String>> {
        let value = eval(&scope_before_probe(self, &self.cluster), node)?;
        let (why, help) = match value.text() {
            Some(path) if PendingBackup::parse(Path::new(&path)).is_some() => (
                "another cluster's data can't go into this cluster's store",
                "name a file on the control node instead of `new`",
            ),
            None if value != Value::Unset => (
                "another cluster can't get this value",
                "use a parameter that isn't secret, and is the same on all hosts",
            ),
            text => return Ok(text),
        };
        Err(SpannedError::from(PlanErrorKind::Verb { why: why.to_owned(), help: help.to_owned() })
            .at(node.span))
    }
}
