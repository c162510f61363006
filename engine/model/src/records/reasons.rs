//! Reasons that code decides by, and that plans and journals store as a sentence.
//!
//! The sentence is parsed once, when a file is read. Stored files must stay readable, so the words
//! that tell the variants apart are a format, and can't be reworded.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Stores a type as its `Display`, and reads it with its `from_stored`.
macro_rules! stored_as_text {
    ($reason:ty) => {
        impl Serialize for $reason {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $reason {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer).map(Self::from_stored)
            }
        }
    };
}

/// Why a run was refused, has failed, or is rolled back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The operator has asked for the rollback.
    Requested { operator: String },
    /// The operator has said no at a prompt.
    Declined { prompt: String },
    /// `--yes` can't answer this prompt, because it is about a CA that the run has just created.
    NewCa { prompt: String },
    /// A guard or a step, which the text describes.
    Failure(String),
}

const REQUESTED: &str = "requested by ";
const DECLINED: &str = "the operator didn't confirm: ";
const NEW_CA: &str = "the CA is new, so `--yes` doesn't answer this: ";

impl StopReason {
    fn from_stored(text: String) -> Self {
        if let Some(operator) = text.strip_prefix(REQUESTED) {
            let operator = operator.to_owned();
            return Self::Requested { operator };
        }
        if let Some(prompt) = text.strip_prefix(DECLINED) {
            let prompt = prompt.to_owned();
            return Self::Declined { prompt };
        }
        if let Some(prompt) = text.strip_prefix(NEW_CA) {
            let prompt = prompt.to_owned();
            return Self::NewCa { prompt };
        }
        Self::Failure(text)
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested { operator } => write!(f, "{REQUESTED}{operator}"),
            Self::Declined { prompt } => write!(f, "{DECLINED}{prompt}"),
            Self::NewCa { prompt } => write!(f, "{NEW_CA}{prompt}"),
            Self::Failure(text) => f.write_str(text),
        }
    }
}

stored_as_text!(StopReason);

/// Why a plan skips a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// A rehearsal leaves it out.
    NotRehearsed { would_do: String },
    /// The real run has no use for it, and the text says why.
    NotNeeded(String),
}

const NOT_REHEARSED: &str = "not rehearsed: ";

impl SkipReason {
    fn from_stored(text: String) -> Self {
        match text.strip_prefix(NOT_REHEARSED) {
            Some(would_do) => Self::NotRehearsed { would_do: would_do.to_owned() },
            None => Self::NotNeeded(text),
        }
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRehearsed { would_do } => write!(f, "{NOT_REHEARSED}{would_do}"),
            Self::NotNeeded(why) => f.write_str(why),
        }
    }
}

stored_as_text!(SkipReason);

/// Where a value that a plan lists is from.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ValueSource {
    /// The parameter's default.
    Default,
    HostFact,
    /// What a command has printed while the plan was made.
    Output,
    /// Any other place, such as `command line` or `group etcd (prod.inv:3)`.
    Place(String),
}

impl ValueSource {
    /// A value of `-e`.
    pub fn command_line() -> Self {
        Self::Place("command line".to_owned())
    }

    fn from_stored(text: String) -> Self {
        let mut fixed = [Self::Default, Self::HostFact, Self::Output].into_iter();
        let found = fixed.find(|source| source.as_str() == text);
        found.unwrap_or(Self::Place(text))
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Default => "default",
            Self::HostFact => "host fact",
            Self::Output => "output",
            Self::Place(place) => place,
        }
    }
}

impl fmt::Display for ValueSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

stored_as_text!(ValueSource);

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;

    fn assert_stored<T>(reason: &T, text: &str)
    where
        T: Serialize + DeserializeOwned + PartialEq + fmt::Debug,
    {
        assert_eq!(json!(reason), text);
        assert_eq!(&serde_json::from_value::<T>(json!(text)).unwrap(), reason);
    }

    #[test]
    fn reasons_have_the_words_that_releases_store() {
        let operator = "root@ops1".to_owned();
        assert_stored(&StopReason::Requested { operator }, "requested by root@ops1");
        let prompt = "Restore?".to_owned();
        assert_stored(&StopReason::Declined { prompt }, "the operator didn't confirm: Restore?");
        assert_stored(&StopReason::Failure("no leader".to_owned()), "no leader");

        let would_do = "stop etcd".to_owned();
        assert_stored(&SkipReason::NotRehearsed { would_do }, "not rehearsed: stop etcd");
        assert_stored(&SkipReason::NotNeeded("no host".to_owned()), "no host");

        assert_stored(&ValueSource::Default, "default");
        assert_stored(&ValueSource::HostFact, "host fact");
        assert_stored(&ValueSource::Output, "output");
        assert_stored(&ValueSource::Place("command line".to_owned()), "command line");
    }
}
