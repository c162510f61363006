//! What users of Ansible expect of a command line.

use std::any::TypeId;
use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use runbook_operations::inputs::ansible::expand_home;

/// Makes each argument that is a path take `~`.
pub fn with_home_paths(command: clap::Command) -> clap::Command {
    let expand = |path: PathBuf| path.to_str().map(expand_home).map_or(path, PathBuf::from);
    let command =
        command.mut_args(|arg| match arg.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
            true => arg.value_parser(PathBufValueParser::new().map(expand)),
            false => arg,
        });
    command.mut_subcommands(with_home_paths)
}

/// What to use instead of an option of Ansible's that runbook doesn't have.
pub fn instead_of(option: &str) -> Option<&'static str> {
    Some(match option {
        "-t" | "--tags" | "--skip-tags" | "--list-tags" => {
            "runbooks have no tags: each task has a runbook of its own, which `runbook view` lists; `--step` asks before each step"
        }
        "--list-tasks" => "`-C` shows all steps, and changes nothing",
        "--start-at-task" => {
            "use `--start-at-step`, or `runbook resume last` after an interrupted run"
        }
        "--scp-extra-args" | "--sftp-extra-args" => {
            "files travel over the same ssh connection as commands; use `--ssh-extra-args`"
        }
        "--flush-cache" | "--force-handlers" | "-M" | "--module-path" => {
            "there is no cache of facts, and there are no handlers and no modules; leave the option out"
        }
        "--sudo" => "use `--become`",
        "--force" => {
            "`--yes` skips the questions, and a guard that may be overridden names its `--override`"
        }
        _ => return None,
    })
}
