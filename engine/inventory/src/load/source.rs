//! Reads what `-i` names: a list of hosts, a directory, a script, or a file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::builder::InventoryBuilder;
use super::{groups, ini_inventory, script, vars_files, yaml_inventory};
use crate::files::{InventoryFiles, PathKind};
use crate::inventory::{Inventory, MEMBER_GROUP};
use crate::problem::{Errors, InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::address::{Address, parse_address};
use crate::text::{nearest, printable};

/// The value of `-i`: a path or a comma-separated list of hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventorySpec(String);

impl InventorySpec {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Maximum nesting of inventory directories.
const MAX_DEPTH: usize = 16;
/// Ansible skips files with these endings in a directory.
const SKIPPED_ENDINGS: [&str; 12] = [
    ".pyc", ".pyo", ".swp", ".bak", "~", ".rpm", ".md", ".txt", ".rst", ".orig", ".cfg", ".retry",
];

/// Reads all sources in order; later ones add to and override earlier ones. Then reads the
/// `group_vars` and `host_vars` next to them. Reports all errors, not only the first.
pub fn load(specs: &[InventorySpec], files: &dyn InventoryFiles) -> Result<Inventory, Errors> {
    let mut builder = InventoryBuilder::default();
    let mut vars_dirs: Vec<PathBuf> = Vec::new();
    for spec in specs {
        let path = Path::new(spec.as_str());
        match files.kind(path) {
            Some(kind) => {
                vars_dirs.push(match kind {
                    PathKind::Dir => path.to_path_buf(),
                    PathKind::File => parent(path),
                });
                builder.dir = parent(&files.absolute(path));
                builder.sources.push(files.absolute(path));
                read_source(path, kind, 0, files, &mut builder);
            }
            None if spec.as_str().contains(',') => read_list(spec.as_str(), files, &mut builder),
            None => {
                let name = printable(spec.as_str());
                let kind = ProblemKind::NotFound {
                    path: name.clone(),
                    suggestion: similar_path(path, files),
                };
                builder.report(kind, Location::without_text(name));
            }
        }
    }
    if vars_dirs.is_empty() {
        // Nothing else says what these hosts are, and `status -i 10.0.0.11,` needs nothing else.
        builder.group_all_hosts(MEMBER_GROUP);
    }
    groups::finish(&mut builder);
    for (index, dir) in vars_dirs.iter().enumerate() {
        vars_files::read(dir, index, files, &mut builder);
    }
    let (warnings, errors): (Vec<_>, Vec<_>) = std::mem::take(&mut builder.problems)
        .into_iter()
        .partition(|p| p.kind.is_warning());
    Errors::unless_empty(errors, ()).map(|()| Inventory::new(builder, warnings))
}

/// A path in the same directory with a similar name.
fn similar_path(path: &Path, files: &dyn InventoryFiles) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    let dir = Path::new(".").join(parent(path));
    let mut names = files.list_dir(&dir).ok()?;
    names.sort();
    let similar = nearest(name, names.iter().map(String::as_str))?;
    Some(printable(path.with_file_name(similar).to_str()?))
}

fn parent(path: &Path) -> PathBuf {
    path.parent().map(Path::to_path_buf).unwrap_or_default()
}

/// `h1,h2:2222,`.
fn read_list(list: &str, files: &dyn InventoryFiles, builder: &mut InventoryBuilder) {
    builder.dir = files.absolute(Path::new("."));
    let input = InputText::new("-i", list);
    let mut offset = 0;
    for part in list.split(',') {
        let name = part.trim();
        let start = offset + (part.len() - part.trim_start().len());
        offset += part.len() + 1;
        if name.is_empty() {
            continue;
        }
        // Unlike in a file, `h[1:3]` is a name, not a range.
        let Address { host, port } = parse_address(name)
            .filter(|address| !address.host.contains('['))
            .unwrap_or_else(|| Address::plain(name));
        if !builder.hosts.contains_key(&host) {
            let location = Location::new(&input, start..start + name.len());
            builder.add_host(&host, "ungrouped", port, &location);
        }
    }
}

fn read_source(
    path: &Path,
    kind: PathKind,
    depth: usize,
    files: &dyn InventoryFiles,
    builder: &mut InventoryBuilder,
) {
    let result = match kind {
        PathKind::Dir => read_dir(path, depth, files, builder),
        PathKind::File => read_file(path, files, builder),
    };
    if let Err(problem) = result {
        builder.problems.push(problem);
    }
}

fn read_dir(
    dir: &Path,
    depth: usize,
    files: &dyn InventoryFiles,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    let path = dir.display().to_string();
    let problem = |kind| Problem::new(kind, Location::without_text(path.clone()));
    let mut names = files.list_dir(dir).map_err(|error| {
        problem(ProblemKind::Unreadable {
            reason: error.to_string(),
        })
    })?;
    if depth >= MAX_DEPTH {
        return Err(problem(ProblemKind::Unreadable {
            reason: "nested too deeply".into(),
        }));
    }
    names.sort_unstable();
    names.retain(|name| !is_skipped(name));
    if names.is_empty() && depth == 0 {
        return Err(problem(ProblemKind::EmptyDirectory { path: path.clone() }));
    }
    for name in names {
        let path = dir.join(name);
        let Some(kind) = files.kind(&path) else {
            continue;
        };
        if is_own_data(&path, kind, files) {
            continue;
        }
        builder.dir = parent(&files.absolute(&path));
        read_source(&path, kind, depth + 1, files, builder);
    }
    Ok(())
}

/// By default, certificates and backups are kept next to the inventory, and so within its directory.
fn is_own_data(path: &Path, kind: PathKind, files: &dyn InventoryFiles) -> bool {
    let is_backup_file = |name: &String| name.starts_with("snapshot.db");
    let is_backup_name = |name: &str| name.starts_with("pruned-") || name.contains("Z-r");
    match kind {
        PathKind::File => files.read(path).is_ok_and(|bytes| is_key_file(&bytes)),
        PathKind::Dir => {
            path.file_name()
                .and_then(|name| name.to_str())
                .is_some_and(is_backup_name)
                && files.list_dir(path).is_ok_and(|names| {
                    names
                        .iter()
                        .any(|name| name == "manifest.json" || is_backup_file(name))
                })
        }
    }
}

/// Whether it has keys or certificates, perhaps after a description. In YAML, they would be indented.
fn is_key_file(bytes: &[u8]) -> bool {
    let starts: [&[u8]; 3] = [b"-----BEGIN ", b"AGE-SECRET-KEY-", b"AGE-PLUGIN-"];
    let mut lines = bytes.trim_ascii_start().split(|byte| *byte == b'\n');
    !bytes.starts_with(b"#!") && lines.any(|line| starts.iter().any(|s| line.starts_with(s)))
}

fn is_skipped(name: &str) -> bool {
    name.starts_with('.')
        || matches!(name, "host_vars" | "group_vars" | "vars_plugins")
        || SKIPPED_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Reads a text file. In comments of INI files, replaces bytes that aren't UTF-8.
pub(super) fn read_text(
    path: &Path,
    files: &dyn InventoryFiles,
) -> Result<Arc<InputText>, Problem> {
    let name = path.display().to_string();
    let problem = |kind| Problem::new(kind, Location::without_text(name.clone()));
    let bytes = files.read(path).map_err(|error| {
        problem(ProblemKind::Unreadable {
            reason: error.to_string(),
        })
    })?;
    if bytes.starts_with(b"$ANSIBLE_VAULT;") {
        let instead = "decrypt the file with `ansible-vault decrypt`, or keep secrets out of the files that runbook reads";
        return Err(problem(ProblemKind::Unsupported {
            what: "files encrypted by ansible-vault",
            instead,
        }));
    }
    // Any other error would quote the key.
    if is_key_file(&bytes) {
        return Err(problem(ProblemKind::Unsupported {
            what: "keys and certificates as inventories",
            instead: "name the file that lists the hosts",
        }));
    }
    match String::from_utf8(bytes) {
        Ok(text) => Ok(InputText::new(name, without_bom(text))),
        Err(error) => match replace_in_comments(error.as_bytes()) {
            Some(text) => Ok(InputText::new(name, without_bom(text))),
            None => {
                let start = error.utf8_error().valid_up_to();
                let input = InputText::new(name, String::from_utf8_lossy(error.as_bytes()));
                // The replacement character has three bytes.
                let location = Location::new(&input, start..start + 3);
                Err(Problem::new(ProblemKind::NotUtf8, location))
            }
        },
    }
}

fn without_bom(text: String) -> String {
    match text.strip_prefix('\u{FEFF}') {
        Some(rest) => rest.to_owned(),
        None => text,
    }
}

/// Replaces characters that aren't ASCII in comments that aren't UTF-8: old files have Latin-1
/// there. `None` if other lines aren't UTF-8 either.
fn replace_in_comments(bytes: &[u8]) -> Option<String> {
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|b| *b == b'\n') {
        match std::str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) if matches!(line.first(), Some(b'#' | b';')) => {
                text.extend(
                    line.iter()
                        .map(|b| if b.is_ascii() { char::from(*b) } else { '?' }),
                );
            }
            Err(_) => return None,
        }
    }
    Some(text)
}

fn read_file(
    path: &Path,
    files: &dyn InventoryFiles,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    if files.is_executable(path) && is_program(path, files) {
        return script::read(path, files, builder);
    }
    let extension = path
        .extension()
        .map(|e| e.to_string_lossy().to_lowercase())
        .unwrap_or_default();
    if extension == "toml" {
        let kind = ProblemKind::Unsupported {
            what: "TOML inventories",
            instead: "write it as INI or YAML",
        };
        let location = Location::without_text(path.display().to_string());
        return Err(Problem::new(kind, location));
    }
    let input = read_text(path, files)?;
    let named_like_yaml = matches!(extension.as_str(), "yml" | "yaml" | "json");
    if !named_like_yaml && path.extension().is_some() {
        ini_inventory::read(&input, builder);
        return Ok(());
    }
    // Like Ansible, try YAML first, then INI. If neither works, guess which one was meant.
    let before = builder.clone();
    let Err(yaml_error) = yaml_inventory::read(&input, builder) else {
        return Ok(());
    };
    if matches!(*yaml_error.kind, ProblemKind::Unsupported { .. }) {
        return Err(yaml_error);
    }
    *builder = before.clone();
    ini_inventory::read(&input, builder);
    let ini_failed = builder.problems[before.problems.len()..]
        .iter()
        .any(|p| !p.kind.is_warning());
    if ini_failed && looks_like_yaml(input.text(), named_like_yaml) {
        *builder = before;
        return Err(yaml_error);
    }
    if named_like_yaml && !ini_failed && !input.text().trim().is_empty() {
        builder.report(ProblemKind::IniInYaml, Location::new(&input, 0..1));
    }
    Ok(())
}

/// Whether the file is a binary or a script with `#!`. A data file that merely has the executable
/// bit is read, never run.
fn is_program(path: &Path, files: &dyn InventoryFiles) -> bool {
    files
        .read(path)
        .is_ok_and(|b| b.starts_with(b"#!") || b.starts_with(b"\x7fELF"))
}

fn looks_like_yaml(text: &str, named_like_yaml: bool) -> bool {
    let first = text
        .lines()
        .map(str::trim)
        .find(|l| !l.is_empty() && !l.starts_with(['#', ';']));
    match first {
        Some(line) if line.starts_with('[') => false,
        Some(line) => {
            named_like_yaml || line == "---" || line.ends_with(':') || line.starts_with('{')
        }
        None => named_like_yaml,
    }
}
