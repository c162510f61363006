//! Shorthands for the catalogue's tables.

use super::{Argument, ArgumentType, SimpleType};

pub(super) const PATH: ArgumentType = ArgumentType::Value(&[SimpleType::Path, SimpleType::Text]);
pub(super) const INT: ArgumentType = ArgumentType::Value(&[SimpleType::Int]);
pub(super) const MODE: ArgumentType = ArgumentType::Value(&[SimpleType::Mode]);
pub(super) const BYTES: ArgumentType = ArgumentType::Value(&[SimpleType::Bytes]);
pub(super) const DURATION: ArgumentType = ArgumentType::Value(&[SimpleType::Duration]);
pub(super) const TEXT: ArgumentType = ArgumentType::Value(&[SimpleType::Text]);
pub(super) const BOOL: ArgumentType = ArgumentType::Value(&[SimpleType::Bool]);
pub(super) const VERSION: ArgumentType = ArgumentType::Value(&[SimpleType::Version]);
/// One version, or several in order.
pub(super) const VERSIONS: ArgumentType =
    ArgumentType::Value(&[SimpleType::Version, SimpleType::Versions]);
pub(super) const SHA256: ArgumentType = ArgumentType::Value(&[SimpleType::Sha256]);

pub(super) const PROGRAM: Argument = positional("program", TEXT, "script for `sh` that only reads");

/// A required positional argument.
pub(super) const fn positional(
    name: &'static str,
    ty: ArgumentType,
    doc: &'static str,
) -> Argument {
    Argument { name, label: None, ty, optional: false, doc }
}

/// A required argument after a keyword.
pub(super) const fn labeled(
    label: &'static str,
    name: &'static str,
    ty: ArgumentType,
    doc: &'static str,
) -> Argument {
    Argument { name, label: Some(label), ty, optional: false, doc }
}

/// Makes an argument optional.
pub(super) const fn optional(argument: Argument) -> Argument {
    Argument { optional: true, ..argument }
}
