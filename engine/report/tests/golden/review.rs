use insta::assert_snapshot;
use runbook_model::action::Action;
use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_model::plan::{Change, Plan, PlanItem};
use runbook_model::reasons::StopReason;
use runbook_report::plan::{Detail, html, markdown};
use runbook_report::review::{Footer, LIMIT, review_run};

use crate::support::{done, failed, fixture_plan, is_start_of, journal, plan, step_ended, work};

fn footer() -> Footer {
    Footer {
        origin: Vec::new(),
        command: "runbook exec restore.etcdrb -i prod.inv -e snapshot=backup.db".to_owned(),
        digest: Some("sha256:58afc59c2120".to_owned()),
    }
}

fn converged_plan() -> Plan {
    let mut plan = fixture_plan("restore-dead");
    plan.converged = Some("restored-from(members, \"/home/ops/backup.db\")".to_owned());
    plan.items.clear();
    plan
}

#[test]
fn deploy_on_bare_hosts() {
    assert_snapshot!(markdown(&fixture_plan("deploy-bare"), Detail::BRIEF, Some(&footer())));
}

#[test]
fn restore_of_failed_cluster() {
    assert_snapshot!(markdown(&fixture_plan("restore-dead"), Detail::VERBOSE, None));
}

#[test]
fn restore_of_running_cluster() {
    assert_snapshot!(markdown(&plan("restore"), Detail::BRIEF, None));
}

#[test]
fn static_pods_have_the_risks_of_units() {
    let mut plan = plan("restore");
    let with_units = markdown(&plan, Detail::VERBOSE, None);
    for item in &mut plan.items {
        let PlanItem::Step(step) = item else { continue };
        for planned in step.work.iter_mut().flat_map(|work| &mut work.actions) {
            if let Some((unit, state)) = planned.action.service_state() {
                planned.action = Action::StaticPod {
                    name: unit.to_owned(),
                    manifest: "/etc/kubernetes/manifests/etcd.yaml".to_owned(),
                    aside: "/etc/kubernetes/manifests.runbook-r1".to_owned(),
                    moved_by_hand: None,
                    state,
                    wait_s: 10,
                };
            }
        }
    }
    assert!(with_units.contains("stops a service"));
    assert_eq!(markdown(&plan, Detail::VERBOSE, None), with_units);
}

#[test]
fn refused_restore() {
    assert_snapshot!(markdown(&fixture_plan("restore-live"), Detail::BRIEF, None));
}

#[test]
fn plan_with_unchecked_guard() {
    let mut plan = fixture_plan("restore-dead");
    for guard in &mut plan.requires {
        if guard.text.starts_with("clocks-agree") {
            let why = "`etcd3` did not tell its time".to_owned();
            guard.verdict = PlannedVerdict::observed(Verdict::unknown(why));
        }
    }
    let text = markdown(&plan, Detail::BRIEF, None);
    assert!(text.starts_with("## NOT READY: `restore`"), "{text}");
    assert!(text.contains("`etcd3\\` did not tell its time") || text.contains("did not tell"));
}

#[test]
fn nothing_to_do() {
    assert_snapshot!(markdown(&converged_plan(), Detail::BRIEF, Some(&footer())));
}

#[test]
fn lists_shell_commands_and_restarts_as_risks() {
    let text = markdown(&fixture_plan("shell"), Detail::VERBOSE, None);
    for words in [
        "- **Step 1 runs a shell command with unknown effect**:",
        "- Step 2 restarts a service: restart etcd",
        // One member at a time is down for a moment.
        "●●●     ●●○     ●●●     2/3 meanwhile, then 3/3 healthy, can lose 1",
    ] {
        assert!(text.contains(words), "{words}: {text}");
    }
}

#[test]
fn finished_run() {
    let records = journal("restore", |_| false, Vec::new());
    assert_snapshot!(page(&records));
}

fn page(records: &[Record]) -> String {
    runbook_report::review::markdown(&review_run(records, Detail::BRIEF, "").unwrap(), None)
}

fn half_done() -> Vec<Record> {
    let mut events = vec![Event::StepStarted { step: 6 }];
    events.extend(work(6, "etcd1", false, vec![done(), done()]));
    let no_room = failed("exit status 1", "cp: <b>No space</b> left on device");
    events.extend(work(6, "etcd2", false, vec![no_room]));
    events.push(step_ended(6, StepEnd::Failed));
    let reason = "step 6 failed on `etcd2`: exit status 1".to_owned();
    events.push(Event::RunEnded { end: RunEnd::Failed { reason: StopReason::Failure(reason) } });
    journal("restore", is_start_of(6), events)
}

#[test]
fn failed_run() {
    assert_snapshot!(page(&half_done()));
}

#[test]
fn journal_without_end_is_not_finished() {
    let records = journal("restore", is_start_of(6), Vec::new());
    let text = page(&records);
    assert!(text.starts_with("## NOT FINISHED: `restore`"), "{text}");
    assert!(text.contains("runbook resume 20261123T064013Z-restore-e817b3"), "{text}");
    assert!(review_run(&[], Detail::BRIEF, "").is_none());
}

/// A plan with many hosts, each with its own long diffs.
fn huge_plan(hosts: usize, lines: usize) -> Plan {
    let mut plan = fixture_plan("deploy-bare");
    for item in &mut plan.items {
        if let PlanItem::Step(step) = item
            && let Some(template) = step.work.last().cloned()
        {
            step.work.extend((0..hosts).map(|n| {
                let mut work = template.clone();
                work.host = crate::support::host(&format!("etcd-{n:04}"));
                for action in &mut work.actions {
                    action.summary = format!("{} of {n}", action.summary);
                    if let Change::Changes { diff: Some(diff), .. } = &mut action.change {
                        *diff += &format!("+# line {n}\n").repeat(lines);
                    }
                }
                work
            }));
        }
    }
    plan
}

#[test]
fn markdown_fits_a_comment_and_says_what_is_missing() {
    for (hosts, lines) in [(1, 5_000), (3, 800), (40, 50), (250, 3)] {
        let text = markdown(&huge_plan(hosts, lines), Detail::BRIEF, Some(&footer()));
        assert!(text.chars().count() < 65_000, "{hosts} hosts: {}", text.len());
        assert!(text.contains("not shown here"), "{hosts} hosts");
        assert!(text.contains("--format json"), "{hosts} hosts");
        assert!(text.contains("### To run this plan"), "{hosts} hosts");
        assert_eq!(text.matches("<details>").count(), text.matches("</details>").count());
    }
    let review = runbook_report::review::review_plan(&huge_plan(40, 1), Detail::BRIEF);
    let mut risks = review.risks.iter().filter(|r| r.title == "Step 1 has no undo");
    assert_eq!(risks.next_back().unwrap().text, "and 37 more, listed in the step below");
    // Nothing is left out if the page is short enough.
    assert!(
        !markdown(&fixture_plan("deploy-bare"), Detail::BRIEF, None).contains("not shown here")
    );
}

#[test]
fn plan_with_long_texts_fits_a_comment() {
    let mut plan = huge_plan(30, 10);
    let long = "🦀`|<".repeat(4_000);
    plan.about.clone_from(&long);
    plan.warnings = vec![long.clone(); 200];
    for guard in &mut plan.requires {
        guard.text.clone_from(&long);
        guard.verdict = PlannedVerdict::observed(Verdict::unknown(long.clone()));
    }
    let guards = plan.requires.clone();
    for _ in 0..60 {
        plan.requires.extend(guards.clone());
    }
    for item in &mut plan.items {
        if let PlanItem::Step(step) = item {
            step.title.clone_from(&long);
        }
    }
    let text = markdown(
        &plan,
        Detail::BRIEF,
        Some(&Footer { origin: Vec::new(), command: long, digest: None }),
    );
    assert!(text.len() <= LIMIT, "{}", text.len());
    assert!(text.starts_with("## NOT READY"));
}

#[test]
fn run_with_long_texts_fits_a_comment() {
    let long = "🦀`|<\u{1b}".repeat(400);
    let mut plan = huge_plan(30, 2);
    plan.runbook.clone_from(&long);
    plan.about.clone_from(&long);
    plan.cluster.clone_from(&long);
    plan.warnings = vec![long.clone(); 60];
    plan.parameters = vec![plan.parameters[0].clone(); 300];
    let hosts: Vec<_> =
        plan.steps().nth(3).unwrap().work.iter().map(|w| w.host.to_string()).collect();
    let mut events = vec![
        Event::RunStarted {
            plan: Box::new(plan),
            operator: long.clone(),
            saved: None,
            reached: None,
        },
        Event::StepStarted { step: 4 },
    ];
    for (index, host) in hosts.iter().enumerate() {
        let out = failed(&format!("{index} {long}"), &format!("{long}\n").repeat(30));
        events.extend(work(4, host, false, vec![out]));
    }
    events.push(Event::RunEnded {
        end: RunEnd::Failed { reason: StopReason::Failure(long.clone()) },
    });
    let records = journal("deploy", |_| true, events);
    let review = review_run(&records, Detail::BRIEF, "").unwrap();
    let footer = Footer { origin: Vec::new(), command: long.clone(), digest: Some(long) };
    let text = runbook_report::review::markdown(&review, Some(&footer));
    assert!(text.len() <= LIMIT, "{}", text.len());
    assert!(text.contains("failures not shown here"), "{text}");
}

#[test]
fn html_is_complete_and_self_contained() {
    let run = review_run(&journal("restore", |_| false, Vec::new()), Detail::BRIEF, "").unwrap();
    let pages = [
        html(&fixture_plan("deploy-bare"), Detail::BRIEF, Some(&footer())).unwrap(),
        html(&fixture_plan("restore-live"), Detail::BRIEF, None).unwrap(),
        html(&converged_plan(), Detail::BRIEF, None).unwrap(),
        runbook_report::review::html(&run, Some(&footer())).unwrap(),
        runbook_report::review::html(&review_run(&half_done(), Detail::BRIEF, "").unwrap(), None)
            .unwrap(),
    ];
    for page in pages {
        assert!(page.starts_with("<!doctype html>"), "{page}");
        for outside in ["<script", "<link", "<img", "src=", "href=", "@import", "url("] {
            assert!(!page.contains(outside), "{outside}");
        }
        for tag in ["details", "section", "table", "ul", "li", "span", "div", "pre"] {
            let opened = page.matches(&format!("<{tag}>")).count()
                + page.matches(&format!("<{tag} ")).count();
            assert_eq!(opened, page.matches(&format!("</{tag}>")).count(), "{tag}");
        }
    }
}

#[test]
fn html_of_run_shows_measured_durations() {
    let records = journal("restore", |_| false, Vec::new());
    let page =
        runbook_report::review::html(&review_run(&records, Detail::BRIEF, "").unwrap(), None)
            .unwrap();
    for words in [
        "outage: every member is rebuilt",
        "Timeline, as it ran",
        "4.1 s",
        "changed in 0.6 s",
        "no return",
        "held",
    ] {
        assert!(page.contains(words), "{words}: {page}");
    }
}

#[test]
fn timeline_cuts_out_pauses() {
    let hour = 3_600_000;
    let mut records = half_done();
    let complete = journal("restore", |_| false, Vec::new());
    let start =
        complete.iter().position(|r| matches!(r.event, Event::StepStarted { step: 6 })).unwrap();
    let locked = complete[1].clone();
    let delay = records.last().unwrap().at_ms + hour - locked.at_ms;
    let resumed = std::iter::once(locked).chain(complete[start..].iter().cloned());
    for mut record in resumed {
        record.seq = records.len() as u64;
        record.at_ms += delay;
        records.push(record);
    }
    let page =
        runbook_report::review::html(&review_run(&records, Detail::BRIEF, "").unwrap(), None)
            .unwrap();
    assert!(page.contains("paused for 1h00m"), "{page}");
    assert!(page.contains(">done<"), "{page}");
}
