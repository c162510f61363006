//! `ETCD_` variables in an environment file.

use super::written::{Addition, Kind, Quotes, Slot, Style, Written, whole_lines};
use crate::command_line::flags;
use crate::environment_file::{double_quote, quote, variables};
use crate::settings::{flag_of, variable_of};

pub(super) fn written(text: &str) -> Vec<Written> {
    let mut all = Vec::new();
    for variable in variables(text) {
        let value_at = variable.value_at;
        if let Some(flag) = flag_of(variable.name) {
            let quotes = Quotes::of(&text[value_at.clone()]);
            all.push(Written {
                flag,
                value: variable.value,
                at: variable.at,
                kind: Kind::Variable,
                whole: Ok(whole_lines(text, &(variable.at..value_at.end))),
                value_slot: Ok(Slot {
                    at: value_at,
                    prefix: String::new(),
                    style: Style::EnvironmentFile(quotes),
                }),
            });
        } else if variable.value.starts_with('-') {
            // Debian's unit adds `$DAEMON_ARGS` to the command line.
            let words: Vec<_> = variable.value.split_whitespace().collect();
            let reason = "it is part of a variable with several flags";
            all.extend(flags(&words).into_iter().map(|flag| Written {
                flag: flag.name.to_owned(),
                value: flag.value.to_owned(),
                at: variable.at,
                kind: Kind::Argument,
                value_slot: Err(reason),
                whole: Err(reason),
            }));
        }
    }
    all
}

pub(super) fn add(text: &str, flag: &str, value: &str) -> Addition {
    let own = variables(text).filter(|variable| flag_of(variable.name).is_some());
    let last = own.last().map_or(text.len(), |variable| variable.value_at.end);
    let line = format!("{}={}", variable_of(flag), quote(value));
    Addition::line_after(text, last, &line)
}

pub(super) fn write(value: &str, quotes: Quotes) -> String {
    match quotes {
        Quotes::None => quote(value),
        // Some versions of systemd treat `\` in single quotes as an escape.
        Quotes::Single if !value.contains(['\'', '\\']) => format!("'{value}'"),
        Quotes::Single | Quotes::Double => double_quote(value),
    }
}
