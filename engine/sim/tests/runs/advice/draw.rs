//! A cluster, what has happened to it, and what an operator then asks for.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use runbook_model::host::HostName;

use crate::composition::{SHIPPED, Shipped, Start};
use crate::incidents::{DAMAGES, Damage};
use crate::refusals::cluster_states::host;

const STARTS: [Start; 6] =
    [Start::Healthy, Start::Fresh, Start::SpareHosts, Start::OneDown, Start::TwoDown, Start::Full];
/// Each has at least three steps with work to do on a healthy cluster.
const INTERRUPTED: [&str; 2] = ["replace", "scale-down"];

#[derive(Debug)]
pub struct Draw {
    pub start: Start,
    /// A run that was interrupted after this many of its steps.
    pub stopped: Option<(&'static Shipped, usize)>,
    pub damages: Vec<(Damage, HostName)>,
    pub request: &'static Shipped,
}

impl Draw {
    pub fn from_seed(seed: u64) -> Self {
        let mut dice = DefaultHasher::new();
        let mut below = |n: usize| {
            seed.hash(&mut dice);
            usize::try_from(dice.finish() % n as u64).unwrap()
        };
        // Every runbook gets the same share of the draws.
        let request = &SHIPPED[usize::try_from(seed).unwrap() % SHIPPED.len()];
        let start = match below(3) {
            0 => STARTS[below(STARTS.len())],
            _ => request.start,
        };

        let mut stopped = None;
        let mut damages = Vec::new();
        if start == Start::Healthy && below(6) == 0 {
            let name = INTERRUPTED[below(INTERRUPTED.len())];
            stopped = Some((Shipped::named(name), 1 + below(2)));
        } else if start != Start::Fresh {
            let mut hosts: Vec<_> = (1..=3).map(host).collect();
            for _ in 0..below(3) {
                let (damage, _) = DAMAGES[below(DAMAGES.len())];
                damages.push((damage, hosts.remove(below(hosts.len()))));
            }
            damages.sort();
            // etcd only changes its members while all of them work.
            let is_of_membership = |damage| matches!(damage, Damage::Learner | Damage::Removed);
            let mut may_change = matches!(start, Start::Healthy | Start::SpareHosts);
            damages.retain(|(damage, _)| {
                !is_of_membership(*damage) || std::mem::take(&mut may_change)
            });
        }
        Self { start, stopped, damages, request }
    }
}
