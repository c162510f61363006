//! A line sees what the lines above it have done, or the plan is refused.

use runbook_model::event::{Event, RunEnd};
use runbook_sim::{MemoryJournal, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::composition::Start;
use crate::plans::run_plan;
use crate::refusals::cluster_states::host;

const UPGRADE: &str = r#"run "upgrade.etcdrb" with version = "3.7.4""#;
const RESTART: &str = r#"run "rolling-restart.etcdrb""#;
const PUT: &str = r#"step "Put" on first(members) { put-key "/a" value "new" }"#;
const FILE: &str = r#"step "File" on members { directory "/srv/a" }"#;
const SHELL: &str = r#"step "Shell" on members { shell "./work" leaves etcd }"#;
const ANY_SHELL: &str = r#"step "Shell" on members { shell "./work" }"#;
const READ: &str = r#"step "Read" on members { shell "./look" changes nothing }"#;
const HAND_OVER: &str = r#"target leading = leader(members)
step "Hand over" on leading { move-leader }"#;
const REBOOT: &str = r#"step "Reboot" on members rolling 1 {
    require quorum-safe
    reboot
    ensure cluster-healthy within 1m
}"#;
const SETTING: &str = r#"step "Set" on members rolling 1 {
    require quorum-safe
    setting snapshot-count to 5000
    service etcd restarted
    ensure cluster-healthy within 1m
}"#;
const WAIT: &str = r#"ensure (key("/a") or "") == "ready" within 1m"#;

/// What the run prints, as `HOST: TEXT`, or why it isn't planned.
fn printed(lines: &str) -> Result<Vec<String>, String> {
    let lines = format!("target members = group(etcd)\n{lines}");
    let checked = check_lines(&lines, "", 3).unwrap_or_else(|why| panic!("{lines}\n{why}"));
    let (inventory, mut model) = Start::Healthy.build();
    model.move_leader(&host(1));
    let world = SimWorld::new(model);
    let journal = MemoryJournal::new();
    run(async {
        let plan = Command::new(&checked, &inventory).plan(&world).await?;
        // The run gets the plan as `resume` would.
        let plan = serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap();
        if lines.contains("print") {
            let end = run_plan(&world, &journal, &plan).await.unwrap().end;
            assert!(matches!(end, RunEnd::Done { .. }), "{lines}\n{end:?}");
        }
        Ok::<_, String>(())
    })?;
    let records = journal.records().into_iter();
    let messages = records.filter_map(|record| match record.event {
        Event::ProgramPrinted { host, output, .. } => Some(format!("{host}: {}", output.trim())),
        _ => None,
    });
    Ok(messages.collect())
}

fn assert_outdated(lines: &str, is_outdated: bool) {
    match printed(lines) {
        Ok(_) => assert!(!is_outdated, "an outdated value passes:\n{lines}"),
        Err(why) => assert!(is_outdated && why.contains("may change"), "{lines}\n{why}"),
    }
}

fn step_that_writes(value: &str) -> String {
    format!(r#"step "Write" on members {{ line "{{{value}}}" in "/etc/motd" }}"#)
}

#[test]
fn only_values_that_a_line_above_may_change_are_refused() {
    const KEY: &str = r#"key("/a") or "none""#;
    const OTHER_KEY: &str = r#"key("/b") or "none""#;
    const COUNT: &str = r#"setting("snapshot-count") or "none""#;
    const OTHER_SETTING: &str = r#"setting("heartbeat-interval") or "none""#;
    let cases: &[(&str, &[&str], &[&str])] = &[
        (UPGRADE, &["member.version", "member.role"], &[KEY, "host.os"]),
        (RESTART, &["member.role"], &["member.version", "member.quota", COUNT]),
        (SETTING, &[COUNT], &[OTHER_SETTING, "member.quota", "member.version"]),
        (PUT, &[KEY], &[OTHER_KEY, "member.db_size", "member.role"]),
        (FILE, &[], &[KEY, "member.version", "member.db_size", COUNT]),
        (SHELL, &[KEY], &["member.version", "member.db_size", "member.role"]),
        (ANY_SHELL, &[KEY, "member.version", COUNT], &["host.os", "host.cores"]),
        (READ, &[], &[KEY, "member.version"]),
        (HAND_OVER, &["member.role"], &["member.version"]),
        (REBOOT, &["host.kernel"], &["host.arch", "member.version"]),
        (WAIT, &[KEY], &[OTHER_KEY]),
    ];
    for (earlier, outdated, current) in cases {
        for (values, is_outdated) in [(outdated, true), (current, false)] {
            for value in *values {
                let late = format!("let value = {value}\n{}", step_that_writes("value"));
                assert_outdated(&format!("{earlier}\n{late}"), is_outdated);
            }
        }
        // The way on that the error names.
        for value in *outdated {
            let step = step_that_writes("value");
            assert_outdated(&format!("let value = {value}\n{earlier}\n{step}"), false);
        }
    }
}

#[test]
fn every_place_that_the_plan_decides_is_checked() {
    const NEW: &str = r#"member.version == "3.7.4""#;
    const MARK: &str = r#"{ directory "/srv/mark" }"#;
    let places = [
        step_that_writes("member.version"),
        step_that_writes("first(members).version"),
        step_that_writes("min(members, member.version)"),
        format!("step \"Mark\" on members when {NEW} {MARK}"),
        format!("step \"Mark\" on members when {NEW} on members {MARK}"),
        format!("step \"Mark\" on members when succeeds(\"./is-new\") {MARK}"),
        format!("step \"Mark\" on members when succeeds(members, \"./is-new\") {MARK}"),
        format!("step \"On {{min(members, member.version)}}\" on members {MARK}"),
        format!("target new = members where {NEW} expect any\nstep \"Mark\" on new {MARK}"),
        format!("for m in members where {NEW} {{\nstep \"Mark\" on m {MARK}\n}}"),
        format!("{RESTART} when {NEW} on members"),
        format!("let found = output(\"./version\")\n{}", step_that_writes("found")),
        r#"step "Shell" on members { shell "./tell {member.version}" leaves etcd }"#.to_owned(),
        "for m in members {\nlet was = m.version\nstep \"Write\" on m { line was in \"/etc/motd\" }\n}"
            .to_owned(),
        r#"then run "upgrade.etcdrb" with version = min(members, member.version)"#.to_owned(),
    ];
    for place in places {
        assert_outdated(&format!("{UPGRADE}\n{place}"), true);
        assert_outdated(&format!("{READ}\n{place}"), false);
    }
}

#[test]
fn hosts_that_are_chosen_below_a_change_are_the_current_ones() {
    let late = "target old = leader(members)\nstep \"Mark\" on old { directory \"/srv/mark\" }";
    assert_outdated(&format!("{HAND_OVER}\n{late}"), true);
    assert_outdated(&format!("{FILE}\n{late}"), false);
}

#[test]
fn conditions_that_the_run_checks_or_that_an_election_leaves_alone_pass() {
    for later in [
        r#"ensure member.version == "3.7.4" on members within 1m"#,
        r#"step "Mark" on members when member.role != "learner" { directory "/srv/a" }"#,
        r#"step "Mark" on members when chosen(member.version != "3.7.4") { directory "/srv/a" }"#,
    ] {
        assert_outdated(&format!("{UPGRADE}\n{later}"), false);
    }
}

#[test]
fn the_lines_of_a_step_count_in_their_order() {
    let step = |lines: [&str; 2]| format!("step \"Work\" on members {{\n{}\n}}", lines.join("\n"));
    let read = r#"shell "./tell $A" leaves etcd with A = key("/a") or "none""#;
    let work = r#"shell "./work" leaves etcd"#;
    assert_outdated(&step([read, work]), false);
    assert_outdated(&step([work, read]), true);
}

#[test]
fn print_reads_its_values_when_it_runs() {
    let lines = format!(
        "let was = member.version\n{UPGRADE}\n\
         step \"Report\" on first(members) {{ print \"it's {{member.version}}, not {{was}}\" }}"
    );
    assert_eq!(printed(&lines).unwrap(), ["etcd1: it's 3.7.4, not 3.6.17"]);
}

#[test]
fn print_sees_the_lines_above_it_in_its_step_and_no_others() {
    let step = |more: &str| {
        format!(
            "target leading = leader(members)\n\
             step \"Hand over\" on leading {{\nprint \"was {{member.role}}\"\n\
             move-leader\nprint \"is {{member.role}}\"\n{more}\n}}"
        )
    };
    assert_eq!(printed(&step("")).unwrap(), ["etcd1: was leader", "etcd1: is follower"]);

    let why = printed(&step("shell \"./work\"")).unwrap_err();
    assert!(why.contains("lines above and below"), "{why}");
}

#[test]
fn a_let_in_a_loop_keeps_its_value_in_a_print() {
    let lines = r#"for m in leader(members) {
        let was = m.role
        step "Hand over" on m { move-leader }
        step "Report" on m { print "{was}, then {m.role}" }
    }"#;
    assert_eq!(printed(lines).unwrap(), ["etcd1: leader, then follower"]);
}

#[test]
fn a_shell_command_that_only_may_touch_etcd_leads_to_its_promise() {
    let says_so = |value: &str| {
        let step = step_that_writes("value");
        let lines =
            format!("target members = group(etcd)\n{ANY_SHELL}\nlet value = {value}\n{step}");
        let checked = check_lines(&lines, "", 3).unwrap();
        let (inventory, model) = Start::Healthy.build();
        let command = Command::new(&checked, &inventory);
        let errors = run(async { command.planned(&SimWorld::new(model)).await.err().unwrap() });
        let help = miette::Diagnostic::help(&errors[0]).unwrap().to_string();
        help.contains("add `leaves etcd`")
    };
    assert!(says_so("member.version"));
    assert!(!says_so(r#"key("/a") or "none""#));
}

#[test]
fn members_are_queried_if_they_only_choose_hosts_or_fill_a_list() {
    let say = r#"step "Say" on m { print "here" }"#;
    for (lines, expected) in [
        (format!("target m = followers(members) expect any\n{say}"), 2),
        (format!("for m in followers(members) {{\n{say}\n}}"), 2),
        (format!("for m in members where member.role == \"leader\" {{\n{say}\n}}"), 1),
        (
            r#"for v in [first(members).version] { step "Say" on members { print v } }"#.to_owned(),
            3,
        ),
    ] {
        let lines = format!("target members = group(etcd)\n{lines}");
        let checked = check_lines(&lines, "", 3).unwrap();
        let (inventory, model) = Start::Healthy.build();
        let command = Command::new(&checked, &inventory);
        let plan = run(async { command.plan(&SimWorld::new(model)).await.unwrap() });
        let hosts: usize = plan.steps().map(|step| step.work.len()).sum();
        assert_eq!(hosts, expected, "{lines}");
    }
}
