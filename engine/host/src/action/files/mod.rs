//! Writes, copies and removes files and directories, and keeps what an undo needs.

use runbook_model::action::{Access, AccessChange};
use sha2::{Digest, Sha256};

use super::call;
use crate::names::{BadValue, check_name, normalize_path};

/// Nearly all other topics build on these functions.
pub(crate) const FILES: &str = concat!(
    include_str!("files.sh"),
    include_str!("keep.sh"),
    include_str!("writable.sh"),
    include_str!("../../probe/disks/room.sh"),
    include_str!("labels.sh")
);

pub(super) fn directory(path: &str, access: &Access) -> Result<String, BadValue> {
    call("directory", [normalize_path(path)?].into_iter().chain(access_words(access, "755")?))
}

/// `write_files` in `files.sh` passes the function for each of its phases as `$1`.
pub(super) fn write(
    path: &str,
    text: &str,
    is_edited: bool,
    access: &Access,
) -> Result<String, BadValue> {
    let digest = hex::encode(Sha256::digest(text.as_bytes()));
    let access = access_words(access, "644")?;
    let mut arguments = vec![normalize_path(path)?, digest, text.len().to_string()];
    arguments.extend(access);
    arguments.push(text.to_owned());
    arguments.push(if is_edited { "edited" } else { "" }.to_owned());
    call("\"$1\"", arguments)
}

pub(super) fn set_access(path: &str, change: &AccessChange) -> Result<String, BadValue> {
    call("set_access", [normalize_path(path)?].into_iter().chain(change_words(change)?))
}

pub(super) fn remove(path: &str, keeps_nothing: bool) -> Result<String, BadValue> {
    let keep = if keeps_nothing { "" } else { "keep" };
    call("remove_file", [normalize_path(path)?, keep.to_owned()])
}

pub(super) fn remove_created(path: &str, is_directory: bool) -> Result<String, BadValue> {
    let function = if is_directory { "remove_created" } else { "remove_created_file" };
    call(function, [normalize_path(path)?])
}

/// Mode, owner and group as arguments. A mode of zero means the default.
pub(crate) fn access_words(access: &Access, default_mode: &str) -> Result<[String; 3], BadValue> {
    let check_owner = |who: &Option<String>| match who {
        Some(who) => check_name("owner", who).map(str::to_owned),
        None => Ok(String::new()),
    };
    let mode = if access.mode == 0 {
        default_mode.to_owned()
    } else {
        format!("{:o}", access.mode & 0o7777)
    };
    Ok([mode, check_owner(&access.owner)?, check_owner(&access.group)?])
}

/// The mode, the owner and the group. An empty word means no change.
pub(super) fn change_words(change: &AccessChange) -> Result<[String; 3], BadValue> {
    let name = |who: &Option<String>| {
        who.as_deref().map_or(Ok(""), |who| check_name("owner", who)).map(str::to_owned)
    };
    let mode = change.mode.map(|mode| format!("{mode:o}"));
    Ok([mode.unwrap_or_default(), name(&change.owner)?, name(&change.group)?])
}
