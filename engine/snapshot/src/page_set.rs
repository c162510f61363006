//! A set of page numbers.

/// Page numbers below a limit, one bit each.
pub(crate) struct PageSet {
    words: Vec<u64>,
    limit: u64,
    count: u64,
}

impl PageSet {
    pub(crate) fn new(limit: u64) -> PageSet {
        // At most 2^28 pages: files are limited to MAX_FILE_SIZE, and pages have at least 1 KiB.
        let words = usize::try_from(limit.div_ceil(64)).unwrap_or(usize::MAX);
        PageSet { words: vec![0; words], limit, count: 0 }
    }

    /// Adds a page. Returns whether it was in range and new.
    pub(crate) fn insert(&mut self, page: u64) -> bool {
        if page >= self.limit {
            return false;
        }
        let bit = 1 << (page % 64);
        let Some(word) = self.words.get_mut((page / 64) as usize) else {
            return false;
        };
        let is_new = *word & bit == 0;
        *word |= bit;
        self.count += u64::from(is_new);
        is_new
    }

    pub(crate) fn contains(&self, page: u64) -> bool {
        self.words.get((page / 64) as usize).is_some_and(|word| word & (1 << (page % 64)) != 0)
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }
}
