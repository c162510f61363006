//! Operating system, tools, users and packages.

use runbook_model::facts::Tool;
use runbook_model::package::PackageManager;

use super::{KnownTools, ProbeAnswers};
use crate::frame::Frame;

impl ProbeAnswers<'_> {
    pub(super) fn read_base(&mut self, text: &str) {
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
    pub(super) fn read_version(&mut self, frame: &Frame) {
        let text = frame.text();
        let line = text.lines().next().unwrap_or_default();
        if frame.tag() == "coreutils" {
            self.facts.coreutils = Some(crate::text::escape_line(line.as_bytes()));
        } else {
            self.facts.systemd_version = line.split(' ').nth(1).and_then(|n| n.parse().ok());
        }
    }

    pub(super) fn read_tool(&mut self, text: &str, known_tools: &KnownTools) {
        let mut lines = text.splitn(5, '\n');
        let mut next = || lines.next().unwrap_or_default();
        let (name, file, path, abilities, output) = (next(), next(), next(), next(), next());
        let fingerprint = format!("{file} {path}");
        // Without `f`, the tool wasn't run because its file hasn't changed.
        if !abilities.starts_with('f') {
            if let Some((_, known)) = known_tools.get(name).filter(|(f, _)| *f == fingerprint) {
                // The path always comes from the host.
                let tool = Tool {
                    name: name.to_owned(),
                    path: path.to_owned(),
                    ..known.clone()
                };
                self.tools.insert(name.to_owned(), (fingerprint, tool));
            }
            return;
        }
        let tool = Tool {
            name: name.to_owned(),
            path: path.to_owned(),
            version: parse_version(output),
            restore_bump: abilities.contains('b'),
            can_restore: abilities.contains('r'),
        };
        self.tools.insert(name.to_owned(), (fingerprint, tool));
    }

    pub(super) fn read_binaries(&mut self, frame: &Frame) {
        let (binaries, text) = (&mut self.facts.binaries, frame.text());
        let mut lines = text.lines().map(str::to_owned);
        match frame.tag() {
            "missing-programs" => binaries.missing.extend(lines),
            "etcd-files" => {
                let pairs = std::iter::from_fn(|| Some((lines.next()?, lines.next()?)));
                binaries.etcd_files.extend(pairs);
            }
            _ => binaries.etcdutl_version = Some(parse_version(&text)),
        }
    }

    pub(super) fn read_users(&mut self, payload: &[u8]) {
        for user in payload.split(|b| *b == 0).filter(|u| !u.is_empty()) {
            self.facts
                .users
                .insert(String::from_utf8_lossy(user).into_owned(), true);
        }
    }

    pub(super) fn read_packages(&mut self, text: &str) {
        self.facts.package_manager = match text.lines().next() {
            Some("apt") => Some(PackageManager::Apt),
            Some("dnf") => Some(PackageManager::Dnf),
            Some("zypper") => Some(PackageManager::Zypper),
            _ => None,
        };
        for line in text.lines() {
            if let [package, version, "installed"] = line.split(' ').collect::<Vec<_>>()[..] {
                self.facts
                    .packages
                    .insert(package.to_owned(), Some(version.to_owned()));
            }
        }
    }

    pub(super) fn read_upgrades(&mut self, text: &str) {
        let upgrades = self.facts.upgrades.get_or_insert_default();
        for line in text.lines() {
            let words: Vec<_> = line.split(' ').collect();
            if let [package, new, ..] = words[..] {
                upgrades.insert(package.to_owned(), new.to_owned());
            }
            if let [package, _, old] = words[..] {
                self.facts
                    .packages
                    .insert(package.to_owned(), Some(old.to_owned()));
            }
        }
    }

    pub(super) fn read_sysctl(&mut self, frame: &Frame) {
        if let Some(name) = frame.number(0).and_then(|at| self.request.sysctls.get(at)) {
            let text = frame.text();
            let words: Vec<_> = text.split_whitespace().collect();
            self.facts.sysctls.insert(name.clone(), words.join(" "));
        }
    }

    /// Reads lines like those of `apt-cache madison`: ` etcd-server | 3.4.23-4+b4 | SOURCE`.
    pub(super) fn read_offered_packages(&mut self, text: &str) {
        let offered = &mut self.facts.offered_packages;
        for package in self
            .request
            .packages
            .iter()
            .chain(self.facts.packages.keys())
        {
            offered.entry(package.clone()).or_default();
        }
        for line in text.lines() {
            let mut columns = line.split('|').map(str::trim);
            if let (Some(package), Some(version)) = (columns.next(), columns.next())
                && let Some(versions) = offered.get_mut(package)
                && !versions.iter().any(|known| known == version)
            {
                versions.push(version.to_owned());
            }
        }
    }
}

/// Parses `/etc/os-release`.
pub(super) fn parse_os(text: &str) -> String {
    let value = |key: &str| {
        let found = text
            .lines()
            .find_map(|l| l.strip_prefix(key))
            .unwrap_or_default();
        found.trim_matches(['"', '\'']).to_owned()
    };
    format!("{} {}", value("ID="), value("VERSION_ID="))
        .trim()
        .to_owned()
}

/// Finds the first word that looks like `3.5.16`.
fn parse_version(text: &str) -> String {
    let is_version = |w: &&str| w.contains('.') && w.starts_with(|c: char| c.is_ascii_digit());
    text.split_whitespace()
        .find(is_version)
        .unwrap_or_default()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::parse_version;

    #[test]
    fn finds_versions_in_output() {
        assert_eq!(
            parse_version("etcd Version: 3.4.23\nGit SHA: Not provided\nGo Version: go1.19.5\n"),
            "3.4.23"
        );
        assert_eq!(
            parse_version("etcdctl version: 3.5.16\nAPI version: 3.5\n"),
            "3.5.16"
        );
        assert_eq!(parse_version(""), "");
    }
}
