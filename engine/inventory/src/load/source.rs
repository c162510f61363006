//! Reads what `-i` names: a list of hosts, a directory, a script, or a file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::builder::InventoryBuilder;
use super::text::read_text;
use super::walk::Walk;
use super::{groups, ini_inventory, plugins, script, vars_files, yaml_inventory};
use runbook_text::limited::decode_lossy;

use crate::context::{Context, join};
use crate::files::{InventoryFiles, PathKind, is_program};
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

/// One file, or a list of hosts.
struct Source {
    path: PathBuf,
    kind: SourceKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceKind {
    List,
    /// `-i` names it.
    Named,
    /// It's in a directory that `-i` names, and so may be anything.
    Found,
}

/// Reads an inventory on its own, and checks all its files.
pub fn load(specs: &[InventorySpec], files: &dyn InventoryFiles) -> Result<Inventory, Errors> {
    let inventory = load_in(specs, files, Arc::default())?;
    inventory.check_files(inventory.hosts())?;
    Ok(inventory)
}

/// Reads all sources in order; later ones add to and override earlier ones. Then reads the
/// `group_vars` and `host_vars` next to them and in the playbook directory. Reports all errors, not
/// only the first, but leaves those of `group_vars` and `host_vars` to [`Inventory::check_files`].
pub fn load_in(
    specs: &[InventorySpec],
    files: &dyn InventoryFiles,
    context: Arc<Context>,
) -> Result<Inventory, Errors> {
    let mut builder = InventoryBuilder::default();
    let (sources, mut vars_dirs) = find_sources(specs, files, &context, &mut builder);
    read_sources(&sources, files, &context, &mut builder);
    if vars_dirs.is_empty() {
        // Nothing else says what these hosts are, and `status -i 10.0.0.11,` needs nothing else.
        builder.group_all_hosts(MEMBER_GROUP);
    }
    let problems = std::mem::take(&mut builder.problems).into_iter();
    let (mut warnings, errors): (Vec<_>, Vec<_>) =
        problems.map(Problem::without_decrypted_text).partition(|p| p.kind.is_warning());
    Errors::unless_empty(errors, ())?;
    groups::finish(&mut builder);
    if let Some(dir) = &context.playbook_dir
        && vars_dirs
            .last()
            .is_none_or(|last| join(&files.absolute(&Path::new(".").join(last)), "") != *dir)
    {
        let short = dir.strip_prefix(files.absolute(Path::new(".")));
        vars_dirs.push(short.unwrap_or(dir).to_owned());
    }
    for dir in &vars_dirs {
        vars_files::read(dir, files, &mut builder);
    }
    warnings.append(&mut builder.problems);
    Ok(Inventory::new(builder, warnings, context))
}

/// Also returns the directories in which `group_vars` and `host_vars` would be.
fn find_sources(
    specs: &[InventorySpec],
    files: &dyn InventoryFiles,
    context: &Context,
    builder: &mut InventoryBuilder,
) -> (Vec<Source>, Vec<PathBuf>) {
    let walk = Walk::new(files, &context.config, &mut builder.problems);
    let mut sources = Vec::new();
    let mut vars_dirs = Vec::new();
    for spec in specs {
        let path = PathBuf::from(spec.as_str());
        // A list of hosts also works in a directory that this user can't enter.
        let is_list = spec.as_str().contains(',')
            && files.list_dir(&Path::new(".").join(parent(&path))).is_err();
        let kind = files.kind(&path).filter(|_| !is_list);
        builder.sources.extend(kind.map(|_| files.absolute(&path)));
        let of_kind = |kind| move |path| Source { path, kind };
        match kind {
            Some(PathKind::Dir) => {
                match walk.files_in(&path, 0) {
                    Ok(found) => sources.extend(found.into_iter().map(of_kind(SourceKind::Found))),
                    Err(problem) => builder.problems.push(problem),
                }
                vars_dirs.push(path);
            }
            Some(PathKind::File) => {
                vars_dirs.push(parent(&path));
                sources.push(of_kind(SourceKind::Named)(path));
            }
            None if spec.as_str().contains(',') => sources.push(of_kind(SourceKind::List)(path)),
            None => {
                let name = printable(spec.as_str());
                let kind = ProblemKind::NotFound {
                    path: name.clone(),
                    suggestion: similar_path(&path, files),
                };
                builder.report(kind, Location::without_text(name));
            }
        }
    }
    (sources, vars_dirs)
}

fn read_sources(
    sources: &[Source],
    files: &dyn InventoryFiles,
    context: &Context,
    builder: &mut InventoryBuilder,
) {
    let needs_ansible = |source: &&Source| plugins::needs_ansible(&source.path, files, context);
    let for_ansible: Vec<&Path> = sources.iter().filter(needs_ansible).map(|s| &*s.path).collect();
    let enter = |path: &Path, builder: &mut InventoryBuilder| {
        let path = files.absolute(path);
        (builder.dir, builder.file) = (parent(&path), Some(path.into()));
    };
    if let Some(first) = for_ansible.first() {
        enter(first, builder);
        let is_meant =
            |s: &&Source| for_ansible.contains(&&*s.path) || !is_stray(s, files, context);
        let paths: Vec<_> = sources.iter().filter(is_meant).map(|s| s.path.clone()).collect();
        if let Some(result) = plugins::read(&paths, files, context, builder) {
            return builder.problems.extend(result.err());
        }
    }
    let mut skipped = Vec::new();
    for source in sources {
        let path = &source.path;
        enter(path, builder);
        let result = match source.kind {
            SourceKind::List => {
                read_list(&path.to_string_lossy(), files, builder);
                Ok(())
            }
            _ if for_ansible.contains(&&**path) => Err(plugins::without_ansible(path)),
            _ if is_stray(source, files, context) => {
                let reason = "it isn't an inventory".to_owned();
                let location = Location::without_text(path.display().to_string());
                Err(Problem::new(ProblemKind::Ignored { reason }, location))
            }
            _ => read_file(path, files, context, builder),
        };
        let Err(problem) = result else { continue };
        match *problem.kind {
            ProblemKind::NeedsAnsible | ProblemKind::Vault { .. }
                if source.kind == SourceKind::Found =>
            {
                skipped.push(problem);
            }
            _ => builder.problems.push(problem),
        }
    }
    // If nothing else is left, or something else is wrong, the skipped files may be the reason.
    let is_enough =
        !builder.hosts.is_empty() && builder.problems.iter().all(|p| p.kind.is_warning());
    let skipped = skipped.into_iter();
    builder.problems.extend(skipped.map(|p| if is_enough { p.into_warning() } else { p }));
}

/// Whether a file in a directory can't be read as an inventory, and doesn't look like one either.
/// An inventory with a typo must stay an error: its hosts would be missing.
fn is_stray(source: &Source, files: &dyn InventoryFiles, context: &Context) -> bool {
    if source.kind != SourceKind::Found {
        return false;
    }
    let Ok(bytes) = files.read(&source.path) else {
        return false;
    };
    let is_typical = |line: &str| {
        let word = line.trim_start().trim_start_matches(['"', '{']);
        line.starts_with('[')
            || line.contains("ansible_")
            || ["hosts", "children", "vars", "$ANSIBLE_VAULT"].iter().any(|w| word.starts_with(w))
    };
    if is_program(&bytes) && files.is_executable(&source.path)
        || decode_lossy(&bytes).lines().any(is_typical)
    {
        return false;
    }
    let mut trial = InventoryBuilder::default();
    let result = read_file(&source.path, files, context, &mut trial);
    result.is_err() || trial.problems.iter().any(|p| !p.kind.is_warning())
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
    (builder.dir, builder.file) = (files.absolute(Path::new(".")), None);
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

fn read_file(
    path: &Path,
    files: &dyn InventoryFiles,
    context: &Context,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    if files.is_executable(path) && files.read(path).is_ok_and(|bytes| is_program(&bytes)) {
        return script::read(path, files, builder);
    }
    let extension =
        path.extension().map(|e| e.to_string_lossy().to_lowercase()).unwrap_or_default();
    let input = read_text(path, files, &context.vaults)?;
    if let Some(listing) = script::parse_listing(&input) {
        return script::read_listing(&input, &listing, builder);
    }
    let named_like_yaml = matches!(extension.as_str(), "yml" | "yaml" | "json");
    if !named_like_yaml && (path.extension().is_some() || starts_with_plain_text(input.text())) {
        ini_inventory::read(&input, builder);
        return Ok(());
    }
    // Like Ansible, try YAML first, then INI. If neither works, guess which one was meant.
    let before = builder.clone();
    let Err(yaml_error) = yaml_inventory::read(&input, builder) else {
        return Ok(());
    };
    *builder = before.clone();
    ini_inventory::read(&input, builder);
    let ini_failed = builder.problems[before.problems.len()..].iter().any(|p| !p.kind.is_warning());
    if ini_failed && looks_like_yaml(input.text(), named_like_yaml) {
        *builder = before;
        return Err(yaml_error);
    }
    if named_like_yaml && !ini_failed && !input.text().trim().is_empty() {
        builder.report(ProblemKind::IniInYaml, Location::new(&input, 0..1));
    }
    Ok(())
}

/// Whether YAML would read a text here instead of a mapping. To the parser, a whole log is one text.
fn starts_with_plain_text(text: &str) -> bool {
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    first.is_some_and(|line| {
        let has_key = line.split_whitespace().any(|word| word.ends_with(':'));
        line.starts_with(char::is_alphanumeric) && !has_key
    })
}

fn looks_like_yaml(text: &str, named_like_yaml: bool) -> bool {
    let first = text.lines().map(str::trim).find(|l| !l.is_empty() && !l.starts_with(['#', ';']));
    match first {
        Some(line) if line.starts_with('[') => false,
        Some(line) => {
            named_like_yaml || line == "---" || line.ends_with(':') || line.starts_with('{')
        }
        None => named_like_yaml,
    }
}
