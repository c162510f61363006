//! Compiles orders to shell programs: one that carries out actions and leaves a receipt, or one that
//! receives files.
//!
//! A step's actions for one host become one POSIX `sh` script, which is sent on standard input. It
//! includes only the functions that it calls, so it usually takes one round trip. The response is
//! framed, so that a command's output can't forge a result.
//!
//! A script that changes something runs in its own session, and keeps running if the connection
//! drops. Sending it again returns its receipt instead of running it twice.
//!
//! The host syncs each receipt to disk. If a power failure still leaves one empty or partly
//! written, the action's outcome is unknown: `rollback` undoes it, and `resume` sends files again.

use runbook_model::action::{Access, Action, FileContent};

use crate::action::{FILES, access_words, compile, data_dir_variables, export_secrets};
use crate::link::link;
use crate::lock::LOCK;
use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::{NulByte, word, words};
use crate::{PRELUDE, ProgramContext, wrap_program};

const ACTION: &str = include_str!("action.sh");
const OUTER: &str = include_str!("outer.sh");
const LAUNCH: &str = include_str!("launch.sh");
const UPLOAD: &str = include_str!("upload.sh");
const RUNNING: &str = include_str!("running.sh");
const RECEIPT: &str = include_str!("receipt.sh");
const REBOOT: &str = include_str!("reboot.sh");

/// Size in bytes up to which files are sent without asking whether the host needs them, because
/// waiting for the answer would take longer.
pub const SMALL_UPLOAD: u64 = 64 * 1024;

/// Actions that are carried out together, as indexes into the order's actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderPart {
    /// Actions of one detached program.
    Detached(std::ops::Range<usize>),
    /// Files that are sent in one stream, and the directories before them.
    Uploads(std::ops::Range<usize>),
    /// An action on the control host.
    Control(usize),
    /// A stop or a start of a pod. Only a join runs a program.
    Pod(usize),
    /// A reboot, and the seconds that it may take.
    Reboot(usize, u64),
}

/// Splits an order into its parts.
pub fn parts(actions: &[Action]) -> Vec<OrderPart> {
    let mut parts: Vec<OrderPart> = Vec::new();
    for (at, action) in actions.iter().enumerate() {
        let is_upload = uploaded_file(action).is_some();
        match (action, parts.last_mut()) {
            (action, _) if is_control_action(action) => parts.push(OrderPart::Control(at)),
            (Action::Pod { .. }, _) => parts.push(OrderPart::Pod(at)),
            (Action::Reboot { wait_s }, _) => parts.push(OrderPart::Reboot(at, *wait_s)),
            (_, Some(OrderPart::Uploads(range))) if is_upload => range.end = at + 1,
            (_, Some(part)) if is_upload && has_only_directories(part, actions) => {
                if let OrderPart::Detached(range) = part {
                    *part = OrderPart::Uploads(range.start..at + 1);
                }
            }
            _ if is_upload => parts.push(OrderPart::Uploads(at..at + 1)),
            // Whether it runs depends on the outcomes of the parts before it.
            (Action::Shell { late, .. }, _) if late.if_changed => {
                parts.push(OrderPart::Detached(at..at + 1))
            }
            (_, Some(OrderPart::Detached(range))) => range.end = at + 1,
            (_, _) => parts.push(OrderPart::Detached(at..at + 1)),
        }
    }
    parts
}

/// The path and access of a file that is sent as a stream. Secrets are sent that way because a
/// detached program is stored with the receipts while it runs.
pub fn uploaded_file(action: &Action) -> Option<(&str, &Access)> {
    match action {
        Action::Upload { dest: path, access, .. }
        | Action::CopyBinary { dest: path, access, .. }
        | Action::WriteFile { path, access, content: FileContent::Secret(_) } => {
            Some((path, access))
        }
        _ => None,
    }
}

/// Whether the action runs on the control host.
const fn is_control_action(action: &Action) -> bool {
    matches!(
        action,
        Action::IssueCertificates { .. }
            | Action::RotateCa { .. }
            | Action::RestoreSecrets { .. }
            | Action::ReinstateCertificates { .. }
            | Action::SaveSnapshot { .. }
            | Action::StoreBackup { .. }
            | Action::RestoreKeys { .. }
            | Action::Download { .. }
            | Action::ChangeCluster { .. }
    )
}

/// Whether the part only creates directories. These are then sent with the files that follow, which
/// saves a round trip.
fn has_only_directories(part: &OrderPart, actions: &[Action]) -> bool {
    let OrderPart::Detached(range) = part else {
        return false;
    };
    let mut actions = actions[range.clone()].iter();
    actions.all(|action| matches!(action, Action::Directory { .. }))
}

/// Checks all values of an order before anything is sent. On failure, returns the index of the
/// action.
pub fn check(actions: &[Action]) -> Result<(), (usize, BadValue)> {
    for (at, action) in actions.iter().enumerate() {
        let checked = match uploaded_file(action) {
            _ if is_control_action(action) || action.is_reboot() => Ok(()),
            Some((dest, access)) => {
                normalize_path(dest).and_then(|_| access_words(access, "644")).map(|_| ())
            }
            None => compile(action).and(export_secrets(action)).map(|_| ()),
        };
        checked.map_err(|e| (at, e))?;
    }
    Ok(())
}

/// The name of a part's receipt, and what the part has to wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartKey {
    /// Two parts have the same name only if they are the same work.
    pub name: String,
    /// For an undo: the order to wait for.
    pub wait_for: Option<ForwardOrder>,
}

/// The forward order of a step, which must have ended before its undo starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardOrder {
    pub step: usize,
    /// How long to wait.
    pub timeout_ms: u64,
}

impl PartKey {
    fn assignments(&self) -> Result<String, NulByte> {
        // The program waits in tenths of a second.
        let (step, wait) = match self.wait_for {
            Some(ForwardOrder { step, timeout_ms }) => (step.to_string(), timeout_ms / 100),
            None => (String::new(), 0),
        };
        let key = word(&self.name)?;
        Ok(format!("KEY={key}\nSTEP={step}\nWAIT={wait}\n"))
    }
}

/// A program that only reports a part's receipt.
pub fn receipt(context: &ProgramContext<'_>, key: &PartKey) -> Result<String, NulByte> {
    let assignments = context.assignments()?;
    let key = key.assignments()?;
    Ok(wrap_program(&[RUNNING, RECEIPT], &format!("{assignments}{key}receipt")))
}

/// What to do about a reboot that hasn't begun.
#[derive(Clone, Copy, Debug)]
pub enum RebootMode<'a> {
    Look,
    /// Begin it, unless the host has the control host's boot id.
    Start {
        control_boot_id: &'a str,
    },
}

/// A program that reports the receipt of the reboot with the index `at`.
pub fn reboot(
    context: &ProgramContext<'_>,
    key: &PartKey,
    at: usize,
    mode: RebootMode<'_>,
) -> Result<String, NulByte> {
    let arguments = match mode {
        RebootMode::Look => "look".to_owned(),
        RebootMode::Start { control_boot_id } => words(["start", control_boot_id])?,
    };
    let assignments = context.assignments()?;
    let key = key.assignments()?;
    let lock = context.lock_variables()?;
    let body = format!("{lock}{assignments}{key}I={at}\nreboot_host {arguments}");
    Ok(wrap_program(&[LOCK, REBOOT], &body))
}

/// A program that runs the actions detached from the connection, within the time limit, and only
/// once per key. On failure, returns the index of the action.
pub fn detached(
    context: &ProgramContext<'_>,
    key: &PartKey,
    actions: &[(usize, &Action)],
    limit_ms: u64,
) -> Result<String, (usize, BadValue)> {
    let first = actions.first().map_or(0, |(at, _)| *at);
    let assignments = context.assignments().map_err(|e| (first, e.into()))?;
    let key = key.assignments().map_err(|e| (first, e.into()))?;
    let lock = context.lock_variables().map_err(|e| (first, e.into()))?;
    let mut libraries = vec![PRELUDE, OUTER, ACTION];
    let mut bodies = String::new();
    let mut calls = String::new();
    // Files that are written by the same call.
    let mut batch = Vec::new();
    for (at, action) in actions {
        let (needed, body) = compile(action).map_err(|e| (*at, e))?;
        let file = written_file(action);
        for library in needed {
            if !libraries.contains(&library) {
                libraries.push(library);
            }
        }
        if file.is_none() {
            bodies.push_str(&format!("a{at}() {{\n{body}\n}}\n"));
            calls.push_str(&format!("\nrun {at} a{at}"));
        } else {
            bodies.push_str(&format!("f{at}() {{\n{body}\n}}\n"));
            // A file that is written again needs a new call.
            if batch.is_empty() || batch.contains(&file) {
                batch.clear();
                calls.push_str("\nwrite_files");
            }
            calls.push_str(&format!(" {at}"));
        }
        match file {
            Some(_) => batch.push(file),
            None => batch.clear(),
        }
    }
    let limit = format!("{}.{:03}", limit_ms / 1000, limit_ms % 1000);
    let data_dir = data_dir_variables(context, &libraries).map_err(|e| (first, e.into()))?;
    let in_container = if context.container.is_empty() { "" } else { "1" };
    let program = format!(
        "{assignments}{data_dir}IN_CONTAINER={in_container}\nLIMIT={limit}\n{bodies}case $1 in\nouter) outer ;;\ninner){calls}\nsettle\nframe stopped\n;;\nesac\n"
    );
    let program = word(&link(&libraries, &program)).map_err(|e| (first, e.into()))?;
    let secrets = actions.iter().map(|(at, action)| export_secrets(action).map_err(|e| (*at, e)));
    let secrets = secrets.collect::<Result<String, _>>()?;
    let mut programs = actions.iter().filter_map(|(_, action)| action.late_values());
    let may_withhold = if programs.any(|late| late.gives.is_some()) { "1" } else { "" };
    let body = format!(
        "{lock}{assignments}{key}{secrets}MAY_WITHHOLD={may_withhold}\nPROGRAM={program}\nlaunch"
    );
    Ok(wrap_program(&[LOCK, RUNNING, LAUNCH], &body))
}

/// The path of the text file that an action writes.
fn written_file(action: &Action) -> Option<String> {
    match action {
        Action::WriteFile {
            path: file,
            content: FileContent::Text(_) | FileContent::Edited { .. },
            ..
        } => normalize_path(file).ok(),
        _ => None,
    }
}

/// A step of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UploadStep<'a> {
    /// A directory with its index in the order.
    Directory(usize, &'a Action),
    File(FileUpload<'a>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileUpload<'a> {
    pub index: usize,
    /// Absolute path on the host.
    pub dest: &'a str,
    /// Lower-case hex.
    pub sha256: String,
    /// Bytes.
    pub size: u64,
    pub access: &'a Access,
    /// It is rendered from a template with secrets.
    pub is_secret: bool,
    pub own: Option<&'a OwnFiles>,
    /// If set, the host compares the file's last 32 bytes with this hex text instead of hashing the file.
    pub trailing_hash: Option<&'a str>,
}

/// Files on the host that may have most of an upload's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnFiles {
    pub paths: Vec<String>,
    /// Identifies the file to copy: the digest of its first [`Self::HEAD_BYTES`].
    pub head_sha256: String,
    /// Set if the changes were found by reading that very file, which then had this stamp.
    pub stamp: Option<String>,
    /// The ranges in which the upload differs from that file.
    pub changes: Vec<std::ops::Range<u64>>,
}

impl OwnFiles {
    pub const HEAD_BYTES: usize = 128 << 10;
}

/// A program that reads files from its standard input. On failure, returns the index of the action.
pub fn uploads(
    context: &ProgramContext<'_>,
    key: &PartKey,
    steps: &[UploadStep<'_>],
) -> Result<String, (usize, BadValue)> {
    let first = steps.first().map_or(0, UploadStep::index);
    let assignments = context.assignments().map_err(|e| (first, e.into()))?;
    let key = key.assignments().map_err(|e| (first, e.into()))?;
    let lock = context.lock_variables().map_err(|e| (first, e.into()))?;
    let mut body = format!("{lock}{assignments}{key}");
    let mut calls = String::new();
    for step in steps {
        let index = step.index();
        let call = match step {
            UploadStep::Directory(_, action) => {
                compile(action).map(|(_, call)| format!("sent_{call}"))
            }
            UploadStep::File(file) => upload_arguments(file).map(|words| {
                let function = match file.size {
                    _ if file.is_secret => "take_secret",
                    ..=SMALL_UPLOAD => "take_small",
                    _ => "take_large",
                };
                format!("{function} {words}")
            }),
        };
        let call = call.map_err(|e| (index, e))?;
        body.push_str(&format!("a{index}() {{ {call}; }}\n"));
        calls.push_str(&format!("upload_step {index} a{index}\n"));
    }
    let body = format!("{body}begin_uploads\n{calls}end_uploads");
    Ok(wrap_program(&[LOCK, ACTION, FILES, RUNNING, UPLOAD], &body))
}

impl UploadStep<'_> {
    fn index(&self) -> usize {
        match self {
            Self::Directory(index, _) => *index,
            Self::File(file) => file.index,
        }
    }
}

fn upload_arguments(file: &FileUpload<'_>) -> Result<String, BadValue> {
    let mut arguments = vec![
        normalize_path(file.dest)?,
        check_name("SHA-256", &file.sha256)?.to_owned(),
        file.size.to_string(),
    ];
    arguments.extend(access_words(file.access, "644")?);
    arguments.push(file.trailing_hash.unwrap_or_default().to_owned());
    if let Some(own) = file.own {
        arguments.push(own.head_sha256.clone());
        arguments.push(own.stamp.clone().unwrap_or_else(|| "none".to_owned()));
        arguments.extend(own.paths.iter().filter_map(|path| normalize_path(path).ok()));
    }
    Ok(words(arguments)?)
}
