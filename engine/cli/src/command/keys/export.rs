//! `runbook keys export`.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use clap::Args;
use runbook_keys::{DeletedObject, FoundNamespace, NamespaceError, Unreadable};
use runbook_kubernetes::{Export, export};
use runbook_model::advice::command::KEYS;
use runbook_model::shell::quote;
use runbook_operations::context::{Context, Failure};
use runbook_report::text::escape;
use runbook_text::file::{dir_of, ignore_in_git};

use super::name;
use super::source::{Source, SourceArgs};
use super::value::decoding_help;
use crate::command::CommandResult;
use crate::ui::output::print;

/// The file with the commands. `kubectl` only reads YAML and JSON in a directory.
const SCRIPT: &str = "restore.sh";
/// Names that are shown of each list. The file with the commands has all of them.
const MAX_NAMES: usize = 8;

#[derive(Args, Clone, Debug)]
pub struct ExportArgs {
    /// The namespace of Kubernetes
    #[arg(short, long, value_name = "NAME")]
    namespace: String,
    /// Read it as it was right before it was deleted
    #[arg(long, conflicts_with = "revision")]
    before_deletion: bool,
    /// Directory to create
    #[arg(short, long, value_name = "DIR")]
    out: PathBuf,
    /// Leave out objects that can't be decrypted or decoded
    #[arg(long)]
    skip_unreadable: bool,
    #[command(flatten)]
    source: SourceArgs,
}

pub fn run(args: &ExportArgs, context: &Context) -> CommandResult {
    let out: PathBuf = args.out.components().collect();
    let shown = escape(&out.display().to_string());
    if out.symlink_metadata().is_ok() {
        let help = "remove it, or name another directory with -o".to_owned();
        return Err(Failure::input(format!("`{shown}` already exists"), help));
    }
    args.source.read(context, |source, mut keyspace| {
        let failed = |error| failure(args, source, error);
        if args.before_deletion {
            keyspace.revision = keyspace.before_deletion(&args.namespace).map_err(failed)?;
        }
        let found =
            keyspace.namespace_content(&args.namespace, args.before_deletion).map_err(failed)?;
        save(args, &out, &found, keyspace.revision)
    })
}

/// Writes the manifests, and prints the commands that apply them.
fn save(
    args: &ExportArgs,
    out: &Path,
    found: &FoundNamespace,
    revision: i64,
) -> Result<(), Failure> {
    let shown = escape(&out.display().to_string());
    check_readable(&found.unreadable, args.skip_unreadable)?;
    let directory = quote(&out.display().to_string());
    let mut export = export(&found.content, &directory);
    export.warnings.extend(deletion_warnings(found, revision));
    if !found.deleted_earlier.is_empty() {
        let names = titles(&found.deleted_earlier);
        export.left_out.insert("they were deleted earlier", names);
    }
    write(out, &export).map_err(|error| {
        let help = "name a directory in a place that you can write to".to_owned();
        Failure::input(format!("cannot write `{shown}`: {error}"), help)
    })?;
    eprintln!("wrote {} manifests to {shown}, as of revision {revision}", export.created);
    for (why, names) in &export.left_out {
        eprintln!("left out, because {why}: {}", first_names(names));
    }
    for warning in &export.warnings {
        eprintln!("warning: {}", escape(warning));
    }
    eprintln!(
        "\nThe files contain the Secrets' values. No backup of etcd has the data of volumes.\n\
         Stop the operators of the namespace's custom resources. Then run these commands, or `sh {}/{SCRIPT}`:\n",
        escape(&directory)
    );
    print(&(export.commands.join("\n") + "\n"))
}

fn titles(objects: &[DeletedObject]) -> Vec<String> {
    objects.iter().map(|object| object.title.clone()).collect()
}

/// Only the operator knows which deletions were meant, so each warning names the other choice.
fn deletion_warnings(found: &FoundNamespace, revision: i64) -> Vec<String> {
    let first = found.deleted_first.first().map(|_| format!(
        "these objects were deleted before the namespace, and come back with it: {}. To leave them out, use `--revision {revision}` instead of --before-deletion",
        first_names(&titles(&found.deleted_first))
    ));
    let earlier = found.deleted_earlier.first().map(|first| format!(
        "the objects that were deleted earlier don't come back. `--revision {}` exports the namespace as it was before the first of them, {}, was deleted",
        first.revision, first.title
    ));
    let unknown = found.unknown_before.map(|oldest| format!(
        "the snapshot has no trace of objects that were deleted before revision {oldest}. If any are missing, use an earlier backup, without --before-deletion"
    ));
    [first, earlier, unknown].into_iter().flatten().collect()
}

fn first_names(names: &[String]) -> String {
    let shown = escape(&names[..names.len().min(MAX_NAMES)].join(", "));
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown,
        more => format!("{shown}, and {more} more"),
    }
}

fn failure(args: &ExportArgs, source: &Source, error: NamespaceError) -> Failure {
    let namespace = escape(&args.namespace);
    let message =
        format!("cannot export the namespace `{namespace}` from {}: {error}", source.name);
    let help = match error {
        NamespaceError::Read(error) => return error.into(),
        NamespaceError::Unreadable(error) => &decoding_help(&error),
        NamespaceError::NotDeleted { .. } => {
            "leave out --before-deletion to export it as it is there, or add `--from live`"
        }
        NamespaceError::Deleted { .. } | NamespaceError::Terminating { .. } => {
            "use --before-deletion"
        }
        NamespaceError::Compacted { .. } => "use an earlier backup, without --before-deletion",
        NamespaceError::Unknown { .. } => &format!(
            "{keys} lists the namespaces. If the name is right, use an earlier backup, without --before-deletion",
            keys = KEYS.with("top --by namespace")
        ),
    };
    Failure::input(escape(&message), help.to_owned())
}

fn check_readable(unreadable: &[Unreadable], is_skipped: bool) -> Result<(), Failure> {
    if let [(key, error), ..] = unreadable
        && !is_skipped
    {
        let count = unreadable.len();
        let first = name(key);
        return Err(Failure::input(
            escape(&format!("{count} of the objects can't be decoded, such as `{first}`: {error}")),
            format!("{}; or add --skip-unreadable to export the others", decoding_help(error)),
        ));
    }
    for (key, error) in unreadable {
        eprintln!("warning: `{}` is left out: {}", name(key), escape(&error.to_string()));
    }
    Ok(())
}

/// The directory gets its name when it's complete, so `kubectl` never sees half of a namespace.
fn write(out: &Path, export: &Export) -> io::Result<()> {
    let part = tempfile::Builder::new().suffix(".part").tempdir_in(dir_of(out))?;
    let root = part.path().join("export");
    let mut directories = DirBuilder::new();
    let left_out = export.left_out.iter().flat_map(|(why, names)| {
        let names = names.iter().map(|name| format!("#   {}\n", escape(name)));
        std::iter::once(format!("# Left out, because {why}:\n")).chain(names)
    });
    let script = format!(
        "# Run this in the directory where the export was made.\nset -e\n{}\n{}",
        export.commands.join("\n"),
        left_out.collect::<String>()
    );
    let files = export.files.iter().map(|(path, text)| (path.as_str(), text));
    for (path, text) in files.chain([(SCRIPT, &script)]) {
        let path = root.join(path);
        directories.recursive(true).mode(0o700).create(dir_of(&path))?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())?;
    }
    ignore_in_git(&root, &["*"])?;
    std::fs::rename(root, out)
}
