//! `runbook fmt`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use runbook_dsl::checked::SourceText;
use runbook_dsl::diagnostic::attach_sources;
use runbook_dsl::format;
use runbook_operations::context::{Failure, exit};
use runbook_text::file::StagedFile;
use runbook_text::limited;

use super::CommandResult;
use crate::ui::output::{print, stderr_style};

#[derive(Args, Clone, Debug)]
pub struct FmtArgs {
    /// Runbook files; `-` reads standard input and writes to standard output
    #[arg(value_name = "FILES", required = true)]
    pub files: Vec<PathBuf>,
    /// Only check the formatting, and fail if a file isn't formatted
    #[arg(long)]
    pub check: bool,
}

pub fn run(args: &FmtArgs) -> CommandResult {
    let mut differing = 0;
    for file in &args.files {
        let text = read(file)?;
        let formatted = format(&text).map_err(|all| {
            let name = file.display().to_string();
            let text = text.clone();
            Failure::all(exit::BAD_INPUT, attach_sources(all, vec![SourceText { name, text }]))
        })?;
        if file == Path::new("-") {
            print(&formatted)?;
        } else if formatted != text {
            differing += 1;
            if args.check {
                eprintln!("{}: not formatted", stderr_style().bad(file.display()));
            } else {
                replace(file, &formatted)?;
                eprintln!("{}: formatted", file.display());
            }
        }
    }
    Ok(if args.check && differing > 0 { exit::BAD_INPUT } else { exit::OK })
}

fn read(file: &Path) -> Result<String, Failure> {
    if file == Path::new("-") {
        let text = limited::read_from(std::io::stdin(), limited::SMALL_FILE)
            .and_then(|bytes| Ok(limited::decode(&bytes)?));
        return text
            .map_err(|error| Failure::input(format!("cannot read standard input: {error}"), None));
    }
    limited::read_text(file, limited::SMALL_FILE)
        .map_err(|error| Failure::input(format!("cannot read `{}`: {error}", file.display()), None))
}

/// The file keeps its permissions.
fn replace(file: &Path, text: &str) -> Result<(), Failure> {
    let staged = std::fs::metadata(file)
        .and_then(|found| StagedFile::new(file, text.as_bytes(), found.permissions().mode()));
    staged.and_then(StagedFile::commit).map_err(|error| {
        Failure::input(format!("cannot write `{}`: {error}", file.display()), None)
    })
}
