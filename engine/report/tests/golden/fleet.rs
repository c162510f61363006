//! The review of a large fleet, and the view of its waves.

use runbook_fleet::{ClusterEntry, FleetPlan, LeftOut, Phase, Progress, Waves};
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::saved_plan::SavedPlan;
use runbook_report::fleet::waves_text;
use runbook_report::plan::Detail;
use runbook_report::review::{LIMIT, Outline, fleet_markdown, review_fleet};
use runbook_report::style::Style;

/// The Markdown for 500 deploys, of which the first ones each have a step of their own.
fn markdown(unusual: usize, refused: usize) -> String {
    let text = include_str!("../fixtures/plans/deploy-bare.json");
    let usual: Plan = serde_json::from_str(text).unwrap();
    let plan_of = |at: usize| {
        let mut plan = usual.clone();
        for item in plan.items.iter_mut().filter(|_| at < unusual) {
            if let PlanItem::Step(step) = item {
                step.title += &format!(" variant{at}");
            }
        }
        plan
    };
    let outline = |at| {
        Outline::of(&SavedPlan {
            made_s: 0,
            expires_s: 0,
            operator: String::new(),
            asked: Default::default(),
            facts: Default::default(),
            plan: plan_of(at),
        })
    };
    let mut outlines: Vec<_> = (0..=unusual).map(outline).collect();
    outlines.resize(500, outline(unusual));
    let name = |at| format!("production-eu-central-{at:03}");
    let entry = |at| ClusterEntry { name: name(at), changes: true, ..ClusterEntry::default() };
    let mut plan = FleetPlan { clusters: (0..500).map(entry).collect(), ..FleetPlan::default() };
    Waves::default().assign(&mut plan.clusters);
    let left_out =
        |at| LeftOut { name: name(500 + at), reason: format!("@all host {at} <b>is down</b>") };
    let refused: Vec<_> = (0..refused).map(left_out).collect();
    let review =
        review_fleet(&plan, &outlines, &refused, Detail::BRIEF, |at| Ok::<_, ()>(plan_of(at)));
    fleet_markdown(&review.unwrap(), None)
}

#[test]
fn the_review_of_500_clusters_fits_into_a_comment() {
    let similar = markdown(0, 0);
    assert!(similar.len() <= LIMIT && similar.contains("### 500 clusters: "));
    assert!(!similar.contains("not shown") && !similar.contains("too long"), "{similar}");

    let varied = markdown(40, 300);
    assert!(varied.len() <= LIMIT, "{}", varied.len());
    let at = |text| varied.find(text).unwrap_or_else(|| panic!("no `{text}`: {varied}"));
    assert!(
        at("**refused:**") < at("### 1 cluster: ")
            && at("### 1 cluster: ") < at("### 460 clusters: ")
    );
    assert!(varied.contains("more clusters have other changes"));
    assert!(!varied.contains("@all") && !varied.contains("<b>is"));
}

#[test]
fn the_live_view_fits_a_window() {
    let cluster = |at: usize| {
        let (wave, phase, note) = match at {
            0 => (1, Phase::Done, ""),
            1..10 => (2, Phase::Baking, "2 hours left"),
            10..30 => (2, Phase::Running, "step 3/4 Install etcd 3.6.17"),
            30 => (
                2,
                Phase::Failed,
                "etcd2 \x1b[2Jdoesn't start, and this text is longer than the window",
            ),
            _ => (at / 30 + 2, Phase::Waiting, ""),
        };
        let name = format!("eu-{at}");
        let note = note.to_owned();
        Progress { name, wave, phase, note }
    };
    let style = Style { color: false, width: 80 };
    let text = waves_text(&Vec::from_iter((0..500).map(cluster)), style);
    assert!(text.lines().count() < 24 && text.lines().all(|line| line.chars().count() <= 80));
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines[1], "wave 2  ██████░░░░░░░░░░░░░░  1 failed, 20 running, 9 baking");
    assert!(lines[2].starts_with("  eu-30  failed  etcd2 \\u{1b}[2J"), "{text}");
    assert!(text.ends_with("500 clusters: 1 failed, 20 running, 9 baking, 469 waiting, 1 done"));
}
