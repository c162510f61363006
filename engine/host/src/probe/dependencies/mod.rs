//! What the running etcds depend on.

use runbook_model::facts::{Account, ProbeRequest};
use runbook_model::systemd::unit_name;

use super::ProbeAnswers;
use super::calls::{call, normalize_paths};
use super::files::name_pairs;
use crate::frame::Frame;
use crate::names::check_name;
use crate::quote::{NulByte, word};

pub(super) const SCRIPTS: &str = include_str!("dependencies.sh");

/// `CAP_DAC_OVERRIDE` and `CAP_DAC_READ_SEARCH`.
const OVERRIDES_MODES: u64 = 0b110;

/// What a run has to know before it changes paths or services next to a running etcd.
pub(super) fn calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let files = request.files.iter().map(|file| &file.path);
    let paths = normalize_paths(files.chain(&request.unread_files).chain(&request.dirs));
    call(calls, "real_paths", &paths)?;
    if !paths.is_empty() {
        calls.push_str("start_files\n");
    }
    if !paths.is_empty() && !request.users.is_empty() {
        calls.push_str("accounts\n");
    }
    for (at, unit) in request.dependents_of.iter().enumerate() {
        if let Ok(unit) = check_name("unit", unit) {
            calls.push_str(&format!("dependents {at} {}\n", word(&unit_name(unit))?));
        }
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "real-paths" => answers.read_real_paths(frame),
        "start-files" => answers.read_start_files(&frame.text()),
        "account" => answers.read_account(frame),
        "stop-with" | "stop-at-start" | "start-after" => answers.read_dependents(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_account(&mut self, frame: &Frame) {
        let [pid, capabilities] = frame.arguments();
        let capabilities = capabilities.word().and_then(|hex| u64::from_str_radix(hex, 16).ok());
        let text = frame.text();
        let (Some(pid), Some(capabilities), Some((user, groups))) =
            (pid.number(), capabilities, text.split_once('\n'))
        else {
            return;
        };
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
        let account = Account {
            user: words(user),
            groups: Some(words(groups)),
            overrides_modes: capabilities & OVERRIDES_MODES != 0,
        };
        self.facts.accounts.insert(pid, account);
    }

    fn read_start_files(&mut self, text: &str) {
        let paths = text.lines().map(|path| path.trim_end_matches(" (deleted)").to_owned());
        self.facts.start_files.extend(paths);
    }

    /// The host sends everything in the settings that looks like a path, which may be part of a secret.
    /// So only the paths that were asked for, and those of files and directories, are kept.
    fn read_real_paths(&mut self, frame: &Frame) {
        let request = self.request;
        let processes = &self.facts.etcd_processes;
        let is_wanted = |path: &String| {
            let mut settings = processes.iter().flat_map(|process| process.settings.iter());
            request.dirs.contains(path)
                || request.unread_files.contains(path)
                || request.files.iter().any(|file| file.path == *path)
                || settings.any(|(flag, setting)| {
                    (flag.ends_with("-file") || flag.ends_with("-dir")) && setting.value == *path
                })
        };
        let pairs = name_pairs(frame).into_iter();
        let links = pairs.filter(|(path, real)| path != real && is_wanted(path));
        self.facts.real_paths = links.collect();
    }

    fn read_dependents(&mut self, frame: &Frame) {
        let Some(unit) = frame.subject(&self.request.dependents_of) else {
            return;
        };
        let dependents = self.facts.dependents.entry(unit.clone()).or_default();
        let units = match frame.tag() {
            "stop-with" => &mut dependents.stop_with,
            "stop-at-start" => &mut dependents.stop_at_start,
            _ => &mut dependents.start_after,
        };
        let text = frame.text();
        let names = text.split_whitespace();
        let services = names.filter_map(|name| name.strip_suffix(".service"));
        units.extend(services.filter(|name| name != unit).map(str::to_owned));
    }
}
