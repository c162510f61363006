//! Compares two texts line by line, in a time that grows with their length alone.
//!
//! The search for the shortest diff takes the square of the number of edits. So it gets a budget, and
//! texts that exceed it get a longer diff. The budget counts steps instead of time, because a saved
//! plan is compared with a new one.

use std::collections::HashMap;
use std::ops::Range;

use similar::udiff::UnifiedHunkHeader;
use similar::{Algorithm, DiffOp, DiffTag, DiffableStr as _, capture_diff, group_diff_ops};

/// The unchanged lines on each side of a change.
pub const CONTEXT: usize = 3;
/// Enough to find the shortest diff if it has up to about 1,000 edits.
const BASE_STEPS: usize = 500_000;
const STEPS_PER_LINE: usize = 8;

/// The lines of two texts, and which of them are the same.
pub struct LineDiff<'a> {
    old: Vec<&'a str>,
    new: Vec<&'a str>,
    ops: Vec<DiffOp>,
}

/// A line of a diff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line<'a> {
    /// With its line break.
    pub text: &'a str,
    /// Its index in the old text. None if it was added.
    pub old: Option<usize>,
    /// Its index in the new text. None if it was removed.
    pub new: Option<usize>,
}

/// The lines of a text as a diff counts them, with their line breaks.
pub fn lines(text: &str) -> Vec<&str> {
    text.tokenize_lines()
}

impl<'a> LineDiff<'a> {
    pub fn new(old: &'a str, new: &'a str) -> Self {
        let old = lines(old);
        let new = lines(new);
        let mut known = HashMap::new();
        let mut number = |line: &&'a str| {
            let next = known.len();
            *known.entry(*line).or_insert(next)
        };
        let old_numbers: Vec<_> = old.iter().map(&mut number).collect();
        let new_numbers: Vec<_> = new.iter().map(&mut number).collect();
        let ops = shortest(&old_numbers, &new_numbers, BASE_STEPS)
            .unwrap_or_else(|| around_anchors(&old_numbers, &new_numbers));
        Self { old, new, ops }
    }

    /// All lines of both texts, in order.
    pub fn lines(&self) -> impl Iterator<Item = Line<'a>> {
        self.lines_of(&self.ops)
    }

    fn lines_of(&self, ops: &[DiffOp]) -> impl Iterator<Item = Line<'a>> {
        let changes = ops.iter().flat_map(|op| op.iter_changes(&self.old, &self.new));
        changes.map(|change| Line {
            text: change.value(),
            old: change.old_index(),
            new: change.new_index(),
        })
    }

    /// The hunks of a unified diff, without the names of files. Empty if the texts are the same.
    pub fn hunks(&self) -> String {
        self.hunks_with(0, |line| line.text)
    }

    /// The same with other text for each line. `skipped` is the number of lines above both texts, if
    /// they are excerpts.
    pub fn hunks_with<'s>(&self, skipped: usize, show: impl Fn(Line<'a>) -> &'s str) -> String {
        let mut out = String::new();
        for ops in group_diff_ops(self.ops.clone(), CONTEXT) {
            let in_file: Vec<_> = ops.iter().map(|op| moved(op, skipped, skipped)).collect();
            out += &format!("{}\n", UnifiedHunkHeader::new(&in_file));
            for line in self.lines_of(&ops) {
                out.push(match (line.old, line.new) {
                    (None, _) => '+',
                    (_, None) => '-',
                    _ => ' ',
                });
                out += show(line);
                if !line.text.ends_with_newline() {
                    out += "\n\\ No newline at end of file\n";
                }
            }
        }
        out
    }
}

/// None if the search would take more than `steps`, and a few more for each line.
fn shortest(old: &[usize], new: &[usize], steps: usize) -> Option<Vec<DiffOp>> {
    let budget = steps + STEPS_PER_LINE * (old.len() + new.len());
    if !is_found_within(old, new, budget) {
        return None;
    }
    Some(capture_diff(Algorithm::RawMyers, old, 0..old.len(), new, 0..new.len()))
}

/// Runs Myers' search only to count its steps, because the library can only be stopped by a clock.
fn is_found_within(old: &[usize], new: &[usize], budget: usize) -> bool {
    if old.is_empty() || new.is_empty() {
        return true;
    }
    // For each number of removals, how many old lines the edits so far get through.
    let mut reached: Vec<usize> = Vec::new();
    let mut steps = 0;
    while steps <= budget {
        let edits = reached.len();
        let mut after_removal = 0;
        reached.push(0);
        for (removals, furthest) in reached.iter_mut().enumerate() {
            let mut x = after_removal.max(*furthest);
            after_removal = *furthest + 1;
            let mut y = x + edits - 2 * removals;
            while x < old.len() && y < new.len() && old[x] == new[y] {
                x += 1;
                y += 1;
                steps += 1;
            }
            if x >= old.len() && y >= new.len() {
                return true;
            }
            *furthest = x;
        }
        steps += reached.len();
    }
    false
}

/// Keeps the anchors, and compares what lies between them if that is cheap. Otherwise, it's replaced.
fn around_anchors(old: &[usize], new: &[usize]) -> Vec<DiffOp> {
    let mut ops = Vec::new();
    let mut from = (0, 0);
    for (x, y) in anchors(old, new).into_iter().chain([(old.len(), new.len())]) {
        match shortest(&old[from.0..x], &new[from.1..y], 0) {
            Some(found) => ops.extend(found.iter().map(|op| moved(op, from.0, from.1))),
            None => ops.push(op(DiffTag::Replace, from.0..x, from.1..y)),
        }
        if x < old.len() {
            ops.push(op(DiffTag::Equal, x..x + 1, y..y + 1));
        }
        from = (x + 1, y + 1);
    }
    // Hunks are only split within one run of unchanged lines.
    ops.dedup_by(|next, last| match (next, last) {
        (DiffOp::Equal { len: more, .. }, DiffOp::Equal { len, .. }) => {
            *len += *more;
            true
        }
        _ => false,
    });
    ops
}

/// The most pairs of equal lines that have the same order in both texts. A line that is repeated
/// pairs up in order: its first place in one text with its first place in the other, and so on.
fn anchors(old: &[usize], new: &[usize]) -> Vec<(usize, usize)> {
    let mut places = vec![Vec::new(); old.len() + new.len()];
    for (y, line) in new.iter().enumerate().rev() {
        places[*line].push(y);
    }
    let pairs = old.iter().enumerate();
    let pairs: Vec<_> = pairs.filter_map(|(x, line)| Some((x, places[*line].pop()?))).collect();

    // For each length, the pair that ends a chain of that length earliest.
    let mut ends: Vec<usize> = Vec::new();
    let mut previous = Vec::with_capacity(pairs.len());
    for (at, (_, y)) in pairs.iter().enumerate() {
        let length = ends.partition_point(|end| pairs[*end].1 < *y);
        previous.push(ends[..length].last().copied());
        match ends.get_mut(length) {
            Some(end) => *end = at,
            None => ends.push(at),
        }
    }
    let chain = std::iter::successors(ends.last().copied(), |at| previous[*at]);
    let mut chain: Vec<_> = chain.map(|at| pairs[at]).collect();
    chain.reverse();
    chain
}

fn moved(original: &DiffOp, old_by: usize, new_by: usize) -> DiffOp {
    let (tag, old, new) = original.as_tag_tuple();
    op(tag, old.start + old_by..old.end + old_by, new.start + new_by..new.end + new_by)
}

fn op(tag: DiffTag, old: Range<usize>, new: Range<usize>) -> DiffOp {
    let old_index = old.start;
    let old_len = old.len();
    let new_index = new.start;
    let new_len = new.len();
    match tag {
        DiffTag::Equal => DiffOp::Equal { old_index, new_index, len: old_len },
        DiffTag::Delete => DiffOp::Delete { old_index, old_len, new_index },
        DiffTag::Insert => DiffOp::Insert { old_index, new_index, new_len },
        DiffTag::Replace => DiffOp::Replace { old_index, old_len, new_index, new_len },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(numbers: impl Iterator<Item = usize>) -> String {
        numbers.flat_map(|n| [n.to_string(), "\n".into()]).collect()
    }

    /// Returns how many lines were added or removed.
    fn check(old: &str, new: &str) -> usize {
        let diff = LineDiff::new(old, new);
        let of_old = diff.lines().filter(|line| line.old.is_some());
        assert_eq!(of_old.map(|line| line.text).collect::<String>(), old);
        let of_new = diff.lines().filter(|line| line.new.is_some());
        assert_eq!(of_new.map(|line| line.text).collect::<String>(), new);
        let edits = diff.lines().filter(|line| line.old.and(line.new).is_none());
        edits.count()
    }

    #[test]
    fn small_changes_get_the_usual_unified_diff() {
        let long = text(0..300);
        let edited = long.replace("\n17\n", "\nx\ny\n").replace("\n250\n", "\n");
        let texts = ["", "a", "a\n", "a\nb\r\nc\r", "b\na\na\nc\n", &long, &edited];
        for old in texts {
            for new in texts {
                let usual = similar::TextDiff::from_lines(old, new);
                let usual = usual.unified_diff().to_string();
                assert_eq!(LineDiff::new(old, new).hunks(), usual);
            }
        }
    }

    #[test]
    fn the_search_ends_with_its_budget() {
        let old: Vec<_> = (0..100).collect();
        let reversed: Vec<_> = (0..100).rev().collect();
        assert!(is_found_within(&old, &old[1..], 200));
        assert!(!is_found_within(&old, &reversed, 19_000));
        assert!(is_found_within(&old, &reversed, 21_000));
    }

    #[test]
    fn a_diff_over_the_budget_still_leads_from_one_text_to_the_other() {
        let old = text(0..3000);
        assert!(check(&old, &text((0..3000).map(|n| n * 1237 % 3000))) < 6000);
        assert_eq!(check(&old, &text(3000..6000)), 6000);
        check(&text((0..5000).map(|n| n * n % 97)), &text((0..5000).map(|n| n % 89)));
    }

    #[test]
    fn many_scattered_edits_keep_the_lines_between_them() {
        let edited = (0..20_000).map(|n| if n % 10 == 5 { n + 20_000 } else { n });
        let old = text(0..20_000);
        let new = text(edited);
        assert_eq!(check(&old, &new), 4000);
        assert_eq!(LineDiff::new(&old, &new).hunks().matches("@@ -").count(), 2000);
    }
}
