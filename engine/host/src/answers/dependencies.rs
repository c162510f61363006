//! What the running etcds depend on.

use runbook_model::facts::Account;

use super::ProbeAnswers;
use super::paths::name_pairs;
use crate::frame::Frame;

/// `CAP_DAC_OVERRIDE` and `CAP_DAC_READ_SEARCH`.
const OVERRIDES_MODES: u64 = 0b110;

impl ProbeAnswers<'_> {
    pub(super) fn read_account(&mut self, frame: &Frame) {
        let pid = frame.number(0).and_then(|pid| u32::try_from(pid).ok());
        let capabilities = frame.head.get(2);
        let capabilities = capabilities.and_then(|hex| u64::from_str_radix(hex, 16).ok());
        let text = frame.text();
        let (Some(pid), Some(capabilities), Some((user, groups))) =
            (pid, capabilities, text.split_once('\n'))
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

    pub(super) fn read_start_files(&mut self, text: &str) {
        let paths = text
            .lines()
            .map(|path| path.trim_end_matches(" (deleted)").to_owned());
        self.facts.start_files.extend(paths);
    }

    /// The host sends everything in the settings that looks like a path, which may be part of a secret.
    /// So only the paths that were asked for, and those of files and directories, are kept.
    pub(super) fn read_real_paths(&mut self, frame: &Frame) {
        let (request, processes) = (self.request, &self.facts.etcd_processes);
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

    pub(super) fn read_dependents(&mut self, frame: &Frame) {
        let requested = &self.request.dependents_of;
        let Some(unit) = frame.number(0).and_then(|at| requested.get(at)) else {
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
