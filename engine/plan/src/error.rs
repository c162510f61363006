//! Planning errors: what is wrong, how to fix it, and where in the runbook if one line causes it.

use crate::guards::REPLACE_FILES_OVERRIDE;
use std::fmt;

use miette::{Diagnostic, LabeledSpan, NamedSource, SourceCode};
use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::span::Span;
use runbook_etcd::version::Version;
use runbook_model::advice::Offer;
use runbook_model::plan::EMBEDDED;
use thiserror::Error;

/// How a target selects its hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostSelection {
    /// As a group of the inventory.
    Group,
    /// By the observed state of the cluster.
    State,
    /// By the condition after a `where`.
    Condition,
    /// By the data that they have.
    Data,
    /// By name, or as the rest of a group without the named hosts.
    Name,
}

/// What prevents a plan.
#[derive(Clone, Debug, PartialEq, Error)]
pub enum PlanErrorKind {
    /// `-e NAME=...` with a name that the runbook doesn't know.
    #[error("the runbook `{runbook}` has no parameter `{name}`")]
    UnknownArgument {
        /// As given.
        name: String,
        runbook: String,
        /// Closest match.
        suggestion: Option<String>,
        known: Vec<String>,
    },
    /// A required parameter has no value.
    #[error("the parameter `{name}` has no value")]
    MissingParameter {
        name: String,
        /// Its description in the runbook.
        doc: String,
        /// How to set it, such as `-e snapshot=FILE`.
        example: String,
        /// A vault that could have it, and why it's closed.
        vault: Option<String>,
    },
    /// A value is not of its parameter's type.
    #[error("`{name}` is {value}, which is not {expected} ({from})")]
    BadValue {
        name: String,
        /// As given, in backticks; never a secret.
        value: String,
        /// Such as `a whole number`.
        expected: String,
        /// Where the value came from.
        from: String,
    },
    /// `latest` or another backup of the cluster's store can't be found.
    #[error("`{name}`: {why}")]
    Backup {
        /// The parameter.
        name: String,
        why: String,
        help: String,
    },
    /// Two groups, neither a parent of the other, set a parameter to different values.
    #[error("two groups of `{host}` disagree on `{name}`: {first} and {second}")]
    GroupsDisagree {
        name: String,
        host: String,
        /// Where the first value is set.
        first: String,
        /// Where the second value is set.
        second: String,
    },
    #[error("the inventory has no group `{name}`")]
    UnknownGroup {
        /// As written.
        name: String,
        /// Closest match.
        suggestion: Option<String>,
        known: Vec<String>,
    },
    #[error("the inventory has no host `{name}`")]
    UnknownHost {
        /// As given.
        name: String,
        /// Closest match.
        suggestion: Option<String>,
        known: Vec<String>,
    },
    /// A host that isn't in the required group.
    #[error("`{parameter}` is `{name}`, which is not in the group `{group}`")]
    NotInGroup {
        parameter: String,
        /// As given.
        name: String,
        group: String,
        /// The group's hosts.
        known: String,
    },
    /// An error in the inventory, reported at its own place.
    #[error("{0}")]
    Inventory(Box<runbook_inventory::Problem>),
    /// An invalid host pattern.
    #[error("{text}")]
    Pattern {
        /// What is wrong with it.
        text: String,
        /// How to fix it.
        help: Option<String>,
    },
    /// A target without hosts that must have some.
    #[error("{}", if *by == HostSelection::Data { "no member has data that can be read".to_owned() } else { format!("the target `{name}` is empty") })]
    EmptyTarget { name: String, by: HostSelection },
    /// A number of hosts that the runbook doesn't allow.
    #[error("the target `{name}` has {found} hosts ({hosts}), but the runbook expects {expected}")]
    TargetCount {
        name: String,
        found: usize,
        hosts: String,
        /// Such as `1, 3 or 5`.
        expected: String,
    },
    /// `--limit` leaves no hosts to work on.
    #[error("`--limit {pattern}` leaves no host to work on")]
    LimitEmpty {
        pattern: String,
        /// Hosts without `--limit`.
        hosts: String,
    },
    /// `--override` with a name that the runbook doesn't declare.
    #[error("the runbook `{runbook}` declares no override `{name}`")]
    UnknownOverride {
        /// As given.
        name: String,
        runbook: String,
        /// Closest match.
        suggestion: Option<String>,
        /// The declared ones.
        known: Vec<String>,
    },
    /// Members of several clusters in one run.
    #[error("the members belong to several clusters: {clusters}")]
    SeveralClusters { clusters: String },
    /// A verb or a guard that needs more of a pod than etcd's API.
    #[error("this runbook can't work on `{pod}`, which is a pod: `{word}` needs a host")]
    NeedsHost { word: &'static str, pod: String, help: String },
    /// A value that would mean something else where it is inserted.
    #[error("{what} of {host} {why}: {value}")]
    UnsafeValue {
        /// Variable or field.
        what: String,
        host: String,
        /// Such as `has a line break`.
        why: String,
        /// Escaped, in backticks.
        value: String,
    },
    /// A path that a run must not touch.
    #[error("the path {path} {why}")]
    UnsafePath {
        /// Escaped, in backticks.
        path: String,
        /// Such as `is not absolute`.
        why: &'static str,
    },
    /// A missing template.
    #[error("there is no template `{name}`: {detail}")]
    NoTemplate {
        name: String,
        /// Where it was looked for.
        detail: String,
    },
    /// A template that can't be rendered.
    #[error("the template `{name}` does not render for {host}: {detail}")]
    Template {
        name: String,
        host: String,
        /// minijinja's message, without values.
        detail: String,
    },
    /// A secret in a place where it would be visible.
    #[error("the secret `{name}` would be written into {into}")]
    SecretShown {
        name: String,
        /// Such as `the plan`.
        into: &'static str,
    },
    /// A program whose output can't be used.
    #[error("on `{host}`, the program {problem}")]
    Output { host: String, problem: String, help: String },
    /// A value that a program wouldn't get as it is.
    #[error("the value {problem}")]
    ProgramValue { problem: String, help: String },
    /// A file on this machine that can't be used.
    #[error("`{path}` cannot be read: {detail}")]
    LocalFile { path: String, detail: String },
    /// A file on this machine that would be replaced.
    #[error("`{path}` already exists")]
    WouldOverwrite { path: String },
    /// A service that should run but doesn't exist.
    #[error("`{host}` has no service `{unit}`, and no earlier step installs it")]
    NoService { host: String, unit: String },
    /// A configuration that etcd couldn't start with.
    #[error(
        "etcd wouldn't start on `{host}` with this configuration: {what}, and no earlier step changes that"
    )]
    WouldNotStart {
        host: String,
        /// What is missing or unreadable.
        what: String,
    },
    /// Another tool's file that can't be changed.
    #[error("a setting of etcd on `{host}` can't be changed: {why}")]
    Settings {
        host: String,
        /// The file, the line and the reason.
        why: String,
    },
    /// A script stands in for one of etcd's tools, so its version and abilities are unknown.
    #[error("{why}")]
    UnknownTool { why: String },
    /// A restore would do nothing, although the operator wants to discard the later writes.
    #[error("{why}")]
    AlreadyRestored { why: String, help: String },
    /// A host would get, or has, the wrong version.
    #[error("{what} is etcd {found}, and `{host}` must get {wanted}")]
    OtherVersion {
        host: String,
        /// The archive or the binary.
        what: String,
        /// Its version.
        found: String,
        /// The requested version, or the cluster's.
        wanted: String,
    },
    /// No release archive of the version that a host must get.
    #[error("there is no archive of {} at `{pattern}`{found}", wanted_release(*version))]
    NoArchive {
        /// `etcd_archive`.
        pattern: String,
        /// None: any version would do.
        version: Option<Version>,
        /// As in the names of releases.
        processor: String,
        /// What there is instead.
        found: String,
    },
    /// A host's package sources don't have the version that it must get.
    #[error("the package lists of `{host}` don't have {package}{found}")]
    NoPackage {
        host: String,
        /// With the version, if one is requested.
        package: String,
        /// What there is instead.
        found: String,
        /// The command that updates the host's package lists.
        update: &'static str,
    },
    /// A verb that can't do its work on a host.
    #[error("{why}")]
    Verb { why: String, help: String },
    /// The same, because the cluster or a member doesn't respond as it should.
    #[error("{why}")]
    Fault { why: String, help: String },
    /// The plan needs a value that a line above may change.
    #[error("{why}")]
    Outdated { why: String, help: String },
    /// The condition after a `where` is unknown for a host, or `lost` is for a member.
    #[error("can't tell whether `{selector}` selects `{host}`: {why}")]
    UnknownSelection { selector: &'static str, host: String, why: String, help: String },
    /// An expression without a value.
    #[error("{why}")]
    Expression { why: String },
    /// Certificates can't be planned.
    #[error("certificates in `{dir}` cannot be used: {detail}")]
    Pki {
        /// Directory on the control host.
        dir: String,
        detail: String,
        /// How to fix it.
        help: String,
    },
}

fn how_to_download(version: Option<Version>, processor: &str) -> String {
    match version {
        Some(version) => format!(
            "download `etcd-v{version}-linux-{processor}.tar.gz` and `SHA256SUMS` from https://github.com/etcd-io/etcd/releases/tag/v{version}"
        ),
        None => "download one and its `SHA256SUMS` from https://github.com/etcd-io/etcd/releases"
            .to_owned(),
    }
}

const fn how_to_get_hosts(by: HostSelection) -> &'static str {
    match by {
        HostSelection::Group => "add hosts to the group, or write `expect any` if it may be empty",
        HostSelection::State => "no member matches right now",
        HostSelection::Condition => {
            "the condition after `where` holds for no host; write `expect any` if that may happen"
        }
        HostSelection::Data => "the cluster needs a backup, or another copy of its data",
        HostSelection::Name => {
            "at least one host must be left: choose other hosts, or fewer, with `-e`"
        }
    }
}

fn wanted_release(version: Option<Version>) -> String {
    version.map_or_else(|| "etcd".to_owned(), |version| format!("etcd {version}"))
}

impl PlanErrorKind {
    /// Whether the cluster is the reason, so that the run is refused as by a guard. Anything else is
    /// bad input.
    pub const fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::NeedsHost { .. }
                | Self::UnknownSelection { .. }
                | Self::UnknownTool { .. }
                | Self::AlreadyRestored { .. }
        )
    }

    /// Whether a fault of the cluster can cause it, and not only the request.
    pub fn may_be_fault(&self) -> bool {
        match self {
            Self::Fault { .. } | Self::EmptyTarget { .. } | Self::TargetCount { .. } => true,
            Self::AlreadyRestored { .. } => false,
            _ => self.is_refusal(),
        }
    }

    const fn code(&self) -> &'static str {
        match self {
            PlanErrorKind::UnknownArgument { .. } => "runbook::plan::unknown-parameter",
            PlanErrorKind::MissingParameter { .. } => "runbook::plan::missing-parameter",
            PlanErrorKind::BadValue { .. } => "runbook::plan::bad-value",
            PlanErrorKind::Backup { .. } => "runbook::plan::backup",
            PlanErrorKind::GroupsDisagree { .. } => "runbook::plan::groups-disagree",
            PlanErrorKind::UnknownGroup { .. } => "runbook::plan::unknown-group",
            PlanErrorKind::UnknownHost { .. } => "runbook::plan::unknown-host",
            PlanErrorKind::NotInGroup { .. } => "runbook::plan::not-in-group",
            PlanErrorKind::Inventory(_) => "runbook::plan::inventory",
            PlanErrorKind::Pattern { .. } => "runbook::plan::pattern",
            PlanErrorKind::EmptyTarget { .. } => "runbook::plan::empty-target",
            PlanErrorKind::TargetCount { .. } => "runbook::plan::target-count",
            PlanErrorKind::LimitEmpty { .. } => "runbook::plan::limit-empty",
            PlanErrorKind::UnknownOverride { .. } => "runbook::plan::unknown-override",
            PlanErrorKind::SeveralClusters { .. } => "runbook::plan::several-clusters",
            PlanErrorKind::NeedsHost { .. } => "runbook::plan::needs-host",
            PlanErrorKind::UnsafeValue { .. } => "runbook::plan::unsafe-value",
            PlanErrorKind::UnsafePath { .. } => "runbook::plan::unsafe-path",
            PlanErrorKind::NoTemplate { .. } => "runbook::plan::no-template",
            PlanErrorKind::Template { .. } => "runbook::plan::template",
            PlanErrorKind::SecretShown { .. } => "runbook::plan::secret-shown",
            PlanErrorKind::ProgramValue { .. } => "runbook::plan::program_value",
            PlanErrorKind::Output { .. } => "runbook::plan::output",
            PlanErrorKind::LocalFile { .. } => "runbook::plan::local-file",
            PlanErrorKind::WouldOverwrite { .. } => "runbook::plan::would-overwrite",
            PlanErrorKind::NoService { .. } => "runbook::plan::no-service",
            PlanErrorKind::WouldNotStart { .. } => "runbook::plan::would-not-start",
            PlanErrorKind::Settings { .. } => "runbook::plan::settings",
            PlanErrorKind::UnknownTool { .. } => "runbook::plan::unknown-tool",
            PlanErrorKind::OtherVersion { .. } => "runbook::plan::other-version",
            PlanErrorKind::NoArchive { .. } => "runbook::plan::no-archive",
            PlanErrorKind::NoPackage { .. } => "runbook::plan::no-package",
            PlanErrorKind::UnknownSelection { .. } => "runbook::plan::unknown-selection",
            PlanErrorKind::AlreadyRestored { .. } => "runbook::plan::already-restored",
            PlanErrorKind::Verb { .. } | PlanErrorKind::Fault { .. } => "runbook::plan::verb",
            PlanErrorKind::Outdated { .. } => "runbook::plan::outdated-value",
            PlanErrorKind::Expression { .. } => "runbook::plan::expression",
            PlanErrorKind::Pki { .. } => "runbook::plan::certificates",
        }
    }

    fn help(&self) -> Option<String> {
        Some(match self {
            PlanErrorKind::NoPackage { update, .. } => format!(
                "add a package source that has it, and run `{update}` there; or use release archives: `etcd_install=archive`"
            ),
            PlanErrorKind::UnknownHost { suggestion: None, known, .. } => {
                format!("{}; add a new host to the inventory first", suggest(None, known))
            }
            PlanErrorKind::UnknownArgument { suggestion, known, .. }
            | PlanErrorKind::UnknownGroup { suggestion, known, .. }
            | PlanErrorKind::UnknownHost { suggestion, known, .. }
            | PlanErrorKind::UnknownOverride { suggestion, known, .. } => {
                suggest(suggestion.as_deref(), known)
            }
            PlanErrorKind::Backup { help, .. }
            | PlanErrorKind::Verb { help, .. }
            | PlanErrorKind::Fault { help, .. }
            | PlanErrorKind::Outdated { help, .. }
            | PlanErrorKind::AlreadyRestored { help, .. }
            | PlanErrorKind::UnknownSelection { help, .. }
            | PlanErrorKind::NeedsHost { help, .. } => help.clone(),
            PlanErrorKind::NotInGroup { parameter, group, known, .. } => format!(
                "use `-e {parameter}=NAME` with one of {known}, or add the host to the inventory group `{group}`"
            ),
            PlanErrorKind::MissingParameter { doc, example, .. } if doc.is_empty() => {
                format!("set it with {example}")
            }
            PlanErrorKind::MissingParameter { doc, example, vault, .. } => {
                let vault = vault.iter().map(|vault| format!(". It may be in a vault: {vault}"));
                format!("{doc}. Set it with {example}{}", String::from_iter(vault))
            }
            PlanErrorKind::GroupsDisagree { name, .. } => {
                format!(
                    "set it on the command line (`-e {name}=...`) or in the host's own variables"
                )
            }
            PlanErrorKind::Pattern { help, .. } => return help.clone(),
            PlanErrorKind::Output { help, .. }
            | PlanErrorKind::ProgramValue { help, .. }
            | PlanErrorKind::Pki { help, .. } => help.clone(),
            PlanErrorKind::EmptyTarget { by, .. } => how_to_get_hosts(*by).to_owned(),
            PlanErrorKind::TargetCount { found, .. } if found.is_multiple_of(2) => format!(
                "{found} members tolerate as many failures as {}: remove a host from the group, or add one",
                found - 1
            ),
            PlanErrorKind::LimitEmpty { hosts, .. } => {
                format!("without it, the run works on {hosts}")
            }
            PlanErrorKind::UnknownTool { .. } => runbook_model::facts::WRAPPER_HELP.to_owned(),
            PlanErrorKind::OtherVersion { wanted, .. } => format!(
                "let the inventory install etcd {wanted}: `etcd_install=package`, or `archive` with `etcd_archive` and \
                 `etcd_archive_sha256`"
            ),
            PlanErrorKind::NoArchive { version, processor, .. } => {
                how_to_download(*version, processor)
            }
            _ => return self.advice().map(str::to_owned),
        })
    }

    /// Help texts without placeholders.
    const fn advice(&self) -> Option<&'static str> {
        Some(match self {
            PlanErrorKind::SeveralClusters { .. } => {
                "run once per cluster, or set the same `etcd_cluster` on all hosts"
            }
            PlanErrorKind::SecretShown { .. } => {
                "use `template` to write it to a file with `mode 0600`"
            }
            PlanErrorKind::NoService { .. } => {
                "`deploy.etcdrb` creates a member's unit; install the package of any other service first"
            }
            PlanErrorKind::WouldNotStart { .. } => {
                "`etcd_pki_dir` is the directory with etcd's certificates, `etcd_user` its user; `rotate-certs.etcdrb` installs \
                 certificates"
            }
            PlanErrorKind::Settings { .. } => "change it by hand",
            PlanErrorKind::WouldOverwrite { .. } => "name another file, or move this one away",
            _ => return None,
        })
    }
}

/// An error and its place, before the runbook's text is attached.
#[derive(Clone, Debug)]
pub(crate) struct SpannedError {
    pub(crate) kind: Box<PlanErrorKind>,
    pub(crate) span: Option<Span>,
    pub(crate) offer: Option<Box<Offer>>,
}

impl SpannedError {
    pub(crate) fn offering(mut self, offer: Offer) -> Self {
        self.offer = Some(Box::new(offer));
        self
    }

    /// Points at a place in the runbook, unless one is already set.
    pub(crate) fn at(mut self, span: Span) -> Self {
        self.span = self.span.or(Some(span));
        self
    }
}

impl From<PlanErrorKind> for SpannedError {
    fn from(kind: PlanErrorKind) -> Self {
        let is_about_settings = matches!(kind, PlanErrorKind::Settings { .. });
        Self {
            kind: Box::new(kind),
            span: None,
            offer: is_about_settings.then(|| Box::new(replace_files())),
        }
    }
}

pub(crate) type PlanResult<T> = Result<T, SpannedError>;

/// A planning error, ready to be shown.
#[derive(Clone, Debug)]
pub struct PlanError {
    kind: PlanErrorKind,
    source: Option<NamedSource<String>>,
    span: Option<Span>,
    offer: Option<Box<Offer>>,
}

impl PlanError {
    pub(crate) fn new(problem: SpannedError, runbook: &CheckedRunbook) -> Self {
        let source = problem
            .span
            .and_then(|span| runbook.sources().get(span.source))
            .filter(|source| !source.name.starts_with(EMBEDDED))
            .map(|s| NamedSource::new(&s.name, s.text.clone()));
        Self { kind: *problem.kind, source, span: problem.span, offer: problem.offer }
    }

    pub fn offer(&self) -> Option<&Offer> {
        self.offer.as_deref()
    }

    /// For a caller that plans the offer, and then says itself whether it works.
    pub fn hide_offer(&mut self) {
        self.offer = None;
    }

    pub const fn kind(&self) -> &PlanErrorKind {
        &self.kind
    }

    /// The place in the runbook's sources, if one place causes the error.
    pub const fn span(&self) -> Option<Span> {
        self.span
    }
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}

impl std::error::Error for PlanError {}

impl Diagnostic for PlanError {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        if let PlanErrorKind::Inventory(problem) = &self.kind {
            return problem.code();
        }
        Some(Box::new(self.kind.code()))
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        if let PlanErrorKind::Inventory(problem) = &self.kind {
            return problem.help();
        }
        let offer = self.offer().map(|offer| format!("{offer} may work instead"));
        let parts: Vec<_> = self.kind.help().into_iter().chain(offer).collect();
        (!parts.is_empty()).then(|| Box::new(parts.join("; ")) as Box<dyn fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        if let PlanErrorKind::Inventory(problem) = &self.kind {
            return problem.source_code();
        }
        self.source.as_ref().map(|s| s as &dyn SourceCode)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        if let PlanErrorKind::Inventory(problem) = &self.kind {
            return problem.labels();
        }
        let span = self.span?;
        self.source.as_ref()?;
        let label = LabeledSpan::new(None, span.start, span.end.saturating_sub(span.start));
        Some(Box::new(std::iter::once(label)))
    }
}

/// Formats a value for messages: escaped, shortened, in backticks.
pub(crate) fn quoted(text: &str) -> String {
    const MAX_CHARS: usize = 80;
    let mut out: String = text.chars().take(MAX_CHARS).flat_map(escape).collect();
    if text.chars().nth(MAX_CHARS).is_some() {
        out.push_str("...");
    }
    format!("`{out}`")
}

fn escape(c: char) -> Vec<char> {
    if c.is_control() || is_bidi_control(c) { c.escape_default().collect() } else { vec![c] }
}

const fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}')
}

/// The closest match for `name`, unless several are equally close.
pub(crate) fn closest_match<'a>(
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> Option<String> {
    runbook_text::suggest::sole_nearest(name, known).map(str::to_owned)
}

/// Refuses a verb or a function, and says what to do instead.
pub(crate) fn refuse<T>(why: impl Into<String>, help: impl Into<String>) -> PlanResult<T> {
    let why = why.into();
    let help = help.into();
    Err(PlanErrorKind::Verb { why, help }.into())
}

/// Like [`refuse`], with something that may get the request through.
pub(crate) fn refuse_with_offer<T>(
    why: impl Into<String>,
    help: impl Into<String>,
    offer: Offer,
) -> PlanResult<T> {
    refuse(why, help).map_err(|error| error.offering(offer))
}

/// Lets runbook replace what someone else has written, and keep a copy.
pub(crate) fn replace_files() -> Offer {
    Offer::Override(REPLACE_FILES_OVERRIDE.to_owned())
}

/// Converts a span to the plan's format.
pub(crate) const fn to_place(span: Span) -> runbook_model::plan::Place {
    runbook_model::plan::Place { source: span.source, start: span.start, end: span.end }
}

fn suggest(suggestion: Option<&str>, known: &[String]) -> String {
    const MAX_NAMES: usize = 12;
    let list = match known {
        [] => "it has none".to_owned(),
        [only] if suggestion.is_none() => format!("it only has `{only}`"),
        names if names.len() > MAX_NAMES => {
            let first = names[..MAX_NAMES].join(", ");
            format!("it has {first} and {} more", names.len() - MAX_NAMES)
        }
        names => format!("it has {}", names.join(", ")),
    };
    match suggestion {
        Some(name) => format!("{} {list}", runbook_text::suggest::question(name)),
        None => list,
    }
}
