//! Installed and offered packages.

use runbook_model::facts::ProbeRequest;
use runbook_model::package::PackageManager;

use super::calls::{call, valid_names};
use super::{ProbeAnswers, ProbedMember};
use crate::frame::Frame;
use crate::quote::NulByte;

pub(super) const SCRIPTS: &str = include_str!("package_lists.sh");

/// It writes temporary files, so only probes for `refresh` and `unpatched` contain it.
pub(super) const FRESH_LISTS: &str = include_str!("fresh_lists.sh");

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    member: Option<ProbedMember<'_>>,
) -> Result<(), NulByte> {
    if let Some(ProbedMember { spec, .. }) = member
        && request.files.iter().any(|file| file.path == spec.config)
    {
        call(calls, "unused_config", &[spec.config.clone(), spec.data_dir.clone()])?;
    }
    // Advice about etcd's binaries depends on it.
    if request.tools {
        calls.push_str("package_manager\n");
    }
    if request.fresh_packages {
        calls.push_str("fetch_fresh_lists\n");
    }
    call(calls, "packages", &valid_names("package", &request.packages))?;
    if request.upgrades {
        calls.push_str("upgrades\n");
    }
    if request.fresh_packages {
        calls.push_str("drop_fresh_lists\n");
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "package-manager" | "packages" => answers.read_packages(&frame.text()),
        "upgrades" => answers.read_upgrades(&frame.text()),
        "offered-packages" => answers.read_offered_packages(&frame.text()),
        "unused-config" => answers.facts.unused_config = Some(frame.text()),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_packages(&mut self, text: &str) {
        self.facts.package_manager = match text.lines().next() {
            Some("apt") => Some(PackageManager::Apt),
            Some("dnf") => Some(PackageManager::Dnf),
            Some("zypper") => Some(PackageManager::Zypper),
            _ => None,
        };
        for line in text.lines() {
            if let [package, version, "installed"] = line.split(' ').collect::<Vec<_>>()[..] {
                self.facts.packages.insert(package.to_owned(), Some(version.to_owned()));
            }
        }
    }

    fn read_upgrades(&mut self, text: &str) {
        let upgrades = self.facts.upgrades.get_or_insert_default();
        for line in text.lines() {
            let words: Vec<_> = line.split(' ').collect();
            if let [package, new, ..] = words[..] {
                upgrades.insert(package.to_owned(), new.to_owned());
            }
            if let [package, _, old] = words[..] {
                self.facts.packages.insert(package.to_owned(), Some(old.to_owned()));
            }
        }
    }

    /// Reads lines like those of `apt-cache madison`: ` etcd-server | 3.4.23-4+b4 | SOURCE`.
    fn read_offered_packages(&mut self, text: &str) {
        let offered = &mut self.facts.offered_packages;
        for package in self.request.packages.iter().chain(self.facts.packages.keys()) {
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
