//! What a cluster's hosts say about its run.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Too few hosts answered; why.
    Unknown(String),
    NotStarted,
    /// A process has the run, and was heard from lately. The text says whose it is, and where.
    Running(String),
    /// Its process has died or was interrupted, without any failure.
    Stalled(String),
    Failed {
        why: String,
        /// False if it was rolled back, given up or overtaken, or its change is no longer in effect.
        can_resume: bool,
    },
    Done {
        /// Seconds since the run ended, by the hosts' clocks.
        age_s: u64,
        /// The latest restart of a member since then.
        restart: Option<Restart>,
        /// Why the cluster isn't healthy now.
        problem: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restart {
    pub host: String,
    /// Seconds since then, by that host's clock.
    pub age_s: u64,
}

impl Standing {
    pub const fn is_done(&self) -> bool {
        matches!(self, Self::Done { .. })
    }

    /// How long the cluster has run since its change without a restart; none unless it is done and
    /// healthy.
    pub fn steady_s(&self) -> Option<u64> {
        match self {
            Self::Done { age_s, restart, problem: None } => {
                Some(restart.as_ref().map_or(*age_s, |restart| restart.age_s))
            }
            _ => None,
        }
    }
}
