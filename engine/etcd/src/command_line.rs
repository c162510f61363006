//! etcd's command line.

/// A flag on a command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CommandFlag<'a> {
    /// Without dashes.
    pub(crate) name: &'a str,
    /// `true` if there is none.
    pub(crate) value: &'a str,
    /// The index of the word that has the name.
    pub(crate) word: usize,
    pub(crate) value_in: ValueIn,
}

/// The word that has a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueIn {
    /// `--name=x`
    SameWord,
    /// `--name x`
    NextWord,
    /// `--client-cert-auth`
    Nowhere,
}

/// Reads `--name=x`, `--name x` and `-name x`. Other words are ignored.
pub(crate) fn flags<'a>(words: &[&'a str]) -> Vec<CommandFlag<'a>> {
    let mut found = Vec::new();
    let mut index = 0;
    while let Some(text) = words.get(index) {
        let word = index;
        index += 1;
        let flag = text.strip_prefix("--").or_else(|| text.strip_prefix('-'));
        let Some(flag) = flag.filter(|flag| !flag.is_empty()) else {
            continue;
        };
        let next = words.get(index).filter(|next| !next.starts_with('-'));
        let (name, value, value_in) = match (flag.split_once('='), next) {
            (Some((name, value)), _) => (name, value, ValueIn::SameWord),
            (None, Some(value)) => (flag, *value, ValueIn::NextWord),
            (None, None) => (flag, "true", ValueIn::Nowhere),
        };
        index += usize::from(value_in == ValueIn::NextWord);
        found.push(CommandFlag { name, value, word, value_in });
    }
    found
}

/// Whether a command line's first word starts etcd itself, and not a shell or a container.
pub(crate) fn starts_etcd(program: &str) -> bool {
    program.rsplit('/').next() == Some("etcd")
}

/// Programs that start another one with its arguments as they are.
pub(crate) const WRAPPERS: [&str; 8] =
    ["exec", "env", "nice", "ionice", "chrt", "taskset", "numactl", "nohup"];

pub(crate) fn program_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

/// The name and the value of a word such as `GOMAXPROCS=4`.
pub(crate) fn assignment(word: &str) -> Option<(&str, &str)> {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    word.split_once('=').filter(|(name, _)| is_name(name))
}

/// The word of a command that is the program `etcd`, perhaps behind assignments and wrappers.
pub(crate) fn etcd_position(words: &[impl AsRef<str>]) -> Option<usize> {
    let first = words.iter().position(|w| assignment(w.as_ref()).is_none())?;
    let is_wrapped = WRAPPERS.contains(&program_name(words[first].as_ref()));
    let last = if is_wrapped { words.len() - 1 } else { first };
    (first..=last)
        .find(|at| starts_etcd(words[*at].as_ref()) && assignment(words[*at].as_ref()).is_none())
}

/// The word of a command that is the script of a shell, as in `/bin/sh -ec SCRIPT`.
pub(crate) fn script_position(words: &[impl AsRef<str>]) -> Option<usize> {
    let program = program_name(words.first()?.as_ref());
    let options = words.iter().skip(1).map(AsRef::as_ref);
    let mut options = options.take_while(|word| word.starts_with('-'));
    let at = options.position(|word| !word.starts_with("--") && word.contains('c'))?;
    matches!(program, "sh" | "bash" | "dash").then_some(at + 2)
}
