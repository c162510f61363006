//! What identifies a host, its clock, its accounts, and settings of its kernel.

mod clock;

use runbook_model::facts::{HostFacts, ProbeRequest};

use super::ProbeAnswers;
use super::calls::{call, call_indexed, valid_names};
use crate::frame::Frame;
use crate::names::sysctl_path;
use crate::quote::{NulByte, words};

pub(super) const SCRIPTS: &str = include_str!("system.sh");

/// Facts that each cost a program, so a command only reads them again after a reboot. Unknown ones are
/// empty.
#[derive(Clone, Debug, Default)]
pub struct KnownSystem {
    boot_id: String,
    cores: String,
    coreutils: String,
    systemd: String,
}

impl KnownSystem {
    pub fn learn(&mut self, facts: &HostFacts) {
        if self.boot_id != facts.boot_id {
            *self = Self {
                boot_id: facts.boot_id.clone(),
                cores: facts.cores.to_string(),
                ..Self::default()
            };
        }
        if let Some(line) = &facts.coreutils {
            self.coreutils.clone_from(line);
        }
        if let Some(version) = facts.systemd_version {
            self.systemd = format!("systemd {version}");
        }
    }

    pub(super) fn calls(&self) -> Result<String, NulByte> {
        let known = words([&self.boot_id, &self.cores, &self.coreutils, &self.systemd])?;
        Ok(format!("base {known}\n"))
    }
}

pub(super) fn account_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    call(calls, "users", &valid_names("user", &request.users))?;
    call(calls, "user_groups", &valid_names("group", &request.groups))
}

pub(super) fn kernel_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let files = request.sysctls.iter().map(|name| sysctl_path(name).unwrap_or_default());
    call_indexed(calls, "kernel_setting", &files.collect::<Vec<_>>())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "clock" => {
            let [now] = frame.arguments();
            answers.host_ms = now.clock_ms();
        }
        "base" => answers.read_base(&frame.text()),
        "os" => answers.facts.os = parse_os(&frame.text()),
        "coreutils" | "systemd" => answers.read_version(frame),
        "units-need-root" => answers.facts.units_need_root = true,
        "users" => answers.read_users(&frame.payload),
        "groups" => answers.facts.groups = frame.text().lines().map(str::to_owned).collect(),
        "sysctl" => answers.read_sysctl(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_base(&mut self, text: &str) {
        let mut lines = text.lines().map(str::to_owned);
        let mut next = || lines.next().unwrap_or_default();
        self.facts.machine_id = next();
        self.facts.boot_id = next();
        self.facts.hostname = next();
        self.facts.arch = next();
        self.facts.cores = next().parse().unwrap_or(0);
        self.facts.memory_bytes = next().parse::<u64>().unwrap_or(0) * 1024;
        self.facts.user = next();
        self.facts.has_systemd = next() == "1";
        self.facts.kernel = next();
    }

    /// Reads what `stat --version` or `systemctl --version` printed.
    fn read_version(&mut self, frame: &Frame) {
        let text = frame.text();
        let line = text.lines().next().unwrap_or_default();
        if frame.tag() == "coreutils" {
            self.facts.coreutils = Some(crate::text::escape_line(line.as_bytes()));
        } else {
            self.facts.systemd_version = line.split(' ').nth(1).and_then(|n| n.parse().ok());
        }
    }

    fn read_users(&mut self, payload: &[u8]) {
        for user in payload.split(|b| *b == 0).filter(|u| !u.is_empty()) {
            self.facts.users.insert(String::from_utf8_lossy(user).into_owned(), true);
        }
    }

    fn read_sysctl(&mut self, frame: &Frame) {
        if let Some(name) = frame.subject(&self.request.sysctls) {
            let text = frame.text();
            let words: Vec<_> = text.split_whitespace().collect();
            self.facts.sysctls.insert(name.clone(), words.join(" "));
        }
    }

    /// The times are the control host's, before and after the round trip that read the host's clock.
    pub(super) fn add_clock_offset(&mut self, started_ms: i64, ended_ms: i64) {
        if let Some(host_ms) = self.host_ms {
            self.facts.clock_offset_ms = clock::offset(host_ms, started_ms, ended_ms);
        }
    }
}

/// Parses `/etc/os-release`.
fn parse_os(text: &str) -> String {
    let value = |key: &str| {
        let found = text.lines().find_map(|l| l.strip_prefix(key)).unwrap_or_default();
        found.trim_matches(['"', '\'']).to_owned()
    };
    format!("{} {}", value("ID="), value("VERSION_ID=")).trim().to_owned()
}
