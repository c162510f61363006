//! Sends each function of the shell libraries to an open shell only once.
//!
//! Most of a program is functions that the last one had, too. After a pause, TCP sends only about 14 KB
//! before it waits for an answer, so a long program takes several round trips.
//!
//! The shell keeps each function's text in a variable, and puts the program together again, byte for
//! byte. So no program depends on what an earlier one has defined. Only library text gets such a
//! variable, never users' data or secrets.

use std::collections::HashMap;

use crate::link::leading_function;
use crate::quote::escape;

/// The texts that one shell has, with the numbers of their variables.
#[derive(Debug, Default)]
pub struct KeptFunctions(HashMap<String, usize>);

impl KeptFunctions {
    /// Returns the commands that make the shell keep the program's new functions, and run the program in
    /// a subshell. If they are cut off, nothing runs, because the subshell isn't closed.
    pub fn commands_for(&mut self, program: &str) -> String {
        let mut assignments = String::new();
        let mut whole = String::new();
        let mut sent = 0;
        let mut at = 0;
        while let Some(line) = program[at..].split_inclusive('\n').next() {
            let Some(function) = leading_function(&program[at..]) else {
                at += line.len();
                continue;
            };
            let next = self.0.len();
            let number = *self.0.entry(function.to_owned()).or_insert(next);
            if number == next {
                assignments += &format!("_f{number}='{}'\n", escape(function));
            }
            if sent < at {
                whole += &format!("\"'{}'\"", escape(&program[sent..at]));
            }
            whole += &format!("$_f{number}");
            at += function.len();
            sent = at;
        }
        let rest = escape(&program[sent..]);
        format!("{assignments}(eval \"{whole}\"'{rest}')")
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use proptest::prelude::*;

    use super::*;
    use crate::link::link;
    use crate::quote::word;
    use crate::wrap_program;

    const LIBRARY: &str = "greet() {\nprintf '%s' \"it's $1\"\n}\n";

    fn output_of(commands: &str) -> String {
        let mut shell = Command::new("/bin/sh");
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.stderr(Stdio::null()).spawn().unwrap();
        let written = shell.stdin.take().unwrap().write_all(commands.as_bytes());
        written.unwrap();
        String::from_utf8(shell.wait_with_output().unwrap().stdout).unwrap()
    }

    /// It also has the function in a quoted program, as an order does.
    fn greeting(data: &str) -> String {
        let call = format!("greet {}", word(data).unwrap());
        let inner = word(&link(&[LIBRARY], &call)).unwrap();
        wrap_program(&[LIBRARY], &format!("{call}\nsh -c {inner}"))
    }

    #[test]
    fn a_function_travels_once_and_data_is_not_kept() {
        let mut kept = KeptFunctions::default();
        let first = kept.commands_for(&greeting("secret"));
        let second = kept.commands_for(&greeting("two"));
        assert!(first.contains("printf") && first.contains("greet() {"));
        let quoted = kept.commands_for(&format!("P={}", word(&format!("\n{LIBRARY}")).unwrap()));
        let again = kept.commands_for(&format!("P={}", word(&format!("\n{LIBRARY}")).unwrap()));
        assert!(quoted.contains("printf") && !again.contains("printf"));
        assert!(second.len() < first.len());

        let variables = output_of(&format!("{first} >/dev/null\nset"));
        assert!(variables.contains("greet") && !variables.contains("secret"));
    }

    #[test]
    fn nothing_runs_if_the_commands_are_cut_off() {
        let commands = KeptFunctions::default().commands_for(&greeting("me"));
        assert_eq!(output_of(&commands), "it's meit's me");
        for length in (0..commands.len()).rev().step_by(7) {
            assert_eq!(output_of(&commands[..length]), "", "{length}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_shell_runs_exactly_each_program(before in "[^\\x00]*", after in "['\"$`\\\\\n_f0]*") {
            // Data may look like a function of a library.
            let all = [format!("{before}\n{LIBRARY}{after}"), before, after];
            let mut kept = KeptFunctions::default();
            let commands = all.each_ref().map(|data| kept.commands_for(&greeting(data)));
            let expected = all.map(|data| format!("it's {data}it's {data}"));
            prop_assert_eq!(output_of(&commands.join("\n")), expected.concat());
        }
    }
}
