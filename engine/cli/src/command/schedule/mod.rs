//! `runbook schedule`.

mod calendar;
mod cron_job;
pub(super) mod cron_time;
mod inputs;
pub(super) mod results;
mod spread;
mod unit_files;

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser as _};
use runbook_dsl::catalogue::Type;
use runbook_inventory::{AnsibleConfig, has_url_password, inline_pairs, is_secret_name};
use runbook_operations::context::{Context, Failure, exit, this_machine};
use runbook_operations::inputs::inventories::{parameters_of, read_with};
use runbook_operations::inputs::request::InventoryRequest;
use runbook_operations::inputs::{runbooks, secret_variables};
use runbook_report::text::escape;
use runbook_text::file::replace;

use super::{Cli, CommandResult};
use crate::args::VariableArgs;
use crate::ui::output::print;
use unit_files::Manager;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook schedule --on-calendar hourly exec backup.etcdrb -i prod.inv
  runbook schedule --on-calendar hourly exec backup.etcdrb --fleet 'inventory/*'
  runbook schedule --on-calendar daily backups prune -i prod.inv
  runbook schedule --on-calendar 'Sun 03:00' rehearse restore.etcdrb -i prod.inv
  runbook schedule --cron '0 * * * *' --image IMAGE exec backup.etcdrb -i prod.inv
  runbook schedule --cron '30 3 * * *' --image IMAGE backups prune -i prod.inv
  runbook schedule                       # list them, with their last results
  runbook schedule --remove backup")]
pub struct ScheduleArgs {
    /// When to run the command, as in systemd timers; `man systemd.time` explains the format
    #[arg(long, value_name = "TIME", requires = "command")]
    pub on_calendar: Option<String>,
    /// Name of the schedule [default: from the command]
    #[arg(long, value_name = "NAME", requires = "command")]
    pub name: Option<String>,
    #[command(flatten)]
    pub cron_job: cron_job::CronJobArgs,
    /// Remove a schedule
    #[arg(long, value_name = "NAME", conflicts_with_all = ["command", "dry_run"])]
    pub remove: Option<String>,
    /// Show the unit files, without writing them
    #[arg(short = 'C', long, visible_alias = "check", requires = "command")]
    pub dry_run: bool,
    /// The command, without `runbook`, and its options
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

pub fn run(args: &ScheduleArgs, context: &Context) -> CommandResult {
    if args.cron_job.cron.is_some() {
        return parse(&args.command)?
            .map_or(Ok(exit::OK), |command| cron_job::run(args, &command, context));
    }
    this_machine::require_linux(
        "`runbook schedule`",
        "it writes systemd timers, so run it on a Linux machine that is always on",
    )?;
    let manager = Manager::new(context);
    match (&args.remove, &args.on_calendar) {
        (Some(name), _) => remove(name, &manager),
        (None, Some(time)) => add(args, time, &manager, context),
        (None, None) if args.command.is_empty() => list(&manager),
        (None, None) => Err(Failure::usage(
            "the schedule has no time",
            "add it before the command, such as `--on-calendar hourly`",
        )),
    }
}

/// None if it asks for its own help, which is then printed.
fn parse(command: &[String]) -> Result<Option<super::Command>, Failure> {
    let words = std::iter::once("runbook").chain(command.iter().map(String::as_str));
    let error = match Cli::try_parse_from(words) {
        Ok(cli) => return Ok(Some(cli.command)),
        Err(error) => error,
    };
    let text = error.to_string();
    if !error.use_stderr() {
        print(&text)?;
        return Ok(None);
    }
    let first = text.lines().next().unwrap_or_default();
    let why = first.trim_start_matches("error: ");
    let unknown = error.get(clap::error::ContextKind::InvalidArg);
    let help = match unknown.map(ToString::to_string) {
        Some(option) if is_own_option(&option) => format!("put `{option}` before the command"),
        _ => "write the command first and its options after it, as in `exec backup.etcdrb -i prod.inv`".to_owned(),
    };
    Err(Failure::usage(format!("the command can't be scheduled: {why}"), &help))
}

fn is_own_option(option: &str) -> bool {
    let schedule = ScheduleArgs::augment_args(clap::Command::new("schedule"));
    let mut names = schedule.get_arguments().filter_map(clap::Arg::get_long);
    names.any(|name| option.strip_prefix("--") == Some(name))
}

fn add(args: &ScheduleArgs, time: &str, manager: &Manager, context: &Context) -> CommandResult {
    let Some(parsed) = parse(&args.command)? else {
        return Ok(exit::OK);
    };
    check_secrets(&args.command, context)?;
    let name = args.name.clone().unwrap_or_else(|| name_of(&args.command));
    check_name(&name)?;
    check_calendar(time).map_err(|why| {
        Failure::usage(
            format!("`--on-calendar {}`: {why}", escape(time)),
            "write a time such as `hourly`, `*:0/30` or `Sun 03:00`",
        )
    })?;
    inputs::check(&parsed, context)?;
    let mut command = args.command.clone();
    if let super::Command::Exec(exec) = &parsed {
        command.extend(spread::option(exec, time, context)?);
    }
    let program = std::env::current_exe()?;
    let dir = std::env::current_dir()?;
    // Without them, the command could work on another cluster, or log in differently.
    let names = std::iter::once("RUNBOOK_INVENTORY").chain(AnsibleConfig::public_variables());
    let variables: Vec<_> =
        names.filter_map(|name| Some(format!("{name}={}", std::env::var(name).ok()?))).collect();
    let service = unit_files::service(&program, &dir, &command, &variables, manager.is_user)
        .ok_or_else(|| {
            Failure::usage(
                "a unit can't name this directory, because of a character in its path",
                "run this in another directory",
            )
        })?;
    let timer = unit_files::timer(time);
    let files = [(manager.service(&name), service), (manager.timer(&name), timer)];
    for (path, text) in &files {
        let lines = text.lines().map(|line| format!("{}\n", escape(line)));
        print(&format!("{}:\n{}\n", path.display(), lines.collect::<String>()))?;
    }
    if args.dry_run {
        return Ok(exit::OK);
    }
    let is_same = |(path, text): &(_, String)| {
        let known = std::fs::read_to_string(path);
        known.is_ok_and(|known| spread::without_option(&known) == spread::without_option(text))
    };
    // The time may change, but not what is run.
    if files[0].0.exists() && !is_same(&files[0]) {
        return Err(Failure::input(
            format!("there is another schedule `{name}`; nothing was changed"),
            format!(
                "choose another name with --name, or remove that one: `runbook schedule --remove {name}`"
            ),
        ));
    }
    install(&name, &files, manager)
}

/// Writes the units, and starts the timer.
fn install(name: &str, files: &[(PathBuf, String)], manager: &Manager) -> CommandResult {
    // Nothing is written if it can't be reached.
    manager.systemctl(&["show", "--property", "Version"])?;
    if manager.is_user {
        enable_lingering()?;
    }
    std::fs::create_dir_all(&manager.dir)
        .map_err(|error| failed("create", &manager.dir, &error))?;
    for (path, text) in files {
        replace(path, text.as_bytes(), 0o644).map_err(|error| failed("write", path, &error))?;
    }
    let unit = unit_name(&manager.timer(name));
    manager.systemctl(&["daemon-reload"])?;
    manager.systemctl(&["enable", "--quiet", &unit])?;
    // Also if it was already running, with another time.
    manager.systemctl(&["restart", &unit])?;
    print(&format!("scheduled `{name}`, next at {}\n", manager.next(&unit)?))?;
    Ok(exit::OK)
}

/// Without lingering, a user's timers stop when the user logs out.
fn enable_lingering() -> Result<(), Failure> {
    let user = rustix::process::geteuid().as_raw().to_string();
    let state = run_tool("loginctl", &["show-user", "--value", "--property=Linger", &user]);
    if state.is_ok_and(|state| state.trim() == "yes") {
        return Ok(());
    }
    run_tool("loginctl", &["--no-ask-password", "enable-linger", &user]).map_err(|why| {
        Failure::with_message(
            exit::REFUSED,
            format!("the timer would stop when you log out, and lingering can't be enabled: {why}"),
            format!("run `sudo loginctl enable-linger {user}`, and try again; nothing was changed"),
        )
    })?;
    eprintln!("enabled lingering, so that your timers also run while you are logged out");
    Ok(())
}

/// Refuses a secret on the command line: every user can read units.
fn check_secrets(command: &[String], context: &Context) -> Result<(), Failure> {
    let words = std::iter::once("runbook").chain(command.iter().map(String::as_str));
    let matches = Cli::command().try_get_matches_from(words).unwrap_or_default();
    let mut matches = &matches;
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let values = |name| matches.try_get_many::<String>(name).ok().flatten().into_iter().flatten();
    let given: Vec<_> = values("extra").flat_map(|text| inline_pairs(text)).collect();
    let runbook = values("runbook").next().filter(|_| !given.is_empty());
    let runbook = runbook.map(|name| runbooks::read(name, context)).transpose()?;
    if !given.is_empty()
        && let Ok(variables) = VariableArgs::from_arg_matches(matches)
    {
        // The inventory shows which variables are secret. The scheduled command reports its errors.
        let request =
            InventoryRequest::new(values("inventory").cloned().collect(), &variables.options());
        drop(read_with(&request, runbook.as_ref().map(parameters_of).as_ref(), context));
    }
    let is_secret = |name: &&String| {
        let mut all = runbook.iter().flat_map(|runbook| runbook.settable_parameters());
        let parameter = all.find(|p| p.name.value == **name);
        // `resume` only takes secrets.
        parameter.map_or_else(
            || {
                is_secret_name(name)
                    || secret_variables::is_masked(name, context)
                    || command[0] == "resume"
            },
            |p| *p.ty.item() == Type::Secret,
        )
    };
    match given.iter().find(|(name, value)| is_secret(&name) || has_url_password(value)) {
        Some((name, _)) => Err(Failure::usage(
            format!("`{name}` is a secret, and every user could read it in the unit"),
            "put it in a file that only you can read, and pass `-e @FILE`",
        )),
        None => Ok(()),
    }
}

/// `exec backup.etcdrb -i prod.inv` becomes `backup`, `rehearse restore.etcdrb` becomes
/// `rehearse-restore`.
fn name_of(command: &[String]) -> String {
    let words = command.iter().take_while(|word| !word.starts_with('-'));
    let words = words.filter(|word| *word != "exec").take(2);
    let words = words.filter_map(|word| Path::new(word).file_stem()?.to_str());
    words.collect::<Vec<_>>().join("-")
}

fn check_calendar(time: &str) -> Result<(), String> {
    if time.contains(char::is_control) {
        return Err("it has a control character".to_owned());
    }
    let analysis = run_tool("systemd-analyze", &["calendar", "--", time])?;
    match analysis.contains("Next elapse: never") {
        true => Err("this time never comes, so the command would never run".to_owned()),
        false => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), Failure> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    match !name.is_empty() && name.chars().all(is_allowed) {
        true => Ok(()),
        false => Err(Failure::usage(
            format!("`{}` can't be the name of a schedule", escape(name)),
            "choose one with --name, of letters, digits, `-` and `_`",
        )),
    }
}

fn remove(name: &str, manager: &Manager) -> CommandResult {
    check_name(name)?;
    let timer = manager.timer(name);
    let service = manager.service(name);
    if !unit_files::is_own(&timer) {
        return Err(Failure::input(
            format!("there is no schedule `{name}`"),
            "`runbook schedule` lists them".to_owned(),
        ));
    }
    // A running command continues.
    manager.systemctl(&["disable", "--quiet", "--now", &unit_name(&timer)])?;
    for path in [timer, service] {
        std::fs::remove_file(&path).map_err(|error| failed("remove", &path, &error))?;
    }
    manager.systemctl(&["daemon-reload"])?;
    print(&format!("removed `{name}`\n"))?;
    Ok(exit::OK)
}

fn list(manager: &Manager) -> CommandResult {
    let names = manager.schedules();
    if names.is_empty() {
        eprintln!("nothing is scheduled; `runbook schedule --help` has examples");
    }
    for name in names {
        let service = unit_name(&manager.service(&name));
        let what = escape(&manager.property(&service, "Description")?);
        let result = manager.last_result(&service)?;
        let next = match manager.next(&unit_name(&manager.timer(&name)))? {
            // While it runs.
            next if next.is_empty() => next,
            next => format!("  next at {next}\n"),
        };
        print(&format!("{name}: {what}\n  {result}\n{next}"))?;
    }
    Ok(exit::OK)
}

fn failed(doing: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::input(format!("cannot {doing} `{}`: {error}", path.display()), None)
}

fn unit_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

impl Manager {
    fn systemctl(&self, arguments: &[&str]) -> Result<String, Failure> {
        let user = self.is_user.then_some("--user");
        let arguments: Vec<&str> = user.into_iter().chain(arguments.iter().copied()).collect();
        run_tool("systemctl", &arguments).map_err(|why| {
            let command = arguments.join(" ");
            let help = "log in as this user, not with `su` or `sudo`, or run it as root";
            let help = self.is_user.then(|| help.to_owned());
            Failure::input(format!("`systemctl {command}` failed: {why}"), help)
        })
    }

    fn property(&self, unit: &str, name: &str) -> Result<String, Failure> {
        let value = self.systemctl(&["show", "--value", "--property", name, unit])?;
        Ok(value.trim().to_owned())
    }

    fn next(&self, timer: &str) -> Result<String, Failure> {
        self.property(timer, "NextElapseUSecRealtime")
    }

    fn last_result(&self, service: &str) -> Result<String, Failure> {
        if self.property(service, "ActiveState")? == "activating" {
            return Ok("running now".to_owned());
        }
        let ended = self.property(service, "ExecMainExitTimestamp")?;
        let code = self.property(service, "ExecMainStatus")?;
        Ok(match code.as_str() {
            _ if ended.is_empty() => "no result yet".to_owned(),
            "0" => format!("succeeded at {ended}"),
            code => {
                let user = if self.is_user { "--user " } else { "" };
                format!("FAILED at {ended} with {code}: `journalctl {user}-u {service}` shows why")
            }
        })
    }
}

/// Returns the program's output, or the last line of its errors.
fn run_tool(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|error| format!("{program} can't be started: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last = errors.trim().lines().last().unwrap_or("no reason given");
    Err(escape(last))
}

#[cfg(test)]
mod tests {
    use super::name_of;

    #[test]
    fn names_schedules_after_their_commands() {
        let cases = [
            ("exec backup.etcdrb -i prod.inv", "backup"),
            ("exec ./own/nightly.etcdrb", "nightly"),
            ("rehearse restore.etcdrb -i prod.inv", "rehearse-restore"),
            ("backups prune -i prod.inv", "backups-prune"),
            ("status -i prod.inv", "status"),
        ];
        for (command, name) in cases {
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            assert_eq!(name_of(&words), name);
        }
    }
}
