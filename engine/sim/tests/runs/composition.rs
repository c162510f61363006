//! `run` behaves like a call: `run A` and `run B` in one file end in the same state as the commands
//! `runbook exec A` and `runbook exec B`, or the plan refuses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use runbook_dsl::checked::{CheckedRunbook, OnFailure};
use runbook_inventory::{Inventory, Overrides, StdFiles};
use runbook_model::event::RunEnd;
use runbook_sim::scenario::{HostEvent, InitialState};
use runbook_sim::{ControlFile, Model, SimWorld, run};

use super::commands::{Command, STORE, check_lines};
use super::refusals::cluster_states::{host, inventory_with};
use super::refusals::exec::{check_shipped, execute_plan, root};

/// A cluster on which some runbooks have work to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Start {
    Healthy,
    WithoutTls,
    Fresh,
    SpareHosts,
    OneDown,
    TwoDown,
    Full,
}

/// A shipped runbook, and how to give it work. Values are written as in a `run` line.
#[derive(Debug)]
pub struct Shipped {
    pub name: &'static str,
    pub start: Start,
    pub with: &'static [(&'static str, &'static str)],
}

const fn shipped(
    name: &'static str,
    start: Start,
    with: &'static [(&'static str, &'static str)],
) -> Shipped {
    Shipped { name, start, with }
}

const SNAPSHOT: (&str, &str) = ("snapshot", r#""/home/ops/backup.db""#);

#[rustfmt::skip] // a row a line
pub const SHIPPED: &[Shipped] = &[
    shipped("backup", Start::Healthy, &[]),
    shipped("configure", Start::Healthy, &[("set", r#"["snapshot-count=5000"]"#)]),
    shipped("convert", Start::Healthy, &[]),
    shipped("deploy", Start::Fresh, &[]),
    shipped("downgrade", Start::Healthy, &[("version", r#""3.5.36""#)]),
    shipped("enable-auth", Start::Healthy, &[]),
    shipped("enable-tls", Start::WithoutTls, &[]),
    shipped("maintain", Start::Healthy, &[("compact", "true"), ("keep", "1")]),
    shipped("member-update", Start::Healthy, &[]),
    shipped("move-data", Start::Healthy, &[("to", r#""/srv/etcd""#)]),
    shipped("preflight", Start::Fresh, &[]),
    shipped("recover-corrupt", Start::Healthy, &[]),
    shipped("recover-majority", Start::TwoDown, &[]),
    shipped("recover-nospace", Start::Full, &[("keep", "1")]),
    shipped("replace", Start::OneDown, &[("member", r#""etcd3""#)]),
    shipped("restore", Start::TwoDown, &[SNAPSHOT]),
    shipped("restore-keys", Start::Healthy, &[SNAPSHOT, ("prefix", r#""registry/""#), ("changed", "overwrite")]),
    shipped("retire", Start::Healthy, &[]),
    shipped("rolling-restart", Start::Healthy, &[]),
    shipped("rotate-ca", Start::Healthy, &[]),
    shipped("rotate-certs", Start::Healthy, &[("force", "true")]),
    shipped("scale-down", Start::Healthy, &[("member", r#"["etcd1"]"#)]),
    shipped("scale-up", Start::SpareHosts, &[]),
    shipped("set-quota", Start::Healthy, &[]),
    shipped("start", Start::OneDown, &[]),
    shipped("upgrade", Start::Healthy, &[("version", r#""3.7.4""#)]),
];

/// The reasons for which the manual says that two commands are needed.
const REASONS: &[&str] = &[
    "so its users can't be read yet",
    "so its keys can't be compared",
    "writes the same keys",
    "has a NOSPACE alarm, so it accepts no keys",
    "a run keeps only one old copy on a host",
    "a run can't both move and replace the members' data",
    "moves the members' data, so the run can't check",
    "before a runbook that turns TLS on",
    "they uninstall etcd on all members",
    // The simulator keeps no CA on disk, so it lets `rotate-ca` pass without TLS.
    "there is no CA in `/nonexistent/pki/ca.crt` to replace",
];

const VERSIONS: [&str; 3] = ["3.5.36", "3.6.17", "3.7.4"];
const RUN_IDS: [&str; 3] = ["first-run", "second-run", "joint-run"];

impl Start {
    pub fn inventory(self, more: &str) -> Inventory {
        let hosts = if self == Self::SpareHosts { 5 } else { 3 };
        inventory_with(hosts, &(Self::variables() + more))
    }

    pub fn variables() -> String {
        let sha256 = "ab".repeat(32);
        format!(
            "etcd_bin_dir=/usr/bin\netcd_install=archive\netcd_archive=/releases\netcd_archive_sha256={sha256}\nroot_password=secret\n"
        )
    }

    /// An inventory that also has the members' scheme.
    pub fn installed(self) -> Inventory {
        self.inventory(self.scheme())
    }

    /// The inventory's line for the members' scheme, unless that is the default.
    pub fn scheme(self) -> &'static str {
        if self == Self::WithoutTls { "etcd_scheme=http\n" } else { "" }
    }

    /// The inventory leaves the scheme to the hosts, since a runbook changes it.
    pub fn build(self) -> (Inventory, Model) {
        let members = if self == Self::Fresh { 0 } else { 3 };
        let sha256 = "ab".repeat(32);
        let specs = self.installed().members_of("etcd", &Overrides::default()).unwrap();
        let mut specs: BTreeMap<_, _> = specs.into_iter().map(|m| (m.host.clone(), m)).collect();
        let archive = |version| {
            let file =
                ControlFile { sha256: sha256.clone(), size: 20_512, ..ControlFile::default() };
            (format!("/releases/etcd-v{version}-linux-amd64.tar.gz"), file)
        };
        let down = match self {
            Self::OneDown => vec![3],
            Self::TwoDown => vec![2, 3],
            _ => Vec::new(),
        };
        let stops = down.into_iter().map(|n| (host(n), HostEvent::EtcdStops));
        let state = InitialState {
            fresh: specs.split_off(&host(members + 1)),
            members: specs,
            version: Some(VERSIONS[1].to_owned()),
            full: self == Self::Full,
            host_events: stops.collect(),
            control: VERSIONS.map(archive).into(),
            snapshots: vec!["/home/ops/backup.db".to_owned()],
            ..InitialState::default()
        };
        (self.inventory(""), state.model())
    }
}

impl Shipped {
    /// That state, and an inventory with the variables that this runbook needs.
    pub fn build(&self, start: Start) -> (Inventory, Model) {
        let more = if self.name == "set-quota" { "etcd_quota_bytes=4GiB" } else { "" };
        (start.inventory(more), start.build().1)
    }

    pub fn named(name: &str) -> &'static Self {
        SHIPPED.iter().find(|shipped| shipped.name == name).unwrap()
    }

    fn run_line(&self) -> String {
        let with = self.with.iter().map(|(name, value)| format!("{name} = {value}"));
        let with = with.collect::<Vec<_>>().join(", ");
        let word = if with.is_empty() { "" } else { "with" };
        format!("run \"{}.etcdrb\" {word} {with}\n", self.name)
    }

    /// Its values as `-e` gives them.
    pub fn arguments(&self) -> BTreeMap<String, serde_json::Value> {
        let arguments = self.with.iter().map(|(name, value)| {
            let json = serde_json::from_str(value).unwrap_or_else(|_| (*value).into());
            ((*name).to_owned(), json)
        });
        arguments.collect()
    }

    async fn exec(&self, inventory: &Inventory, world: &SimWorld, run: &str) -> Ending {
        let checked = check_shipped(self.name);
        let command =
            Command { arguments: self.arguments(), run, ..Command::new(&checked, inventory) };
        exec(&command, world).await
    }
}

#[derive(Debug)]
enum Ending {
    Done,
    /// Nothing was started.
    Refused(String),
    Failed(String),
}

async fn exec(command: &Command<'_>, world: &SimWorld) -> Ending {
    let plan = match command.plan(world).await {
        Ok(plan) => plan,
        Err(why) => return Ending::Refused(why),
    };
    match execute_plan(&Arc::new(world.clone()), plan).await {
        RunEnd::Done { .. } => Ending::Done,
        end => Ending::Failed(format!("{end:?}")),
    }
}

async fn exec_joint(checked: &CheckedRunbook, inventory: &Inventory, world: &SimWorld) -> Ending {
    let command = Command { run: RUN_IDS[2], ..Command::new(checked, inventory) };
    exec(&command, world).await
}

/// What an operator finds on the hosts and in the backup store, without what depends on run ids.
fn state(model: &Model) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for (name, host) in &model.hosts {
        for (path, file) in &host.files {
            let lines = file.content.iter().flat_map(|text| text.lines());
            facts.extend(lines.map(|line| format!("{name}: {path}: {line}")));
            facts.insert(format!("{name}: {path} {:o} {}", file.mode, file.owner));
        }
        for tool in &host.tools {
            facts.insert(format!("{name}: {} {}", tool.path, tool.version));
        }
        for (unit, service) in &host.services {
            let running = service.running;
            let enabled = service.enabled;
            facts.insert(format!("{name}: {unit} runs: {running}, enabled: {enabled}"));
            if let Some(etcd) = service.etcd.as_ref().filter(|_| running) {
                facts.insert(format!("{name}: etcd {} {}", etcd.version, etcd.client_url));
            }
        }
        for (path, dir) in &host.data {
            let Some(data) = &dir.member else { continue };
            facts.insert(format!("{name}: {path} has {:?}", data.store.keys));
        }
        if let Some(data) = model.running_member(name) {
            let listed = data.members.iter();
            facts
                .extend(listed.map(|m| format!("{name} lists {:?} {}", m.peer_urls, m.is_learner)));
            facts.insert(format!("{name}: {} alarms", data.alarms.len()));
            facts.insert(format!("{name}: {:?}", model.auth.get(&data.cluster_id)));
        }
    }
    let backups = model.control.iter().filter(|(path, _)| path.starts_with(STORE));
    for (index, (_, file)) in backups.enumerate() {
        let keys = file.snapshot.as_ref().map(|store| &store.keys);
        facts.insert(format!("backup {index} has {keys:?}"));
    }
    let without_ids = |fact: String| RUN_IDS.iter().fold(fact, |fact, id| fact.replace(id, "RUN"));
    facts.into_iter().map(without_ids).collect()
}

/// What the law says about a pair.
#[derive(Debug, PartialEq, Eq)]
enum Judgment {
    Same,
    /// One of the two commands doesn't get through either.
    RefusedLikeCommands,
    /// Only the commands work, for this reason.
    Refused(String),
    Violated(String),
}

fn judge(first: &Shipped, second: &Shipped, start: Start) -> Judgment {
    let (inventory, before) = start.build();
    let lines = first.run_line() + &second.run_line();
    let (commands, apart) = run(async {
        let world = SimWorld::new(before.clone());
        let ending = match first.exec(&inventory, &world, RUN_IDS[0]).await {
            Ending::Done => second.exec(&inventory, &world, RUN_IDS[1]).await,
            other => other,
        };
        (ending, state(&world.model()))
    });
    let (joint, together) = run(async {
        let world = SimWorld::new(before.clone());
        let ending = match check_lines(&lines, "", 3) {
            Ok(checked) => exec_joint(&checked, &inventory, &world).await,
            Err(why) => Ending::Refused(why),
        };
        (ending, state(&world.model()))
    });
    match (commands, joint) {
        (Ending::Done, Ending::Done) if apart == together => Judgment::Same,
        (Ending::Done, Ending::Done) => {
            let only = |a: &BTreeSet<_>, b| a.difference(b).take(3).cloned().collect::<Vec<_>>();
            let (apart, together) = (only(&apart, &together), only(&together, &apart));
            Judgment::Violated(format!("the commands leave {apart:?}, the file {together:?}"))
        }
        (Ending::Done, Ending::Refused(why)) => Judgment::Refused(why),
        (_, Ending::Refused(_)) => Judgment::RefusedLikeCommands,
        (_, Ending::Failed(how)) => Judgment::Violated(format!("the file fails halfway: {how}")),
        (Ending::Refused(why) | Ending::Failed(why), Ending::Done) => {
            Judgment::Violated(format!("only the file gets through: {why}"))
        }
    }
}

/// Each pair is tried where its first runbook has work to do, and where its second one has.
fn judge_pair(first: &Shipped, second: &Shipped) -> Vec<(Start, Judgment)> {
    let starts = BTreeSet::from([first.start, second.start]).into_iter();
    starts.map(|start| (start, judge(first, second, start))).collect()
}

#[test]
fn the_law_covers_every_shipped_runbook() {
    let files = std::fs::read_dir(root().join("playbooks")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let names: BTreeSet<_> = names.filter(|name| name.ends_with(".etcdrb")).collect();
    let covered = SHIPPED.iter().map(|shipped| format!("{}.etcdrb", shipped.name));
    assert_eq!(names, covered.collect());
}

#[runbook_test::needs(time)]
#[test]
fn any_two_shipped_runbooks_go_together_and_pause_if_they_disagree() {
    let all: Vec<_> = SHIPPED
        .iter()
        .map(|shipped| (shipped.run_line(), check_shipped(shipped.name).on_failure()))
        .collect();
    for (first, of_first) in &all {
        for (second, of_second) in &all {
            let lines = format!("{first}{second}");
            let checked = check_lines(&lines, "", 3).unwrap_or_else(|why| panic!("{lines}{why}"));
            let expected = if of_first == of_second { *of_first } else { OnFailure::Pause };
            assert_eq!(checked.on_failure(), expected, "{lines}");
        }
    }
}

#[test]
fn a_later_runbook_sees_what_the_earlier_one_leaves() {
    for (first, second) in [
        ("backup", "backup"),
        ("backup", "replace"),
        ("scale-up", "scale-down"),
        ("start", "replace"),
        ("deploy", "rolling-restart"),
        ("upgrade", "downgrade"),
    ] {
        let first = Shipped::named(first);
        let second = Shipped::named(second);
        let judgment = judge(first, second, first.start);
        assert_eq!(judgment, Judgment::Same, "{}, {}", first.name, second.name);
    }
}

/// How a runbook with these lines ends, and the state that it leaves.
fn exec_lines(lines: &str, start: Start, arguments: &[(&str, &str)]) -> (Ending, Model) {
    let (mut inventory, before) = start.build();
    // `-e` sets variables of the inventory, too.
    let pairs = arguments.iter().map(|(name, value)| format!("{name}={value}"));
    let names = arguments.iter().map(|(name, _)| ((*name).to_owned(), false));
    let pairs: Vec<_> = pairs.collect();
    let names = names.collect();
    inventory.add_extra_vars(&pairs, Some(&names), &StdFiles::default()).unwrap();
    let checked = check_lines(&format!("{lines}\non failure {{ pause }}"), "", 3).unwrap();
    let arguments = arguments.iter().map(|(name, value)| ((*name).to_owned(), (*value).into()));
    let command = Command { arguments: arguments.collect(), ..Command::new(&checked, &inventory) };
    run(async {
        let world = SimWorld::new(before);
        (exec(&command, &world).await, world.model())
    })
}

#[test]
fn every_member_can_be_replaced_in_one_run() {
    let lines = [1, 2, 3].map(|n| format!("run \"replace.etcdrb\" with member = \"etcd{n}\""));
    let (ending, after) = exec_lines(&lines.join("\n"), Start::Healthy, &[]);
    assert!(matches!(ending, Ending::Done), "{ending:?}");
    let before = Start::Healthy.build().1;
    for host in [1, 2, 3].map(host) {
        let [old, new] = [&before, &after].map(|model| model.running_member(&host).unwrap());
        assert_ne!(old.member_id, new.member_id);
        assert_eq!(old.store.keys, new.store.keys);
    }
    assert_eq!(after.quorum_losses, []);
}

#[test]
fn each_save_in_a_loop_is_a_backup_of_its_own() {
    let lines = r#"param to: backup = new
        for round in [1, 2, 3] {
          step "Save {round}" on first(group(etcd)) { save-snapshot to to }
          ensure snapshot-verified(to)
        }"#;
    let (ending, after) = exec_lines(lines, Start::Healthy, &[]);
    assert!(matches!(ending, Ending::Done), "{ending:?}");
    assert_eq!(after.control.keys().filter(|path| path.starts_with(STORE)).count(), 3);
}

#[test]
fn a_backup_on_every_member_leads_to_a_loop_that_works() {
    let target = "target members = group(etcd)\n";
    let wrong = r#"step "Save" on members { save-snapshot to "all.db" }"#;
    let fixed =
        r#"for m in members { step "Save {m.name}" on m { save-snapshot to "{m.name}.db" } }"#;

    let checked = check_lines(&format!("{target}{wrong}"), "", 3).unwrap();
    let (inventory, model) = Start::Healthy.build();
    let command = Command::new(&checked, &inventory);
    let errors = run(async { command.planned(&SimWorld::new(model)).await.err().unwrap() });
    let help = miette::Diagnostic::help(&errors[0]).unwrap().to_string();
    assert!(help.contains(fixed), "{help}");

    let (ending, after) = exec_lines(&format!("{target}{fixed}"), Start::Healthy, &[]);
    assert!(matches!(ending, Ending::Done), "{ending:?}");
    let saved = after.control.keys().filter(|path| path.contains("etcd") && path.ends_with(".db"));
    assert_eq!(saved.count(), 3);
}

#[test]
fn an_uninstalled_member_only_starts_after_it_is_installed_again() {
    let targets = "target members = group(etcd)\ntarget one = first(members)\n";
    let uninstall = format!(
        r#"{targets}step "Remove" on one rolling 1 {{
             require quorum-safe(members)
             service etcd stopped disabled
             uninstall etcd
           }}
        "#
    );
    let step = |verbs: &str| {
        format!("step \"Start\" on one rolling 1 {{\n{verbs}\nservice etcd running\n}}")
    };
    let unit = "template \"etcd.service.j2\" to \"/etc/systemd/system/etcd.service\"";
    for (lines, file) in [
        (format!("{uninstall}run \"start.etcdrb\""), "etcd.service"),
        (format!("{uninstall}{}", step(unit)), "etcd.conf"),
        (format!("{targets}run \"retire.etcdrb\"\n{}", step("")), "etcd.service"),
    ] {
        let (ending, _) = exec_lines(&lines, Start::Healthy, &[]);
        assert!(
            matches!(&ending, Ending::Refused(why) if why.contains(&format!("{file}` first"))),
            "{lines}\n{ending:?}"
        );
    }
    let again = step(&format!(
        "install etcd\n{unit}\nissue-certificates\ninstall-certificates\nconfigure member state existing"
    ));
    let (ending, after) = exec_lines(&format!("{uninstall}{again}"), Start::Healthy, &[]);
    assert!(matches!(ending, Ending::Done), "{ending:?}");
    assert!(after.running_member(&host(1)).is_some());
}

#[test]
fn what_cannot_be_combined_is_refused_before_anything_changes() {
    let backup = "run \"backup.etcdrb\"\n";
    let replace = Shipped::named("replace");
    let remove = Shipped::named("scale-down");
    for (lines, to, message) in [
        (backup.repeat(2), Some("x.db"), "would write `/home/ops/x.db` twice"),
        (format!("{backup}run \"move-data.etcdrb\""), Some("/srv/etcd"), "`to` has two meanings"),
        (
            format!("run \"move-data.etcdrb\"\n{backup}"),
            Some("/srv/etcd"),
            "a backup at embedded:backup.etcdrb:6",
        ),
        (replace.run_line().repeat(2), None, "moves the data of `etcd3` away"),
        (remove.run_line() + "run \"rolling-restart.etcdrb\"", None, "by then: not in the cluster"),
        (
            "run \"retire.etcdrb\"\nrun \"start.etcdrb\"".to_owned(),
            None,
            "they uninstall etcd on all members",
        ),
    ] {
        let arguments = Vec::from_iter(to.map(|to| ("to", to)));
        let (ending, _) = exec_lines(&lines, Start::Healthy, &arguments);
        assert!(matches!(&ending, Ending::Refused(why) if why.contains(message)), "{ending:?}");
    }
    let arguments = [("move_data_to", "/srv/etcd"), ("to", "x.db")];
    let (ending, _) =
        exec_lines(&format!("{backup}run \"move-data.etcdrb\""), Start::Healthy, &arguments);
    assert!(matches!(ending, Ending::Done), "{ending:?}");
}

#[test]
fn a_step_waits_for_a_host_that_is_off_when_the_run_starts() {
    let lines = r#"step "Mark" on group(etcd) on unreachable wait 10m {
          require reachable(group(etcd))
          shell "mark" leaves etcd
        }"#;
    let (inventory, mut before) = Start::Healthy.build();
    before.power_off(&host(3));
    let checked = check_lines(lines, "", 3).unwrap();
    for (minutes, is_in_time) in [(9, true), (11, false)] {
        run(async {
            let world = SimWorld::new(before.clone());
            let later = world.clone();
            tokio::spawn(async move {
                tokio::time::sleep(std::time::Duration::from_secs(60 * minutes)).await;
                later.edit(|model| model.power_on(&host(3)));
            });
            let ending = exec(&Command::new(&checked, &inventory), &world).await;
            assert_eq!(matches!(ending, Ending::Done), is_in_time, "{ending:?}");
            let marks = world.model().hosts[&host(3)].programs.started.len();
            assert_eq!(marks, usize::from(is_in_time));
        });
    }
}

/// `FIRST=NAME` tries only the pairs that begin with that runbook.
#[runbook_test::needs(full_run(same_rule_as = "a_later_runbook_sees_what_the_earlier_one_leaves"))]
#[test]
fn all_pairs_end_like_two_commands_or_are_refused() {
    let chosen = std::env::var("FIRST").ok();
    let is_chosen =
        |name: &str| chosen.as_deref().is_none_or(|all| all.split(',').any(|one| one == name));
    let mut violations = String::new();
    let mut refusals = String::new();
    let mut same = 0;
    let mut refused = 0;
    let mut impossible = 0;
    for first in SHIPPED.iter().filter(|first| is_chosen(first.name)) {
        for second in SHIPPED {
            let judgments = judge_pair(first, second);
            let pair = format!("{}, {}", first.name, second.name);
            let mut reasons = BTreeSet::new();
            for (start, judgment) in &judgments {
                match judgment {
                    Judgment::Violated(how) => {
                        writeln!(violations, "{pair} on {start:?}: {how}").unwrap();
                    }
                    Judgment::Refused(why) if REASONS.iter().any(|known| why.contains(known)) => {
                        reasons.insert(why);
                    }
                    Judgment::Refused(why) => {
                        writeln!(violations, "{pair} on {start:?} is refused: {why}").unwrap();
                    }
                    Judgment::Same | Judgment::RefusedLikeCommands => {}
                }
            }
            if let Some(why) = reasons.first() {
                refused += 1;
                writeln!(refusals, "{pair}: {why}").unwrap();
            } else if judgments.iter().any(|(_, judgment)| *judgment == Judgment::Same) {
                same += 1;
            } else {
                impossible += 1;
            }
        }
    }
    println!(
        "{same} same, {refused} only work as commands, {impossible} work neither way\n{refusals}"
    );
    assert!(violations.is_empty(), "{violations}");
}
