//! From a request to a plan. Every command that plans a cluster does it here.

use std::borrow::Cow;
use std::collections::BTreeMap;

use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::view::View;

use crate::build::plan;
use crate::error::PlanError;
use crate::prepare::{PreparedRequest, prepare};
use crate::request::Request;

/// Looks at real or simulated hosts for the planner.
pub trait Observer {
    type Error;

    /// Observes everything that the request needs.
    fn observe(
        &mut self,
        prepared: &PreparedRequest<'_>,
    ) -> impl Future<Output = Result<View, Self::Error>>;

    /// The members as they are installed, if the view shows something new about them. The hosts are
    /// then observed again.
    fn discover(
        &mut self,
        _view: &View,
    ) -> impl Future<Output = Option<BTreeMap<HostName, MemberSpec>>> {
        async { None }
    }
}

/// A plan, and the view that it was made from.
#[derive(Debug)]
pub struct PlannedCluster {
    pub plan: Plan,
    pub view: View,
}

/// Why there is no plan. A guard that refuses is no error: the plan has its verdict.
#[derive(Debug)]
pub enum PlanningError<E> {
    /// The request is invalid.
    Request(Vec<PlanError>),
    Observer(E),
    /// The runbook can't be planned for what was observed.
    Plan(Vec<PlanError>, Box<View>),
}

/// Plans a runbook for one cluster. Only the observer reaches hosts or the operator.
///
/// # Errors
/// See [`PlanningError`].
pub async fn plan_cluster<O: Observer>(
    request: &Request<'_>,
    observer: &mut O,
) -> Result<PlannedCluster, PlanningError<O::Error>> {
    let mut inventory = Cow::Borrowed(request.inventory);
    loop {
        let request = Request {
            inventory: &inventory,
            ..*request
        };
        let prepared = prepare(&request).map_err(PlanningError::Request)?;
        let view = observer.observe(&prepared).await;
        let view = view.map_err(PlanningError::Observer)?;
        let Some(members) = observer.discover(&view).await else {
            return match plan(&prepared, &view) {
                Ok(plan) => Ok(PlannedCluster { plan, view }),
                Err(errors) => Err(PlanningError::Plan(errors, Box::new(view))),
            };
        };
        inventory.to_mut().set_installed_members(members);
    }
}
