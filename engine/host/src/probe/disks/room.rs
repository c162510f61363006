//! What `rooms` prints.

use runbook_model::facts::ProbeRequest;
use runbook_model::room::{Room, Rooms};

use super::room_dirs;

/// None if the host couldn't measure every directory.
pub(super) fn parse(text: &str, request: &ProbeRequest) -> Option<Rooms> {
    let mut lines = text.lines().map(parse_line);
    let for_undo_copies = lines.next()??;
    let dirs = room_dirs(request).into_iter();
    let by_directory = dirs.map(|dir| Some((dir, lines.next()??)));
    Some(Rooms { for_undo_copies, by_directory: by_directory.collect::<Option<_>>()? })
}

fn parse_line(line: &str) -> Option<Room> {
    let mut words = line.splitn(4, ' ');
    Some(Room {
        available: words.next()?.parse().ok()?,
        reserved: words.next()?.parse().ok()?,
        has_etcd: words.next()? == "1",
        mount: words.next()?.to_owned(),
    })
}
