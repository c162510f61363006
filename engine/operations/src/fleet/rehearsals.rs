//! Rehearses a restore on each cluster. That changes nothing, so a failure stops no other cluster.

use super::clusters::Fleet;
use super::selection::FleetSelection;
use crate::context::{Context, Failure, Notice, Outcome};
use crate::inputs::request::RunbookRequest;
use crate::inputs::runbooks;
use crate::run::rehearsal::{
    Rehearsal, check_rehearsable, clean_rehearsals, plan_rehearsal, run_rehearsal,
};
use crate::run::start::dry_run_result;

/// Each rehearsal sends a whole snapshot to every member.
const DEFAULT_PARALLEL: usize = 5;

pub struct FleetRehearsals<'a> {
    pub runbook: &'a RunbookRequest,
    pub selection: &'a FleetSelection,
    pub context: &'a Context,
}

impl FleetRehearsals<'_> {
    pub fn run(&self) -> Result<Vec<Outcome<Rehearsal>>, Failure> {
        self.check_runbook()?;
        self.each(|_, request, context| run_rehearsal(request, context))
    }

    /// Each result is an exit code: 0 if the rehearsal would start.
    pub fn dry_run(&self) -> Result<Vec<Outcome<u8>>, Failure> {
        self.check_runbook()?;
        self.each(|_, request, context| {
            let planned = plan_rehearsal(request, context)?;
            context.ui.notify(Notice::Planned(&planned.plan));
            dry_run_result(&planned, None, context)
        })
    }

    /// Each result is the number of killed rehearsals that were cleaned up.
    pub fn clean(&self) -> Result<Vec<Outcome<usize>>, Failure> {
        self.each(|name, request, context| clean_rehearsals(request, Some(name), context))
    }

    fn check_runbook(&self) -> Result<(), Failure> {
        check_rehearsable(&runbooks::read(&self.runbook.runbook, self.context)?, self.runbook)
    }

    fn each<T: Send>(
        &self,
        work: fn(&str, &RunbookRequest, &Context) -> Result<T, Failure>,
    ) -> Result<Vec<Outcome<T>>, Failure> {
        let mut fleet = Fleet::for_runbook(self.selection, self.runbook, self.context)?;
        if self.selection.parallel.is_none() {
            fleet.workers.count = fleet.workers.count.min(DEFAULT_PARALLEL);
        }
        // Two rehearsals on one host would distort each other's times.
        fleet.workers.per_machine = 1;
        self.context.watch_interrupt()?;
        Ok(fleet.each(|cluster, context| {
            context.check_not_interrupted()?;
            work(&cluster.name, &cluster.runbook_request(self.runbook), context)
        }))
    }
}
