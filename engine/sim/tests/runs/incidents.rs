//! Draws damaged clusters. An operator who only follows the diagnosis has to get each one healthy.
//! Meanwhile a client writes, and one host responds seconds later than the others.
//!
//! `STATES=10000` draws that many, and `STATE=N` shows the story of one.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, LazyLock, Mutex};

use rayon::prelude::*;
use runbook_diagnosis::{Cause, Finding, QUESTIONS, Remedy, diagnose, remedies};
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::Overrides;
use runbook_model::event::RunEnd;
use runbook_model::guard::{MEMBER_TIMEOUT_MS, member_probe};
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::snapshot::KnownBackup;
use runbook_model::view::{Needs, View};
use runbook_plan::{Request, plan, prepare};
use runbook_run::world::Observe as _;
use runbook_run::{gather_evidence, observe};
use runbook_sim::{DataDamage, MemberData, Model, SimWorld};
use serde_json::Value as Json;

use super::refusals::cluster_states::{ClusterCase, case, host};
use super::refusals::exec::{NoFiles, check_shipped, execute_plan};

const DATA: &str = "/var/lib/etcd";
const BACKUP: &str = "/home/ops/backup.db";
const ROUNDS: usize = 12;
const WRITE_PAUSE_MS: u64 = 700;
/// One way to the host that responds late.
const LATENCY_MS: u64 = 1_000;

static RUNBOOKS: LazyLock<BTreeMap<String, CheckedRunbook>> = LazyLock::new(|| {
    let names = "start replace scale-up scale-down recover-nospace recover-majority restore";
    let checked = |name| (format!("{name}.etcdrb"), check_shipped(name));
    names.split(' ').map(checked).collect()
});

/// In the order in which they are done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    Learner,
    Removed,
    Alarm,
    Stopped,
    Log,
    Database,
    NoData,
    FullDisk,
    Clock,
    CutOff,
    PoweredOff,
    SlowDisk,
}

pub const DAMAGES: [(Damage, Cause); 12] = [
    (Damage::Learner, Cause::NotInInventory),
    (Damage::Removed, Cause::Removed),
    (Damage::Alarm, Cause::Nospace),
    (Damage::Stopped, Cause::Stopped),
    (Damage::Log, Cause::DamagedLog),
    (Damage::Database, Cause::DamagedDatabase),
    (Damage::NoData, Cause::NoData),
    (Damage::FullDisk, Cause::DiskFull),
    (Damage::Clock, Cause::ClockSkew),
    (Damage::CutOff, Cause::CutOff),
    (Damage::PoweredOff, Cause::HostUnreachable),
    (Damage::SlowDisk, Cause::NoAnswer),
];

#[derive(Debug)]
struct Incident {
    count: usize,
    damages: Vec<((Damage, Cause), HostName)>,
    has_backup: bool,
    /// Afterwards, the other members are restarted.
    has_power_cut: bool,
    late_host: HostName,
}

fn data<'a>(model: &'a mut Model, host: &HostName) -> &'a mut Option<MemberData> {
    let dirs = &mut model.hosts.get_mut(host).unwrap().data;
    &mut dirs.get_mut(DATA).unwrap().member
}

impl Incident {
    fn drawn(state: u64) -> Self {
        let mut dice = DefaultHasher::new();
        let mut below = |n: usize| {
            state.hash(&mut dice);
            usize::try_from(dice.finish() % n as u64).unwrap()
        };
        let count = 1 + below(5);
        let mut hosts: Vec<_> = (1..=count).map(host).collect();
        let mut damages = Vec::new();
        while damages.len() < count.min(1 + below(3)) {
            let drawn = DAMAGES[below(DAMAGES.len())];
            let is_of_membership = |damage| matches!(damage, Damage::Learner | Damage::Removed);
            let is_repeated = is_of_membership(drawn.0)
                && damages.iter().any(|((other, _), _)| is_of_membership(*other));
            let needs_three = matches!(drawn.0, Damage::Removed | Damage::CutOff);
            if !is_repeated && (count >= 3 || !needs_three) {
                damages.push((drawn, hosts.remove(below(hosts.len()))));
            }
        }
        damages.sort();
        let is_lost = |((damage, _), _): &&_| {
            matches!(damage, Damage::Database | Damage::NoData | Damage::Removed)
        };
        Self {
            has_backup: damages.iter().filter(is_lost).count() == count || below(2) == 0,
            has_power_cut: below(2) == 0,
            late_host: host(1 + below(count)),
            count,
            damages,
        }
    }

    /// Returns the confirmed writes that a sound disk has.
    fn happen(&self, model: &mut Model) -> BTreeSet<String> {
        let all = || (1..=self.count).map(host);
        for (n, ((damage, _), name)) in self.damages.iter().enumerate() {
            // So the members differ in what they have.
            all().any(|through| model.put(&through, &format!("before/{n}"), "confirmed"));
            damage.happen(
                model,
                name,
                &all().find(|other| other != name).unwrap_or_else(|| name.clone()),
            );
        }
        let is_spared = |name: &HostName| self.damages.iter().all(|(_, other)| other != name);
        let restarted: Vec<_> =
            all().filter(|name| self.has_power_cut && is_spared(name)).collect();
        restarted.iter().for_each(|name| model.power_off(name));
        restarted.iter().for_each(|name| model.power_on(name));
        model.hosts.get_mut(&self.late_host).unwrap().latency_ms = LATENCY_MS;
        let disks = all().filter_map(|name| data(model, &name).clone());
        let sound = disks.filter(|member| member.damage != Some(DataDamage::Database));
        sound.flat_map(|member| member.store.keys.into_keys()).collect()
    }
}

impl Damage {
    pub fn happen(self, model: &mut Model, name: &HostName, other: &HostName) {
        let id = data(model, name).as_ref().unwrap().member_id;
        match self {
            Self::Learner => {
                model.member_add(name, &["https://10.0.0.99:2380".to_owned()], true).unwrap();
            }
            Self::Removed => model.member_remove(other, id).unwrap(),
            Self::Alarm => {
                let dirs = model.hosts.values_mut().flat_map(|host| host.data.values_mut());
                dirs.filter_map(|dir| dir.member.as_mut())
                    .for_each(|member| member.alarms.extend([id]));
            }
            Self::Stopped | Self::Log | Self::Database | Self::NoData => model.stop(name, "etcd"),
            Self::FullDisk => model.hosts.get_mut(name).unwrap().disk_free = 0,
            Self::Clock => model.hosts.get_mut(name).unwrap().clock_offset_ms = 12_000,
            Self::CutOff => model.disconnect(name, false),
            Self::PoweredOff => model.power_off(name),
            Self::SlowDisk => model.slow_down_disk(name),
        }
        let data = data(model, name);
        match self {
            Self::Log => data.as_mut().unwrap().damage = Some(DataDamage::Log),
            Self::Database => data.as_mut().unwrap().damage = Some(DataDamage::Database),
            Self::NoData => *data = None,
            _ => {}
        }
    }
}

/// Whether there was anything that a person can do.
pub fn do_task(world: &SimWorld, finding: &Finding, view: &View) -> bool {
    world.edit(|model| {
        match (finding.cause, &finding.host) {
            (Cause::DiskFull, Some(name)) => {
                model.hosts.get_mut(name).unwrap().disk_free = 40 << 30
            }
            (Cause::ClockSkew, Some(name)) => {
                model.hosts.get_mut(name).unwrap().clock_offset_ms = 0
            }
            (Cause::CutOff, Some(name)) => model.reconnect(name),
            (Cause::HostUnreachable, Some(name)) => model.power_on(name),
            (Cause::NoAnswer, Some(name)) => return model.speed_up_disk(name),
            (Cause::NotInInventory, _) => {
                let mut listed = view.cluster.membership().unwrap().iter();
                let id = listed.find(|member| member.is_learner).unwrap().id;
                return view.specs.keys().any(|through| model.member_remove(through, id).is_ok());
            }
            _ => return false,
        }
        true
    })
}

struct OnCall<'a> {
    cluster: &'a ClusterCase,
    world: Arc<SimWorld>,
    has_backup: bool,
    causes: BTreeSet<Cause>,
    story: Vec<String>,
}

impl OnCall<'_> {
    async fn examine(&self) -> View {
        let specs = &self.cluster.specs;
        let mut needs = Needs {
            hosts: specs.iter().map(|(host, spec)| (host.clone(), member_probe(spec))).collect(),
            members: specs.clone(),
            ..Needs::default()
        };
        (needs.query.timeout_ms, needs.query.hash_at) = (MEMBER_TIMEOUT_MS, Some(0));
        let mut view = observe(&self.world, &needs, specs, 50).await;
        view.backups.extend(self.has_backup.then(|| KnownBackup {
            id: BACKUP.to_owned(),
            path: BACKUP.to_owned(),
            revision: self.world.model().control[BACKUP].facts().revision,
            ..KnownBackup::default()
        }));
        gather_evidence(&self.world, &mut view, QUESTIONS, true).await;
        view
    }

    async fn planned(&self, remedy: &Remedy, run: &str) -> Result<Plan, String> {
        // This operator powers hosts on instead of declaring them dead.
        let accepted = remedy.may_override.iter().filter(|(name, _)| *name == "brief-outage");
        let overrides: BTreeMap<_, _> =
            accepted.map(|(name, why)| ((*name).to_owned(), (*why).to_owned())).collect();
        let argument = |text: &String| {
            let (name, value) = text.split_once('=').unwrap();
            (name.to_owned(), Json::from(value))
        };
        let mut arguments: BTreeMap<_, _> = remedy.job.arguments().iter().map(argument).collect();
        let checked = &RUNBOOKS[remedy.job.runbook()];
        // There is no store of backups here.
        if checked.parameters().iter().any(|known| known.name.value == "to") {
            arguments.insert("to".to_owned(), Json::from(format!("{run}.db")));
        }
        let request = Request {
            checked,
            inventory: &self.cluster.inventory,
            connection: &Overrides::default(),
            arguments: &arguments,
            limit: None,
            overrides: &overrides,
            run,
            tool: "0.0.0",
            files: &NoFiles,
            now: 1_767_225_600,
        };
        let prepared = prepare(&request).map_err(|errors| errors[0].to_string())?;
        let view = observe(&self.world, prepared.needs(), &self.cluster.specs, 50).await;
        let plan = plan(&prepared, &view).map_err(|errors| errors[0].to_string())?;
        let needed = remedy.overrides_for(&plan).map_err(|why| why.reason)?;
        match needed.iter().find(|(name, _)| !overrides.contains_key(*name)) {
            Some((name, _)) => Err(format!("needs {name}")),
            None => Ok(plan),
        }
    }

    async fn heal(&mut self) -> Result<(), String> {
        for round in 0..ROUNDS {
            self.world.sleep(6_000).await;
            let view = self.examine().await;
            let findings = diagnose(&view);
            if findings.is_empty() {
                return Ok(());
            }
            self.causes.extend(findings.iter().map(|finding| finding.cause));
            let seen: Vec<_> =
                findings.iter().map(|f| format!("{:?}: {}", f.host, f.summary)).collect();
            self.story.push(seen.join("; "));
            let offered = remedies(&view, &findings, &[]);
            let mut all = offered.choices.iter().flatten().chain(&offered.candidates);

            if view.quorum().holds() && all.any(|remedy| remedy.job.is_rebuild()) {
                return Err("a rebuild was offered for a cluster that serves".to_owned());
            }
            // Nothing tells a slow disk from other reasons for a timeout, so it has no task.
            let has_task =
                |found: &&Finding| found.task.is_some() || found.cause == Cause::NoAnswer;
            let tasks = findings.iter().filter(has_task);
            if tasks.filter(|finding| do_task(&self.world, finding, &view)).count() > 0 {
                continue;
            }
            for remedy in offered.candidates {
                self.story.push(format!("{:?}", remedy.job));
                match self.planned(&remedy, &format!("r{round}")).await {
                    Ok(plan) => match execute_plan(&self.world, plan).await {
                        RunEnd::Done { .. } => break,
                        end => return Err(format!("the advised run ended with {end:?}")),
                    },
                    Err(why) => self.story.push(format!("not chosen: {why}")),
                }
            }
        }
        Err("it never got healthy".to_owned())
    }
}

/// Writes through any member that takes the write, and collects the acknowledged keys.
async fn keep_writing(world: Arc<SimWorld>, count: usize, keys: Arc<Mutex<Vec<String>>>) {
    for n in 0..=u64::MAX {
        let key = format!("during/{n}");
        let put = |model: &mut Model| (1..=count).any(|n| model.put(&host(n), &key, "confirmed"));
        if world.edit(put) {
            keys.lock().unwrap().push(key);
        }
        world.sleep(WRITE_PAUSE_MS).await;
    }
}

async fn play(incident: &Incident, operator: &mut OnCall<'_>) -> Result<(), String> {
    let mut kept = operator.world.edit(|model| incident.happen(model));
    let written = Arc::new(Mutex::new(Vec::new()));
    let world = operator.world.clone();
    tokio::spawn(keep_writing(world, incident.count, written.clone()));
    let has_quorum = operator.examine().await.quorum().holds();
    operator.heal().await?;
    kept.extend(written.lock().unwrap().drain(..));
    for ((damage, cause), _) in &incident.damages {
        // What the cluster knows about itself goes with it, if it is rebuilt.
        let is_visible = has_quorum || *damage > Damage::Alarm && *damage != Damage::CutOff;
        if is_visible && !operator.causes.contains(cause) {
            return Err(format!("{cause:?} was never named"));
        }
    }
    let model = operator.world.model();
    for name in (1..=incident.count).map(host) {
        let member = model.running_member(&name).filter(|_| model.leader_of(&name).is_some());
        let member = member
            .filter(|member| member.members.len() == incident.count && member.alarms.is_empty());
        let keys = &member.ok_or(format!("{name} isn't healthy"))?.store.keys;
        if let Some(key) = kept.iter().find(|key| !keys.contains_key(*key)) {
            return Err(format!("{name} has lost `{key}`"));
        }
    }
    Ok(())
}

#[test]
fn following_the_diagnosis_heals_every_cluster_and_loses_no_write() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let states = number("STATE").map_or(0..number("STATES").unwrap_or(100), |one| one..one + 1);
    let clusters: Vec<_> = (1..=5).map(|count| case(count, count, |_| {})).collect();
    let failure = |state| {
        let incident = Incident::drawn(state);
        let cluster = &clusters[incident.count - 1];
        runbook_sim::run(async {
            let mut operator = OnCall {
                cluster,
                world: Arc::new(SimWorld::new(cluster.model.clone())),
                has_backup: incident.has_backup,
                causes: BTreeSet::new(),
                story: Vec::new(),
            };
            let why = Box::pin(play(&incident, &mut operator)).await.err()?;
            operator.story.truncate(8);
            Some(format!("STATE={state}: {why}\n  {incident:?}\n  {}", operator.story.join("\n  ")))
        })
    };
    let failures: Vec<_> = states.into_par_iter().filter_map(failure).collect();
    assert!(
        failures.is_empty(),
        "{} failed\n{}",
        failures.len(),
        failures[..failures.len().min(20)].join("\n")
    );
}
