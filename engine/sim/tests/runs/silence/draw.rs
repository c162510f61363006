//! A damaged cluster, a request, and the kind of answer that is withheld.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use runbook_model::advice::command::Command;
use runbook_model::event::RunEnd;
use serde_json::json;

use crate::advice::operator::command_of;
use crate::advice::site::Site;
use crate::blindfold::world::{BLANK_HOST, Blindfold};
use crate::composition::{SHIPPED, Shipped, Start};
use crate::incidents::{DAMAGES, Damage};
use crate::refusals::cluster_states::host;

/// Within this time, members accept changes again after a join, or notice that they have no leader.
const SETTLE_MS: u64 = 6_000;
/// These runbooks start a new cluster or remove a member, so they are drawn more often.
const FINAL: [&str; 5] = ["deploy", "recover-majority", "replace", "restore", "scale-down"];
/// Most outages that lead to a rebuild have these causes.
const OUTAGES: [Damage; 4] =
    [Damage::Stopped, Damage::NoData, Damage::Database, Damage::PoweredOff];

#[derive(Debug)]
pub struct Draw {
    start: Start,
    /// 3, or 5 after a scale-up.
    members: usize,
    /// A client writes before each, so the members differ in what they have.
    damages: Vec<(Damage, usize)>,
    /// None stands for `repair`.
    pub request: Option<&'static Shipped>,
    pub withheld: Blindfold,
}

impl Draw {
    pub fn from_seed(seed: u64) -> Self {
        let mut dice = DefaultHasher::new();
        let mut below = |n: usize| {
            seed.hash(&mut dice);
            usize::try_from(dice.finish() % n as u64).unwrap()
        };

        let request = match seed % 3 {
            0 => None,
            1 => Some(Shipped::named(FINAL[below(FINAL.len())])),
            _ => Some(&SHIPPED[usize::try_from(seed / 3).unwrap() % SHIPPED.len()]),
        };
        let members = if seed % 3 != 2 && below(4) == 0 { 5 } else { 3 };
        // Nothing lists the members of a cluster that doesn't exist yet.
        let start = match request.map(|shipped| shipped.start) {
            _ if members == 5 => Start::SpareHosts,
            Some(start @ (Start::WithoutTls | Start::SpareHosts | Start::Full)) => start,
            Some(_) | None => Start::Healthy,
        };

        let mut hosts: Vec<_> = (1..=members).collect();
        let mut damages = Vec::new();
        for _ in 0..below(members + 1) {
            let damage = match below(2) {
                0 => OUTAGES[below(OUTAGES.len())],
                _ => DAMAGES[below(DAMAGES.len())].0,
            };
            damages.push((damage, hosts.remove(below(hosts.len()))));
        }
        damages.sort();
        // etcd only changes its members while all of them work.
        let mut may_change = start != Start::Full;
        damages.retain(|(damage, _)| {
            !matches!(damage, Damage::Learner | Damage::Removed) || std::mem::take(&mut may_change)
        });

        let n = 1 + below(members);
        let mut kinds = vec![
            Blindfold::ClientPortsClosed,
            Blindfold::NoPassword,
            Blindfold::NoMetrics,
            Blindfold::NoSudo,
            Blindfold::LoginRefused(n),
            Blindfold::SshPortClosed(n),
            Blindfold::NoRoute(n),
            Blindfold::WithoutHost(n),
            Blindfold::OnlyHost(n),
            Blindfold::OnlyHostWithClientPort(n),
            Blindfold::OnlyHostWithPassword(n),
            Blindfold::Namesake(n),
        ];
        // Without a host whose member was removed, the inventory is complete, and nothing is withheld.
        let mut withheld = kinds.iter_mut();
        if damages.contains(&(Damage::Removed, n))
            && let Some(kind) = withheld.find(|kind| **kind == Blindfold::WithoutHost(n))
        {
            *kind = Blindfold::WithoutHost(n % members + 1);
        }
        // `preflight` measures the hosts that it is given, so another inventory is another request.
        if request.is_some_and(|shipped| shipped.name == "preflight") {
            kinds.retain(|kind| kind.hosts(members) == Blindfold::None.hosts(members));
        }
        let withheld = match kinds[below(kinds.len())] {
            Blindfold::OnlyHost(n) if below(2) == 0 => Blindfold::OnlyHostBehindProxy(n),
            kind => kind,
        };
        Self { start, members, damages, request, withheld }
    }

    /// Every small outage in which the inventory has only the first host. Random draws rarely list
    /// just the host that is broken.
    pub fn with_one_host() -> Vec<Self> {
        let first = [Damage::Stopped, Damage::NoData, Damage::Database];
        let others = [None, Some(Damage::Stopped), Some(Damage::PoweredOff)];
        let runbooks = ["deploy", "recover-majority", "restore"];
        let requests = runbooks.map(|name| Some(Shipped::named(name)));
        let kinds = [
            Blindfold::OnlyHost(1),
            Blindfold::OnlyHostWithClientPort(1),
            Blindfold::OnlyHostWithPassword(1),
            Blindfold::OnlyHostBehindProxy(1),
        ];

        let mut all = Vec::new();
        for (first, others) in first.into_iter().flat_map(|own| others.map(|o| (own, o))) {
            let mut damages = vec![(first, 1)];
            damages.extend(others.into_iter().flat_map(|one| [(one, 2), (one, 3)]));
            for request in requests.into_iter().chain([None]) {
                all.extend(kinds.map(|withheld| Self {
                    start: Start::Healthy,
                    members: 3,
                    damages: damages.clone(),
                    request,
                    withheld,
                }));
            }
        }
        all
    }

    /// The same request for both inventories. By default, `start` means the hosts that are listed.
    pub fn command(&self, shipped: &Shipped) -> Command {
        let command = command_of(shipped);
        if shipped.name != "start" {
            return command;
        }
        let listed = self.withheld.hosts(self.members);
        let listed: Vec<_> = listed.iter().map(|(host, _)| host).collect();
        command.variables([format!("only={}", json!(listed))])
    }

    /// The damaged cluster, for an operator who wears this blindfold.
    pub fn site(&self, blindfold: Blindfold) -> Site {
        let mut site = Site::new(self.start);
        if self.members == 5 {
            let end = site.exec(&command_of(Shipped::named("scale-up")));
            assert!(matches!(end, Ok(RunEnd::Done { .. })), "{end:?}");
            site.wait(SETTLE_MS);
        }

        let clock = site.runtime.enter();
        site.world.edit(|model| {
            for (damage, n) in &self.damages {
                (1..=self.members).any(|through| model.put(&host(through), "key", &n.to_string()));
                damage.happen(model, &host(*n), &host(if *n == 1 { 2 } else { 1 }));
            }
            let blank = model.hosts.entry(host(BLANK_HOST)).or_default();
            blank.address = format!("10.0.0.{BLANK_HOST}");
        });
        drop(clock);
        site.wait(SETTLE_MS);

        let hosts = if self.start == Start::SpareHosts { 5 } else { 3 };
        site.wear(blindfold, hosts);
        site
    }
}
