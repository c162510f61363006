//! A runbook that passed every check. Only the checker creates one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::catalogue::{Function, GuardName, Type, Verb};
use crate::condition::BuiltInGuard;
use crate::expr::Expr;
use crate::span::{Node, Span};
use crate::test_spec::Test;

#[derive(Clone, Debug)]
pub struct CheckedRunbook {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) sources: Vec<SourceText>,
    /// How many of the texts are runbook files. The others are templates.
    pub(crate) file_count: usize,
    pub(crate) parameters: Vec<Parameter>,
    pub(crate) targets: Vec<Target>,
    pub(crate) lets: Vec<Let>,
    pub(crate) done_when: Vec<GuardUse>,
    pub(crate) requires: Vec<GuardUse>,
    pub(crate) body: Vec<Item>,
    pub(crate) on_failure: OnFailure,
    pub(crate) failure_steps: Vec<Step>,
    pub(crate) tests: Vec<Test>,
    /// The text of its shell commands and of those of later runs, split at the values in them.
    pub(crate) shell_texts: BTreeSet<String>,
    pub(crate) hook_names: BTreeSet<String>,
    pub(crate) called_names: BTreeSet<String>,
    pub(crate) iteration_names: BTreeSet<String>,
    pub(crate) other_clusters: Vec<OtherClusterRun>,
    pub(crate) then: Vec<ThenRun>,
}

impl CheckedRunbook {
    pub fn has_shell_commands(&self) -> bool {
        !self.shell_texts.is_empty()
    }

    /// Its `then run` lines, in order.
    pub fn then(&self) -> &[ThenRun] {
        &self.then
    }

    /// This runbook, and all that may follow it, in order.
    pub fn with_later_runbooks(&self) -> Vec<&Self> {
        let later = self.then.iter();
        let later = later.flat_map(|then| then.runbook.with_later_runbooks());
        std::iter::once(self).chain(later).collect()
    }

    /// The parameters that `-e` can set: its own, and those that its `then run` lines leave open.
    pub fn settable_parameters(&self) -> Vec<&Parameter> {
        let mut all: Vec<_> = self.parameters.iter().collect();
        for parameter in self.then.iter().flat_map(ThenRun::open_parameters) {
            if all.iter().all(|known| known.name != parameter.name) {
                all.push(parameter);
            }
        }
        all
    }

    pub fn other_clusters(&self) -> &[OtherClusterRun] {
        &self.other_clusters
    }

    /// `restore` of `runbook restore { ... }`.
    pub fn name(&self) -> &str {
        &self.name
    }
    /// The `about` text, or an empty string.
    pub fn about(&self) -> &str {
        &self.about
    }
    /// Every text read: the runbook at 0, then imports and templates.
    pub fn sources(&self) -> &[SourceText] {
        &self.sources
    }
    /// The templates' texts.
    pub fn templates(&self) -> &[SourceText] {
        self.sources.get(self.file_count..).unwrap_or_default()
    }
    pub fn parameters(&self) -> &[Parameter] {
        &self.parameters
    }
    /// In order; later ones can use earlier ones.
    pub fn targets(&self) -> &[Target] {
        &self.targets
    }
    pub fn lets(&self) -> &[Let] {
        &self.lets
    }
    /// `done when GUARD`: if all of these hold at plan time, there is nothing to do.
    pub fn done_when(&self) -> &[GuardUse] {
        &self.done_when
    }
    /// `require` and `warn` before the first step: the runbook's own, then those of the procedures
    /// that it calls.
    pub fn requires(&self) -> &[GuardUse] {
        &self.requires
    }
    /// Steps, outages, confirmations and ensures, in order.
    pub fn body(&self) -> &[Item] {
        &self.body
    }
    pub fn tests(&self) -> &[Test] {
        &self.tests
    }
    /// The steps in `on failure { ... }`.
    pub fn failure_steps(&self) -> &[Step] {
        &self.failure_steps
    }

    /// Whether it restores data directories.
    pub fn restores_data(&self) -> bool {
        let steps = Item::steps(self.body());
        let mut calls = steps.iter().flat_map(|step| &step.calls);
        calls.any(|call| call.verb == Verb::Restore)
    }

    /// Whether only a hook has this parameter or target.
    pub fn is_of_hook(&self, name: &str) -> bool {
        self.hook_names.contains(name)
    }

    /// Whether only runbooks that `run` lines name have this parameter, target or let.
    pub fn is_of_called_runbook(&self, name: &str) -> bool {
        self.called_names.contains(name)
    }

    /// Whether this target or let of a called runbook depends on a loop around its `run` line. It has
    /// no value outside of that call.
    pub fn depends_on_loop(&self, name: &str) -> bool {
        self.iteration_names.contains(name)
    }

    /// Whether a `run` line passes the value of a loop.
    pub fn passes_loop_values(&self) -> bool {
        !self.iteration_names.is_empty()
    }

    /// The file and line of a span, as in `own.etcdrb:7`.
    pub fn line_of(&self, span: Span) -> String {
        self.sources.get(span.source).map_or_else(String::new, |source| {
            let (line, _) = crate::diagnostic::line_column(&source.text, span.start);
            format!("{}:{line}", source.name)
        })
    }

    /// What to do after a failure.
    pub fn on_failure(&self) -> OnFailure {
        self.on_failure
    }
}

/// A checked file.
#[derive(Clone, Debug)]
pub enum CheckedFile {
    Runbook(Box<CheckedRunbook>),
    /// A library of procedures for other files.
    Library(CheckedLibrary),
}

/// A checked library.
#[derive(Clone, Debug)]
pub struct CheckedLibrary {
    pub(crate) procedures: Vec<CheckedProcedure>,
    pub(crate) guards: Vec<String>,
}

impl CheckedLibrary {
    pub fn procedures(&self) -> &[CheckedProcedure] {
        &self.procedures
    }

    /// The names of its guards.
    pub fn guards(&self) -> &[String] {
        &self.guards
    }
}

/// The signature and description of a library procedure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedProcedure {
    pub name: String,
    /// Names and types of the parameters, as written.
    pub parameters: Vec<(String, String)>,
    /// One-sentence description; can be empty.
    pub about: String,
}

/// A source text of the runbook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceText {
    /// Path, or `embedded:NAME`.
    pub name: String,
    pub text: String,
}

/// `param NAME: TYPE = DEFAULT "what it is"`.
#[derive(Clone, Debug)]
pub struct Parameter {
    pub name: Node<String>,
    /// An optional type can stay unset.
    pub ty: Type,
    pub default: Option<Node<Expr>>,
    pub doc: String,
    /// The inventory variable that sets it. None if a `run` line has fixed its value.
    pub variable: Option<String>,
    /// Its value, if a `run` line computes it. It's evaluated after the other parameters.
    pub computed: Option<Node<Expr>>,
    /// Whether it has the type `member`, and so takes a member's name or ID in place of a host.
    pub takes_members: bool,
}

impl Parameter {
    /// The type as the author wrote it. To the checker, a `member` is a host.
    pub fn written_type(&self) -> String {
        let ty = self.ty.to_string();
        if self.takes_members { ty.replace(&self.ty.item().to_string(), "member") } else { ty }
    }
}

/// `target NAME = EXPR expect 1 | 3 | 5` (or `expect any`).
#[derive(Clone, Debug)]
pub struct Target {
    pub name: Node<String>,
    pub hosts: Node<Expr>,
    /// Allowed numbers of hosts. If empty, any number from 1.
    pub counts: Vec<u64>,
    /// `expect any`: the target can be empty.
    pub may_be_empty: bool,
}

/// Ends the name of a variable of a call, if its template reads a target.
pub const ALL_HOSTS: &str = "[]";

/// Precedes the name of a parameter that a template reads from each host of its targets.
pub const EACH_HOST: &str = "*";

/// The argument that marks a `shell` call which stands for `print`.
pub const MESSAGE: &str = "message";

/// How the program of such a call begins.
pub const PRINT_COMMAND: &str = "printf '%s\\n' ";

/// `let NAME = EXPR`.
#[derive(Clone, Debug)]
pub struct Let {
    pub name: Node<String>,
    pub value: Node<Expr>,
    pub ty: Type,
    /// Whether each host has its own value.
    pub per_host: bool,
}

/// `run PATH on CLUSTER`: a runbook that saves a snapshot of another cluster before this one is planned.
#[derive(Clone, Debug)]
pub struct OtherClusterRun {
    /// The name of its source.
    pub runbook: String,
    /// A name is a group, and text is the path of an inventory.
    pub on: Node<Expr>,
    pub arguments: Vec<(Node<String>, Node<Expr>)>,
}

/// `then run PATH`: a runbook that is planned after this one has finished.
#[derive(Clone, Debug)]
pub struct ThenRun {
    /// It was checked on its own, so its spans refer to its own sources.
    pub runbook: Arc<CheckedRunbook>,
    /// Values for its parameters, or for inventory variables. They may contain outputs.
    pub arguments: Vec<(Node<String>, Node<Expr>)>,
    /// Checked when the line's turn has come.
    pub when: Option<GuardUse>,
    pub span: Span,
}

impl ThenRun {
    /// The parameters that the line doesn't set.
    pub fn open_parameters(&self) -> Vec<&Parameter> {
        let mut all = self.runbook.settable_parameters();
        all.retain(|parameter| self.arguments.iter().all(|(set, _)| *set != parameter.name));
        all
    }
}

/// The argument of `number(...)`, or else the expression itself.
pub(crate) fn inside_number(value: &Node<Expr>) -> &Node<Expr> {
    match &value.value {
        Expr::Call(name, arguments)
            if name.value == Function::Number.as_str() && arguments.len() == 1 =>
        {
            &arguments[0]
        }
        _ => value,
    }
}

impl Let {
    /// The program of `let NAME = output(PROGRAM)`, also with `number` around it.
    pub fn program(&self) -> Option<&Node<Expr>> {
        match &inside_number(&self.value).value {
            Expr::Call(name, arguments) if name.value == Function::Output.as_str() => {
                arguments.first()
            }
            _ => None,
        }
    }
}

/// A condition as used: `require quorum-lost(members) else "..." override NAME`.
#[derive(Clone, Debug)]
pub struct GuardUse {
    /// See [`crate::condition`].
    pub condition: Node<Expr>,
    /// Whether it uses `host` or `member` without an `on`, so that it is about its step's hosts.
    pub is_per_host: bool,
    /// Whether it is a hook's policy, which is checked again during the run.
    pub is_of_hook: bool,
    /// The `else` of this line. A [`crate::condition::NamedGuard`] may have a default.
    pub otherwise: Option<Node<Expr>>,
    /// `override NAME`.
    pub override_name: Option<Node<String>>,
    /// `warn` instead of `require`.
    pub warn_only: bool,
    /// `within T` of an `ensure`.
    pub within: Option<Limit>,
    /// The guard as written.
    pub span: Span,
}

/// The word that `quorum-safe` takes, and the name of that argument.
pub const UNLESS_SINGLE: &str = "unless-single";

impl GuardUse {
    /// The built-in guard that is the whole condition, and whether it is negated.
    pub fn as_built_in(&self) -> Option<(&BuiltInGuard, bool)> {
        self.condition.value.as_built_in()
    }

    /// All built-in guards in the condition.
    pub fn built_ins(&self) -> impl Iterator<Item = &BuiltInGuard> {
        self.condition.parts().filter_map(|part| match &part.value {
            Expr::BuiltIn(guard) => Some(&**guard),
            _ => None,
        })
    }

    /// Whether a guard with this name is anywhere in the condition.
    pub fn mentions(&self, name: &str) -> bool {
        self.condition.parts().any(|part| match &part.value {
            Expr::BuiltIn(guard) => guard.name.as_str() == name,
            Expr::Named(guard) => guard.name == name,
            _ => false,
        })
    }

    /// The built-in guards that have this verdict whenever the run gets past this line.
    pub fn implied(&self, name: GuardName, holds: bool) -> impl Iterator<Item = &BuiltInGuard> {
        let implied = self.condition.value.implied(true).into_iter();
        implied.filter_map(move |(guard, verdict)| {
            (guard.name == name && verdict == holds && !self.warn_only).then_some(guard)
        })
    }

    /// Whether the run only gets past this line if a built-in guard with this name holds.
    pub fn demands(&self, name: GuardName) -> bool {
        self.implied(name, true).next().is_some()
    }

    /// Whether it has `quorum-safe(HOSTS, unless-single)`.
    pub fn spares_single_member(&self) -> bool {
        self.built_ins().any(|guard| guard.arguments.contains_key(UNLESS_SINGLE))
    }

    /// Whether one of the two is the other with a `not`.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        let negates = |a: &Self, b: &Self| matches!(&a.condition.value, Expr::Not(inner) if **inner == b.condition);
        negates(self, other) || negates(other, self)
    }

    /// Whether the guards are equal, ignoring their positions.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.condition == other.condition
            && self.warn_only == other.warn_only
            && self.within == other.within
            && self.otherwise == other.otherwise
            && self.override_name == other.override_name
    }
}

/// Maximum time to wait.
#[derive(Clone, Debug, PartialEq)]
pub enum Limit {
    /// Milliseconds, as written.
    Fixed(u64),
    /// A duration that the planner evaluates.
    Computed(Node<Expr>),
}

/// A number in a step's head, apart from its `timeout`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepNumber {
    /// `rolling N`.
    Batch,
    /// `retry N`.
    Retries,
    /// `every T`.
    RetryPause,
    /// `on unreachable wait T`.
    Wait,
}

/// The largest count that a runbook can have.
pub const MAX_COUNT: u64 = 100_000;

/// A call that the checker puts around a value whose type only the planner can confirm. Runbooks
/// can't write these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conversion {
    Version,
    Sha256,
    Url,
    /// A file on the control node.
    File,
    /// One of the further arguments.
    Word,
    /// One host. A second argument has the hosts that are allowed.
    Host,
    /// The same for a list of hosts.
    Hosts,
}

impl Conversion {
    const ALL: [Self; 7] =
        [Self::Version, Self::Sha256, Self::Url, Self::File, Self::Word, Self::Host, Self::Hosts];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Version => "(version)",
            Self::Sha256 => "(sha256)",
            Self::Url => "(url)",
            Self::File => "(file)",
            Self::Word => "(word)",
            Self::Host => "(host)",
            Self::Hosts => "(hosts)",
        }
    }

    pub fn parse(function: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.as_str() == function)
    }

    pub(crate) fn around(self, value: &Node<Expr>, more: Vec<Expr>) -> Node<Expr> {
        let more = more.into_iter().map(|expr| Node::new(expr, value.span));
        let arguments = std::iter::once(value.clone()).chain(more).collect();
        let name = Node::new(self.as_str().to_owned(), value.span);
        Node::new(Expr::Call(name, arguments), value.span)
    }
}

/// An item of a runbook.
#[derive(Clone, Debug)]
pub enum Item {
    /// `step "..." on TARGET ...`.
    Step(Box<Step>),
    /// `outage "..." { ... }`.
    Outage {
        /// Why.
        reason: Node<Expr>,
        items: Vec<Item>,
        span: Span,
    },
    /// `for NAME in LIST { ... }`. [`CheckedRunbook::unrolled`] replaces it by its items.
    For { head: Loop, items: Vec<Item> },
    /// `confirm "..."`: asks the operator before continuing.
    Confirm {
        /// The question.
        prompt: Node<Expr>,
        span: Span,
    },
    /// `irreversible "..."`: earlier steps can't be undone after this point. Doesn't ask for
    /// confirmation; `irreversible confirm "..."` becomes a `Confirm` followed by an
    /// `Irreversible`.
    Irreversible {
        /// Description of the irreversible change.
        prompt: Node<Expr>,
        span: Span,
    },
    /// `ensure GUARD within T`.
    Ensure(GuardUse),
    /// Items that have a role together.
    Block { kind: BlockKind, items: Vec<Item>, span: Span },
    /// `NAME(ARGUMENTS)`: a procedure call, expanded to the procedure's items with the arguments
    /// filled in.
    ProcedureCall {
        procedure: String,
        arguments: Vec<(String, Node<Expr>)>,
        items: Vec<Item>,
        span: Span,
    },
}

impl Item {
    pub(crate) const fn marker(kind: BlockKind, span: Span) -> Self {
        Self::Block { kind, items: Vec::new(), span }
    }

    /// The items directly inside of it.
    pub fn children(&self) -> &[Item] {
        match self {
            Item::Outage { items, .. }
            | Item::For { items, .. }
            | Item::Block { items, .. }
            | Item::ProcedureCall { items, .. } => items,
            _ => &[],
        }
    }

    pub(crate) fn children_mut(&mut self) -> Option<&mut Vec<Item>> {
        match self {
            Item::Outage { items, .. }
            | Item::For { items, .. }
            | Item::Block { items, .. }
            | Item::ProcedureCall { items, .. } => Some(items),
            _ => None,
        }
    }

    /// These items and everything inside of them, in order.
    pub fn flatten(items: &[Item]) -> Vec<&Item> {
        let with_children = |item| std::iter::once(item).chain(Self::flatten(Item::children(item)));
        items.iter().flat_map(with_children).collect()
    }

    /// The steps among [`Self::flatten`].
    pub fn steps(items: &[Item]) -> Vec<&Step> {
        let all = Self::flatten(items).into_iter();
        all.filter_map(|item| match item {
            Item::Step(step) => Some(step.as_ref()),
            _ => None,
        })
        .collect()
    }
}

/// A runbook that a `run` line names, without its body.
#[derive(Clone, Debug)]
pub struct CalledRunbook {
    pub name: String,
    /// As its `run` line has it.
    pub path: String,
    pub done_when: Vec<GuardUse>,
    /// Its part of [`CheckedRunbook::requires`], without those of the runbooks that it runs.
    pub requires: std::ops::Range<usize>,
    /// Its targets and lets, by their names in the outermost runbook. They get their values when it
    /// begins.
    pub names: BTreeSet<String>,
    /// The values of the loops around its `run` line, under the names by which it knows them.
    pub loop_values: Vec<(String, Node<Expr>)>,
    /// Its targets and lets that depend on those values, as expressions of them.
    pub(crate) expanded: BTreeMap<String, Node<Expr>>,
}

#[derive(Clone, Debug)]
pub enum BlockKind {
    /// The body of a runbook that a `run` line names.
    Runbook(CalledRunbook),
    /// Work that may begin with a [`Self::SetUp`], and ends with a [`Self::Cleanup`]. Both belong to
    /// the hook, if there is one.
    Protected { hook: Option<String> },
    /// What the cleanup takes back.
    SetUp,
    /// `finally { ... }`.
    Cleanup,
    /// The lines of a loop over hosts, for one of them.
    Round { host: Node<Expr> },
    /// A `run` or `confirm` line with `when`. The plan leaves it out unless all of these hold.
    When(Vec<GuardUse>),
    /// Has no items, and marks where a let or a target stands among the steps. The block's span is
    /// that of the value.
    Declaration,
    /// Has no items, and marks where a loop over these values stood before it was unrolled.
    LoopValues(Node<Expr>),
}

/// `step "..." on TARGET STRATEGY OPTIONS { ... }`.
#[derive(Clone, Debug)]
pub struct Step {
    pub title: Node<Expr>,
    pub on: Node<Expr>,
    /// Order of the hosts.
    pub strategy: Strategy,
    /// Whether the author wrote `parallel`, which is also the default.
    pub says_parallel: bool,
    /// `leader last`.
    pub leader_last: bool,
    /// `timeout T`.
    pub timeout: Option<Limit>,
    /// `retry N every T`: number of retries, and the pause in milliseconds.
    pub retry: Option<(u32, u64)>,
    /// `on unreachable ...`.
    pub on_unreachable: OnUnreachable,
    /// The numbers that aren't constants. `strategy`, `retry` and `on_unreachable` have placeholders
    /// for them, until the planner calls [`Self::set_number`].
    pub computed: Vec<(StepNumber, Node<Expr>)>,
    /// `on failure undo`: a host where the step fails is undone at once.
    pub undo_on_failure: bool,
    /// `on failure warn`: the run goes on after a failure.
    pub warn_on_failure: bool,
    /// `when GUARD`: the step is skipped if the guard doesn't hold.
    pub when: Vec<GuardUse>,
    /// `require` in the step: checked again before each host.
    pub requires: Vec<GuardUse>,
    /// `ensure` in the step.
    pub ensures: Vec<GuardUse>,
    pub calls: Vec<Call>,
    /// What it uses that differs from host to host, directly or through lets and templates: fields
    /// such as `host.os`, and lets.
    pub host_values: BTreeSet<String>,
    /// Span of the step's head.
    pub span: Span,
}

/// The hosts of a step `on here` are a call of this function, which runbooks can't write.
pub const HERE: &str = "(here)";

impl Step {
    /// Sets a count, or a time in milliseconds.
    pub fn set_number(&mut self, which: StepNumber, value: u64) {
        let (retries, pause_ms) = self.retry.unwrap_or_default();
        match which {
            StepNumber::Batch => {
                self.strategy = Strategy::Rolling(usize::try_from(value).unwrap_or(usize::MAX));
            }
            StepNumber::Retries => {
                self.retry = Some((u32::try_from(value).unwrap_or(u32::MAX), pause_ms));
            }
            StepNumber::RetryPause => self.retry = Some((retries, value)),
            StepNumber::Wait => self.on_unreachable = OnUnreachable::Wait(value),
        }
    }

    /// Whether it runs on the control machine.
    pub fn is_here(&self) -> bool {
        matches!(&self.on.value, Expr::Call(name, _) if name.value == HERE)
    }
}

/// The name that the author wrote, if this is the unique name of a value from `gives`.
pub fn given_name(unique: &str) -> Option<&str> {
    unique.split_once('@').map(|(written, _)| written)
}

#[derive(Clone, Debug)]
pub struct Call {
    pub verb: Verb,
    /// Arguments, by their names in the catalogue. Words are `Expr::Name`.
    pub arguments: BTreeMap<&'static str, Node<Expr>>,
    /// For `shell`, the variables after `with`. For a template, the values that it reads under other
    /// names than the runbook's: those of loops and procedures. `m.name` is a field of `m`.
    pub variables: Vec<(String, Node<Expr>)>,
    /// The author's `undo { ... }`. It replaces the verb's built-in undo.
    pub undo: Option<Vec<Call>>,
    /// The loops around it in its step, the outermost first. Empty after [`CheckedRunbook::unrolled`].
    pub repeated: Vec<Loop>,
    /// Whether it's a `service` whose name has a value in it. The planner then applies the rules for
    /// etcd's unit.
    pub has_computed_unit: bool,
    pub span: Span,
}

/// `for NAME in LIST`.
#[derive(Clone, Debug)]
pub struct Loop {
    pub name: String,
    pub list: Node<Expr>,
    /// How many loops are around it.
    pub depth: usize,
    /// Whether it repeats verbs, and not steps.
    pub is_in_step: bool,
    /// Whether its values are hosts.
    pub is_over_hosts: bool,
    /// `leader last`.
    pub leader_last: bool,
    pub span: Span,
}

/// The order in which hosts are processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strategy {
    /// All at once.
    #[default]
    Parallel,
    /// This many at a time.
    Rolling(usize),
    /// As many at a time as quorum allows.
    RollingQuorumSafe,
}

/// How a step handles an unreachable host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnreachable {
    #[default]
    Fail,
    /// Retry for this many milliseconds.
    Wait(u64),
    /// Skip the host.
    Skip,
}

/// What to do after a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// `on failure { pause }`.
    #[default]
    Pause,
    /// `on failure { rollback }`.
    Rollback,
    /// `on failure { rollback before irreversible, else pause }`.
    RollbackBeforeIrreversible,
}
