//! Turns a protobuf message into the JSON that the API server makes of it.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::table::{Field, Shape, TABLE, Type};
use crate::wire::{Malformed, Raw};

/// Some messages contain themselves, so a value could otherwise overflow the stack.
const MAX_DEPTH: usize = 32;

#[derive(Default)]
pub(crate) struct MessageReader {
    /// How many messages are around the current one.
    depth: usize,
    /// Fields that the table doesn't have, such as `field 42 of PodSpec`.
    pub unknown: BTreeSet<String>,
}

impl MessageReader {
    /// Kubernetes writes every field that isn't a pointer, a list or a map. If such a field is
    /// missing, that release didn't have it, so it's left out.
    pub(crate) fn read(
        &mut self,
        message: &str,
        raw: Raw<'_>,
    ) -> Result<Map<String, Value>, Malformed> {
        let mut found: BTreeMap<u64, Vec<Raw<'_>>> = BTreeMap::new();
        for field in raw.fields()? {
            let (number, raw) = field?;
            found.entry(number).or_default().push(raw);
        }
        let mut object = Map::new();
        for field in TABLE.fields(message) {
            let Some(raws) = found.remove(&field.number) else {
                continue;
            };
            match self.field(field, &raws)? {
                Value::Object(inner) if field.is_inline => object.extend(inner),
                value if is_omitted(field, &value) => {}
                value => drop(object.insert(field.name.to_owned(), value)),
            }
        }
        let name = message.rsplit('.').next().unwrap_or(message);
        let unknown = found.keys().map(|n| format!("field {n} of {name}"));
        self.unknown.extend(unknown);
        Ok(object)
    }

    fn field(&mut self, field: &Field, raws: &[Raw<'_>]) -> Result<Value, Malformed> {
        match field.shape {
            Shape::Value | Shape::Pointer => {
                self.value(field.ty, raws.last().copied().unwrap_or(Raw::Absent))
            }
            Shape::List if field.ty == Type::Int => {
                let packs = raws.iter().map(|raw| raw.unpack());
                let items = packs.collect::<Result<Vec<_>, _>>()?.into_iter().flatten();
                items.map(|raw| self.value(field.ty, raw)).collect()
            }
            Shape::List => raws.iter().map(|raw| self.value(field.ty, *raw)).collect(),
            Shape::Map => {
                let entry = |entry: &Raw<'_>| {
                    let value = self.value(field.ty, entry.field(2)?)?;
                    Ok((entry.field(1)?.text()?, value))
                };
                raws.iter().map(entry).collect()
            }
        }
    }

    fn value(&mut self, ty: Type, raw: Raw<'_>) -> Result<Value, Malformed> {
        Ok(match ty {
            Type::String => raw.text()?.into(),
            Type::Int => raw.int()?.into(),
            Type::Bool => (raw.int()? != 0).into(),
            Type::Bytes => BASE64_STANDARD.encode(raw.bytes()?).into(),
            Type::Time => time(raw, "%Y-%m-%dT%H:%M:%SZ")?,
            Type::MicroTime => time(raw, "%Y-%m-%dT%H:%M:%S%.6fZ")?,
            Type::Duration => duration(raw.field(1)?.int()?).into(),
            Type::Json => match raw.field(1)?.bytes()? {
                [] => Value::Null,
                text => serde_json::from_slice(text).map_err(|_| Malformed)?,
            },
            Type::Quantity => match raw.field(1)? {
                Raw::Absent => "0".into(),
                text => text.text()?.into(),
            },
            Type::IntOrString => match raw.field(1)?.int()? {
                0 => raw.field(2)?.int()?.into(),
                _ => raw.field(3)?.text()?.into(),
            },
            Type::Strings => {
                let items = raw.fields()?.map(|item| item?.1.text());
                items.collect::<Result<_, _>>()?
            }
            Type::Message(_) if self.depth == MAX_DEPTH => return Err(Malformed),
            Type::Message(message) => {
                self.depth += 1;
                let inner = self.read(message, raw);
                self.depth -= 1;
                inner?.into()
            }
        })
    }
}

/// Whether Go's JSON encoder leaves the field out. `omitempty` has no effect on structs.
fn is_omitted(field: &Field, value: &Value) -> bool {
    let is_zero = match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Number(value) => value.as_i64() == Some(0),
        Value::String(value) => value.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    };
    let is_scalar = matches!(field.ty, Type::String | Type::Int | Type::Bool | Type::Bytes);
    field.shape == Shape::Value && is_zero && (field.omits_zero || field.omits_empty && is_scalar)
}

fn time(raw: Raw<'_>, format: &str) -> Result<Value, Malformed> {
    if raw.bytes()?.is_empty() {
        return Ok(Value::Null);
    }
    let nanoseconds = i32::try_from(raw.field(2)?.int()?).map_err(|_| Malformed)?;
    let time = Timestamp::new(raw.field(1)?.int()?, nanoseconds).map_err(|_| Malformed)?;
    Ok(time.strftime(format).to_string().into())
}

/// As Go prints a duration: `1h0m30.5s`, `1.5ms`.
fn duration(nanoseconds: i64) -> String {
    const MINUTE: u64 = 60_000_000_000;
    let decimal = |count: u64, digits: u32| {
        let scale = 10_u64.pow(digits);
        let width = digits as usize;
        let text = format!("{}.{:0width$}", count / scale, count % scale);
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    let count = nanoseconds.unsigned_abs();
    let minutes = count / MINUTE;
    let seconds = decimal(count % MINUTE, 9);
    let text = match count {
        1..1_000 => format!("{count}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(count, 3)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(count, 6)),
        _ if minutes == 0 => format!("{seconds}s"),
        _ if minutes < 60 => format!("{minutes}m{seconds}s"),
        _ => format!("{}h{}m{seconds}s", minutes / 60, minutes % 60),
    };
    if nanoseconds < 0 { format!("-{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::{MessageReader, Raw, TABLE, Type};

    #[test]
    fn refuses_messages_that_are_nested_too_deeply() {
        let name = "scheduling/v1beta1.CompositePodGroupTemplate";
        let mut fields = TABLE.fields(name).iter();
        let own = fields.find(|field| field.ty == Type::Message(name));
        let tag = own.map_or(0, |field| (field.number << 3 | 2) as u8);
        let is_read = |depth: u8| {
            let nested = (0..depth).rev().flat_map(|inside| [tag, 2 * inside]);
            let bytes: Vec<_> = nested.collect();
            MessageReader::default().read(name, Raw::Bytes(&bytes)).is_ok()
        };
        assert_eq!([1, 32, 33].map(is_read), [true, true, false]);
    }

    #[test]
    fn prints_durations_as_go_does() {
        let seconds = 1_000_000_000;
        let given = [0, 7, 1_500, 20_000_000, -10 * seconds, 600 * seconds];
        let expected = ["0s", "7ns", "1.5µs", "20ms", "-10s", "10m0s"];
        assert_eq!(given.map(super::duration), expected);
        assert_eq!(super::duration(3_630 * seconds + seconds / 2), "1h0m30.5s");
    }
}
