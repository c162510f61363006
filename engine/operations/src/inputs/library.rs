//! Embedded runbooks and templates, and the lookup of runbook names.

use std::path::{Path, PathBuf};

use runbook_dsl::jobs::{Job, files_for};
use runbook_text::limited;

/// A file that is compiled into the binary.
pub struct EmbeddedFile {
    /// Such as `restore.etcdrb`.
    pub name: &'static str,
    pub text: &'static str,
}

/// Embeds files of playbooks/.
macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(EmbeddedFile {
            name: $name,
            text: include_str!(concat!("../../../../playbooks/", $name)),
        }),*]
    };
}

pub const RUNBOOKS: &[EmbeddedFile] = embed![
    "backup.etcdrb",
    "configure.etcdrb",
    "convert.etcdrb",
    "deploy.etcdrb",
    "downgrade.etcdrb",
    "enable-auth.etcdrb",
    "enable-tls.etcdrb",
    "maintain.etcdrb",
    "member-update.etcdrb",
    "move-data.etcdrb",
    "preflight.etcdrb",
    "recover-corrupt.etcdrb",
    "recover-majority.etcdrb",
    "recover-nospace.etcdrb",
    "replace.etcdrb",
    "restore-keys.etcdrb",
    "restore.etcdrb",
    "retire.etcdrb",
    "rolling-restart.etcdrb",
    "rotate-ca.etcdrb",
    "rotate-certs.etcdrb",
    "scale-down.etcdrb",
    "scale-up.etcdrb",
    "set-quota.etcdrb",
    "start.etcdrb",
    "upgrade.etcdrb",
];

/// The shipped runbooks that a word such as `deploy` or `scale` means.
pub fn jobs_named(word: &str) -> Vec<Job> {
    let files = files_for(word);
    let named =
        files.iter().filter_map(|file| RUNBOOKS.iter().find(|shipped| shipped.name == file));
    named.filter_map(|shipped| Job::read(shipped.name, shipped.text)).collect()
}

/// Steps of a repair that only pods need.
const FOR_PODS: &[EmbeddedFile] = embed!["pods/read-claims.etcdrb", "pods/read-failed.etcdrb"];

/// Files that runbooks import, by path.
pub const LIBRARY: &[EmbeddedFile] =
    embed!["lib/members.etcdrb", "lib/membership.etcdrb", "lib/versions.etcdrb",];

pub const TEMPLATES: &[EmbeddedFile] = &[
    EmbeddedFile {
        name: "etcd.conf.j2",
        text: include_str!("../../../../playbooks/templates/etcd.conf.j2"),
    },
    EmbeddedFile {
        name: "etcd.service.j2",
        text: include_str!("../../../../playbooks/templates/etcd.service.j2"),
    },
];

/// The text of a runbook, library or template, and where it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// Path, or `embedded:restore.etcdrb`.
    pub name: String,
    pub text: String,
    /// Where to look for templates first; none for embedded runbooks.
    pub dir: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error("there is no runbook `{name}`")]
    NotFound { name: String, shipped: Vec<&'static str> },
    #[error("cannot read `{path}`: {source}")]
    Unreadable { path: String, source: std::io::Error },
}

/// Prefix of the names of embedded texts.
pub const EMBEDDED: &str = runbook_model::plan::EMBEDDED;

/// Finds a runbook by its path, or by its name with or without `.etcdrb`: in the directories of
/// RUNBOOK_PATH, in `./playbooks`, then among the embedded ones. `embedded:NAME` skips the others.
/// Libraries are only found by path.
pub fn find(name: &str, search: &[PathBuf]) -> Result<SourceFile, LookupError> {
    let direct = Path::new(name);
    if direct.exists() {
        return read(direct);
    }
    if let Some(shipped) = name.strip_prefix(EMBEDDED)
        && let Some(found) = embedded(shipped)
    {
        return Ok(found);
    }
    if !name.contains('/') {
        let file =
            if name.ends_with(".etcdrb") { name.to_owned() } else { format!("{name}.etcdrb") };
        for dir in search.iter().map(PathBuf::as_path).chain([Path::new("playbooks")]) {
            let path = dir.join(&file);
            if path.is_file() {
                return read(&path);
            }
        }
        if let Some(found) = embedded(&file) {
            return Ok(found);
        }
    } else if let Some(found) = embedded(name) {
        return Ok(found);
    }
    Err(LookupError::NotFound {
        name: name.to_owned(),
        shipped: RUNBOOKS.iter().map(|s| s.name).collect(),
    })
}

fn embedded(file: &str) -> Option<SourceFile> {
    let mut all = RUNBOOKS.iter().chain(FOR_PODS).chain(LIBRARY);
    let shipped = all.find(|s| s.name == file)?;
    Some(SourceFile {
        name: format!("{EMBEDDED}{}", shipped.name),
        text: shipped.text.to_owned(),
        dir: None,
    })
}

fn read(path: &Path) -> Result<SourceFile, LookupError> {
    let text = limited::read_text(path, limited::SMALL_FILE)
        .map_err(|source| LookupError::Unreadable { path: path.display().to_string(), source })?;
    Ok(SourceFile {
        name: path.display().to_string(),
        text,
        dir: path.parent().map(Path::to_path_buf),
    })
}

/// The file that `from` imports: in its directory, in the shipped library, or in one of the
/// directories of `search`. A shipped runbook comes last, as it does for [`find`].
///
/// # Errors
/// It exists but can't be read.
pub fn import(
    path: &str,
    from: &str,
    search: &[PathBuf],
) -> Result<Option<SourceFile>, LookupError> {
    if let Some(shipped) = path.strip_prefix(EMBEDDED) {
        return Ok(embedded(shipped));
    }
    if !stays_inside(path) {
        return Ok(None);
    }
    if let Some(shipped) = from.strip_prefix(EMBEDDED) {
        let adjacent = Path::new(shipped).with_file_name(path);
        let adjacent = adjacent.to_str().and_then(embedded);
        return Ok(adjacent.or_else(|| embedded(path)));
    }
    let is_shipped = LIBRARY.iter().any(|file| file.name == path);
    let dirs = search.iter().map(PathBuf::as_path).filter(|_| !is_shipped);
    let found = first_in(Path::new(from).parent().into_iter().chain(dirs), path)?;
    Ok(found.or_else(|| embedded(path)))
}

/// Reads a file from the first directory that has it.
pub(super) fn first_in<'a>(
    dirs: impl Iterator<Item = &'a Path>,
    path: &str,
) -> Result<Option<SourceFile>, LookupError> {
    // Only regular files: reading a pipe might never end.
    let found = dirs.map(|dir| dir.join(path)).find(|file| file.is_file());
    found.map(|file| read(&file)).transpose()
}

/// The text of a shipped runbook, library or template.
pub fn embedded_text(name: &str) -> Option<&'static str> {
    let mut all = RUNBOOKS.iter().chain(FOR_PODS).chain(LIBRARY).chain(TEMPLATES);
    all.find(|file| file.name == name).map(|file| file.text)
}

/// Whether a path stays within its directory.
fn stays_inside(path: &str) -> bool {
    let normal = |c| matches!(c, std::path::Component::Normal(_));
    Path::new(path).components().all(normal)
}

/// Finds a template: next to the runbook (in `templates/` or the same directory), or embedded.
///
/// # Errors
/// It exists but can't be read.
pub fn template(name: &str, dir: Option<&Path>) -> Result<Option<SourceFile>, LookupError> {
    if !stays_inside(name) {
        return Ok(None);
    }
    let templates = dir.map(|dir| dir.join("templates"));
    let own = first_in(templates.as_deref().into_iter().chain(dir), name)?;
    Ok(own.or_else(|| {
        let shipped = TEMPLATES.iter().find(|s| s.name == name)?;
        Some(SourceFile {
            name: format!("{EMBEDDED}{name}"),
            text: shipped.text.to_owned(),
            dir: None,
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::{find, import, template};

    fn imported(path: &str, from: &str) -> Option<String> {
        import(path, from, &[]).unwrap().map(|found| found.name)
    }

    #[test]
    fn finds_imports_next_to_the_file_then_in_the_library() {
        let playbooks = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks");
        let adjacent = imported("lib/members.etcdrb", &format!("{playbooks}/own.etcdrb"));
        assert_eq!(adjacent, Some(format!("{playbooks}/lib/members.etcdrb")));
        let shipped = Some("embedded:lib/members.etcdrb".to_owned());
        assert_eq!(imported("lib/members.etcdrb", "/tmp/own.etcdrb"), shipped);
        assert_eq!(imported("lib/members.etcdrb", "embedded:rolling-restart.etcdrb"), shipped);
        // In the library, too, a path is relative to the file.
        assert_eq!(imported("members.etcdrb", "embedded:lib/members.etcdrb"), shipped);
        assert_eq!(imported("members.etcdrb", "/tmp/own.etcdrb"), None);
    }

    #[test]
    fn refuses_imports_outside_the_directory() {
        let own = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks/lib/own.etcdrb");
        let absolute = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks/backup.etcdrb");
        assert_eq!(imported("../backup.etcdrb", own), None);
        assert_eq!(imported("x/../../backup.etcdrb", own), None);
        assert_eq!(imported(absolute, own), None);
        assert_eq!(imported("lib", absolute), None);
    }

    #[test]
    fn finds_shipped_runbooks_by_name() {
        assert_eq!(find("restore", &[]).unwrap().name, "embedded:restore.etcdrb");
        assert!(find("nothing.etcdrb", &[]).is_err());
    }

    #[test]
    fn refuses_templates_outside_the_directory() {
        let exists = |name| template(name, Some("/".as_ref())).unwrap().is_some();
        assert!(exists("etcd.conf.j2"));
        assert!(!exists("../playbooks/templates/etcd.conf.j2"));
        assert!(!exists("/etc/passwd"));
    }
}
