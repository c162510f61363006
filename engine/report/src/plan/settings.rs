//! Reads from a file's diff which settings change.

use crate::review::diff_size;

/// With more settings, the diff is easier to read.
const MAX_SETTINGS: usize = 6;
/// The values of settings with these words in their names stay in the diff, out of logs.
const CONFIDENTIAL: [&str; 5] = ["pass", "secret", "token", "credential", "key"];

/// `NAME old -> new` for each setting. If other lines change too, it counts the lines instead.
pub(super) fn describe_diff(diff: &str) -> String {
    changed_settings(diff).unwrap_or_else(|| format!("{} lines", diff_size(diff)))
}

pub(crate) fn changed_settings(diff: &str) -> Option<String> {
    let mut all: Vec<(&str, [Option<&str>; 2])> = Vec::new();
    for line in diff.lines().skip_while(|line| !line.starts_with("@@")) {
        let Some(text) = line.strip_prefix(['-', '+']).map(str::trim) else {
            continue;
        };
        if text.is_empty() || text.starts_with("# ") {
            continue;
        }
        let (name, value) = setting(text)?;
        if all.iter().all(|(known, _)| *known != name) {
            all.push((name, [None, None]));
        }
        let (_, values) = all.iter_mut().find(|(known, _)| *known == name)?;
        let is_repeated = values[usize::from(line.starts_with('+'))].replace(value).is_some();
        if is_repeated || all.len() > MAX_SETTINGS {
            return None;
        }
    }
    // A line that only moves may still mean something else afterwards.
    let texts =
        all.iter().map(|(name, [old, new])| (old != new).then(|| describe(name, *old, *new)));
    let texts: Vec<_> = texts.collect::<Option<_>>()?;
    (!texts.is_empty()).then(|| texts.join(", "))
}

/// `NAME=value`, `- --name=value` or `name: value`.
fn setting(line: &str) -> Option<(&str, &str)> {
    let line = line.strip_prefix("- ").unwrap_or(line).trim_end_matches(['\\', ' ']);
    let (name, value) = line.split_once(['=', ':'])?;
    let name = name.trim();
    let value = value.trim();
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
    (is_name && !name.is_empty() && !value.is_empty() && value.len() < 500).then_some((name, value))
}

fn describe(name: &str, old: Option<&str>, new: Option<&str>) -> String {
    let is_harmless = |value: &str| value.starts_with('/') || ["true", "false"].contains(&value);
    // The cluster token is only a name.
    let words = name.to_lowercase().replace('_', "-").replace("initial-cluster-token", "");
    let is_confidential = CONFIDENTIAL.iter().any(|word| words.contains(word));
    let mut values = old.into_iter().chain(new);
    if values.any(|value| {
        is_confidential && !is_harmless(value) || value.contains("://") && value.contains('@')
    }) {
        return format!("{name} {}", if new.is_some() { "gets a new value" } else { "is removed" });
    }
    let old = old.unwrap_or("unset");
    let new = new.unwrap_or("unset");
    // Of a list, such as that of the members, only the items that differ.
    let only = |own: &str, other: &str| {
        let items = own.split(',').filter(|item| !other.split(',').any(|known| known == *item));
        Vec::from_iter(items).join(",")
    };
    match (only(old, new).as_str(), only(new, old).as_str()) {
        ("", "") => format!("{name} {old} -> {new}"),
        ("", added) => format!("{name} gains {added}"),
        (removed, "") => format!("{name} drops {removed}"),
        (removed, added) if removed == old => format!("{name} {old} -> {added}"),
        (removed, added) => format!("{name} …{removed} -> …{added}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_settings_or_counts_lines() {
        for (lines, expected) in [
            ("-A=1\n+A=2\n B=3\n+C=4", "A 1 -> 2, C unset -> 4"),
            ("-    - --quota=1\n+    - --quota=2", "--quota 1 -> 2"),
            ("-  image: etcd:3.5\n+  image: etcd:3.6", "image etcd:3.5 -> etcd:3.6"),
            ("-L=a,b\n+L=a,b,c", "L gains c"),
            ("-L=a,b\n+L=a,c", "L …b -> …c"),
            ("-DB_PASSWORD=a\n+DB_PASSWORD=b", "DB_PASSWORD gets a new value"),
            ("-URL=https://ann:pw@db", "URL is removed"),
            ("-A=1\n+A=2\n+rm -rf /srv", "+2 -1 lines"),
            ("+A=1\n+A=2", "+2 -0 lines"),
        ] {
            let diff = format!("--- f (now)\n+++ f (then)\n@@ -1 +1 @@\n{lines}\n");
            assert_eq!(super::describe_diff(&diff), expected);
        }
    }
}
