//! Flags in `ExecStart=` and `ETCD_` variables in `Environment=` of a systemd unit or a drop-in.

use std::ops::Range;

use super::written::{Addition, Kind, Problem, Quotes, Slot, Style, Written, whole_lines};
use crate::command_line::{ValueIn, etcd_position, flags, script_position, starts_etcd};
use crate::settings::flag_of;

/// How a word is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct WordStyle {
    quotes: Quotes,
    /// Whether the word has more text in front, such as `--name=`.
    is_part: bool,
    /// Whether systemd replaces `$NAME` here.
    has_variables: bool,
}

impl WordStyle {
    pub(super) fn write(self, text: &str) -> String {
        let quote = match self.quotes {
            Quotes::Single => '\'',
            Quotes::None | Quotes::Double => '"',
        };
        let mut out = String::new();
        for c in text.chars() {
            match c {
                '%' => out.push('%'),
                '$' if self.has_variables => out.push('$'),
                c if c == '\\' || c == quote => out.push('\\'),
                _ => {}
            }
            out.push(c);
        }
        let is_separate = |c: char| c.is_whitespace() || matches!(c, '"' | '\'' | ';');
        let needs_quotes = text.contains(is_separate) || text.is_empty() && !self.is_part;
        if self.quotes == Quotes::None && !needs_quotes {
            return out;
        }
        format!("{quote}{out}{quote}")
    }
}

/// A word of a line, without quotes and escapes.
struct Word {
    at: Range<usize>,
    text: String,
    /// Whether systemd fills in a part of it in a way that makes it unsafe to replace. `${NAME}` is
    /// always one word, so it doesn't count.
    has_reference: bool,
}

/// A line `Name=value` of the `[Service]` section, with its continuation lines.
struct Line<'a> {
    name: &'a str,
    at: Range<usize>,
    words: Vec<Word>,
}

impl Line<'_> {
    fn starts_program(&self) -> bool {
        self.name == "ExecStart"
    }

    /// Whether it starts etcd, and not a shell or a container.
    fn starts_etcd(&self) -> bool {
        let program = self.words.first().map_or("", |word| &word.text);
        starts_etcd(program.trim_start_matches(['@', '-', ':', '+', '!', '|']))
    }

    /// What to delete to remove some adjacent words.
    fn removal(&self, text: &str, removed: Range<usize>) -> Result<Range<usize>, &'static str> {
        let end = self.words[removed.end - 1].at.end;
        let range = match (removed.start.checked_sub(1), self.words.get(removed.end)) {
            (Some(previous), _) => self.words[previous].at.end..end,
            (None, Some(next)) => self.words[removed.start].at.start..next.at.start,
            // Without a value, the line would reset the ones before it.
            (None, None) => return Ok(whole_lines(text, &self.at)),
        };
        let gap = &text[range.start..self.words[removed.start].at.start];
        if has_comment(gap) {
            return Err("a comment is in front of it");
        }
        Ok(range)
    }

    /// How to replace what follows the `=` in a word.
    fn slot(&self, text: &str, word: &Word) -> Result<Slot, &'static str> {
        if word.has_reference {
            return Err("systemd fills in a part of it");
        }
        let written = &text[word.at.clone()];
        let equals = written.find('=').filter(|_| Quotes::of(written) == Quotes::None);
        Ok(match equals {
            Some(equals) => {
                let at = word.at.start + equals + 1..word.at.end;
                self.slot_at(text, at, String::new())
            }
            // The quotes are around the whole word, or it has no value yet.
            None => {
                let name = word.text.split('=').next().unwrap_or_default();
                self.slot_at(text, word.at.clone(), format!("{name}="))
            }
        })
    }

    fn slot_at(&self, text: &str, at: Range<usize>, prefix: String) -> Slot {
        let style = WordStyle {
            quotes: Quotes::of(&text[at.clone()]),
            is_part: text[..at.start].ends_with('='),
            has_variables: self.starts_program(),
        };
        Slot { at, prefix, style: Style::UnitWord(style) }
    }
}

fn has_comment(gap: &str) -> bool {
    let mut lines = gap.lines().skip(1);
    lines.any(|line| line.trim_start().starts_with(['#', ';']))
}

/// Whether a unit or drop-in says which program to start.
pub(super) fn has_command(text: &str) -> bool {
    let mut lines = lines(text).into_iter();
    lines.any(|line| line.starts_program() && !line.words.is_empty())
}

pub(super) fn written(text: &str) -> Vec<Written> {
    let mut from_flags = Vec::new();
    let mut variables = Vec::new();
    for line in lines(text) {
        // A later command replaces the first one, and so does an empty list.
        match line.name {
            "ExecStart" => from_flags = flags_of(text, &line),
            "Environment" if line.words.is_empty() => variables.clear(),
            "Environment" => variables.extend(variables_of(text, &line)),
            _ => {}
        }
    }
    variables.append(&mut from_flags);
    variables
}

fn flags_of(text: &str, line: &Line<'_>) -> Vec<Written> {
    if !line.starts_etcd() {
        return Vec::new();
    }
    let words: Vec<_> = line.words.iter().map(|word| word.text.as_str()).collect();
    let found = flags(&words).into_iter().map(|flag| {
        let mut last = flag.word;
        let word = &line.words[flag.word];
        let value_slot = if flag.value_in == ValueIn::NextWord {
            last += 1;
            let value = &line.words[last];
            let slot = line.slot_at(text, value.at.clone(), String::new());
            let is_fixed = !value.has_reference;
            is_fixed.then_some(slot).ok_or("systemd fills in a part of it")
        } else {
            line.slot(text, word)
        };
        Written {
            flag: flag.name.to_owned(),
            value: flag.value.to_owned(),
            at: word.at.start,
            kind: Kind::Flag,
            value_slot,
            whole: line.removal(text, flag.word..last + 1),
        }
    });
    found.collect()
}

fn variables_of(text: &str, line: &Line<'_>) -> Vec<Written> {
    let words = line.words.iter().enumerate();
    let found = words.filter_map(|(index, word)| {
        let (name, value) = word.text.split_once('=')?;
        Some(Written {
            flag: flag_of(name)?,
            value: value.to_owned(),
            at: word.at.start,
            kind: Kind::Variable,
            value_slot: line.slot(text, word),
            whole: line.removal(text, index..index + 1),
        })
    });
    found.collect()
}

/// Adds a flag to the command that starts etcd.
pub(super) fn add(text: &str, flag: &str, value: &str) -> Result<Addition, Problem> {
    let lines = lines(text);
    let commands = lines.iter().rev().filter(|line| line.starts_program());
    let mut commands = commands.filter_map(|line| Some((line, line.words.last()?)));
    let command = commands.next();
    let (command, last) = command.ok_or_else(|| Problem::new(0, "there is no `ExecStart=`"))?;
    if !command.starts_etcd() {
        let program = &command.words[0].text;
        let reason = format!("`{program}` starts etcd: add `--{flag}` there");
        return Err(Problem::new(command.at.start, reason));
    }
    let previous = command.words.iter().rev().nth(1);
    let gap = previous.map(|previous| &text[previous.at.end..last.at.start]);
    let gap = gap.filter(|gap| !has_comment(gap)).unwrap_or(" ");
    let style = WordStyle { quotes: Quotes::None, is_part: false, has_variables: true };
    let word = style.write(&format!("--{flag}={value}"));
    Ok(Addition { at: last.at.end, text: format!("{gap}{word}") })
}

/// The lines of `[Service]`.
fn lines(text: &str) -> Vec<Line<'_>> {
    let mut found = Vec::new();
    let mut at = 0;
    let mut is_service = false;
    while at < text.len() {
        let start = at;
        at += text[at..].find('\n').map_or(text.len() - at, |end| end + 1);
        let line = &text[start..at];
        if line.trim_start().starts_with('[') {
            is_service = line.trim() == "[Service]";
        }
        let setting = line.split_once('=').filter(|_| is_service);
        let Some((name, _)) = setting.filter(|_| !line.trim_start().starts_with(['#', ';'])) else {
            continue;
        };
        let name_end = start + name.len() + 1;
        let name = name.trim();
        let (words, end) = words(text, name_end, name == "ExecStart");
        let words = if name == "ExecStart" { etcd_words(text, words) } else { words };
        at = at.max(end);
        found.push(Line { name, at: start..end, words });
    }
    found
}

/// The part of a command that calls etcd, if a wrapper or a simple script does that. Otherwise the
/// whole command.
fn etcd_words(text: &str, mut words: Vec<Word>) -> Vec<Word> {
    let texts: Vec<_> = words.iter().map(|word| word.text.as_str()).collect();
    if let Some(at) = etcd_position(&texts) {
        return words.split_off(at);
    }
    let script = script_position(&texts).and_then(|at| words.get(at));
    script.and_then(|script| script_words(text, script)).unwrap_or(words)
}

/// The words with which a shell's script calls etcd. None unless each of them is simple enough that
/// it can be replaced or removed without changing the others.
fn script_words(text: &str, script: &Word) -> Option<Vec<Word>> {
    if Quotes::of(&text[script.at.clone()]) == Quotes::None {
        return None;
    }
    let start = script.at.start + 1;
    let inner = text.get(start..script.at.end - 1)?;
    let mut pieces = Vec::new();
    let mut at = start;
    for piece in inner.split(|c: char| c.is_ascii_whitespace()) {
        if !piece.is_empty() && piece != "\\" {
            pieces.push(at..at + piece.len());
        }
        at += piece.len() + 1;
    }
    let ends_command = |at: &Range<usize>| text[at.clone()].ends_with([';', '&', '|']);
    let call = pieces.split_inclusive(ends_command).find_map(|command| {
        let texts: Vec<_> = command.iter().map(|at| &text[at.clone()]).collect();
        Some(&command[etcd_position(&texts)?..])
    })?;
    let is_argument = |at: &&Range<usize>| {
        !text[(*at).clone()].trim_start_matches(['1', '2']).starts_with(['>', ';', '&', '|'])
    };
    let words = call.iter().take_while(is_argument);
    words.map(|at| script_word(text, at.clone())).collect()
}

fn script_word(text: &str, at: Range<usize>) -> Option<Word> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@+[]".contains(c);
    let written = &text[at.clone()];
    let is_balanced = ['"', '\''].iter().all(|q| written.matches(*q).count().is_multiple_of(2));
    let is_simple =
        written.replace("${", "").chars().all(|c| is_plain(c) || "$}%\"'\\".contains(c));
    (is_balanced && is_simple).then(|| Word {
        at,
        text: written.to_owned(),
        has_reference: !without_variables(written).chars().all(is_plain),
    })
}

/// The text without each `${NAME}`.
fn without_variables(text: &str) -> String {
    let mut parts = text.split("${");
    let mut rest = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let after_name = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        rest += after_name.strip_prefix('}').unwrap_or("$");
    }
    rest
}

/// Splits what follows a `=` into words. Returns the end of the line, too.
fn words(text: &str, start: usize, has_variables: bool) -> (Vec<Word>, usize) {
    let mut words = Vec::new();
    let mut at = start;
    loop {
        let rest = &text[at..];
        match rest.chars().next() {
            None | Some('\n') => return (words, at),
            Some(c) if c.is_ascii_whitespace() => at += 1,
            Some('\\') if starts_line(&rest[1..]) => at = after_comments(text, at + 1),
            Some(_) => {
                let word = read_word(text, at, has_variables);
                at = word.at.end;
                words.push(word);
            }
        }
    }
}

fn read_word(text: &str, start: usize, has_variables: bool) -> Word {
    let mut word = Word { at: start..start, text: String::new(), has_reference: false };
    let mut quote = None;
    while let Some(c) = text[word.at.end..].chars().next() {
        let mut end = word.at.end + c.len_utf8();
        let rest = &text[end..];
        let next = rest.chars().next();
        let is_break = c == '\\' && starts_line(rest);
        match c {
            _ if quote.is_none() && (is_break || c.is_ascii_whitespace()) => break,
            '\n' => break,
            '"' | '\'' if quote.is_none() => quote = Some(c),
            c if quote == Some(c) => quote = None,
            '\\' if is_break => {
                word.text.push(' ');
                end = after_comments(text, end);
            }
            '\\' => {
                // Other escapes exist, but no one needs them here: such a word isn't changed.
                word.has_reference |= !matches!(next, Some('\\' | '"' | '\''));
                word.text.extend(next);
                end += next.map_or(0, char::len_utf8);
            }
            '%' | '$' if c == '%' || has_variables => {
                word.has_reference |= next != Some(c) && (c, next) != ('$', Some('{'));
                word.text.push(c);
                end += usize::from(next == Some(c));
            }
            c => word.text.push(c),
        }
        word.at.end = end;
    }
    word
}

fn starts_line(rest: &str) -> bool {
    rest.starts_with('\n') || rest.starts_with("\r\n")
}

/// The start of the next line that isn't a comment.
fn after_comments(text: &str, at: usize) -> usize {
    let mut lines = text[at..].split_inclusive('\n');
    let first = lines.next().map_or(0, str::len);
    let comments = lines.take_while(|line| line.trim_start().starts_with(['#', ';']));
    at + first + comments.map(str::len).sum::<usize>()
}
