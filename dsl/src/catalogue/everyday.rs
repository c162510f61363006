//! Which words `runbook explain` lists first. The others are mostly parts of the shipped runbooks,
//! which `run` brings along.

/// Verbs, guards and functions. No name is in two of these lists.
const EVERYDAY: [&str; 3] = [
    "install user directory template upload copy download link file line sysctl package reboot \
     client-certificate setting service save-snapshot delete-keys put-key etcd-role etcd-user \
     move-leader compact defragment disarm print shell",
    "reachable quorum-safe disk-free cluster-healthy no-alarm certs-valid restartable below-quota \
     chosen changed all-serving version-runs writable succeeds snapshot-verified",
    "group hosts first leader followers best api-servers client-urls count max min number lookup \
     output key with-unit",
];

/// The everyday entries, and the others.
pub fn by_use<T>(entries: &[T], name: fn(&T) -> &str) -> [Vec<&T>; 2] {
    let is_everyday = |entry: &&T| {
        EVERYDAY.iter().flat_map(|words| words.split(' ')).any(|word| word == name(entry))
    };
    let (everyday, others) = entries.iter().partition(is_everyday);
    [everyday, others]
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_word_exists() {
        for word in super::EVERYDAY.iter().flat_map(|words| words.split(' ')) {
            assert!(crate::explain(word).is_some(), "{word}");
        }
    }
}
