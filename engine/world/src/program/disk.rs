//! Compiles the programs that send a member's data to the control host.

use runbook_model::facts::V2Query;
use runbook_model::host::MemberSpec;
use runbook_snapshot::Wal;

use super::names::{BadValue, normalize_path};
use super::{ProgramContext, wrap_program};
use crate::quote::words;

const DISK: &str = include_str!("sh/disk.sh");

fn program(context: &ProgramContext<'_>, call: &[String]) -> Result<String, BadValue> {
    let (assignments, call) = (context.assignments()?, words(call)?);
    Ok(wrap_program(&[DISK], &format!("{assignments}{call}\nexit")))
}

/// A program that sends the files of the log, and before them the database if `with_database`.
pub fn send_data(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    with_database: bool,
) -> Result<String, BadValue> {
    let V2Query { snap_dir, wal_dir } = V2Query::of(spec);
    let database = match with_database {
        true => normalize_path(&format!("{snap_dir}/db"))?,
        false => String::new(),
    };
    let call = ["send_data".to_owned(), database, normalize_path(&wal_dir)?];
    program(context, &call)
}

/// A program that sends a file that a run has uploaded, as if it were a database.
pub fn send_upload(context: &ProgramContext<'_>, path: &str) -> Result<String, BadValue> {
    program(context, &["send_upload".to_owned(), normalize_path(path)?])
}

/// A program that sends the database with all sound entries of the log applied.
pub fn replay(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    etcd: &str,
    wal: &Wal,
    limit_s: u64,
) -> Result<String, BadValue> {
    let record = wal.commit_record().into_iter();
    let call = [
        "replay".to_owned(),
        normalize_path(&spec.data_dir)?,
        normalize_path(&V2Query::of(spec).wal_dir)?,
        normalize_path(etcd)?,
        wal.end_file.clone(),
        wal.end_offset.to_string(),
        record.map(|byte| format!("\\{byte:03o}")).collect(),
        limit_s.to_string(),
    ];
    program(context, &call)
}
