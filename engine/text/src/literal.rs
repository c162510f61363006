//! Parses literals. Runbooks, the command line, files and inventories all use this parser, so that
//! a value means the same everywhere.

/// Bytes of each unit.
const SIZE_UNITS: &[(&str, u64)] = &[
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("B", 1),
];

/// Milliseconds of each unit, the largest first.
const TIME_UNITS: &[(&str, u64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// A whole number: `3`, `-5`, `1_000_000`. Leading zeros aren't allowed: some programs read `010`
/// as ten, others as eight.
pub fn int(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text),
    };
    let digits = remove_separators(digits)?;
    if digits.len() > 1 && digits.starts_with('0') {
        return None;
    }
    format!("{sign}{digits}").parse().ok()
}

/// Permission bits: a zero, then three or four octal digits, as in `0644`. Without the zero, they
/// would be a whole number.
pub fn mode(text: &str) -> Option<u32> {
    let octal = text.strip_prefix('0')?;
    let is_mode = matches!(octal.len(), 3 | 4) && octal.bytes().all(|b| matches!(b, b'0'..=b'7'));
    is_mode.then(|| u32::from_str_radix(octal, 8).ok()).flatten()
}

/// Formats permission bits so that [`mode`] can parse them.
pub fn mode_text(bits: u32) -> String {
    format!("0{bits:03o}")
}

/// A size in bytes: `200MiB`, `2GB`.
pub fn bytes(text: &str) -> Option<u64> {
    let unit = text.find(|c: char| c.is_ascii_alphabetic())?;
    let (count, unit) = text.split_at(unit);
    let (_, scale) = SIZE_UNITS.iter().find(|(name, _)| *name == unit)?;
    let bytes = parse_count(count)?.checked_mul(*scale)?;
    // Sizes are used in arithmetic with signed revisions and counts.
    i64::try_from(bytes).ok().map(|_| bytes)
}

/// A duration in milliseconds: `5m`, `1m30s`. Each unit appears at most once, the largest first.
pub fn duration(text: &str) -> Option<u64> {
    let mut rest = text;
    let mut units = TIME_UNITS.iter();
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let unit = rest.find(|c: char| c.is_ascii_alphabetic())?;
        let (count, tail) = rest.split_at(unit);
        let end = tail.find(|c: char| !c.is_ascii_alphabetic());
        let (unit, tail) = tail.split_at(end.unwrap_or(tail.len()));
        let (_, scale) = units.find(|(name, _)| *name == unit)?;
        total = total.checked_add(parse_count(count)?.checked_mul(*scale)?)?;
        rest = tail;
    }
    let is_valid = !text.is_empty() && i64::try_from(total).is_ok();
    is_valid.then_some(total)
}

/// Whether a text is a version: `3.5.16`, `v3.6.0-rc.1`.
pub fn is_version(text: &str) -> bool {
    let core = text.strip_prefix('v').unwrap_or(text);
    let core = core.split(['-', '+', '~']).next().unwrap_or_default();
    let parts: Vec<_> = core.split('.').collect();
    let is_number = |part: &&str| (1..10).contains(&part.len()) && is_digits(part);
    (2..=3).contains(&parts.len())
        && parts.iter().all(is_number)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-+~".contains(c))
}

/// Whether a text is a SHA-256: 64 hexadecimal digits.
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|b| b.is_ascii_hexdigit())
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

/// The number before a unit. There, leading zeros are not ambiguous.
fn parse_count(digits: &str) -> Option<u64> {
    remove_separators(digits)?.parse().ok()
}

/// Removes each `_` between two digits. `None` if anything else isn't a digit.
fn remove_separators(digits: &str) -> Option<String> {
    let groups = digits.split('_');
    let is_valid = groups.clone().all(|group| !group.is_empty() && is_digits(group));
    is_valid.then(|| groups.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_whole_numbers() {
        assert_eq!(int("1_000"), Some(1000));
        assert_eq!(int("-5"), Some(-5));
        assert_eq!(int("0"), Some(0));
        assert_eq!(int("-9223372036854775808"), Some(i64::MIN));
        for bad in [
            "",
            "-",
            "_1",
            "1_",
            "1__0",
            "+1",
            "010",
            "0644",
            "0x1F",
            "1.0",
            " 1",
            "1e3",
            "9223372036854775808",
        ] {
            assert_eq!(int(bad), None, "{bad}");
        }
    }

    #[test]
    fn parses_permission_bits() {
        assert_eq!(mode("0700"), Some(0o700));
        assert_eq!(mode("01777"), Some(0o1777));
        assert_eq!(mode("0000"), Some(0));
        for bad in ["", "0", "700", "1274", "448", "0800", "07", "017777", "0o700", "-0700"] {
            assert_eq!(mode(bad), None, "{bad}");
        }
        for bits in [0, 0o7, 0o644, 0o7777] {
            assert_eq!(mode(&mode_text(bits)), Some(bits));
        }
    }

    #[test]
    fn parses_sizes() {
        assert_eq!(bytes("4GiB"), Some(4_294_967_296));
        assert_eq!(bytes("1_000KB"), Some(1_000_000));
        for bad in [
            "",
            "4",
            "GiB",
            "4 GiB",
            "4G",
            "4gib",
            "-1GiB",
            "1.5GiB",
            "99999999999TiB",
            "8388608TiB",
        ] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn parses_durations() {
        assert_eq!(duration("1m30s"), Some(90_000));
        assert_eq!(duration("1d2h3m4s5ms"), Some(93_784_005));
        assert_eq!(duration("1_000ms"), Some(1_000));
        for bad in ["", "5", "30s1m", "1m1m", "1x", "s", "1m 30s", "-1s", "106751991168d"] {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }

    #[test]
    fn recognizes_versions() {
        for good in ["3.5.16", "v3.5.16", "3.10", "3.6.0-rc.1", "3.5.16+dfsg", "3.4.23~beta"] {
            assert!(is_version(good), "{good}");
        }
        for bad in ["", "3", "three", "3.5.x", "3.5.16 ", "3..5", "1.2.3.4", "3.5.1234567890"] {
            assert!(!is_version(bad), "{bad}");
        }
    }
}
