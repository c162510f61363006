//! The simulated control node. Backups, certificates and release archives are always
//! simulated, so that the plan is the same wherever it is made. Other files are, if they are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use runbook_model::backup_name::PendingBackup;
use runbook_model::host::{Install, MemberSpec};
use runbook_model::version::Version;
use runbook_operations::inputs::local_files::LocalFiles;
use runbook_pki::layout::Layout;
use runbook_plan::{BackupProblem, FileDigest, Files, Wanted};
use runbook_report::plan::SIMULATED_DIR;

const STORE: &str = "backups";

/// The value of a parameter that is only known for a real run.
pub fn placeholder(name: &str) -> String {
    format!("{SIMULATED_DIR}{name}")
}

/// The path of a backup in the simulated store.
pub fn simulated_backup(wanted: &Wanted, run: &str) -> String {
    placeholder(&match wanted {
        Wanted::New => {
            let store = Path::new(STORE);
            PendingBackup { store, run }.path().display().to_string()
        }
        Wanted::Latest | Wanted::KeySource => "latest-backup".to_owned(),
        Wanted::Until(time) => format!("backup-until-{}", time.strftime("%Y-%m-%dT%H-%M-%SZ")),
        Wanted::Id(id) => id.clone(),
    })
}

pub fn is_new_backup(path: &str) -> bool {
    Path::new(path).starts_with(placeholder(STORE))
}

/// 64 hex digits derived from the path.
pub fn simulated_digest(path: &str) -> String {
    let mut text: String = path.bytes().map(|byte| format!("{byte:02x}")).collect();
    text.truncate(64);
    format!("{text:0<64}")
}

#[derive(Default)]
pub struct AssumedFiles {
    real: LocalFiles,
    /// Bytes of each simulated file.
    pub file_size: u64,
    pki_dirs: BTreeSet<String>,
    /// By path, with their SHA-256.
    simulated: BTreeMap<String, String>,
    /// For each value of `etcd_archive`, the archives that it matches.
    archives: BTreeMap<String, Vec<String>>,
}

impl AssumedFiles {
    /// `pki_dir` has certificates for the members, and there is an archive for each version.
    pub fn new(members: &[MemberSpec], fresh: &[MemberSpec], versions: &[Version]) -> Self {
        let mut files = Self::default();
        for spec in members.iter().chain(fresh) {
            files.pki_dirs.insert(spec.control_pki_dir.clone());
            if let Install::Archive { path, sha256, .. } = &spec.install {
                files.add_archives(path, sha256.as_deref(), versions);
            }
        }
        for spec in members {
            // Such a member has no certificates yet.
            if spec.before_tls().certificate_files().is_empty() {
                continue;
            }
            let layout = Layout::new(&spec.control_pki_dir);
            for pair in
                [layout.ca(), layout.client(), layout.server(&spec.name), layout.peer(&spec.name)]
            {
                files.add(&pair.cert.display().to_string());
                files.add(&pair.key.display().to_string());
            }
        }
        files
    }

    pub fn add(&mut self, path: &str) {
        self.simulated.insert(path.to_owned(), simulated_digest(path));
    }

    fn add_archives(&mut self, pattern: &str, sha256: Option<&str>, versions: &[Version]) {
        let (parent, name) = pattern.rsplit_once('/').unwrap_or((".", pattern));
        let is_pattern = name.contains(['*', '?', '[']);
        let paths = if name.ends_with(".tar.gz") && !is_pattern {
            vec![pattern.to_owned()]
        } else {
            let dir = if is_pattern { parent } else { pattern };
            let path = |version| format!("{dir}/etcd-v{version}-linux-amd64.tar.gz");
            versions.iter().map(path).collect()
        };
        for path in &paths {
            let sha256 = sha256.map_or_else(|| simulated_digest(path), str::to_owned);
            self.simulated.insert(path.clone(), sha256);
        }
        self.archives.insert(pattern.to_owned(), paths);
    }

    fn is_in_pki_dir(&self, path: &str) -> bool {
        let mut dirs = self.pki_dirs.iter();
        dirs.any(|dir| Path::new(path).starts_with(dir))
    }

    /// The list of checksums beside the simulated archives.
    fn checksums(&self, path: &str) -> Option<String> {
        let dir = path.strip_suffix("SHA256SUMS")?;
        let lines = self.archives.values().flatten().filter_map(|archive| {
            let name = archive.strip_prefix(dir)?;
            Some(format!("{}  {name}\n", self.simulated.get(archive)?))
        });
        lines.reduce(|all, line| all + &line)
    }
}

impl Files for AssumedFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        match self.simulated.get(path) {
            Some(sha256) => Ok(FileDigest { size: self.file_size, sha256: sha256.clone() }),
            None if self.is_in_pki_dir(path) => Err("no such file".to_owned()),
            None => self.real.digest(path),
        }
    }

    fn exists(&self, path: &str) -> bool {
        self.simulated.contains_key(path) || (!self.is_in_pki_dir(path) && self.real.exists(path))
    }

    fn assumes_certificates(&self) -> bool {
        true
    }

    fn text(&self, path: &str) -> Option<String> {
        if self.is_in_pki_dir(path) {
            return None;
        }
        self.checksums(path).or_else(|| self.real.text(path))
    }

    fn public_text(&self, path: &str, limit: u64) -> Option<String> {
        self.text(path).and(self.real.public_text(path, limit))
    }

    fn is_public(&self, path: &str) -> bool {
        !self.real.exists(path) || self.real.is_public(path)
    }

    fn matching(&self, pattern: &str) -> Vec<String> {
        let archives = self.archives.get(pattern).cloned();
        archives.unwrap_or_else(|| self.real.matching(pattern))
    }

    fn backup(&self, wanted: &Wanted, run: &str) -> Result<String, BackupProblem> {
        Ok(simulated_backup(wanted, run))
    }

    fn absolute(&self, path: &str) -> String {
        self.real.absolute(path)
    }
}
