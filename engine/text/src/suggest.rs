//! "Did you mean": finds the known name that someone probably meant.

/// Longer words aren't compared: the time grows with the square of the length.
const MAX_BYTES: usize = 200;
/// A shorter start of a name says too little.
const MIN_PREFIX: usize = 3;
const MAX_TYPOS: usize = 3;

pub fn question(name: &str) -> String {
    format!("did you mean `{name}`?")
}

/// The [`question`] for the [`nearest`] name.
pub fn did_you_mean<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    nearest(word, known).map(question)
}

/// The most similar name, if it's close enough. Case doesn't count, and a missing or added ending
/// counts as one edit: `stop` is close to `stopped`.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    closest(word, &mut known.into_iter()).into_iter().min()
}

/// Like [`nearest`], but None if several names are equally close. Numbered hosts are, so naming one
/// of them would be a guess.
pub fn sole_nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    match closest(word, &mut known.into_iter())[..] {
        [name] => Some(name),
        _ => None,
    }
}

/// Like [`nearest`], but only for a few typos. Among an inventory's names, another ending or case
/// usually means another thing.
pub fn mistyped<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = allowed_edits(word).min(MAX_TYPOS);
    let close = known.into_iter().filter_map(|name| Some((edits(word, name, limit)?, name)));
    let (count, name) = close.min_by_key(|(count, _)| *count)?;
    (count > 0).then_some(name)
}

/// Whether one letter was added, left out or replaced, or two neighbors were swapped.
pub fn is_one_typo(word: &str, name: &str) -> bool {
    edits(word, name, 1) == Some(1)
}

/// The names that share the smallest distance.
fn closest<'a>(word: &str, known: &mut dyn Iterator<Item = &'a str>) -> Vec<&'a str> {
    if word.is_empty() || word.len() >= MAX_BYTES {
        return Vec::new();
    }
    let lowercase = word.to_lowercase();
    let close: Vec<_> = known
        .filter(|name| *name != word)
        .filter_map(|name| Some((distance(&lowercase, &name.to_lowercase())?, name)))
        .collect();
    let least = close.iter().map(|(distance, _)| *distance).min();
    let best = close.into_iter().filter(|(distance, _)| Some(*distance) == least);
    best.map(|(_, name)| name).collect()
}

fn distance(word: &str, name: &str) -> Option<usize> {
    let starts =
        |long: &str, short: &str| short.chars().count() >= MIN_PREFIX && long.starts_with(short);
    if starts(name, word) || starts(word, name) {
        return Some(usize::from(word != name));
    }
    edits(word, name, allowed_edits(word))
}

fn allowed_edits(word: &str) -> usize {
    (word.chars().count() / 3).max(1)
}

/// The number of edits between two words, unless it's above `limit`.
fn edits(word: &str, name: &str, limit: usize) -> Option<usize> {
    if word.len().max(name.len()) >= MAX_BYTES
        || word.chars().count().abs_diff(name.chars().count()) > limit
    {
        return None;
    }
    Some(strsim::damerau_levenshtein(word, name)).filter(|count| *count <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_typos_other_cases_and_other_endings() {
        let known = ["running", "stopped", "Save a backup"];
        assert_eq!(nearest("runnign", known), Some("running"));
        assert_eq!(nearest("STOP", known), Some("stopped"));
        assert_eq!(nearest("save", known), Some("Save a backup"));
        for word in ["", "st", "enabled", "running", &"running".repeat(1000)] {
            assert_eq!(nearest(word, known), None, "{word}");
        }
    }

    #[test]
    fn does_not_guess_among_numbered_hosts() {
        assert_eq!(sole_nearest("etcd4", ["etcd1", "etcd2"]), None);
        assert_eq!(sole_nearest("ectd2", ["etcd1", "etcd2"]), Some("etcd2"));
    }

    #[test]
    fn another_ending_or_case_is_no_typo() {
        let known = ["etcd_data_dir"];
        assert_eq!(mistyped("etcd_dta_dir", known), Some("etcd_data_dir"));
        for word in ["etcd_data", "ETCD_DATA_DIR", "etcd_data_dir"] {
            assert_eq!(mistyped(word, known), None, "{word}");
        }
    }
}
