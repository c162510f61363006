//! Writes settings as a version spells them. 3.6 renamed most experimental settings, and 3.7 no
//! longer knows their old names.

use crate::flags::{FEATURE_GATES, has};
use crate::settings::{Settings, flag_of, variable_of};
use crate::version::Version;

/// The setting that switches features on and off from 3.6 on: `Name=true,Other=false`.
const GATES: &str = "feature-gates";

/// Environment variables (`ETCD_*`) as `version` spells them: with the newest names that it knows.
/// Other variables stay as they are.
pub fn variables(settings: &[(String, String)], version: Version) -> Vec<(String, String)> {
    let mut out = Vec::new();
    let mut written = Vec::new();
    let mut renamed = Vec::new();
    for (variable, value) in settings {
        let Some(flag) = flag_of(variable) else {
            out.push((variable.clone(), value.clone()));
            continue;
        };
        for (new, value) in spell(&flag, value, version) {
            // etcd refuses to start with both names of a setting.
            let is_written = || settings.iter().any(|(v, _)| *v == variable_of(&new));
            match (new == GATES, new == flag) {
                (true, true) => written.extend(value.split(',').map(str::to_owned)),
                (true, false) => renamed.push(value),
                (false, false) if is_written() => {}
                (false, _) => out.push((variable_of(&new), value)),
            }
        }
    }
    let mut gates: Vec<String> = Vec::new();
    let name = |gate: &str| gate.split('=').next().map(str::to_owned);
    for gate in written.into_iter().chain(renamed) {
        if !gates.iter().any(|known| name(known) == name(&gate)) {
            gates.push(gate);
        }
    }
    if !gates.is_empty() {
        out.push((variable_of(GATES), gates.join(",")));
    }
    out
}

/// The check that compares the members' data after each compaction. 3.4 doesn't have it.
const CORRUPTION_CHECK: &str = "experimental-compact-hash-check-enabled";

/// The setting that lets members notice damaged data, if the version has one.
///
/// Not `initial-corrupt-check`: when all members start at the same time, each waits 7 seconds for
/// every other one, and can't compare anything.
pub fn corruption_check(version: Version) -> Option<(String, String)> {
    let check = spell(CORRUPTION_CHECK, "true", version).into_iter();
    let mut check = check.filter(|(flag, _)| has(version, flag));
    check.next().map(|(flag, value)| (variable_of(&flag), value))
}

/// Whether a setting is what [`corruption_check`] returns for some version.
pub fn is_corruption_check(flag: &str, value: &str) -> bool {
    matches!((flag, value), (CORRUPTION_CHECK, "true") | (GATES, "CompactHashCheck=true"))
}

/// Whether settings say anything about that check.
pub fn has_corruption_check(settings: &Settings) -> bool {
    let gates = settings.get(GATES).unwrap_or_default();
    settings.get(CORRUPTION_CHECK).is_some() || gates.contains("CompactHashCheck")
}

/// A setting by the newest name that `version` knows. Feature gates may become several settings. A
/// setting that the version doesn't know by any name stays as it is.
pub fn spell(flag: &str, value: &str, version: Version) -> Vec<(String, String)> {
    let same = || vec![(flag.to_owned(), value.to_owned())];
    let gate = FEATURE_GATES.iter().find(|(old, _)| *old == flag);
    if let Some((_, gate)) = gate
        && has(version, GATES)
    {
        return vec![(GATES.to_owned(), format!("{gate}={value}"))];
    }
    if flag == GATES && !has(version, GATES) {
        let old_name = |setting: &str| {
            let (gate, state) = setting.split_once('=').unwrap_or((setting, "true"));
            let (old, _) = FEATURE_GATES.iter().find(|(_, name)| *name == gate)?;
            has(version, old).then(|| ((*old).to_owned(), state.to_owned()))
        };
        let settings = value.split(',').map(|setting| {
            old_name(setting).unwrap_or_else(|| (GATES.to_owned(), setting.to_owned()))
        });
        return settings.collect();
    }
    let new = flag.strip_prefix("experimental-");
    if let Some(new) = new.filter(|new| has(version, new)) {
        return vec![(new.to_owned(), value.to_owned())];
    }
    let old = format!("experimental-{flag}");
    if !has(version, flag) && has(version, &old) {
        return vec![(old, value.to_owned())];
    }
    same()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V3_5: Version = Version::new(3, 5, 36);
    const V3_6: Version = Version::new(3, 6, 17);
    const V3_7: Version = Version::new(3, 7, 4);

    fn spelled(lines: &[&str], version: Version) -> Vec<String> {
        let settings: Vec<_> = lines
            .iter()
            .map(|line| line.split_once('=').unwrap())
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let out = variables(&settings, version);
        out.iter().map(|(n, v)| format!("{n}={v}")).collect()
    }

    #[test]
    fn each_version_gets_its_own_names() {
        let old = [
            "ETCD_HEARTBEAT_INTERVAL=200",
            "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=4h",
            "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true",
            "ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED=true",
            "GOGC=50",
        ];
        let new = [
            "ETCD_HEARTBEAT_INTERVAL=200",
            "ETCD_CORRUPT_CHECK_TIME=4h",
            "GOGC=50",
            "ETCD_FEATURE_GATES=InitialCorruptCheck=true,CompactHashCheck=true",
        ];
        assert_eq!(spelled(&old, V3_5), old);
        for version in [V3_6, V3_7] {
            assert_eq!(spelled(&old, version), new);
            assert_eq!(spelled(&new, version), new);
        }
        let mut back = spelled(&new, V3_5);
        back.sort();
        let mut old = old.map(str::to_owned);
        old.sort();
        assert_eq!(back, old);
    }

    #[test]
    fn settings_written_with_both_names_are_written_once() {
        let both = [
            "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=4h",
            "ETCD_CORRUPT_CHECK_TIME=5h",
            "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true",
            "ETCD_FEATURE_GATES=InitialCorruptCheck=false",
        ];
        let once = ["ETCD_CORRUPT_CHECK_TIME=5h", "ETCD_FEATURE_GATES=InitialCorruptCheck=false"];
        assert_eq!(spelled(&both, V3_6), once);
        assert_eq!(spelled(&once, V3_6), once);
    }

    #[test]
    fn unknown_settings_stay() {
        let lines = ["ETCD_MAX_LEARNERS=2", "ETCD_FEATURE_GATES=NewThing=true"];
        assert_eq!(spelled(&lines, V3_5), lines);
    }
}
