//! Helpers for tests and benchmarks.

#![allow(dead_code)]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use runbook_dsl::checked::SourceText;
use runbook_dsl::{Diagnostic, Loader, LoaderError, check};

/// Generates a valid runbook with this many steps.
pub fn generate_runbook(steps: usize) -> String {
    let mut out = String::from(
        "runbook generated {\n  about   \"Generated.\"\n  edition 1\n\n  param patience: bytes = 64MiB   \"room\"\n\n  target members = group(etcd)   expect 1 | 3 | 5\n\n  require reachable(members)\n",
    );
    for step in 0..steps {
        let _ = write!(
            out,
            "\n  # Step {step}.\n  step \"Restart, round {step}\" on members rolling quorum-safe leader last timeout 5m {{\n    require quorum-safe(members)\n    require disk-free(members, {} * patience + 1MiB)\n    directory \"/var/lib/runbook/{{run.id}}/{step}\" mode 0755 owner etcd\n    service etcd restarted undo {{ service etcd running }}\n    ensure cluster-healthy(members) within 1m\n  }}\n",
            step % 7 + 1
        );
    }
    out.push_str("\n  on failure { rollback }\n}\n");
    out
}

/// Loads imports from a directory, and templates from there or from those that ship with runbook.
pub struct DirectoryLoader(pub PathBuf);

impl Loader for DirectoryLoader {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../playbooks/templates");
        let found = [self.0.join(name), shipped.join(name)]
            .into_iter()
            .find_map(|path| std::fs::read_to_string(path).ok());
        let text = found.ok_or_else(|| LoaderError::NotFound {
            looked_in: vec!["templates".to_owned(), "embedded".to_owned()],
        })?;
        let name = name.to_owned();
        Ok(SourceText { name, text })
    }

    fn import(&self, path: &str, from: &str) -> Result<SourceText, LoaderError> {
        let folder = Path::new(from).parent().unwrap_or(Path::new(""));
        let imported = folder.join(path);
        match std::fs::read_to_string(self.0.join(&imported)) {
            Ok(text) => Ok(SourceText { name: imported.display().to_string(), text }),
            Err(_) => Err(LoaderError::NotFound {
                looked_in: vec![".".to_owned(), "the shipped runbooks".to_owned()],
            }),
        }
    }
}

/// All diagnostics of a file.
pub fn diagnostics(file: &Path) -> Vec<Diagnostic> {
    diagnostics_as(&file.display().to_string(), file)
}

/// All diagnostics of a file, under another name.
pub fn diagnostics_as(name: &str, file: &Path) -> Vec<Diagnostic> {
    let source = SourceText {
        name: name.to_owned(),
        text: std::fs::read_to_string(file).unwrap_or_default(),
    };
    let loader = DirectoryLoader(file.parent().unwrap_or(Path::new(".")).to_owned());
    match check(source, &loader) {
        Ok((_, warnings)) => warnings,
        Err(problems) => problems,
    }
}
