//! Sets of revisions.

use std::ops::Range;

use crate::records::Revision;

impl Revision {
    pub(super) const START: Self = Self { main: 0, sub: 0 };
    pub(super) const END: Self = Self { main: i64::MAX, sub: i64::MAX };

    /// The first change of the transaction after `main`.
    pub(super) const fn after(main: i64) -> Self {
        Self { main: main.saturating_add(1), sub: 0 }
    }

    pub(super) const fn next_change(self) -> Self {
        Self { sub: self.sub.saturating_add(1), ..self }
    }

    /// Until a compaction, each record follows the one before it.
    pub(super) fn follows(self, earlier: Self) -> bool {
        self == earlier.next_change() || self == Self::after(earlier.main)
    }
}

/// Sorted, and no two ranges touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<Range<Revision>>);

impl FromIterator<Range<Revision>> for Ranges {
    fn from_iter<I: IntoIterator<Item = Range<Revision>>>(ranges: I) -> Self {
        let mut all: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        all.sort_unstable_by_key(|range| range.start);
        all.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        all.shrink_to_fit();
        Self(all)
    }
}

impl From<Range<Revision>> for Ranges {
    fn from(range: Range<Revision>) -> Self {
        std::iter::once(range).collect()
    }
}

impl Ranges {
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<Revision>> {
        self.0.iter().cloned()
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges that have a revision of `range`.
    pub fn overlapping(&self, range: &Range<Revision>) -> &[Range<Revision>] {
        let later = &self.0[self.0.partition_point(|own| own.end <= range.start)..];
        &later[..later.partition_point(|own| own.start < range.end)]
    }

    pub fn contains(&self, revision: Revision) -> bool {
        !self.overlapping(&(revision..revision.next_change())).is_empty()
    }

    pub fn complement(&self) -> Self {
        let starts = [Revision::START].into_iter().chain(self.iter().map(|range| range.end));
        let ends = self.iter().map(|range| range.start).chain([Revision::END]);
        starts.zip(ends).map(|(start, end)| start..end).collect()
    }

    pub fn union(&self, other: &Self) -> Self {
        self.iter().chain(other.iter()).collect()
    }

    pub fn without(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    pub fn within(&self, other: &Self) -> Self {
        self.without(&other.complement())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(all: &[(i64, i64)]) -> Ranges {
        all.iter().map(|(start, end)| Revision::after(*start)..Revision::after(*end)).collect()
    }

    #[test]
    fn ranges_merge_and_split() {
        let holes = ranges(&[(5, 7), (1, 3), (3, 4), (9, 9)]);
        assert_eq!(holes, ranges(&[(1, 4), (5, 7)]));
        assert_eq!(holes.without(&ranges(&[(2, 6)])), ranges(&[(1, 2), (6, 7)]));
        assert_eq!(holes.within(&ranges(&[(2, 6)])), ranges(&[(2, 4), (5, 6)]));
        assert!(holes.contains(Revision::after(5)) && !holes.contains(Revision::after(4)));
    }
}
