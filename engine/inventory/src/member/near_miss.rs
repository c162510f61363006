//! Tells a typo from the name of another tool's variable.

/// In a word of up to this many letters, one other letter makes another word: `init` and `unit`.
const SHORT_WORD: usize = 5;

/// The known name that `name` is one slip away from. Other tools have many names that are merely
/// similar, such as `etcd_data`, `etcd_peer_cert` and `ETCD_DATA_DIR`.
pub(crate) fn near_miss<'a>(
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let is_slip = |known: &&str| {
        let word = known.split_once('_').map_or(*known, |(_, word)| word);
        let is_other_word = word.len() <= SHORT_WORD && strsim::hamming(name, known) == Ok(1);
        name.len().abs_diff(known.len()) <= 1
            && known.len() > 2
            && !is_other_word
            && strsim::osa_distance(name, known) == 1
    };
    known.into_iter().find(is_slip).map(str::to_owned)
}
