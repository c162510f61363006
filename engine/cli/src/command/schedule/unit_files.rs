//! The systemd units of a schedule.

use std::path::{Path, PathBuf};

use runbook_operations::context::Context;

/// The first line of each file.
const MARKER: &str = "# Written by `runbook schedule`\n";
const PREFIX: &str = "runbook-";

/// systemd's instance for the whole machine, or that of a user.
pub struct Manager {
    /// Where its unit files are.
    pub dir: PathBuf,
    pub is_user: bool,
}

impl Manager {
    pub fn new(context: &Context) -> Self {
        let is_user = !rustix::process::geteuid().is_root();
        let dir = match is_user {
            true => context.environment.config_dir.join("systemd/user"),
            false => "/etc/systemd/system".into(),
        };
        Self { dir, is_user }
    }

    pub fn service(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{PREFIX}{name}.service"))
    }

    pub fn timer(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{PREFIX}{name}.timer"))
    }

    /// The names of all schedules, sorted.
    pub fn schedules(&self) -> Vec<String> {
        let files = std::fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut names: Vec<String> = files
            .filter(|file| is_own(&file.path()))
            .filter_map(|file| file.file_name().into_string().ok())
            .filter_map(|name| {
                let name = name.strip_prefix(PREFIX)?.strip_suffix(".timer")?;
                Some(name.to_owned())
            })
            .collect();
        names.sort();
        names
    }
}

/// Whether `runbook schedule` wrote this file.
pub fn is_own(path: &Path) -> bool {
    std::fs::read_to_string(path).is_ok_and(|text| text.starts_with(MARKER))
}

/// `program` and `dir` are absolute; `variables` are `NAME=VALUE`. None if `dir` can't be written
/// in a unit: its setting has no quotes.
pub fn service(
    program: &Path,
    dir: &Path,
    arguments: &[String],
    variables: &[String],
    is_user: bool,
) -> Option<String> {
    let dir = dir
        .to_str()
        .filter(|dir| !dir.contains(char::is_control) && !dir.ends_with(['\\', ' ']))?;
    let env = (!variables.is_empty()).then(|| "env".to_owned());
    let program = program.display().to_string();
    let words = env.iter().chain(variables).chain([&program]).chain(arguments);
    let command: Vec<String> = words.map(|word| quote(word)).collect();
    // A backslash at the end of a line would join it with the next one.
    let description = arguments.join(" ").replace(char::is_control, " ");
    // Without a user, systemd sets no HOME, where ssh and others look for keys.
    let user = if is_user { "" } else { "User=root\n" };
    Some(format!(
        "{MARKER}[Unit]\nDescription=runbook {}\nWants=network-online.target\nAfter=network-online.target\n\n[Service]\nType=oneshot\n{user}WorkingDirectory={}\nExecStart={}\n",
        description.trim_end_matches(['\\', ' ']).replace('%', "%%"),
        dir.replace('%', "%%"),
        command.join(" "),
    ))
}

pub fn timer(on_calendar: &str) -> String {
    // Persistent: a time that was missed while the machine was off is made up for.
    format!(
        "{MARKER}[Timer]\nOnCalendar={}\nPersistent=true\n\n[Install]\nWantedBy=timers.target\n",
        on_calendar.replace('%', "%%")
    )
}

/// What [`service`] has written.
pub struct ScheduledCommand {
    /// The program and its arguments.
    pub words: Vec<String>,
    pub dir: PathBuf,
    /// The value of RUNBOOK_INVENTORY.
    pub inventory: Option<String>,
}

pub fn read_command(service: &Path) -> Option<ScheduledCommand> {
    let mut words = shlex::split(&setting(service, "ExecStart")?.replace("$$", "$"))?;
    let is_prefix =
        |word: &&String| *word == "env" || (word.contains('=') && !word.starts_with('/'));
    let variables: Vec<_> = words.drain(..words.iter().take_while(is_prefix).count()).collect();
    let inventory = variables.iter().find_map(|word| word.strip_prefix("RUNBOOK_INVENTORY="));
    Some(ScheduledCommand {
        words,
        dir: setting(service, "WorkingDirectory")?.into(),
        inventory: inventory.map(str::to_owned),
    })
}

pub fn read_calendar(timer: &Path) -> Option<String> {
    setting(timer, "OnCalendar")
}

fn setting(unit: &Path, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(unit).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.replace("%%", "%"))
}

/// A word of a command line in a unit file.
fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    let mut quoted = String::from("\"");
    for c in word.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '%' | '$' => quoted.extend([c, c]),
            c if c.is_ascii_control() => quoted += &format!("\\x{:02x}", u32::from(c)),
            c => quoted.push(c),
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use super::quote;

    #[test]
    fn quotes_words_for_systemd() {
        let cases = [
            ("*:0/30", "\"*:0/30\""),
            ("prod.inv", "prod.inv"),
            ("", "\"\""),
            ("a\nUser=b", r#""a\x0aUser=b""#),
            ("a b$HOME 5% \"x\" \\", r#""a b$$HOME 5%% \"x\" \\""#),
        ];
        for (word, quoted) in cases {
            assert_eq!(quote(word), quoted);
        }
    }
}
