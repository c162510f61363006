//! Reads an `mvccpb.KeyValue` in the exact form that etcd writes.

use crate::protobuf::{Field, parse_message};

/// Missing fields are zero or empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct KeyValue<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) create: i64,
    pub(crate) modified: i64,
    pub(crate) version: i64,
    pub(crate) value: &'a [u8],
    pub(crate) lease: i64,
}

impl<'a> KeyValue<'a> {
    /// Every version of etcd writes each field at most once, in order, and no negative integers.
    /// Any other form gives `None`, but may still be a valid message.
    #[inline]
    pub(crate) fn read(mut bytes: &'a [u8]) -> Option<KeyValue<'a>> {
        let rest = &mut bytes;
        let key_value = KeyValue {
            key: string(0x0a, rest)?,
            create: integer(0x10, rest)?,
            modified: integer(0x18, rest)?,
            version: integer(0x20, rest)?,
            value: string(0x2a, rest)?,
            lease: integer(0x30, rest)?,
        };
        rest.is_empty().then_some(key_value)
    }

    /// Reads any valid form, such as one with a negative lease id.
    #[inline]
    pub(crate) fn read_any(bytes: &'a [u8]) -> Option<KeyValue<'a>> {
        Self::read(bytes).or_else(|| {
            let mut found = KeyValue::default();
            let read = parse_message(bytes, |field| match field {
                Field::Chunk { number: 1, bytes } => found.key = bytes,
                Field::Varint { number: 2, value } => found.create = value.cast_signed(),
                Field::Varint { number: 3, value } => found.modified = value.cast_signed(),
                Field::Varint { number: 4, value } => found.version = value.cast_signed(),
                Field::Chunk { number: 5, bytes } => found.value = bytes,
                Field::Varint { number: 6, value } => found.lease = value.cast_signed(),
                _ => {}
            });
            read.ok().map(|()| found)
        })
    }
}

/// Skips the tag if it comes next, and returns whether it did.
#[inline]
fn skip_tag(tag: u8, rest: &mut &[u8]) -> bool {
    match rest.split_first() {
        Some((first, after)) if *first == tag => {
            *rest = after;
            true
        }
        _ => false,
    }
}

#[inline]
fn string<'a>(tag: u8, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    if !skip_tag(tag, rest) {
        return Some(&[]);
    }
    let length = usize::try_from(varint(rest)?).ok()?;
    let (string, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(string)
}

#[inline]
fn integer(tag: u8, rest: &mut &[u8]) -> Option<i64> {
    if skip_tag(tag, rest) { varint(rest) } else { Some(0) }
}

/// Reads up to nine bytes: 63 bits.
#[inline]
fn varint(rest: &mut &[u8]) -> Option<i64> {
    let mut value = 0;
    for shift in (0..63).step_by(7) {
        let (byte, after) = rest.split_first()?;
        *rest = after;
        value |= i64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_fields_in_order() {
        let whole = b"\x0a\x03foo\x10\x96\x01\x18\x97\x01\x20\x02\x2a\x02vv\x30\xff\xff\xff\xff\xff\xff\xff\xff\x7f";
        let read = KeyValue::read(whole).unwrap();
        assert_eq!((read.key, read.value), (&b"foo"[..], &b"vv"[..]));
        assert_eq!((read.create, read.modified, read.version), (150, 151, 2));
        assert_eq!(read.lease, i64::MAX);
        assert_eq!(KeyValue::read(b""), Some(KeyValue::default()));
        // A message can only end after a field.
        let ends = (0..whole.len()).filter(|end| KeyValue::read(&whole[..*end]).is_some());
        assert_eq!(ends.collect::<Vec<_>>(), [0, 5, 8, 11, 13, 17]);
        for other in [&b"\x10\x01\x0a\x01k"[..], b"\x10\x01\x10\x01", b"\x38\x00"] {
            assert_eq!(KeyValue::read(other), None);
        }
    }
}
