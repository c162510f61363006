//! Decides which leaves supply which revisions, and for which revisions that proves nothing.

use super::commit::Commit;
use super::ranges::Ranges;
use super::scan::{Leaf, ScannedFile};
use crate::records::Revision;

/// The damaged file, or another copy of its history.
pub(super) struct Supplier<'f> {
    pub file: &'f ScannedFile<'f>,
    pub commits: Vec<Commit<'f>>,
    /// It is known to have the damaged file's history before this revision.
    pub agrees_before: Revision,
}

/// Some leaves of a file, and the revisions that are taken from them.
pub(super) struct Part<'f> {
    pub file: &'f ScannedFile<'f>,
    pub leaves: Vec<&'f Leaf>,
    pub scope: Ranges,
    pub origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Tree,
    /// Pages of the damaged file that no sound tree leads to.
    LoosePages,
    OtherCopy,
    /// Another copy, after the last record that it has in common with the damaged file.
    MaybeOtherHistory,
}

pub(super) struct Selection<'f> {
    pub parts: Vec<Part<'f>>,
    /// What the commit's own tree lacks, or can't vouch for.
    pub holes: Ranges,
    pub unproven: Ranges,
    /// Whether it has records that the commit's compaction had removed.
    pub needs_compaction: bool,
}

impl<'f> Selection<'f> {
    /// `suppliers` begins with the damaged file, which has the commit. Its tree still supplies the
    /// `doubted` revisions, unless another commit proves them: loose pages are more likely to be stale.
    pub fn new(
        commit: &Commit<'f>,
        lost: Ranges,
        doubted: &Ranges,
        suppliers: &[Supplier<'f>],
    ) -> Self {
        let holes = lost.union(doubted);
        let mut selection =
            Self { parts: Vec::new(), unproven: holes.clone(), holes, needs_compaction: false };
        selection.add(
            suppliers[0].file,
            commit.leaves.iter().copied(),
            lost.complement(),
            Origin::Tree,
        );
        let origin = |at, own| if at == 0 { own } else { Origin::OtherCopy };
        for (at, supplier) in suppliers.iter().enumerate() {
            for other in &supplier.commits {
                let scope = selection.take_proven(commit, other, supplier);
                selection.add(
                    supplier.file,
                    other.leaves.iter().copied(),
                    scope,
                    origin(at, Origin::Tree),
                );
            }
        }
        let rest = selection.unproven.within(&lost);
        for (at, supplier) in suppliers.iter().enumerate() {
            let shared = rest.within(&(Revision::START..supplier.agrees_before).into());
            for (scope, origin) in [
                (rest.without(&shared), Origin::MaybeOtherHistory),
                (shared, origin(at, Origin::LoosePages)),
            ] {
                selection.add(supplier.file, supplier.file.leaves.iter(), scope, origin);
            }
        }
        // A record never changes, and none is removed after the compaction's revision.
        let history = Revision::after(commit.compacted());
        let whole = suppliers[0].file.leaves.iter().filter(|leaf| {
            leaf.is_whole && !commit.whole.is_empty() && !rest.overlapping(&leaf.range()).is_empty()
        });
        selection.unproven = selection
            .unproven
            .without(&whole.map(|leaf| leaf.dense_from.max(history)..leaf.range().end).collect());
        if history == Revision::after(1) {
            selection.unproven = selection.unproven.without(&(Revision::START..history).into());
        }
        selection
    }

    fn add(
        &mut self,
        file: &'f ScannedFile<'f>,
        leaves: impl Iterator<Item = &'f Leaf>,
        scope: Ranges,
        origin: Origin,
    ) {
        let leaves = leaves.filter(|leaf| !scope.overlapping(&leaf.range()).is_empty()).collect();
        self.parts.push(Part { file, leaves, scope, origin });
    }

    /// The revisions for which another commit has exactly what this one lacks.
    fn take_proven(
        &mut self,
        commit: &Commit<'_>,
        other: &Commit<'_>,
        supplier: &Supplier<'_>,
    ) -> Ranges {
        // Commits that share their tree don't confirm each other.
        let address = |leaf: &&Leaf| std::ptr::from_ref(*leaf);
        if other.leaves.iter().map(address).eq(commit.leaves.iter().map(address)) {
            return Ranges::default();
        }
        // The last leaf may be an older version, so it only vouches for its own records.
        let end =
            other.leaves.last().map_or(Revision::START, |leaf| Revision::after(leaf.last.main));
        let sound = other
            .sound
            .within(&(Revision::START..end.min(supplier.agrees_before)).into())
            .without(&other.doubted(supplier.file));
        let compacted = Ranges::from(
            Revision::START..Revision::after(commit.compacted().max(other.compacted())),
        );
        let mut scope = self.unproven.within(&sound);
        if !commit.is_compacted_like(other) {
            scope = scope.without(&compacted);
            // Its old records only fit together with its later deletions, so they are all or nothing.
            if other.compacted() <= commit.compacted()
                && compacted.without(&sound).is_empty()
                && !self.unproven.within(&compacted).is_empty()
            {
                (scope, self.needs_compaction) = (scope.union(&compacted), true);
            }
        }
        for part in &mut self.parts {
            part.scope = part.scope.without(&scope);
        }
        self.unproven = self.unproven.without(&scope);
        scope
    }
}
