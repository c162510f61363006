//! The command that starts a shell on a host. It's constant, except for a nonce and sudo's
//! arguments.

use runbook_model::host::{Become, Connection};

/// Connection settings that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadConnection {
    /// ssh or the login shell would not read it as a plain word.
    #[error(
        "the {what} `{value}` cannot be used: it must be a plain word that does not begin with `-`"
    )]
    NotAWord { what: &'static str, value: String },
    /// The control host has no usable directory for control sockets.
    #[error("the directory for connections `{path}` cannot be used: {detail}")]
    StateDir { path: String, detail: String },
}

/// How a shell reads its standard input: a line with the program's length, then the program itself.
/// `read` and `head -c` take exactly that many bytes, while a shell that read a program directly
/// from its input would read ahead. Programs find their numeric user id in `$WHO`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShellMode {
    /// Runs one program after another, each without standard input, so that nothing but programs is
    /// ever run. A program that fails ends the shell. [`runbook_host::KeptFunctions`] puts each one
    /// into a subshell.
    Programs,
    /// Runs one program, which can read the rest of the input.
    ProgramWithInput,
}

impl ShellMode {
    /// Each variable has braces: `sudo -i` passes the text through a login shell, and escapes
    /// everything for it but `$`.
    const fn bootstrap(self) -> &'static str {
        match self {
            Self::Programs => {
                r#"WHO=$(id -u); while read -r n; do p=$(head -c "${n}") && eval "${p}" </dev/null || exit; done"#
            }
            Self::ProgramWithInput => {
                r#"WHO=$(id -u); read -r n && p=$(head -c "${n}") && eval "${p}""#
            }
        }
    }
}

/// The words of the command, including sudo if the connection needs it. With `prompt`, sudo writes
/// that prompt to standard error and reads a password, and the shell prints a line with the prompt
/// before it reads a program.
pub fn shell_command(
    connection: &Connection,
    mode: ShellMode,
    prompt: Option<&str>,
    with_terminal: bool,
) -> Vec<String> {
    let program = match prompt {
        Some(prompt) => format!("echo {prompt}; {}", mode.bootstrap()),
        None => mode.bootstrap().to_owned(),
    };
    let Some(sudo) = &connection.r#become else {
        return vec!["/bin/sh".to_owned(), "-c".to_owned(), program];
    };
    let mut words = ["/usr/bin/env", "LC_ALL=C"].map(str::to_owned).to_vec();
    let sudo = sudo_words(sudo, prompt);
    if !with_terminal {
        words.extend(sudo.into_iter().chain([program]));
        return words;
    }
    // sudo only needs a controlling terminal. The data stays in pipes, which change no byte.
    let quote = |word: String| {
        if is_plain(&word) { word } else { format!("\"{word}\"") }
    };
    let sudo = Vec::from_iter(sudo.into_iter().map(quote)).join(" ");
    words.extend([
        "SHELL=/bin/sh".to_owned(),
        format!("PROGRAM={program}"),
        format!(r#"SUDO=exec {sudo} "$PROGRAM" <&3 >&4 2>&5 3<&- 4>&- 5>&-"#),
        "/bin/sh".to_owned(),
        "-c".to_owned(),
        r#"exec script -qec "$SUDO" /dev/null 3<&0 4>&1 5>&2 </dev/null >/dev/null"#.to_owned(),
    ]);
    words
}

/// Everything before the shell's program. [`check`] has found each word to be safe in quotes.
fn sudo_words(sudo: &Become, prompt: Option<&str>) -> Vec<String> {
    let mut words = sudo.program.clone();
    if words.is_empty() {
        words.push("sudo".to_owned());
    }
    match prompt {
        Some(prompt) => words.extend(["-S", "-p", prompt].map(str::to_owned)),
        None => words.push("-n".to_owned()),
    }
    words.extend(["-u".to_owned(), sudo.user.clone()]);
    words.extend(sudo.flags.iter().filter_map(|flag| without_prompt_flags(flag)));
    words.extend(["--", "/bin/sh", "-c"].map(str::to_owned));
    words
}

/// Ansible's default is `-H -S -n`, so people repeat these. Whether sudo may ask is decided here.
fn without_prompt_flags(flag: &str) -> Option<String> {
    let is_switches = |letters: &&str| letters.chars().all(|c| "AEHPSikns".contains(c));
    match flag.strip_prefix('-').filter(is_switches) {
        Some(letters) => {
            Some(format!("-{}", letters.replace(['n', 'S'], ""))).filter(|rest| rest != "-")
        }
        None => (!matches!(flag, "--non-interactive" | "--stdin")).then(|| flag.to_owned()),
    }
}

/// Joins the words to a command line that sh, bash, csh, zsh and fish all read the same way:
/// everything except plain words is in single quotes.
pub fn command_line(words: &[String]) -> String {
    let quoted: Vec<String> =
        words.iter().map(|w| if is_plain(w) { w.clone() } else { format!("'{w}'") }).collect();
    format!("exec {}", quoted.join(" "))
}

/// Rejects settings that ssh or a shell could misread.
pub fn check(connection: &Connection) -> Result<(), BadConnection> {
    let plain = |what, value: &str, is_valid: fn(&str) -> bool| {
        if is_valid(value) && !value.starts_with('-') {
            return Ok(());
        }
        Err(BadConnection::NotAWord {
            what,
            value: runbook_host::text::escape_line(value.as_bytes()),
        })
    };
    plain("address", &connection.address, is_plain)?;
    if let Some(user) = &connection.user {
        plain("user", user, is_user)?;
    }
    if let Some(escalation) = &connection.r#become {
        plain("become user", &escalation.user, is_user)?;
        for flag in escalation.program.iter().chain(&escalation.flags) {
            if !is_plain(flag) {
                let value = runbook_host::text::escape_line(flag.as_bytes());
                return Err(BadConnection::NotAWord { what: "become flag", value });
            }
        }
    }
    Ok(())
}

/// Also the accounts of a domain: `CORP\ops`, `jürgen`, or `backup$`. In these places, no shell gives
/// `\` and `$` a meaning within quotes.
fn is_user(name: &str) -> bool {
    let mut parts = name.strip_suffix('$').unwrap_or(name).splitn(2, '\\');
    parts.all(|part| is_plain(&part.replace(char::is_alphanumeric, "a")))
}

/// Letters, digits, and punctuation that has no meaning in a shell or for ssh.
pub(super) fn is_plain(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:@%+=,".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection_to(address: &str) -> Connection {
        Connection { address: address.to_owned(), ..Connection::default() }
    }

    #[test]
    fn accepts_the_users_of_a_domain() {
        for name in [r"CORP\ops", r"CORP\backup$", "ops@corp.example", "jürgen"] {
            assert!(is_user(name), "{name}");
        }
        for name in [r"CORP\", r"a\\b", r"a\$", "$HOME", "a'b", "a\"b", "a b", "`id`"] {
            assert!(!is_user(name), "{name}");
        }
    }

    #[test]
    fn rejects_options_and_commands_as_names() {
        for address in ["-oProxyCommand=id", "x; rm -rf /", "$(id)", "a b", "", "a\nb", "'", "a\0"]
        {
            assert!(check(&connection_to(address)).is_err(), "{address:?}");
        }
        for address in ["10.0.0.1", "fe80::1%eth0", "e1.example", "user@bastion"] {
            assert_eq!(check(&connection_to(address)), Ok(()), "{address:?}");
        }
        let mut connection = connection_to("a");
        connection.r#become = Some(Become {
            user: "root".into(),
            flags: vec!["-HSn".into(), "-n".into()],
            program: Vec::new(),
        });
        assert_eq!(check(&connection), Ok(()));
        connection.r#become =
            Some(Become { user: "root;id".into(), flags: vec![], program: Vec::new() });
        assert!(check(&connection).is_err());
    }

    #[test]
    fn builds_a_command_line_for_any_login_shell() {
        let mut connection = connection_to("a");
        assert_eq!(
            command_line(&shell_command(&connection, ShellMode::ProgramWithInput, None, false)),
            r#"exec /bin/sh -c 'WHO=$(id -u); read -r n && p=$(head -c "${n}") && eval "${p}"'"#
        );
        connection.r#become = Some(Become {
            user: "root".into(),
            flags: vec!["-HSn".into(), "-n".into()],
            program: Vec::new(),
        });
        assert_eq!(
            command_line(&shell_command(&connection, ShellMode::Programs, Some("abc"), false)),
            "exec /usr/bin/env LC_ALL=C sudo -S -p abc -u root -H -- /bin/sh -c \
             'echo abc; WHO=$(id -u); while read -r n; do p=$(head -c \"${n}\") && eval \"${p}\" </dev/null || exit; done'"
        );
    }
}
