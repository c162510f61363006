//! The scripts on this machine that steps and conditions `on here` run. A reviewer reads them with
//! the plan, so a saved plan records their digests.

use std::collections::BTreeSet;
use std::path::Path;

use runbook_model::action::Action;
use runbook_model::plan::Plan;
use runbook_model::saved_plan::{LOCAL_SCRIPT, Properties, Resources};
use runbook_text::shell::invocations;

use crate::request::Files;

/// Programs whose first argument is a script. A version may follow the name.
const INTERPRETERS: [&str; 12] = [
    ".",
    "source",
    "sh",
    "bash",
    "dash",
    "ksh",
    "zsh",
    "python",
    "perl",
    "ruby",
    "node",
    "ansible-playbook",
];
const EXTENSIONS: [&str; 7] = ["sh", "bash", "py", "pl", "rb", "js", "awk"];

/// Each script by its path as the program names it, so that another checkout has the same ones.
pub fn local_scripts(plan: &Plan, files: &dyn Files) -> Resources {
    let work = plan.all_steps().flat_map(|step| &step.work);
    let planned = work.filter(|work| work.host.is_here()).flat_map(|work| &work.actions);
    let mut paths = BTreeSet::new();
    for action in planned.flat_map(|planned| planned.undo.iter().chain([&planned.action])) {
        if let Action::Shell { script, check, env, .. } = action {
            for program in check.iter().chain([script]) {
                paths.extend(scripts_of(program, env, |path| files.text(path)));
            }
        }
    }
    for program in plan.guards().flat_map(|planned| planned.guard.local_programs()) {
        paths.extend(scripts_of(&program.script, &program.env, |path| files.text(path)));
    }
    paths.iter().map(|path| resource(path, files)).collect()
}

/// The scripts that a saved plan has recorded, as they are now. Earlier releases recorded none.
pub fn recorded_scripts(recorded: &Resources, files: &dyn Files) -> Resources {
    let paths = recorded.keys().filter_map(|name| name.strip_prefix(LOCAL_SCRIPT));
    paths.map(|path| resource(path, files)).collect()
}

fn resource(path: &str, files: &dyn Files) -> (String, Properties) {
    let digest = files.digest(path).map_or_else(|why| why, |found| found.sha256);
    (format!("{LOCAL_SCRIPT}{path}"), Properties::from([("sha256".to_owned(), digest)]))
}

/// The text files that a program runs, or that it names and that look like scripts. Other files don't
/// count: binaries differ between machines, and logs change all the time.
fn scripts_of(
    program: &str,
    env: &[(String, String)],
    read: impl Fn(&str) -> Option<String>,
) -> BTreeSet<String> {
    let commands = invocations(program, env);
    let first_argument = |is_wanted: fn(&str) -> bool| {
        let wanted = commands.iter().filter(|words| is_wanted(&words[0]));
        let first =
            wanted.filter_map(|words| words[1..].iter().find(|word| !word.starts_with('-')));
        first.map(String::as_str).collect::<Vec<_>>()
    };
    let interpreted = first_argument(|name| {
        let without_version = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
        INTERPRETERS.contains(&name) || INTERPRETERS.contains(&without_version)
    });
    let directories = first_argument(|name| name == "cd");
    // Commands lack the directory of their program and their redirections, so all words count.
    let text = with_values(program, env);
    let words = text.split(|c: char| c.is_whitespace() || ";&|<>()`=".contains(c));
    let arguments = commands.iter().flat_map(|words| &words[1..]);
    let values = env.iter().map(|(_, value)| value);
    let mut found = BTreeSet::new();
    for word in words.chain(arguments.chain(values).map(String::as_str)) {
        let is_command = word
            .rsplit_once('/')
            .is_some_and(|(_, name)| commands.iter().any(|words| words[0] == name));
        let extension = word.rsplit_once('.').map_or("", |(_, extension)| extension);
        let is_run = is_command || interpreted.contains(&word) || EXTENSIONS.contains(&extension);
        let is_script = |text: String| !text.contains('\0') && (is_run || text.starts_with("#!"));
        let paths = directories.iter().chain([&""]).map(|dir| Path::new(dir).join(word));
        let paths = paths.map(|path| path.display().to_string());
        found.extend(paths.filter(|path| read(path).is_some_and(is_script)));
    }
    found
}

/// The program's text with its variables filled in, and without quotation marks.
fn with_values(program: &str, env: &[(String, String)]) -> String {
    let fill = |text: String, (name, value): &(String, String)| {
        text.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value)
    };
    env.iter().fold(program.replace(['"', '\''], ""), fill)
}

#[cfg(test)]
mod tests {
    use super::scripts_of;

    #[test]
    fn finds_scripts_but_no_binaries_or_data() {
        let read = |path: &str| match path {
            "./drain" | "bin/drain" | "my dir/a.sh" | "job" | "a.py" | "./log" => {
                Some("true".to_owned())
            }
            "notify" => Some("#!/bin/sh".to_owned()),
            "/usr/bin/curl" => Some("ELF\0".to_owned()),
            _ => None,
        };
        let env = [("RUNBOOK_1".to_owned(), "bin".to_owned())];
        for (program, expected) in [
            ("sudo ./drain a >> ./log", "./drain"),
            ("\"${RUNBOOK_1}\"/drain", "bin/drain"),
            ("cd bin && sh -e drain", "bin/drain"),
            ("python3.11 job; . 'my dir/a.sh'", "job,my dir/a.sh"),
            ("ssh store python3 <a.py | xargs notify", "a.py,notify"),
            ("/usr/bin/curl -o ./log; cat job", ""),
        ] {
            let found: Vec<_> = scripts_of(program, &env, read).into_iter().collect();
            assert_eq!(found.join(","), expected, "{program}");
        }
    }
}
