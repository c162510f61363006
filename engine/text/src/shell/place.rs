//! What is known about the place of one value.

/// A place where a value can stand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub quoting: Quoting,
    /// The values that arrive exactly.
    pub allowed: Allowed,
    /// The shell that reads the value again, as part of its own program.
    pub inner: Option<InnerShell>,
}

/// The quotes around a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    Bare,
    Single,
    /// Also where the shell expands variables without splitting them, as in a here-document.
    Double,
}

impl Quoting {
    /// Refers to a variable so that its value is neither split nor used as a pattern.
    pub fn reference(self, name: &str) -> String {
        match self {
            Self::Bare => format!("\"${{{name}}}\""),
            Self::Double => format!("${{{name}}}"),
            Self::Single => format!("'\"${{{name}}}\"'"),
        }
    }
}

/// The values that arrive exactly at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowed {
    Any,
    /// In arithmetic, anything else would be evaluated.
    Integer,
    /// Text without any of these characters.
    Without(&'static str),
    /// Text that a shell reads as it is without quotes.
    Word {
        may_be_empty: bool,
    },
}

/// Characters that mean something anywhere in a word without quotes.
const SPECIAL: &str = " \t\n|&;<>()$`\\\"'*?[]{}";

impl Allowed {
    /// Values that both allow.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Any, only) | (only, Self::Any) => only,
            (Self::Integer, _) | (_, Self::Integer) => Self::Integer,
            _ if self == other => self,
            _ => Self::Word { may_be_empty: false },
        }
    }

    /// Why a value wouldn't arrive exactly. Completes "the value ...".
    pub fn problem(self, value: &str) -> Option<String> {
        let contains = |special: &str| {
            let found = value.chars().find(|c| special.contains(*c))?;
            Some(match found {
                ' ' => "contains a space".to_owned(),
                '\t' => "contains a tab".to_owned(),
                '\n' => "contains a line break".to_owned(),
                '`' => "contains a backtick".to_owned(),
                other => format!("contains `{other}`"),
            })
        };
        match self {
            Self::Any => None,
            Self::Integer => {
                let digits = value.strip_prefix('-').unwrap_or(value);
                let is_number = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
                (!is_number).then(|| "isn't a whole number".to_owned())
            }
            Self::Without(special) => contains(special),
            Self::Word { may_be_empty } if value.is_empty() => {
                (!may_be_empty).then(|| "is empty".to_owned())
            }
            Self::Word { .. } if value.starts_with(['#', '~']) => contains("#~"),
            Self::Word { .. } => contains(SPECIAL),
        }
    }
}

/// A command that runs text as a shell program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InnerShell {
    /// `sh -c`, with the shell's name.
    Child(String),
    /// `eval` and `trap`, which see the program's variables.
    Builtin(String),
    /// `ssh`, `su -c`, or a shell that reads its standard input.
    Other(String),
}

impl InnerShell {
    pub fn name(&self) -> &str {
        let (Self::Child(name) | Self::Builtin(name) | Self::Other(name)) = self;
        name
    }

    /// How to pass any value exactly. `value` is its expression.
    pub fn advice(&self, value: &str) -> String {
        match self {
            Self::Child(shell) => {
                format!("pass it as an argument: `{shell} -c '... \"$1\"' {shell} {{{value}}}`")
            }
            Self::Builtin(name) => format!(
                "set a variable first, `value={{{value}}}`, and give `{name}` the text `'... \"$value\"'`"
            ),
            Self::Other(_) => format!(
                "give the program as an argument and the value as its input: `printf %s {{{value}}} | COMMAND '... \"$(cat)\"'`"
            ),
        }
    }
}

/// Why no value can stand at a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    AfterBackslash,
    AfterDollar,
    DollarQuotes,
    QuotedDocument,
    Delimiter,
    /// In the name or the operator of `${...}`.
    Name,
    /// This quote or bracket isn't closed, so no place in the program is known.
    Unclosed(&'static str),
    /// Shells disagree about this, so no place in the program is known.
    Ambiguous(&'static str),
    TooDeep,
}

impl Refusal {
    pub const OPEN_SUBSTITUTION: Self = Self::Ambiguous("a lone `$(` in backticks");
    pub const OPEN_QUOTE: Self = Self::Ambiguous("a lone `'` after `$(` in backticks");
    pub const ESCAPED_QUOTE: Self =
        Self::Ambiguous("`\\\"` in backticks in `${...}` or in a here-document");

    /// Completes "a value can't stand ...".
    pub fn place(self) -> String {
        match self {
            Self::AfterBackslash => "right after a backslash".to_owned(),
            Self::AfterDollar => "right after `$`".to_owned(),
            Self::DollarQuotes => {
                "in `$'...'` or `$\"...\"`, which dash and bash read differently".to_owned()
            }
            Self::QuotedDocument => "in a here-document with a quoted delimiter".to_owned(),
            Self::Delimiter => "in the delimiter of a here-document".to_owned(),
            Self::Name => "in the name of a shell variable".to_owned(),
            Self::Unclosed(what) => format!("in a program with an unclosed {what}"),
            Self::Ambiguous(what) => {
                format!("in a program with {what}, which dash and bash read differently")
            }
            Self::TooDeep => "in a program that is nested this deeply".to_owned(),
        }
    }

    /// What to change in the program.
    pub const fn fix(self) -> &'static str {
        match self {
            Self::AfterBackslash => "remove the backslash, or put it in single quotes",
            Self::AfterDollar => "remove the `$`; a variable of the shell is `${{NAME}}`",
            Self::DollarQuotes => "close the quotes before the value",
            Self::QuotedDocument => "remove the delimiter's quotes, so that the text is expanded",
            Self::Delimiter => "use a fixed delimiter",
            Self::Name => "use a fixed name, or `printenv`",
            Self::Unclosed(_) => "close it",
            Self::Ambiguous(_) | Self::TooDeep => "write that part in a plainer way",
        }
    }
}
