//! Every error and warning about an inventory, with its message, code and help.

use std::collections::BTreeSet;

use runbook_model::host::HostName;

use crate::vault::VaultError;

/// Why a range such as `[1:3]` is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    /// Not two or three parts.
    #[error("it is not `begin:end` or `begin:end:step`")]
    Shape,
    /// `[1:]`.
    #[error("it has no end")]
    NoEnd,
    /// `[3:1]`: Ansible silently creates no host from it.
    #[error("it runs backwards, so it matches no hosts")]
    Backwards,
    /// `[01:100]`.
    #[error("with leading zeros, both ends must have the same length")]
    Width,
    /// `[a:3]`, `[x1:x3]`.
    #[error("its ends must be two numbers or two letters")]
    Ends,
    /// `[1:9:0]`.
    #[error("its step must be a positive number")]
    Step,
    /// `h[1:3` or `h]`.
    #[error("its brackets do not match")]
    Brackets,
    #[error("it matches more than 100000 hosts")]
    TooMany,
}

/// An error or a warning: see [`ProblemKind::is_warning`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ProblemKind {
    // files
    #[error("there is no inventory at `{path}`")]
    NotFound { path: String, suggestion: Option<String> },
    #[error("cannot be read: {reason}")]
    Unreadable { reason: String },
    #[error("{0}")]
    NotUtf8(runbook_text::limited::NotUtf8),
    #[error("`{path}` contains no inventory files")]
    EmptyDirectory { path: String },
    #[error("{what} are not supported")]
    Unsupported { what: &'static str, instead: &'static str },
    #[error("the inventory script {reason}")]
    Script { reason: String, stderr: String },
    #[error("it needs `ansible-inventory`, which isn't installed")]
    NeedsAnsible,
    #[error("Ansible doesn't accept this file: {reason}")]
    Config { reason: &'static str },
    // vaults
    #[error("{what} is encrypted, and {error}")]
    Vault { what: String, error: VaultError },
    #[error("the decrypted text has an error here")]
    InVault,
    #[error("`{name}` comes from a vault, but plans and journals would show it")]
    SecretShown { name: String },
    #[error(
        "`{name}` has a value that is used as a password, but plans and journals would show it"
    )]
    PasswordShown { name: String },
    #[error("`{name}` has a URL with a password, but plans and journals would show it")]
    UrlPasswordShown { name: String },
    // -e
    #[error("`{text}` has no value")]
    ExtraWithoutValue { text: String },
    #[error("`{name}` isn't a variable that runbook or the inventory uses")]
    UnknownExtra { name: String, suggestion: Option<String> },
    // INI
    #[error("Ansible does not accept this section header")]
    BadSection,
    #[error("`{tag}` is not a section type")]
    SectionKind { tag: String, suggestion: Option<String> },
    #[error("this quote is never closed")]
    UnclosedQuote,
    #[error("a backslash at the end of the line escapes nothing")]
    TrailingBackslash,
    #[error("`{word}` is not `name=value`")]
    NotKeyValue { word: String },
    #[error("expected a group name")]
    NotGroupName,
    #[error("the range `{range}` is wrong: {error}")]
    Range { range: String, error: RangeError },
    #[error("`{name}` is not a host name: {reason}")]
    HostName { name: String, reason: &'static str },
    #[error("the inventory has more than 100000 hosts")]
    TooManyHosts,
    #[error("this isn't an inventory: it has more than 1000 errors, and the rest wasn't read")]
    NoInventory,
    #[error("this host's line is longer than 1 MiB")]
    LongLine,
    // groups
    #[error("group `{child}` is not defined")]
    UndefinedChild { child: String, suggestion: Option<String> },
    #[error("variables for group `{group}`, which is not defined")]
    UndefinedVars { group: String, suggestion: Option<String> },
    #[error("group `{child}` under `{parent}` creates a cycle")]
    Cycle { parent: String, child: String },
    #[error("`ansible_group_priority` must be a whole number")]
    Priority,
    // YAML and JSON
    #[error("this is not YAML: {reason}")]
    Yaml { reason: String },
    #[error("this is not JSON: {reason}")]
    Json { reason: String },
    #[error("{what} must be {expected}, not {found}")]
    WrongType { what: String, expected: &'static str, found: &'static str },
    // values that runbook uses
    #[error("there is no file `{name}` with hooks")]
    HookMissing { name: String },
    #[error("`{name}` must be {expected}")]
    Value { name: String, expected: String, found: Option<String> },
    #[error("`{name}` can't be evaluated: {reason}")]
    Template { name: String, reason: String, help: String },
    #[error("`{name}` uses {}, which is undefined", quoted_or(.missing, "a value"))]
    Undefined {
        name: String,
        missing: Option<String>,
        suggestion: Option<String>,
        /// A vault that could define it, and why it's closed.
        vault: Option<String>,
    },
    #[error("`{name}` needs the facts of {}, which aren't known", list(.hosts))]
    NeedsFacts { name: String, hosts: BTreeSet<HostName> },
    #[error("`{name}` can't be used {purpose}: {reason}")]
    Unsafe { name: String, purpose: &'static str, reason: &'static str },
    #[error("`{name}` must be set because {reason}")]
    Missing { name: &'static str, reason: &'static str },
    #[error("`{name}` can't be `{path}`: {reason}")]
    Path { name: String, path: String, reason: &'static str },
    #[error("`{first}` and `{second}` have the same {what}")]
    Clash { first: String, second: String, what: String },
    #[error("`{name}` differs from host to host: `{first}` and `{second}`")]
    Differs { name: &'static str, first: String, second: String },
    // warnings
    #[error("`#` starts a comment here and cuts off the value of `{name}`")]
    TruncatedValue { name: String },
    #[error("`{name}` is a password in plain text")]
    PlainPassword { name: String },
    #[error("`{name}` is both a group and a host")]
    GroupNamedLikeHost { name: String },
    #[error("`{key}` has no meaning here and is ignored")]
    IgnoredKey { key: String, suggestion: Option<String> },
    #[error("`{key}` appears twice; the last one is used")]
    DuplicateKey { key: String },
    #[error("`{name}` is not a runbook variable")]
    UnknownVariable { name: String, suggestion: Option<String> },
    #[error(
        "the port of `{host}` is already set where the host first appears; this one is ignored"
    )]
    IgnoredPort { host: String },
    #[error("the inventory script wrote to standard error")]
    ScriptStderr { stderr: String },
    #[error("ignored: {reason}")]
    Ignored { reason: String },
    /// An error in something that the command can do without.
    #[error("not used: {0}")]
    Unused(Box<ProblemKind>),
    #[error("`{name}` isn't used, because {flag} overrides it; Ansible would use the variable")]
    Overridden { name: String, flag: &'static str },
    #[error("`{name}` comes from a vault, but plans and journals have to show it")]
    Revealed { name: String },
    #[error("the file is named like YAML, but contains INI")]
    IniInYaml,
}

impl ProblemKind {
    /// The last part of the diagnostic code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::NotFound { .. } => "not_found",
            Self::Unreadable { .. } => "unreadable",
            Self::NotUtf8(_) => "not_text",
            Self::EmptyDirectory { .. } => "empty_directory",
            Self::Unsupported { .. } => "unsupported",
            Self::Script { .. } => "script",
            Self::BadSection => "section",
            Self::SectionKind { .. } => "section_kind",
            Self::UnclosedQuote => "open_quote",
            Self::TrailingBackslash => "open_escape",
            Self::NotKeyValue { .. } => "not_key_value",
            Self::NotGroupName => "group_name",
            Self::Range { .. } | Self::TooManyHosts => "range",
            Self::NoInventory | Self::LongLine => "limit",
            Self::HostName { .. } => "host_name",
            Self::UndefinedChild { .. } => "undefined_child",
            Self::UndefinedVars { .. } => "undefined_group",
            Self::Cycle { .. } => "cycle",
            Self::Priority => "priority",
            Self::Yaml { .. } => "yaml",
            Self::Json { .. } => "json",
            Self::WrongType { .. } => "shape",
            Self::HookMissing { .. } | Self::Value { .. } => "value",
            Self::Template { .. } => "template",
            Self::Unsafe { .. } => "unsafe",
            Self::Missing { .. } => "missing",
            Self::Path { .. } => "path",
            Self::Clash { .. } => "clash",
            Self::Differs { .. } => "differs",
            Self::TruncatedValue { .. } => "cut_value",
            Self::PlainPassword { .. } => "plain_password",
            Self::GroupNamedLikeHost { .. } => "host_like_group",
            Self::IgnoredKey { .. } => "skipped",
            Self::DuplicateKey { .. } => "twice",
            Self::UnknownVariable { .. } => "unknown_variable",
            Self::IgnoredPort { .. } => "ignored_port",
            Self::ScriptStderr { .. } => "script_noise",
            Self::NeedsAnsible => "needs_ansible",
            Self::Config { .. } => "ansible_cfg",
            Self::Vault { .. } | Self::InVault => "vault",
            Self::SecretShown { .. }
            | Self::PasswordShown { .. }
            | Self::UrlPasswordShown { .. }
            | Self::Revealed { .. } => "secret_shown",
            Self::ExtraWithoutValue { .. } | Self::UnknownExtra { .. } => "extra_vars",
            Self::Undefined { .. } => "undefined",
            Self::NeedsFacts { .. } => "facts",
            Self::Ignored { .. } | Self::Unused(_) => "ignored",
            Self::Overridden { .. } => "overridden",
            Self::IniInYaml => "ini_in_yaml",
        }
    }

    /// Whether the inventory can still be used.
    pub fn is_warning(&self) -> bool {
        matches!(
            self,
            Self::TruncatedValue { .. }
                | Self::PlainPassword { .. }
                | Self::GroupNamedLikeHost { .. }
                | Self::IgnoredKey { .. }
                | Self::DuplicateKey { .. }
                | Self::IgnoredPort { .. }
                | Self::ScriptStderr { .. }
                | Self::IniInYaml
        ) || self.is_note()
    }

    /// Whether it's a warning that is shown in one line.
    pub(crate) fn is_note(&self) -> bool {
        matches!(
            self,
            Self::Ignored { .. }
                | Self::Unused(_)
                | Self::UnknownVariable { .. }
                | Self::Overridden { .. }
                | Self::Revealed { .. }
        )
    }

    /// The hosts whose facts would solve it.
    pub fn missing_facts(&self) -> Option<&BTreeSet<HostName>> {
        match self {
            Self::NeedsFacts { hosts, .. } => Some(hosts),
            Self::Unused(kind) => kind.missing_facts(),
            _ => None,
        }
    }

    /// The label next to the underlined text.
    pub fn label(&self) -> Option<&'static str> {
        Some(match self {
            Self::UnclosedQuote => "opened here",
            Self::UndefinedChild { .. } | Self::UndefinedVars { .. } => "no such group",
            Self::Cycle { .. } => "already an ancestor",
            Self::TruncatedValue { .. } => "ignored from here on",
            Self::Clash { .. } | Self::DuplicateKey { .. } => "again here",
            _ => "here",
        })
    }

    pub fn help(&self) -> Option<String> {
        let text = match self {
            Self::NotFound { path, suggestion } => {
                return did_you_mean(suggestion).or_else(|| {
                    // Host names contain no slash, and few end like a file name.
                    Some(if path.contains('/') || is_file_name(path) {
                        "relative paths start at the current directory".into()
                    } else {
                        format!("to pass a list of hosts, end it with a comma: `-i {path},`")
                    })
                });
            }
            Self::NoInventory => "check that it's the right file",
            Self::LongLine => "move large values to `host_vars`",
            Self::NotUtf8(_) => "save the file as UTF-8",
            Self::EmptyDirectory { .. } => {
                "hidden files and files ending in ~ .bak .cfg .md .orig .retry .rpm .rst .swp .txt are skipped"
            }
            Self::Unsupported { instead, .. } => *instead,
            Self::Script { stderr, .. } | Self::ScriptStderr { stderr } if !stderr.is_empty() => {
                return Some(format!("it wrote: {stderr}"));
            }
            Self::BadSection => {
                "write `[name]`, `[name:children]` or `[name:vars]`, without spaces; a comment after it starts with `#`"
            }
            Self::SectionKind { suggestion, .. } => {
                let usage = "use `:children`, `:vars`, or no type for a group of hosts";
                return did_you_mean(suggestion).or(Some(usage.into()));
            }
            Self::UnclosedQuote => "close the quote, or escape it with a backslash",
            Self::TrailingBackslash => "write two backslashes, or put the value in quotes",
            Self::NotKeyValue { .. } => {
                "remove spaces around `=`; put a value with spaces in quotes"
            }
            Self::NotGroupName => "write one name per line, without spaces, `:` or `]`",
            Self::Range { .. } => "for example `etcd[1:3]`, `etcd[01:09:2]`, `etcd-[a:c]`",
            Self::UndefinedChild { child: group, suggestion }
            | Self::UndefinedVars { group, suggestion } => {
                return did_you_mean(suggestion)
                    .or_else(|| Some(format!("add a section `[{group}]`")));
            }
            Self::Cycle { child, parent } => {
                return Some(format!(
                    "remove `{child}` from `{parent}`, or `{parent}` from the groups below `{child}`"
                ));
            }
            Self::Value { found: Some(found), .. } => return Some(format!("it is `{found}`")),
            Self::Template { help, .. } => help,
            Self::HookMissing { .. } => {
                "put it next to the inventory or into RUNBOOK_PATH; to continue without hooks, add `--override without-hooks --reason TEXT`"
            }
            Self::Missing { name, .. } => {
                return Some(format!("set `{name}` for the group or the host"));
            }
            Self::Path { .. } => "use a dedicated directory, such as `/var/lib/etcd`",
            Self::Clash { what, .. } if what == "member name" => {
                "give one of them another `etcd_name`; without one, a member has the name in its host's settings"
            }
            Self::Clash { .. } => "give one of them a different value",
            Self::Differs { .. } => "set it for the whole group",
            Self::TruncatedValue { .. } => "put the value in quotes to keep the `#`",
            Self::PlainPassword { .. } => {
                "encrypt it with `ansible-vault encrypt_string`, or remove it and pass -k or -K"
            }
            Self::GroupNamedLikeHost { .. } => {
                "Ansible then applies the host's variables to the whole group; rename one of them"
            }
            Self::IgnoredKey { suggestion, .. } => {
                let usage = "a group can have `hosts`, `vars` and `children`";
                return did_you_mean(suggestion).or(Some(usage.into()));
            }
            Self::UnknownVariable { suggestion, .. } => return did_you_mean(suggestion),
            Self::IniInYaml => "rename the file to `.ini`",
            _ => return self.help_with_ansible(),
        };
        Some(text.to_owned())
    }

    /// The help for vaults, templates, plugins and `-e`.
    fn help_with_ansible(&self) -> Option<String> {
        let text = match self {
            Self::NeedsAnsible => {
                "install ansible-core, or pass a file with the output of `ansible-inventory --list` to -i"
            }
            Self::Vault { error, .. } => error.help(),
            Self::InVault => "`ansible-vault edit` opens the file",
            Self::PasswordShown { .. } => {
                "only parameters of the type `secret` are hidden; use that type, or another value"
            }
            Self::UrlPasswordShown { .. } => {
                "only parameters of the type `secret` are hidden; use that type, or remove the password from the URL"
            }
            Self::SecretShown { .. } => {
                "only parameters of the type `secret` are hidden; keep other values outside of vaults, or pass them with `-e NAME=VALUE`"
            }
            Self::ExtraWithoutValue { .. } => {
                "write `-e NAME=VALUE`, or `-e @FILE` to read values from a YAML or JSON file"
            }
            Self::UnknownExtra { suggestion, .. } => {
                let usage = "`runbook explain inventory-variables` lists runbook's own";
                return did_you_mean(suggestion).or(Some(usage.into()));
            }
            Self::Undefined { vault: Some(vault), .. } => {
                return Some(format!("it may be in a vault: {vault}"));
            }
            Self::Undefined { suggestion, .. } => {
                let usage = "set it in the inventory or with -e; the variables of roles and plays aren't read";
                return did_you_mean(suggestion).or(Some(usage.into()));
            }
            Self::NeedsFacts { .. } => "facts come from hosts that the command can log in to",
            Self::Unused(kind) => return kind.help(),
            _ => return None,
        };
        Some(text.to_owned())
    }
}

fn quoted_or(name: &Option<String>, otherwise: &str) -> String {
    name.as_ref().map_or(otherwise.to_owned(), |name| format!("`{name}`"))
}

fn list(hosts: &BTreeSet<HostName>) -> String {
    Vec::from_iter(hosts.iter().map(|host| format!("`{host}`"))).join(", ")
}

fn did_you_mean(suggestion: &Option<String>) -> Option<String> {
    suggestion.as_deref().map(runbook_text::suggest::question)
}

/// Whether the name has the extension of an inventory file.
fn is_file_name(name: &str) -> bool {
    let extension = std::path::Path::new(name).extension();
    extension.is_some_and(|extension| {
        ["inv", "ini", "yml", "yaml", "json"].iter().any(|known| extension == *known)
    })
}
