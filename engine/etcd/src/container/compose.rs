//! Units that run `compose up`, and the projects that they start.

use std::path::{Path, PathBuf};

/// With these options, Compose stops all containers as soon as one exits.
const ABORTS: [&str; 3] =
    ["--abort-on-container-exit", "--abort-on-container-failure", "--exit-code-from"];

/// A container's project, according to its labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComposeProject {
    pub name: String,
    pub dir: PathBuf,
}

/// A unit that runs `compose up`, directly or in a script.
#[derive(Clone, Debug, Default)]
pub struct ComposeUnit {
    /// Without `.service`.
    pub name: String,
    pub has_process: bool,
    /// Whether Compose stops all containers as soon as one exits.
    pub aborts: bool,
    /// Whether one of its commands is `down --volumes`.
    pub removes_volumes: bool,
    /// The projects that its commands name.
    projects: Vec<String>,
    /// The possible directories of the projects that its commands don't name.
    dirs: Vec<PathBuf>,
}

impl ComposeUnit {
    /// Reads the unit's name, its main process, its working directory and the working directory of
    /// that process, on a line each. Then follow its commands and their scripts. None if no command
    /// is `compose up`.
    pub fn read(text: &str) -> Option<Self> {
        let text = text.replace("\\\n", " ");
        let mut lines = text.lines();
        let mut unit = Self {
            name: lines.next()?.trim_end_matches(".service").to_owned(),
            has_process: lines.next()? != "0",
            ..Self::default()
        };
        // systemd marks an optional directory with `-` or `!`.
        let dirs = [lines.next()?.trim_start_matches(['-', '!']), lines.next()?];
        let dirs = dirs.into_iter().filter(|dir| !dir.is_empty());
        let mut place = Place { dirs: dirs.map(PathBuf::from).collect(), script_dirs: Vec::new() };
        let code = lines.filter(|line| !line.trim_start().starts_with('#'));
        for command in code.flat_map(|line| line.split([';', '&', '|'])) {
            let words = command.split_whitespace();
            let words: Vec<_> = words.map(|word| word.trim_matches(['"', '\''])).collect();
            place.follow(&words);
            unit.read_command(&words, &place);
        }
        (!unit.projects.is_empty() || !unit.dirs.is_empty()).then_some(unit)
    }

    fn read_command(&mut self, words: &[&str], place: &Place) {
        // Scripts often keep the program in a variable such as `$COMPOSE`.
        let is_compose = |word: &&str| word.to_ascii_lowercase().contains("compose");
        let is_verb = |word: &&str| matches!(*word, "up" | "down");
        let Some(at) = words.iter().position(is_verb) else {
            return;
        };
        let (options, arguments) = words.split_at(at);
        if !options.iter().any(is_compose) {
            return;
        }
        let has = |names: &[&str]| {
            let mut given = arguments.iter().filter_map(|word| word.split('=').next());
            given.any(|name| names.contains(&name))
        };
        if words[at] == "down" {
            self.removes_volumes |= has(&["-v", "--volumes"]);
            return;
        }
        self.aborts |= has(&ABORTS);
        let project = value_of(options, &["-p", "--project-name", "COMPOSE_PROJECT_NAME"]);
        if let Some(name) = project.filter(|name| is_literal(name)) {
            self.projects.push(name.to_owned());
            return;
        }
        let file = value_of(options, &["-f", "--file", "COMPOSE_FILE"]);
        let of_file = file.map(|file| match file.rsplit_once('/') {
            Some((dir, _)) => dir,
            None if is_literal(file) => "",
            None => file,
        });
        let dir = value_of(options, &["--project-directory"]).or(of_file);
        self.dirs.extend(place.resolve(dir.unwrap_or_default()));
    }

    pub fn starts(&self, project: &ComposeProject) -> bool {
        self.projects.contains(&project.name) || self.dirs.contains(&project.dir)
    }
}

/// Where a unit's commands may run.
struct Place {
    dirs: Vec<PathBuf>,
    /// A script that computes a path usually means its own directory.
    script_dirs: Vec<PathBuf>,
}

impl Place {
    fn follow(&mut self, words: &[&str]) {
        let after_cd = words.iter().skip_while(|word| **word != "cd").nth(1);
        if let Some(dir) = after_cd {
            let earlier = if dir.starts_with('/') {
                Vec::new()
            } else {
                // The unit's process may be there already.
                self.dirs.clone()
            };
            self.dirs = [earlier, self.resolve(dir)].concat();
        }
        let programs = words.iter().take(2).filter(|word| word.starts_with('/'));
        let dirs = programs.filter_map(|program| Path::new(program).parent());
        self.script_dirs.extend(dirs.map(Path::to_owned));
    }

    /// The directories that a path may mean.
    fn resolve(&self, path: &str) -> Vec<PathBuf> {
        if !is_literal(path) {
            [&self.dirs[..], &self.script_dirs].concat()
        } else if path.starts_with('/') {
            vec![path.into()]
        } else {
            self.dirs.iter().map(|dir| dir.join(path)).collect()
        }
    }
}

fn is_literal(word: &str) -> bool {
    !word.contains(['$', '`'])
}

/// The first value of an option with one of these names, as in `-f FILE` or `--file=FILE`.
fn value_of<'a>(words: &[&'a str], names: &[&str]) -> Option<&'a str> {
    let mut positions = words.iter().enumerate();
    positions.find_map(|(at, word)| match word.split_once('=') {
        Some((name, value)) => names.contains(&name).then_some(value),
        None => words.get(at + 1).copied().filter(|_| names.contains(word)),
    })
}
