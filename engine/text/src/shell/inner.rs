//! Text that another shell reads again: after `sh -c`, `eval`, `trap`, `ssh` or `su -c`, and on a
//! shell's standard input.
//!
//! A value arrives exactly at such a command, but there it is part of a program. Only values that
//! the inner shell reads as plain text are allowed.

use super::place::{Allowed, InnerShell, Place, Quoting, Refusal};
use super::scanner::{Command, Item, Scanned, Scanner, Word, values};

pub(super) const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];

/// Commands that pass the argument of `-c` to a shell.
const WITH_OPTION: [&str; 5] = ["flock", "runuser", "script", "sg", "su"];

/// Commands that run the command in their arguments.
pub(super) const WRAPPERS: [&str; 16] = [
    "chroot", "command", "doas", "env", "exec", "ionice", "nice", "nohup", "nsenter", "setsid",
    "sshpass", "stdbuf", "sudo", "time", "timeout", "xargs",
];

/// The options of ssh that take an argument.
const SSH_OPTIONS: &str = "BbcDEeFIiJLlmOoPpQRSWw";

/// Operators of bash's `[[ ... ]]` that evaluate their operands as arithmetic.
const COMPARISONS: [&str; 6] = ["-eq", "-ne", "-lt", "-le", "-gt", "-ge"];

const PLAIN_WORD: Allowed = Allowed::Word { may_be_empty: true };

/// Where an inner shell gets its program.
pub(super) enum Source<'a> {
    /// These words, joined with spaces.
    Words(&'a [Word]),
    /// What follows the `=` in this word.
    Option(&'a Word),
    Input,
}

impl Scanner<'_> {
    /// Limits the values in inner programs, and places those in quoted here-documents.
    pub(super) fn find_inner_programs(&mut self) -> Scanned {
        let commands = std::mem::take(&mut self.commands);
        let documents = std::mem::take(&mut self.documents);
        for command in &commands {
            let words = without_assignments(&command.words);
            self.limit_arithmetic(words);
            for (shell, source) in inner_shells(words) {
                match source {
                    Source::Words(words) => self.limit_inner(&joined(words), &shell),
                    Source::Option(word) => {
                        let mut parts = word.items.splitn(2, |item| *item == Item::Char('='));
                        self.limit_inner(parts.nth(1).unwrap_or_default(), &shell);
                    }
                    Source::Input => {
                        let writer = command.piped_from.map(|index| &commands[index]);
                        let copied = writer.filter(|writer| is_one_of(&writer.words, &["cat"]));
                        match command.input.or(copied.and_then(|cat| cat.input)) {
                            Some(index) if !documents[index].delimiter.is_quoted => {
                                self.limit_inner(&documents[index].body.items, &shell);
                            }
                            // A shell that is started directly expands the variables itself.
                            Some(index) if is_one_of(words, &SHELLS) => {
                                self.include(&documents[index].body.items)?;
                            }
                            Some(_) => {}
                            None => self.limit_printed(writer, &shell),
                        }
                    }
                }
            }
        }
        for value in documents.iter().flat_map(|d| values(&d.body.items)) {
            let place = self.places.entry(value);
            place.or_insert(Err(Refusal::QuotedDocument));
        }
        Ok(())
    }

    fn limit_arithmetic(&mut self, words: &[Word]) {
        if is_one_of(words, &["let"]) {
            self.limit(&joined(words), Allowed::Integer);
        }
        let comparisons = words.windows(3).filter(|_| is_one_of(words, &["[["]));
        for three in comparisons.filter(|three| is_one_of(&three[1..], &COMPARISONS)) {
            self.limit(&joined(three), Allowed::Integer);
        }
    }

    /// Limits the values in a program that `echo` or `printf` writes to a shell. These may change
    /// quotes and backslashes, so only plain words are allowed.
    fn limit_printed(&mut self, writer: Option<&Command>, shell: &InnerShell) {
        let words = writer.map_or(&[][..], |writer| &writer.words);
        if is_one_of(words, &["echo", "printf"]) {
            let program = joined(&words[1..]);
            self.limit_inner(&program, shell);
            if program.len() > 1 {
                self.limit(&program, PLAIN_WORD);
            }
        }
    }

    fn limit_inner(&mut self, program: &[Item], shell: &InnerShell) {
        if values(program).next().is_none() {
            return;
        }
        let places = Scanner::new(program, self.depth).program();
        let places = places.unwrap_or_default();
        // The scanner's places are made for variables, but here the value's own text is read.
        let has = |text: &[char]| {
            let text: Vec<Item> = text.iter().copied().map(Item::Char).collect();
            program.windows(text.len()).any(|found| found == text)
        };
        let is_simple = !has(&['`']) && !has(&['<', '<']) && !has(&['$', '{']);
        for (at, item) in program.iter().enumerate() {
            let Item::Value(value) = item else { continue };
            let place = places.get(value).and_then(|place| place.as_ref().ok());
            let allowed = match place {
                // The value is the whole program, so it is meant to run.
                _ if program.len() == 1 => Allowed::Any,
                Some(place) => allowed_in(place, is_simple, is_whole_word(program, at)),
                None => PLAIN_WORD,
            };
            if let Some(Ok(place)) = self.places.get_mut(value) {
                place.allowed = place.allowed.and(allowed);
                place.inner = Some(shell.clone());
            }
        }
    }
}

/// The values whose text an inner shell reads exactly at this place of its program.
fn allowed_in(place: &Place, is_simple: bool, is_whole_word: bool) -> Allowed {
    let allowed = match place.quoting {
        Quoting::Single if is_simple => Allowed::Without("'"),
        Quoting::Double if is_simple => Allowed::Without("\"$`\\"),
        quoting => Allowed::Word { may_be_empty: quoting != Quoting::Bare || !is_whole_word },
    };
    allowed.and(place.allowed)
}

fn is_whole_word(program: &[Item], at: usize) -> bool {
    let ends_word = |item: Option<&Item>| match item {
        Some(Item::Char(c)) => " \t\n;&|<>()`".contains(*c),
        Some(Item::Value(_)) | None => true,
    };
    ends_word(program[..at].last()) && ends_word(program.get(at + 1))
}

pub(super) fn joined(words: &[Word]) -> Vec<Item> {
    let words: Vec<&[Item]> = words.iter().map(|word| &word.items[..]).collect();
    words.join(&Item::Char(' '))
}

/// The name of the first word's program, without its directory.
pub(super) fn program_name(words: &[Word]) -> String {
    let path = words.first().map(Word::text).unwrap_or_default();
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

pub(super) fn is_one_of(words: &[Word], names: &[&str]) -> bool {
    names.contains(&program_name(words).as_str())
}

pub(super) fn without_assignments(words: &[Word]) -> &[Word] {
    let assignments = words.iter().take_while(|word| word.text().contains('='));
    &words[assignments.count()..]
}

/// The shells that a command starts, and where each gets its program.
fn inner_shells(words: &[Word]) -> Vec<(InnerShell, Source<'_>)> {
    let mut found = Vec::new();
    if is_one_of(words, &["echo", "printf"]) {
        return found;
    }
    let is_wrapped = is_one_of(words, &WRAPPERS);
    for at in 0..words.len() {
        let name = program_name(&words[at..]);
        let arguments = &words[at + 1..];
        let is_command = at == 0 || is_wrapped;
        let other = InnerShell::Other(name.clone());
        match name.as_str() {
            // `sh -c` is a shell after any command, as in `find -exec` or `docker exec`.
            shell if SHELLS.contains(&shell) => match shell_source(arguments) {
                Some(Source::Input) if is_command => found.push((other, Source::Input)),
                Some(Source::Input) | None => {}
                Some(source) => found.push((InnerShell::Child(name), source)),
            },
            _ if !is_command => {}
            "eval" => return vec![(InnerShell::Builtin(name), Source::Words(arguments))],
            "trap" => {
                let action = without_options(arguments, "").get(..1).unwrap_or_default();
                return vec![(InnerShell::Builtin(name), Source::Words(action))];
            }
            "watch" => return vec![(other, Source::Words(without_options(arguments, "n")))],
            "ssh" => {
                let after_host = without_options(arguments, SSH_OPTIONS).get(1..);
                let remote = without_options(after_host.unwrap_or_default(), SSH_OPTIONS);
                found.push((other.clone(), Source::Words(remote)));
                if reads_program(remote) {
                    found.push((other, Source::Input));
                }
                break;
            }
            name if WITH_OPTION.contains(&name) => match command_option(arguments) {
                Some(source) => return vec![(other, source)],
                None if name == "su" => return vec![(other, Source::Input)],
                None => {}
            },
            _ => {}
        }
    }
    found
}

/// Whether ssh's remote command is a shell that reads its standard input.
fn reads_program(remote: &[Word]) -> bool {
    let text: Vec<String> = remote.iter().map(Word::text).collect();
    let text = text.join(" ");
    let mut words = text.split_whitespace();
    let program = words.find(|word| !word.starts_with('-') && !WRAPPERS.contains(word));
    let is_shell = |path: &str| SHELLS.contains(&path.rsplit('/').next().unwrap_or(path));
    program.is_none_or(is_shell) && !words.any(|word| word == "-c")
}

/// Where a shell with these arguments gets its program; none if it runs a file.
pub(super) fn shell_source(arguments: &[Word]) -> Option<Source<'_>> {
    let operands = without_options(arguments, "oO");
    let options = &arguments[..arguments.len() - operands.len()];
    if options.iter().any(|option| has_letter(option, 'c')) {
        return operands.get(..1).map(Source::Words);
    }
    let reads_input = operands.is_empty() || options.iter().any(|option| has_letter(option, 's'));
    reads_input.then_some(Source::Input)
}

/// The argument of `-c` or `--command`.
fn command_option(arguments: &[Word]) -> Option<Source<'_>> {
    arguments.iter().enumerate().find_map(|(at, word)| {
        let text = word.text();
        if text.starts_with("--command=") {
            return Some(Source::Option(word));
        }
        let is_option = text == "--command" || (has_letter(word, 'c') && text.ends_with('c'));
        let program = arguments.get(at + 1..at + 2).filter(|_| is_option);
        program.map(Source::Words)
    })
}

/// Whether a word is a group of short options with this one.
fn has_letter(word: &Word, letter: char) -> bool {
    let text = word.text();
    text.starts_with('-') && !text.starts_with("--") && text.contains(letter)
}

/// The words after the leading options. The options in `with_argument` take one.
pub(super) fn without_options<'a>(mut words: &'a [Word], with_argument: &str) -> &'a [Word] {
    while let Some(option) = words.first().map(Word::text) {
        let Some(letters) = option.strip_prefix(['-', '+']) else {
            break;
        };
        let first = letters.find(|c| with_argument.contains(c));
        let takes_next =
            !letters.starts_with('-') && first.is_some_and(|at| at + 1 == letters.len());
        words = words.get(1 + usize::from(takes_next)..).unwrap_or_default();
        if option == "--" {
            break;
        }
    }
    words
}
