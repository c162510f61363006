//! Sums up the four lines of many clusters.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use runbook_model::units::duration;

use super::{Impact, NOT_AT_ALL, NOT_NEEDED, NOTHING, Statement, counted};
use crate::fleet::{count_clusters, name_list};
use crate::review::Tone;

/// How many different statements a line shows.
const MAX_KINDS: usize = 3;

impl Impact {
    /// `clusters` has each cluster's name, and its lines in words that fit other clusters, too.
    pub(crate) fn of_fleet(clusters: &[(&String, &Self)]) -> Self {
        let all = || clusters.iter().map(|(_, impact)| impact);
        let outage_ms = all().try_fold(0, |longest, one| Some(one.outage_ms?.max(longest)));
        let lost_keys: Option<u64> = all().map(|one| one.lost_keys).sum();
        let mut down = sum(clusters, |one| &one.down, NOT_AT_ALL);
        let mut loses = sum(clusters, |one| &one.loses, NOTHING);
        if let Some(ms @ 1..) = outage_ms {
            down.text = format!("the longest for at least {}. {}", duration(ms), down.text);
        }
        if let Some(keys @ 1..) = lost_keys {
            loses.text = format!("{} in all. {}", counted(keys, "key"), loses.text);
        }
        Self {
            does: sum(clusters, |one| &one.does, NOTHING),
            down,
            loses,
            undo: sum(clusters, |one| &one.undo, NOT_NEEDED),
            lowest_quorum: None,
            outage_ms,
            lost_keys,
        }
    }
}

/// Each different statement with its clusters, the most serious first.
fn sum(
    clusters: &[(&String, &Impact)],
    line: fn(&Impact) -> &Statement,
    if_empty: &str,
) -> Statement {
    let mut kinds: BTreeMap<_, Vec<&String>> = BTreeMap::new();
    for (name, impact) in clusters {
        let Statement { text, tone } = line(impact);
        kinds.entry((*tone, text)).or_default().push(name);
    }
    let mut kinds = Vec::from_iter(kinds);
    kinds.sort_by_key(|((tone, _), names)| Reverse((*tone, names.len())));
    let Some(((tone, _), _)) = kinds.first() else {
        return Statement::new(Tone::Good, if_empty);
    };
    let shown = kinds.iter().take(MAX_KINDS).map(|((_, text), names)| match names.len() {
        count @ 2.. if count == clusters.len() => format!("all {count} clusters: {text}"),
        ..=3 => format!("{}: {text}", name_list(names, 3)),
        count => format!("{count} clusters: {text}"),
    });
    let mut texts = Vec::from_iter(shown);
    let others: usize = kinds.iter().skip(MAX_KINDS).map(|(_, names)| names.len()).sum();
    if others > 0 {
        texts.push(format!("For {} more, see the plans", count_clusters(others)));
    }
    Statement::new(*tone, texts.join(". "))
}
