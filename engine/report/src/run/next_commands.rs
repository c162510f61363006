//! What the operator can do after a run.

use std::path::Path;

use runbook_model::action::{Action, Outcome, Rotation};
use runbook_model::advice::command::{
    Command, REPAIR, RESUME, ROLLBACK, SHOW, STATUS, Subcommand, UNLOCK,
};
use runbook_model::advice::{NextSteps, Suggestion, Task};
use runbook_model::backup_name::PendingBackup;
use runbook_model::event::{RunEnd, StepEnd};
use runbook_model::history::instead_of_resume;
use runbook_model::host::{ATTESTED_DEAD, HostName};
use runbook_model::impasse::Impasse;
use runbook_model::installation::BECOME_HELP;
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::reasons::StopReason;

use super::follow_up::removed_members;
use super::tracker::Tracker;
use super::way_back::way_back;

/// `flags` are the options of the commands that continue the run.
pub fn next_commands(end: &RunEnd, tracker: &Tracker, plan: &Plan, flags: &str) -> NextSteps {
    // A failed backup, and a run that the diagnosis has found futile, are never advised to resume.
    let has_own_advice = plan.is_backup() || tracker.why_not_resume.is_some();
    match tracker.headway.impasse(plan, end) {
        Some(impasse) if !has_own_advice => after_impasse(&impasse, tracker, plan, flags),
        Some(_) | None => after_end(end, tracker, plan, flags),
    }
}

fn after_impasse(impasse: &Impasse, tracker: &Tracker, plan: &Plan, flags: &str) -> NextSteps {
    let command = |subcommand: Subcommand| subcommand.on(flags).operand(&plan.run);
    let has_worked = tracker.steps.values().any(|step| !step.hosts.is_empty());
    let can_roll_back = has_worked && tracker.points_of_no_return == 0 && !tracker.rolling_back;
    let mut steps = impasse.next_steps(&command, can_roll_back);
    match impasse {
        Impasse::Unreachable(_) => {
            if let Some(without_hosts) = without_dead_hosts(tracker, plan, flags) {
                steps.alternatives.insert(1, without_hosts);
            }
        }
        Impasse::Failure if steps.next.is_none() && plan.members.is_empty() => {
            steps.add_task("fix the cause of the failure above");
        }
        Impasse::Failure if steps.next.is_none() => {
            let status = STATUS.on(tracker.cluster_flags.as_deref().unwrap_or(flags));
            steps.next = Some(Suggestion::new(status, "shows what the cluster needs now"));
        }
        Impasse::Failure | Impasse::UnknownCommand { .. } | Impasse::FailedUndo => {}
    }
    steps
}

fn after_end(end: &RunEnd, tracker: &Tracker, plan: &Plan, flags: &str) -> NextSteps {
    let cluster = tracker.cluster_flags.as_deref().unwrap_or(flags);
    let command = |subcommand: Subcommand| subcommand.on(flags).operand(&plan.run);
    let show = |effect| Suggestion::new(SHOW.on("").operand(&plan.run), effect);
    let resume = |task: Option<&str>| {
        let mut steps =
            NextSteps::run(Suggestion::new(command(RESUME), "continues where it stopped"));
        steps.tasks.extend(task.map(Task::from));
        match plan.point_of_no_return(tracker.points_of_no_return) {
            Some(reason) => {
                steps.rejected.push(format!("rollback: can't roll back past this point: {reason}"))
            }
            None => {
                steps.alternatives.push(Suggestion::new(command(ROLLBACK), "undoes what was done"))
            }
        }
        steps
    };
    let hint = hint_about_root(plan);
    let without_hosts = || without_dead_hosts(tracker, plan, flags);
    match end {
        RunEnd::Failed { reason: StopReason::NewCa { prompt } } => {
            after_new_ca(resume(None), command(RESUME), plan, prompt)
        }
        RunEnd::Failed { .. } if end.is_declined() => resume(None),
        _ if end.is_declined() => NextSteps::default(),
        // The reason of a refusal says what to do.
        RunEnd::Refused { .. } => NextSteps::default(),
        RunEnd::Done { .. } => after_success(tracker, plan, cluster),
        // For a repair, a start is a test. It examines the cluster again, and then has its own advice.
        RunEnd::Failed { .. } if tracker.is_brief && plan.runbook == "start" => {
            NextSteps::default()
        }
        RunEnd::Failed { .. } if plan.is_backup() => after_failed_backup(cluster, &hint),
        RunEnd::Failed { .. } => match &tracker.why_not_resume {
            Some(why) => instead_of_resume(command(UNLOCK), why),
            None => resume(Some(&format!("fix the cause of the failure above{hint}"))),
        },
        RunEnd::Unreachable { .. } => {
            let mut steps = resume(Some("make the host reachable again"));
            steps.alternatives.extend(without_hosts());
            steps
        }
        RunEnd::Interrupted => resume(None),
        RunEnd::Unknown { .. } => {
            let mut steps = NextSteps::run(Suggestion::new(
                command(RESUME),
                "checks the hosts, repeats what is safe to repeat, and continues",
            ));
            steps.alternatives.extend(without_hosts());
            let gives_up =
                "gives the run up; its changes stay, and its hosts are locked until then";
            steps.or(Suggestion::new(command(UNLOCK), gives_up))
        }
        RunEnd::RolledBack { reason: StopReason::Requested { .. }, .. } => {
            NextSteps::run(show("full details"))
        }
        RunEnd::RolledBack { .. } => {
            NextSteps::task(format!("fix the cause, then {}{hint}", new_attempt(tracker, plan)))
                .or(show("shows the full details first"))
        }
        RunEnd::Locked { .. } => NextSteps::task(format!(
            "let that run finish, or end it if it has stopped: `{}` shows how far it is, and what to do",
            STATUS.on(cluster)
        )),
        RunEnd::LockLost { .. } => NextSteps::task(format!(
            "`{}` shows who has the cluster now, and whether this run can continue",
            STATUS.on(cluster)
        )),
        RunEnd::Stuck { .. } => after_failed_undo(plan, flags),
    }
}

fn after_success(tracker: &Tracker, plan: &Plan, cluster: &str) -> NextSteps {
    // A repair goes on by itself.
    let mut steps =
        if tracker.is_brief { NextSteps::default() } else { rejoin_pods(plan, cluster) };
    steps.choices.extend(way_back(tracker, cluster));
    steps
}

/// `--yes` has paused at a question about a new CA. The second time, it answers.
fn after_new_ca(mut steps: NextSteps, resume: Command, plan: &Plan, asked: &str) -> NextSteps {
    let has_switched = plan.questions_about_ca().any(|(at, follows)| {
        follows == Rotation::Switch
            && matches!(&plan.items[at], PlanItem::Confirm { prompt } if prompt == asked)
    });
    let (task, effect) = if has_switched {
        (
            "give every other client a certificate of the new CA; for those from `client-certificate`, run their runbook again",
            "continues to the end, and drops the old CA; without `--yes`, it asks first",
        )
    } else {
        (
            "give the new `ca.crt` in `pki_dir` to every other client",
            "lets the new CA issue the certificates, and pauses again before the old CA is dropped",
        )
    };
    steps.add_task(task);
    steps.next = Some(Suggestion::new(resume.flag("--yes"), effect));
    steps
}

/// A backup leaves nothing half done. If it has found a fault, `resume` would only see that the
/// snapshot is in the store, and report success.
fn after_failed_backup(flags: &str, hint: &str) -> NextSteps {
    let mut steps = NextSteps::run(Suggestion::new(
        STATUS.on(flags),
        "shows whether the cluster and its backups are intact, and what to do if not",
    ));
    steps.add_task(format!("fix the cause of the failure above, and take a new backup{hint}"));
    steps
}

fn after_failed_undo(plan: &Plan, flags: &str) -> NextSteps {
    let command = |subcommand: Subcommand| subcommand.on(flags).operand(&plan.run);
    let again = Suggestion::new(command(ROLLBACK), "tries the undo again");
    let by_hand = "after you've undone it by hand; the cluster stays locked until then";
    let mut steps = NextSteps::run(again).or(Suggestion::new(command(UNLOCK), by_hand));
    steps.add_task(format!(
        "fix what keeps the undo from working; `{}` lists what was done and what was not",
        SHOW.on("").operand(&plan.run)
    ));
    steps
}

/// The end of a task, if the plan has warned about root. That warning has scrolled away by now.
fn hint_about_root(plan: &Plan) -> String {
    if plan.warnings.iter().any(|text| text.ends_with(BECOME_HELP)) {
        format!(". The plan warned that it needs to {BECOME_HELP}")
    } else {
        String::new()
    }
}

fn without_dead_hosts(tracker: &Tracker, plan: &Plan, flags: &str) -> Option<Suggestion> {
    let hosts = silent_hosts(tracker, plan)?;
    let resume = RESUME.on(flags).operand(&plan.run);
    Some(Suggestion::new(
        resume.overrides([ATTESTED_DEAD]),
        format!("continues without {hosts}; only for a host that is off for good"),
    ))
}

/// After a `resume`, "the same command" would be the wrong one.
fn new_attempt(tracker: &Tracker, plan: &Plan) -> String {
    let runbook = format!("`{}`", plan.runbook);
    let what = if tracker.is_continued { &runbook } else { "the same command" };
    match saved_snapshot(tracker, plan) {
        Some(file) => format!("run {what} with another file than `{file}`: that backup stays"),
        None => format!("run {what} again"),
    }
}

/// The hosts that didn't get their work, or didn't report its end. None if there are none, or if one of
/// them still has a member: a run can't continue without that.
fn silent_hosts(tracker: &Tracker, plan: &Plan) -> Option<String> {
    let (number, step) = tracker
        .steps
        .iter()
        .rfind(|(_, step)| matches!(step.end, Some(StepEnd::Unknown | StepEnd::Unreachable)))?;
    let is_silent = |outcomes: &Vec<Outcome>| {
        outcomes.first() == Some(&Outcome::NotStarted)
            || (outcomes.iter()).any(|outcome| matches!(outcome, Outcome::Unknown { .. }))
    };
    let is_missing = |host: &&HostName| {
        let view = step.hosts.get(*host);
        let has_no_answer = view.is_some_and(|view| view.outcomes.as_ref().is_none_or(is_silent));
        !host.is_here()
            && view.is_none_or(|view| view.skipped.is_none())
            && (has_no_answer || !tracker.reached.contains(*host))
    };
    let work = tracker.planned_step(*number)?.work.iter();
    let hosts: Vec<_> = work.map(|work| &work.host).filter(is_missing).collect();
    if hosts.is_empty() || hosts.iter().any(|host| plan.counts_on_member(host, number - 1)) {
        return None;
    }
    let names: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
    Some(names.join(", "))
}

/// A StatefulSet keeps its pods, so those that a run has removed from the cluster have to join again.
fn rejoin_pods(plan: &Plan, flags: &str) -> NextSteps {
    let pods = removed_members(plan).filter(|spec| spec.platform().is_orchestrated());
    let pods: Vec<_> = pods.map(|spec| spec.host.as_str()).collect();
    if pods.is_empty() {
        return NextSteps::default();
    }
    let effect = format!(
        "adds {} again; until then, the cluster has fewer members than pods",
        pods.join(", ")
    );
    NextSteps::run(Suggestion::new(REPAIR.on(flags), effect))
}

/// The file with a snapshot that this run saved. Not even a rollback removes it, and no run
/// overwrites it. None for a backup in the store, because each run saves one under a new name.
fn saved_snapshot<'p>(tracker: &Tracker, plan: &'p Plan) -> Option<&'p str> {
    let work = plan.steps().flat_map(|step| {
        let view = tracker.steps.get(&step.number);
        step.work.iter().map(move |work| (view, work))
    });
    let mut actions = work.flat_map(|(view, work)| {
        let host = view.and_then(|view| view.hosts.get(&work.host));
        let outcomes = host.and_then(|host| host.outcomes.as_ref());
        work.actions.iter().zip(outcomes.into_iter().flatten())
    });
    actions.find_map(|(planned, outcome)| match (&planned.action, outcome) {
        (Action::SaveSnapshot { dest, .. }, Outcome::Done { .. }) => {
            Some(dest.as_str()).filter(|dest| PendingBackup::parse(Path::new(dest)).is_none())
        }
        _ => None,
    })
}
