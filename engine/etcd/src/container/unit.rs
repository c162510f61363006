//! Units that start a container: directly as Quadlet's do, or through a script as kubespray's does.
//!
//! They are read from their files, because systemd shows nothing of a masked unit.

use std::collections::BTreeMap;

use super::{ContainerDefinition, References};
use crate::command_line::{assignment, program_name, script_position};
use crate::environment_file::variables;
use crate::next_start::{UNKNOWN, code_of, next_command};

/// A unit may call `sh -c`, which calls a script.
const DEEPEST_SCRIPT: usize = 2;

pub enum UnitContainer {
    /// `run`: each start creates the container anew.
    Created(Box<ContainerDefinition>),
    /// `start`, with the container's name.
    Started(String),
}

impl UnitContainer {
    /// `text` is the unit followed by its drop-ins. None if it starts no container.
    pub fn read(
        unit: &str,
        text: &str,
        hostname: &str,
        references: &mut References,
    ) -> Option<Self> {
        let text = with_specifiers(&code_of(text, " "), unit, hostname);
        let values = |key: &'static str| {
            let settings = text.lines().filter_map(|line| line.split_once('='));
            let all = Vec::from_iter(
                settings.filter(|(name, _)| name.trim() == key).map(|(_, value)| value.trim()),
            );
            // An empty value clears the earlier ones.
            all.rsplit(|value| value.is_empty()).next().unwrap_or_default().to_vec()
        };
        let mut reader = ScriptReader { environment: BTreeMap::new(), references };
        for line in values("Environment") {
            reader.assign(&shlex::split(line).unwrap_or_default());
        }
        for path in values("EnvironmentFile") {
            reader.load(path.trim_start_matches('-'));
        }
        let command = values("ExecStart").pop()?.trim_start_matches(['-', '+', '!']);
        // Quadlet writes a space within quotes as an escape.
        reader.find(&command.replace("\\x20", " ").replace("$$", "$"), 0)
    }
}

fn with_specifiers(text: &str, unit: &str, hostname: &str) -> String {
    let fill = |part: &str| {
        part.replace("%n", &format!("{unit}.service"))
            .replace("%N", unit)
            .replace("%p", unit)
            .replace("%H", hostname)
            .replace("%S", "/var/lib")
            .replace("%E", "/etc")
            .replace("%t", "/run")
            .replace('%', &UNKNOWN.to_string())
    };
    Vec::from_iter(text.split("%%").map(fill)).join("%")
}

struct ScriptReader<'a> {
    environment: BTreeMap<String, String>,
    references: &'a mut References,
}

impl ScriptReader<'_> {
    fn assign(&mut self, words: &[String]) {
        let pairs = words.iter().map_while(|word| assignment(word));
        self.environment.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    fn load(&mut self, path: &str) {
        let text = self.references.file(path).unwrap_or_default().replace("export ", "");
        self.environment.extend(variables(&text).map(|found| (found.name.to_owned(), found.value)));
    }

    /// The last container that a script starts. Earlier ones only prepare it.
    fn find(&mut self, script: &str, depth: usize) -> Option<UnitContainer> {
        let mut chars = script.chars().peekable();
        let mut found = None;
        while chars.peek().is_some() && depth <= DEEPEST_SCRIPT {
            let words = next_command(&mut chars, &self.environment);
            found = self.run(&words, depth).or(found);
        }
        found
    }

    fn run(&mut self, words: &[String], depth: usize) -> Option<UnitContainer> {
        let (program, arguments) = words.split_first()?;
        if assignment(program).is_some() {
            self.assign(&words[..1]);
            return self.run(arguments, depth);
        }
        if let Some(script) = script_position(words).and_then(|at| words.get(at)) {
            return self.find(script, depth + 1);
        }
        match program_name(program) {
            "exec" | "export" | "env" | "sh" | "bash" => self.run(arguments, depth),
            "." | "source" => {
                self.load(arguments.first()?);
                None
            }
            engine @ ("docker" | "podman") => {
                let at = arguments
                    .iter()
                    .position(|word| !word.starts_with('-') && word != "container")?;
                match arguments[at].as_str() {
                    "run" => ContainerDefinition::of_run(
                        engine,
                        &arguments[at + 1..],
                        &self.environment,
                        self.references,
                    )
                    .map(|definition| UnitContainer::Created(Box::new(definition))),
                    "start" => arguments.last().cloned().map(UnitContainer::Started),
                    _ => None,
                }
            }
            _ if program.starts_with('/') && depth < DEEPEST_SCRIPT => {
                let script = code_of(&self.references.file(program).ok()?, "");
                let passed = shlex::try_join(arguments.iter().map(String::as_str)).ok()?;
                self.find(&script.replace("\"$@\"", &passed).replace("$@", &passed), depth + 1)
            }
            _ => None,
        }
    }
}
