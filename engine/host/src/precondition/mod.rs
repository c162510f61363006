//! Compiles the script that tries what later actions need, and reads its answers.

use runbook_model::etcd_log::last_words;
use runbook_model::inspection::Answer;
use runbook_model::precondition::{Precondition, StartTrial};
use runbook_model::systemd::unit_name;

use crate::action::{
    BOOT, CONTAINER, DATA_DIR, ENGINE, FILES, REHEARSE, SERVICE, SYSTEM, call, call_on_paths,
    data_dir_variables, state_word, tool_word,
};
use crate::frame::Frame;
use crate::names::{BadValue, check_name, normalize_path};
use crate::text::{escape, escape_line};
use crate::{ProgramContext, wrap_program};

const CHECK: &str = concat!(include_str!("check.sh"), include_str!("start_trial.sh"));

/// The exit status of `fail`.
const CERTAIN_FAILURE: usize = 3;

/// The run must hold the host's lock: the script keeps temporary files next to its journal.
pub fn check_preconditions(
    context: &ProgramContext<'_>,
    preconditions: &[Precondition],
) -> Result<String, BadValue> {
    let libraries =
        [FILES, ENGINE, BOOT, SYSTEM, SERVICE, DATA_DIR.as_str(), CONTAINER, REHEARSE, CHECK];
    let mut body = context.assignments()? + &data_dir_variables(context, &libraries)?;
    body += "state\nD=$S/journals/$RUN\n";
    for (at, precondition) in preconditions.iter().enumerate() {
        body += &format!("check {at} {}\n", compile(precondition)?);
    }
    body += "frame end";
    Ok(wrap_program(&libraries, &body))
}

fn compile(precondition: &Precondition) -> Result<String, BadValue> {
    match precondition {
        Precondition::File { path, sha256 } => {
            call("can_write", [normalize_path(path)?, sha256.clone().unwrap_or_default()])
        }
        Precondition::Room { path } => call_on_paths("has_room", &[path]),
        Precondition::Directory { path } => call_on_paths("can_make_dir", &[path]),
        Precondition::Movable { data_dir } => call_on_paths("can_archive", &[data_dir]),
        Precondition::NoData { data_dir } => call_on_paths("has_no_data", &[data_dir]),
        Precondition::User { name } => call("can_add_user", [check_name("user", name)?.into()]),
        Precondition::Systemd => Ok("needs_systemd".to_owned()),
        Precondition::Unit { name, state, is_enabled } => {
            let unit = unit_name(check_name("unit", name)?);
            let enabled = if *is_enabled { "yes" } else { "" };
            call("can_change_unit", [unit, state_word(*state).into(), enabled.into()])
        }
        Precondition::FirstCommand { unit, written } => {
            let unit = unit_name(check_name("unit", unit)?);
            call("has_first_command", [&[unit], &written[..]].concat())
        }
        Precondition::Kubelet => Ok("kubelet_runs".to_owned()),
        Precondition::Container(container) => call(
            "can_use_container",
            [
                check_name("engine", &container.engine)?.into(),
                check_name("container", &container.name)?.into(),
                container.unit.clone().unwrap_or_default(),
            ],
        ),
        Precondition::Port { endpoint, spares_etcd } => call(
            "port_is_free",
            [endpoint.address.clone(), endpoint.port.to_string(), flag(*spares_etcd)],
        ),
        Precondition::Trial(trial) => compile_trial(trial),
    }
}

fn compile_trial(trial: &StartTrial) -> Result<String, BadValue> {
    let mut arguments = vec![
        tool_word(&trial.etcd)?,
        trial.user.clone(),
        flag(trial.has_wal),
        flag(trial.lacks_version),
    ];
    for dir in &trial.dirs {
        arguments.push(normalize_path(dir)?);
    }
    call("try_etcd", arguments)
}

fn flag(is_set: bool) -> String {
    if is_set { "1" } else { "" }.to_owned()
}

/// One answer for each of the `count` preconditions.
pub fn precondition_answers(count: usize, frames: &[Frame]) -> Vec<Answer> {
    let answer = |at| {
        let mut checked = frames.iter().filter(|frame| frame.tag() == "checked");
        let Some(frame) = checked.find(|frame| frame.number(0) == Some(at)) else {
            return Answer::Unchecked("the host gave no answer".to_owned());
        };
        let text = frame.text();
        let (reason, output) = text.split_once('\n').unwrap_or((&text, ""));
        let mut reason = escape_line(reason.as_bytes());
        if let Some(words) = last_words(&escape(output.as_bytes())) {
            reason = format!("{reason}: {words}");
        }
        match frame.number(1) {
            Some(0) => Answer::Good,
            Some(CERTAIN_FAILURE) => Answer::Bad(reason),
            _ if reason.is_empty() => Answer::Unchecked("the check ended early".to_owned()),
            _ => Answer::Unchecked(reason),
        }
    };
    (0..count).map(answer).collect()
}
