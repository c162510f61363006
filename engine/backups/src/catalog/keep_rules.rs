//! Which backups to keep.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::backup::Backup;

/// A safety backup stays until the newest backup is this much later, whatever the rules say.
const UNDO_SECONDS: i64 = 14 * 86_400;

/// `all 24h, hourly 2d, daily 14d, weekly 8w, monthly 12m`: everything of the last 24 hours, then
/// the last backup of each of 48 hours, 14 days, 8 weeks and 12 months.
#[derive(Clone, Debug)]
pub struct KeepRules {
    rules: Vec<KeepRule>,
    /// Whether a backup may go although it has writes that the later ones lack.
    pub discards_data: bool,
}

#[derive(Clone, Copy, Debug)]
enum KeepRule {
    /// Everything taken in these hours before the newest backup.
    All { hours: i64 },
    /// The last backup of each of the newest periods. Those without a backup don't count, so neither
    /// a long pause nor a wrong clock removes old backups.
    LastOf { period: Period, count: usize },
}

/// In UTC.
#[derive(Clone, Copy, Debug)]
enum Period {
    Hour,
    Day,
    Week,
    Month,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{rule}` isn't a rule for backups to keep")]
pub struct InvalidKeepRules {
    pub rule: String,
}

impl InvalidKeepRules {
    pub const fn help(&self) -> &'static str {
        "write rules such as `all 24h, hourly 2d, daily 14d, weekly 8w, monthly 12m`, with h, d, w or m (months), each for at least one period"
    }
}

impl FromStr for KeepRules {
    type Err = InvalidKeepRules;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |rule: &str| {
            KeepRule::parse(rule).ok_or_else(|| InvalidKeepRules { rule: rule.trim().to_owned() })
        };
        text.split(',')
            .map(parse)
            .collect::<Result<_, _>>()
            .map(|rules| Self { rules, discards_data: false })
    }
}

impl KeepRule {
    fn parse(text: &str) -> Option<Self> {
        let (name, reach) = text.trim().split_once(char::is_whitespace)?;
        let reach = reach.trim();
        let (at, unit) = reach.char_indices().last()?;
        let unit = match unit {
            'h' => Period::Hour,
            'd' => Period::Day,
            'w' => Period::Week,
            'm' => Period::Month,
            _ => return None,
        };
        let count: i64 = reach[..at].parse().ok()?;
        if !(1..=10_000).contains(&count) {
            return None;
        }
        let hours = count * unit.hours();
        let period = match name {
            "all" => return Some(Self::All { hours }),
            "hourly" => Period::Hour,
            "daily" => Period::Day,
            "weekly" => Period::Week,
            "monthly" => Period::Month,
            _ => return None,
        };
        let count = usize::try_from(hours / period.hours()).ok()?;
        (count > 0).then_some(Self::LastOf { period, count })
    }
}

impl KeepRules {
    /// The longest time that a rule reaches back, in seconds.
    pub(crate) fn longest_s(&self) -> i64 {
        let hours = |rule: &KeepRule| match *rule {
            KeepRule::All { hours } => hours,
            KeepRule::LastOf { period, count } => period.hours() * count as i64,
        };
        self.rules.iter().map(hours).max().unwrap_or(0) * 3_600
    }

    /// The times of the backups to keep. A safety backup lacks the keys that its run restored, so it
    /// never takes the place of another backup.
    pub(crate) fn select(&self, backups: &[&Backup]) -> BTreeSet<Timestamp> {
        let times = |is_safety| -> BTreeSet<Timestamp> {
            let manifests = backups.iter().map(|backup| &backup.manifest);
            let of_kind = manifests.filter(|m| m.is_safety_backup() == is_safety);
            of_kind.filter_map(|m| m.taken_at()).collect()
        };
        let safety = times(true);
        let ordinary = times(false);
        let all = &safety | &ordinary;
        let mut kept = &self.select_times(&all) | &self.select_times(&ordinary);
        let newest = all.last().map_or(0, |time| time.as_second());
        for time in safety {
            if newest - time.as_second() <= UNDO_SECONDS {
                kept.insert(time);
                // The run's default source, which it needs again if it was killed.
                kept.extend(ordinary.range(..=time).next_back());
            }
        }
        kept
    }

    fn select_times(&self, times: &BTreeSet<Timestamp>) -> BTreeSet<Timestamp> {
        let mut kept = BTreeSet::new();
        for rule in &self.rules {
            match *rule {
                KeepRule::All { hours } => {
                    let newest = times.last().map_or(0, |time| time.as_second());
                    let is_new = |time: &&Timestamp| newest - time.as_second() <= hours * 3_600;
                    kept.extend(times.iter().filter(is_new));
                }
                KeepRule::LastOf { period, count } => {
                    let last = times.iter().map(|time| (period.number(*time), *time));
                    let last: BTreeMap<i64, Timestamp> = last.collect();
                    kept.extend(last.into_values().rev().take(count));
                }
            }
        }
        kept
    }
}

impl Period {
    /// Its length; that of a month on average.
    const fn hours(self) -> i64 {
        match self {
            Self::Hour => 1,
            Self::Day => 24,
            Self::Week => 168,
            Self::Month => 730,
        }
    }

    /// The number of the period that this time is in.
    fn number(self, time: Timestamp) -> i64 {
        let hour = time.as_second().div_euclid(3_600);
        match self {
            Self::Hour => hour,
            Self::Day => hour.div_euclid(24),
            // The first day was a Thursday.
            Self::Week => (hour + 72).div_euclid(168),
            Self::Month => {
                let date = time.to_zoned_datetime(TimeZone::UTC).date();
                i64::from(date.year()) * 12 + i64::from(date.month())
            }
        }
    }
}
