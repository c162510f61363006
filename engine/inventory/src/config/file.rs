//! Parses `ansible.cfg` as Python's `configparser` does. The crates for INI files keep no
//! positions, which `runbook vars` and errors need.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::lines::{lines, strip};

/// Its keys count in every other section of the file.
const DEFAULT_SECTION: &str = "DEFAULT";

#[derive(Default)]
pub struct ConfigFile {
    sections: HashSet<String>,
    values: HashMap<(String, String), (String, Location)>,
}

impl ConfigFile {
    pub fn parse(input: &Arc<InputText>) -> Result<Self, Problem> {
        let mut file = Self::default();
        let mut section: Option<String> = None;
        // The last key and its indentation: lines that are indented further continue its value.
        let mut last: Option<((String, String), usize)> = None;
        for line in lines(input.text()) {
            let (indent, text) = strip(without_comment(line.text));
            let start = line.start + indent;
            let location = Location::new(input, start..start + text.len());
            let wrong = |reason| Problem::new(ProblemKind::Config { reason }, location.clone());
            if text.is_empty() {
                continue;
            }
            if let Some((key, _)) = last.as_ref().filter(|(_, own)| indent > *own)
                && let Some((value, _)) = file.values.get_mut(key)
            {
                value.extend(["\n", text]);
            } else if let Some((name, _)) = text.strip_prefix('[').and_then(|t| t.rsplit_once(']'))
            {
                if !file.sections.insert(name.to_owned()) && name != DEFAULT_SECTION {
                    return Err(wrong("this section appears twice; merge the two"));
                }
                (section, last) = (Some(name.to_owned()), None);
            } else {
                let section = section.clone().ok_or_else(|| {
                    wrong("this line is in no section; put `[defaults]` above it")
                })?;
                let (key, value) = text.split_once(['=', ':']).ok_or_else(|| {
                    wrong("this line is neither `[section]` nor `name = value`; start a comment with `#`")
                })?;
                let key = (section, key.trim().to_lowercase());
                let value = (value.trim().to_owned(), location.clone());
                if file.values.insert(key.clone(), value).is_some() {
                    return Err(wrong("this name appears twice in its section; remove one"));
                }
                last = Some((key, indent));
            }
        }
        Ok(file)
    }

    pub fn get(&self, section: &str, key: &str) -> Option<&(String, Location)> {
        let get = |section: &str| self.values.get(&(section.to_owned(), key.to_owned()));
        let inherited = || get(DEFAULT_SECTION).filter(|_| self.sections.contains(section));
        get(section).or_else(inherited)
    }
}

/// `#` only starts a comment at the start of a line, and `;` also after a space.
fn without_comment(line: &str) -> &str {
    if line.trim_start().starts_with(['#', ';']) {
        return "";
    }
    let mut semicolons = line.match_indices(';').map(|(at, _)| at);
    let comment = semicolons.find(|at| line[..*at].ends_with(char::is_whitespace));
    &line[..comment.unwrap_or(line.len())]
}
