//! Ansible's INI: sections of hosts, `:children` and `:vars`. Goes on after an invalid line.

use std::ops::Range;

use super::address::expand_hosts;
use super::lines::{lines, strip};
use super::python_literal;
use super::words::{SplitError, split};
use crate::problem_kind::ProblemKind;
use crate::text::{nearest, printable};
use crate::value::{VarValue, is_secret_name};

/// A host counts once for each of its groups.
const MAX_NAMES: usize = 1_000_000;
/// A file with this many errors is no inventory.
const MAX_ERRORS: usize = 1_000;
/// Bytes of a line with a host and its variables.
const MAX_HOST_LINE: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq)]
pub enum IniStatement {
    /// `[name]`, `[name:children]`, `[name:vars]`.
    Section { group: String, kind: SectionKind, span: Range<usize> },
    /// A line with one host or a range, and variables.
    Hosts { names: Vec<String>, port: Option<u64>, span: Range<usize>, vars: Vec<Assignment> },
    /// A line of `:children`.
    Child { group: String, span: Range<usize> },
    /// A line of `:vars`.
    Var(Assignment),
}

/// What the lines of a section are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectionKind {
    Hosts,
    Children,
    Vars,
}

/// `name=value`.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub name: String,
    pub value: VarValue,
    /// Position of the value.
    pub span: Range<usize>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct IniFile {
    pub statements: Vec<IniStatement>,
    /// Errors and warnings.
    pub problems: Vec<(ProblemKind, Range<usize>)>,
    /// How many names its ranges have expanded to.
    names: usize,
}

pub fn parse(text: &str) -> IniFile {
    let mut ini = IniFile::default();
    let mut section_kind = SectionKind::Hosts;
    let mut seen = 0;
    let mut errors = 0;
    for line in lines(text) {
        errors += ini.problems[seen..].iter().filter(|(kind, _)| !kind.is_warning()).count();
        seen = ini.problems.len();
        if errors > MAX_ERRORS {
            ini.problems.retain(|(kind, _)| !kind.is_warning());
            ini.problems.truncate(MAX_ERRORS);
            ini.problems.insert(0, (ProblemKind::NoInventory, 0..0));
            ini.statements.clear();
            break;
        }
        let (indent, stripped) = strip(line.text);
        let start = line.start + indent;
        if stripped.is_empty() || stripped.starts_with(['#', ';']) {
            continue;
        }
        if let Some((group, tag)) = split_header(stripped) {
            let group_start = start + 1;
            let group_end = group_start + group.len();
            match parse_section_kind(tag) {
                Some(kind) => {
                    section_kind = kind;
                    ini.statements.push(IniStatement::Section {
                        group: group.to_owned(),
                        kind,
                        span: group_start..group_end,
                    });
                }
                None => {
                    let tag = tag.unwrap_or_default();
                    let tag_start = group_end + 1;
                    ini.problems.push((
                        ProblemKind::SectionKind {
                            tag: tag.to_owned(),
                            suggestion: nearest(tag, ["children", "vars"]),
                        },
                        tag_start..tag_start + tag.len(),
                    ));
                }
            }
            continue;
        }
        let span = start..start + stripped.len();
        if stripped.starts_with('[') && (stripped.ends_with(']') || has_semicolon_comment(stripped))
        {
            ini.problems.push((ProblemKind::BadSection, span));
            continue;
        }
        if ini.names > MAX_NAMES {
            ini.problems.push((ProblemKind::TooManyHosts, span));
            ini.statements.clear();
            break;
        }
        match section_kind {
            SectionKind::Hosts => parse_host_line(stripped, start, &mut ini),
            SectionKind::Vars => parse_var_line(stripped, start, &mut ini),
            SectionKind::Children => match parse_child(stripped) {
                Some(group) => ini.statements.push(IniStatement::Child {
                    group: group.to_owned(),
                    span: start..start + group.len(),
                }),
                None => ini.problems.push((ProblemKind::NotGroupName, span)),
            },
        }
    }
    ini
}

/// `[group]` or `[group:tag]`, optionally followed by a comment.
fn split_header(line: &str) -> Option<(&str, Option<&str>)> {
    let (inner, rest) = line.strip_prefix('[')?.split_once(']')?;
    let rest = rest.trim_start();
    (rest.is_empty() || rest.starts_with('#')).then_some(())?;
    let (group, tag) = match inner.split_once(':') {
        Some((group, tag)) => (group, Some(tag)),
        None => (inner, None),
    };
    let is_word = |t: &str| !t.is_empty() && t.chars().all(|c| c.is_alphanumeric() || c == '_');
    let is_valid =
        !group.is_empty() && !group.contains(char::is_whitespace) && tag.is_none_or(is_word);
    is_valid.then_some((group, tag))
}

/// `[web] ; text`: a comment in other INI dialects, but not in Ansible's.
fn has_semicolon_comment(line: &str) -> bool {
    line.split_once(']').is_some_and(|(_, rest)| rest.trim_start().starts_with(';'))
}

fn parse_section_kind(tag: Option<&str>) -> Option<SectionKind> {
    match tag {
        None | Some("hosts") => Some(SectionKind::Hosts),
        Some("children") => Some(SectionKind::Children),
        Some("vars") => Some(SectionKind::Vars),
        Some(_) => None,
    }
}

fn parse_child(line: &str) -> Option<&str> {
    let end =
        line.find(|c: char| c.is_whitespace() || matches!(c, ':' | ']')).unwrap_or(line.len());
    let rest = line[end..].trim_start();
    // Ansible allows `#` in a name if there is no space before it.
    (end > 0 && (rest.is_empty() || rest.starts_with('#'))).then(|| &line[..end])
}

/// `start` is the line's byte offset in the file.
fn parse_var_line(line: &str, start: usize, ini: &mut IniFile) {
    let Some((name, value)) = line.split_once('=') else {
        let kind = ProblemKind::NotKeyValue { word: printable(line) };
        return ini.problems.push((kind, start..start + line.len()));
    };
    let (indent, value) = strip(value);
    let value_start = start + name.len() + 1 + indent;
    ini.statements.push(IniStatement::Var(Assignment {
        name: strip(name).1.to_owned(),
        value: python_literal::parse(value),
        span: value_start..value_start + value.len(),
    }));
}

/// `start` is the line's byte offset in the file.
fn parse_host_line(line: &str, start: usize, ini: &mut IniFile) {
    if line.len() > MAX_HOST_LINE {
        return ini.problems.push((ProblemKind::LongLine, start..start));
    }
    let words = match split(line, true) {
        Ok(words) => words,
        Err(error) => {
            let (kind, at) = match error {
                SplitError::UnclosedQuote(at) => (ProblemKind::UnclosedQuote, at),
                SplitError::TrailingBackslash(at) => (ProblemKind::TrailingBackslash, at),
            };
            return ini.problems.push((kind, start + at..start + at + 1));
        }
    };
    let Some(first) = words.words.first() else {
        return;
    };
    let span = start + first.span.start..start + first.span.end;
    let (names, port) = match expand_hosts(&first.text) {
        Ok(hosts) => hosts,
        Err(kind) => {
            ini.problems.push((kind, span.clone()));
            (Vec::new(), None)
        }
    };
    ini.names += names.len();
    let mut vars: Vec<Assignment> = Vec::new();
    for word in &words.words[1..] {
        let word_span = start + word.span.start..start + word.span.end;
        let Some((name, value)) = word.text.split_once('=') else {
            // Text after a space in an unquoted password is still part of the password.
            let is_secret = vars.last().is_some_and(|var| is_secret_name(&var.name));
            let word = if is_secret { "…".to_owned() } else { printable(&word.text) };
            ini.problems.push((ProblemKind::NotKeyValue { word }, word_span));
            continue;
        };
        let value_offset = line[word.span.clone()].find('=').map_or(0, |i| i + 1);
        vars.push(Assignment {
            name: name.to_owned(),
            value: python_literal::parse(value),
            span: word_span.start + value_offset..word_span.end,
        });
    }
    if let Some(comment) = words.comment_in_word {
        let name = vars.last().map_or(first.text.clone(), |var| var.name.clone());
        ini.problems
            .push((ProblemKind::TruncatedValue { name }, start + comment..start + line.len()));
    }
    ini.statements.push(IniStatement::Hosts { names, port, span, vars });
}
