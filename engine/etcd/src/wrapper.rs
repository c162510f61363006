//! Scripts that stand in for `etcd`, `etcdctl` or `etcdutl`.
//!
//! Such a script may do anything: kubespray's creates a container, and others start the real member
//! whatever their arguments are. So it is read instead of run, and only the binary that it calls is
//! asked for its version.

use std::collections::{BTreeMap, BTreeSet};

use crate::command_line::{WRAPPERS, assignment, program_name};
use crate::next_start::{UNKNOWN, code_of, next_command};

const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];
/// Words of the shell that come before a command.
const KEYWORDS: [&str; 10] = ["if", "then", "elif", "else", "while", "until", "do", "!", "{", "("];
/// Like [`WRAPPERS`], they start another program on the same host.
const LAUNCHERS: [&str; 6] = ["command", "prlimit", "runuser", "setpriv", "stdbuf", "sudo"];
/// Options of those programs whose value is the next word, and isn't a number.
const OPTIONS_WITH_NAME: [&str; 7] = ["-a", "-g", "-u", "--group", "--regid", "--reuid", "--user"];
/// These get the script's arguments without running them.
const READERS: [&str; 8] = ["[", "[[", "echo", "for", "logger", "printf", "set", "test"];

/// A script that was found in the place of one of etcd's binaries.
#[derive(Clone, Copy, Debug)]
pub struct Wrapper<'a> {
    /// `etcd`, `etcdctl` or `etcdutl`.
    pub tool: &'a str,
    pub path: &'a str,
    /// The path without symbolic links.
    pub real_path: &'a str,
    pub text: &'a str,
}

impl Wrapper<'_> {
    /// The program that does the tool's work: an absolute path, or a name to look up in `PATH`. None
    /// if the script hands the work to something else, or only chooses the program when it runs.
    pub fn called_program(&self) -> Option<String> {
        if !self.is_shell_script() {
            return None;
        }
        let code = self.code();
        let mut shell = Shell::new(self, &code);
        let mut programs = BTreeSet::new();
        let mut chars = code.chars().peekable();
        while chars.peek().is_some() {
            let words = next_command(&mut chars, &shell.variables);
            let Some((program, arguments)) = shell.read(&words) else {
                continue;
            };
            let name = program_name(program);
            let gets_arguments = arguments.iter().any(|word| is_all_arguments(word));
            if name == self.tool || (gets_arguments && self.may_be_tool(name)) {
                programs.insert(shell.locate(program)?);
            } else if gets_arguments && !READERS.contains(&name) {
                return None;
            }
        }

        let only = programs.pop_first()?;
        programs.is_empty().then_some(only)
    }

    /// A file without `#!` is run by `sh`.
    fn is_shell_script(&self) -> bool {
        let first = self.text.lines().next().unwrap_or_default();
        first.strip_prefix("#!").is_none_or(|command| {
            let mut names = command.split_whitespace().map(program_name);
            names.any(|name| SHELLS.contains(&name))
        })
    }

    /// The script, with variables for the usual ways in which it finds its own directory.
    fn code(&self) -> String {
        let mut code = code_of(self.text, "")
            .replace("${@}", "$@")
            .replace("${BASH_SOURCE[0]}", "$0")
            .replace("${0}", "$0")
            .replace("\"$0\")", "$0)");
        for (command, variable) in [
            ("$(readlink -f $0)", "${0 real}"),
            ("$(realpath $0)", "${0 real}"),
            ("$(dirname \"${0 real}\")", "${0 real%/*}"),
            ("$(dirname ${0 real})", "${0 real%/*}"),
            ("$(dirname $0)", "${0%/*}"),
        ] {
            code = code.replace(command, variable);
        }
        code
    }

    /// Whether a file with this name may be the tool, as `etcd.real` and `etcd-3.5` may be etcd.
    fn may_be_tool(&self, name: &str) -> bool {
        let is_client = name.contains("etcdctl") || name.contains("etcdutl");
        if self.tool == "etcd" { name.contains("etcd") && !is_client } else { is_client }
    }
}

/// What `next_command` makes of `"$@"` and `$*`.
fn is_all_arguments(word: &str) -> bool {
    word.strip_prefix(UNKNOWN).is_some_and(|rest| rest == "@" || rest == "*")
}

/// What is known about the shell that would run the script.
struct Shell {
    variables: BTreeMap<String, String>,
    assigned: BTreeSet<String>,
    directory: Option<String>,
    /// Whether `PATH` is still that of the caller.
    has_own_path: bool,
}

impl Shell {
    fn new(wrapper: &Wrapper<'_>, code: &str) -> Self {
        // The caller's environment may set any variable that the script mentions.
        let names = code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let unknown = names.map(|name| (name.to_owned(), UNKNOWN.to_string()));
        let mut variables: BTreeMap<_, _> = unknown.collect();
        for (name, path) in [("0", wrapper.path), ("0 real", wrapper.real_path)] {
            let (directory, _) = path.rsplit_once('/').unwrap_or_default();
            variables.insert(name.to_owned(), path.to_owned());
            variables.insert(format!("{name}%/*"), directory.to_owned());
        }
        Self { variables, assigned: BTreeSet::new(), directory: None, has_own_path: false }
    }

    /// Applies what a command does to the shell. Returns the program that it starts, and its arguments.
    fn read<'w>(&mut self, words: &'w [String]) -> Option<(&'w str, &'w [String])> {
        let mut words = without_keywords(words);
        let mut is_launched = false;
        while let Some((word, rest)) = words.split_first() {
            let name = program_name(word);
            words = rest;
            if let Some((name, value)) = assignment(word) {
                self.assign(name, value);
            } else if WRAPPERS.contains(&name) || LAUNCHERS.contains(&name) {
                is_launched = true;
            } else if is_launched && OPTIONS_WITH_NAME.contains(&word.as_str()) {
                words = rest.get(1..)?;
            } else if is_launched && word.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
                continue;
            } else {
                match word.as_str() {
                    "export" | "local" | "readonly" => continue,
                    "cd" => self.directory = rest.first().cloned(),
                    "." | "source" | "eval" => self.forget_variables(),
                    _ => {}
                }
                return Some((word, rest));
            }
        }
        None
    }

    /// A condition may decide between two assignments, so only a single one gives a value.
    fn assign(&mut self, name: &str, value: &str) {
        let is_first = self.assigned.insert(name.to_owned());
        let value = if is_first { value.to_owned() } else { UNKNOWN.to_string() };
        self.variables.insert(name.to_owned(), value);
        self.has_own_path |= name == "PATH";
    }

    fn forget_variables(&mut self) {
        for name in &self.assigned {
            self.variables.insert(name.clone(), UNKNOWN.to_string());
        }
        self.has_own_path = true;
    }

    fn locate(&self, program: &str) -> Option<String> {
        let path = if program.starts_with('/') {
            program.to_owned()
        } else if program.contains('/') {
            let directory = self.directory.as_ref().filter(|dir| dir.starts_with('/'))?;
            format!("{directory}/{}", program.trim_start_matches("./"))
        } else if self.has_own_path {
            return None;
        } else {
            program.to_owned()
        };
        // This also covers the parts that are unknown.
        (!path.contains(char::is_control)).then_some(path)
    }
}

/// The command after words such as `then`, and after the pattern of a `case`.
fn without_keywords(mut words: &[String]) -> &[String] {
    let is_pattern = |word: &String| word.ends_with(')') && assignment(word).is_none();
    while let Some((first, rest)) = words.split_first() {
        if first == "case" {
            let at = rest.iter().position(is_pattern);
            words = at.map_or(&[], |at| &rest[at..]);
        } else if KEYWORDS.contains(&first.as_str()) || is_pattern(first) {
            words = rest;
        } else {
            break;
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn called(tool: &str, lines: &str) -> Option<String> {
        let wrapper = Wrapper {
            tool,
            path: &format!("/usr/local/bin/{tool}"),
            real_path: &format!("/opt/store/{tool}"),
            text: &format!("#!/usr/bin/env bash\n# Don't edit.\n{lines}\n"),
        };
        wrapper.called_program()
    }

    #[test]
    fn finds_the_binary_that_a_script_calls() {
        for (lines, program) in [
            (r#"exec /opt/etcd "$@""#, "/opt/etcd"),
            ("ETCD_NAME=$(hostname) /opt/etcd --name a", "/opt/etcd"),
            (r#"exec "$0.real" "${@}""#, "/usr/local/bin/etcd.real"),
            (r#""$(dirname "$0")/etcd-3" $*"#, "/usr/local/bin/etcd-3"),
            (r#"exec "$(dirname "$(readlink -f "$0")")/bin/etcd" "$@""#, "/opt/store/bin/etcd"),
            ("export D=/opt\nexec $D/etcd \\\n  \"$@\"", "/opt/etcd"),
            (r#"cd /opt && exec ./etcd "$@""#, "/opt/etcd"),
            (r#"exec etcd-3.5 "$@""#, "etcd-3.5"),
            (r#"sudo -u etcd nice -n 5 /opt/etcd "$@""#, "/opt/etcd"),
            (
                ". /etc/etcd.env\n/opt/etcd-prepare\necho \"$@\" >>/log\nexec /opt/etcd \"$@\"",
                "/opt/etcd",
            ),
            (
                r#"case "$*" in *-x*) /opt/etcd -v "$@" ;; *) exec /opt/etcd "$@" ;; esac"#,
                "/opt/etcd",
            ),
        ] {
            assert_eq!(called("etcd", lines).as_deref(), Some(program), "{lines}");
        }
        let client = called("etcdutl", r#"ETCDCTL_API=3 /opt/etcdctl --debug "$@""#);
        assert_eq!(client.as_deref(), Some("/opt/etcdctl"));
    }

    #[test]
    fn guesses_nothing() {
        for lines in [
            r#"/usr/bin/docker run --name etcd image /usr/bin/etcd "$@""#,
            r#"exec sudo podman exec etcd /usr/bin/etcd "$@""#,
            r#"if [ -e /a ]; then exec /opt/etcd "$@"; else ssh a etcd "$@"; fi"#,
            r#"if [ -e /a ]; then exec /a/etcd "$@"; fi; exec /b/etcd "$@""#,
            r#"[ -e /a ] && D=/a || D=/b; exec $D/etcd "$@""#,
            r#"D=/a; . /etc/etcd.env; exec $D/etcd "$@""#,
            r#"exec $ROOT/usr/bin/etcd "$@""#,
            r#"exec $(ls /opt/*/etcd) "$@""#,
            r#"PATH=/opt exec etcd "$@""#,
            r#"exec ./etcd "$@""#,
            r#"exec /opt/etcdctl "$@""#,
            "/opt/etcd-cleanup",
            "echo 'etcd Version: 3.5.16'",
        ] {
            assert_eq!(called("etcd", lines), None, "{lines}");
        }
    }

    #[test]
    fn reads_only_the_language_of_the_shell() {
        let wrapper = Wrapper {
            tool: "etcd",
            path: "/bin/etcd",
            real_path: "/bin/etcd",
            text: "#!/usr/bin/python3\n'''\n'''\n/opt/etcd\n",
        };
        assert_eq!(wrapper.called_program(), None);
    }
}
