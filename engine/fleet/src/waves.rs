//! The sizes of waves, and the order of clusters.

use std::str::FromStr;

use crate::plan::ClusterEntry;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Size {
    Clusters(usize),
    /// Of the stage, rounded up.
    Percent(usize),
}

/// Such as `1,10%,rest`. The last size is repeated until no cluster is left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waves(Vec<Size>);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidWaves {
    #[error("`{0}` isn't the size of a wave; write sizes such as `1,10%,rest`")]
    Size(String),
    #[error("no cluster is left after `{0}`, so it has to be the last wave")]
    AfterRest(String),
}

impl Default for Waves {
    fn default() -> Self {
        Self(vec![Size::Clusters(1), Size::Percent(10), Size::Percent(100)])
    }
}

impl FromStr for Waves {
    type Err = InvalidWaves;

    fn from_str(text: &str) -> Result<Self, InvalidWaves> {
        let words: Vec<_> = text.split(',').map(str::trim).collect();
        let mut sizes = Vec::new();
        for (at, word) in words.iter().enumerate() {
            let size = match (word.parse(), word.strip_suffix('%').map(str::parse)) {
                _ if *word == "rest" => Size::Percent(100),
                (Ok(count @ 1..), _) => Size::Clusters(count),
                (_, Some(Ok(percent @ 1..=100))) => Size::Percent(percent),
                _ => return Err(InvalidWaves::Size(word.escape_debug().to_string())),
            };
            if size == Size::Percent(100) && at + 1 < words.len() {
                return Err(InvalidWaves::AfterRest((*word).to_owned()));
            }
            sizes.push(size);
        }
        Ok(Self(sizes))
    }
}

impl Waves {
    /// Sorts the clusters into the plan's order, and numbers their waves from 1.
    ///
    /// Clusters without a stage come last, so that a forgotten variable doesn't make a production
    /// cluster the canary. In each stage, those that really change come first.
    pub fn assign(&self, clusters: &mut [ClusterEntry]) {
        clusters.sort_by_cached_key(|c| (c.stage.is_none(), c.stage, !c.changes, c.name.clone()));
        let mut wave = 0;
        for stage in clusters.chunk_by_mut(|a, b| a.stage == b.stage) {
            let total = stage.len();
            let mut left = stage.iter_mut();
            for size in self.0.iter().chain(self.0.last().into_iter().cycle()) {
                if left.len() == 0 {
                    break;
                }
                wave += 1;
                let count = match *size {
                    Size::Clusters(count) => count,
                    Size::Percent(percent) => (total * percent).div_ceil(100),
                };
                left.by_ref().take(count).for_each(|c| c.wave = wave);
            }
        }
    }
}
