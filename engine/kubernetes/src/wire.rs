//! Protobuf's wire format.

/// The bytes aren't protobuf, or a field has another type than its message says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Raw<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    /// A number of fixed size. Kubernetes' built-in kinds have none.
    Fixed,
    /// A field that isn't in its message. It has its type's zero value.
    Absent,
}

impl<'a> Raw<'a> {
    pub(crate) fn int(self) -> Result<i64, Malformed> {
        match self {
            Raw::Varint(value) => Ok(value.cast_signed()),
            Raw::Absent => Ok(0),
            Raw::Bytes(_) | Raw::Fixed => Err(Malformed),
        }
    }

    pub(crate) fn bytes(self) -> Result<&'a [u8], Malformed> {
        match self {
            Raw::Bytes(bytes) => Ok(bytes),
            Raw::Absent => Ok(&[]),
            Raw::Varint(_) | Raw::Fixed => Err(Malformed),
        }
    }

    /// Replaces invalid UTF-8, as the API server does when it writes JSON.
    pub(crate) fn text(self) -> Result<String, Malformed> {
        Ok(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    /// A field of this message. If it's repeated, the last one counts.
    pub(crate) fn field(self, wanted: u64) -> Result<Raw<'a>, Malformed> {
        let mut last = Raw::Absent;
        for field in self.fields()? {
            if let (number, raw) = field?
                && number == wanted
            {
                last = raw;
            }
        }
        Ok(last)
    }

    /// The fields of this message, with their numbers.
    pub(crate) fn fields(
        self,
    ) -> Result<impl Iterator<Item = Result<(u64, Raw<'a>), Malformed>>, Malformed> {
        let mut rest = self.bytes()?;
        Ok(std::iter::from_fn(move || {
            (!rest.is_empty()).then(|| next_field(&mut rest).inspect_err(|_| rest = &[]))
        }))
    }

    /// The integers of one occurrence of a repeated field: a single one, or several packed ones.
    pub(crate) fn unpack(self) -> Result<Vec<Raw<'a>>, Malformed> {
        let Raw::Bytes(mut rest) = self else {
            return Ok(vec![self]);
        };
        let mut all = Vec::new();
        while !rest.is_empty() {
            all.push(Raw::Varint(varint(&mut rest)?));
        }
        Ok(all)
    }
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Result<(u64, Raw<'a>), Malformed> {
    let tag = varint(rest)?;
    let raw = match tag & 7 {
        0 => Raw::Varint(varint(rest)?),
        1 => take(rest, 8).map(|_| Raw::Fixed)?,
        2 => {
            let length = varint(rest)?;
            Raw::Bytes(take(rest, length)?)
        }
        5 => take(rest, 4).map(|_| Raw::Fixed)?,
        _ => return Err(Malformed),
    };
    Ok((tag >> 3, raw))
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(length).map_err(|_| Malformed)?;
    rest.split_off(..length).ok_or(Malformed)
}

fn varint(rest: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first().ok_or(Malformed)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}
