//! Compiles the programs for a host's lock, and for its journals and history.

use crate::quote::{NulByte, words};
use crate::{ProgramContext, wrap_program};

pub(crate) const LOCK: &str = include_str!("lock.sh");
pub(crate) const MEMBER: &str = include_str!("member.sh");
const LOCKING: &str = include_str!("locking.sh");
const RUN_DIR: &str = r#""$S/runs/$RUN""#;

/// What a program does. Any of them may answer `newer` with the format of the host's records, or
/// `error`. `fenced` comes with the lock that is in the way.
#[derive(Clone, Copy, Debug)]
pub enum LockCommand<'a> {
    /// Takes the lock with this JSON in it. Answers `locked` or `fenced`.
    Take(&'a str),
    /// Answers `locked` or `fenced`.
    Touch,
    /// Answers `unlocked` or `fenced`.
    Release,
    /// Answers `unlocked` for each lock, `fenced`, and `left` for each of these paths that exists.
    Break(&'a [String]),
    /// Answers `now`, `lock`, `turn`, and for each journal `file` and its `piece`s.
    ShowRun,
    /// Answers `file` and its `piece`s for each history.
    ShowHistory,
    /// Notes the member's container, as taking the lock does. Answers `unlocked`.
    NoteContainer,
    /// Answers `left` for each file that the run has set aside.
    ShowSetAside,
    /// Deletes those files first.
    DeleteSetAside,
}

pub fn lock(context: &ProgramContext<'_>, command: LockCommand<'_>) -> Result<String, NulByte> {
    let call = match command {
        LockCommand::Take(json) => words(["take_lock", json])?,
        LockCommand::Touch => "touch_lock".to_owned(),
        LockCommand::Release => "release_lock".to_owned(),
        LockCommand::Break(paths) => format!("break_lock {}", words(paths)?),
        LockCommand::ShowSetAside => format!("show_set_aside {RUN_DIR}"),
        LockCommand::DeleteSetAside => {
            format!("delete_set_aside {RUN_DIR}\nshow_set_aside {RUN_DIR}")
        }
        LockCommand::ShowRun => "show_run".to_owned(),
        LockCommand::ShowHistory => "show_history".to_owned(),
        LockCommand::NoteContainer => "check_format\nnote_container && frame unlocked".to_owned(),
    };
    let body = format!(
        "{}{}{}state\n{call}\nframe end",
        context.member_variables()?,
        context.lock_variables()?,
        context.assignments()?,
    );
    Ok(wrap_program(&[MEMBER, LOCK, LOCKING], &body))
}
