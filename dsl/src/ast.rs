//! The syntax tree of a file. Names aren't resolved yet. Equality ignores positions, so that a file
//! and its formatted version are equal.

use crate::expr::Expr;
use crate::span::{Node, Span};

#[derive(Clone, Debug, PartialEq)]
pub struct ParsedFile {
    pub lines: Vec<Node<TopLevelItem>>,
    /// Every comment, in order.
    pub comments: Vec<Comment>,
}

/// A line at the top level of a file.
#[derive(Clone, Debug, PartialEq)]
pub enum TopLevelItem {
    /// `edition N`, of a library.
    Edition(Node<Expr>),
    /// `import PATH`.
    Import(Node<Expr>),
    /// `procedure NAME(...) { ... }`.
    Procedure(Box<Procedure>),
    /// `guard NAME(...) = CONDITION`.
    Guard(Box<Guard>),
    /// `runbook NAME { ... }`.
    Runbook(Box<Runbook>),
    /// `test NAME { ... }`.
    Test(Box<Test>),
}

/// `test NAME { ... }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Test {
    /// The test's description.
    pub name: Node<Expr>,
    pub block: Block<TestLine>,
}

/// A line of a test. Words and `=` are parsed as names; the checker interprets them.
#[derive(Clone, Debug, PartialEq)]
pub enum TestLine {
    /// `given WORDS`.
    Given(Vec<Node<Expr>>),
    /// `given param NAME = VALUE`.
    Parameter(Node<String>, Node<Expr>),
    /// `given var NAME = VALUE on HOSTS`.
    Variable(Node<String>, Node<Expr>, Option<Node<Expr>>),
    /// `when WORDS`.
    When(Vec<Node<Expr>>),
    /// `expect WORDS`.
    Expect(Vec<Node<Expr>>),
    /// `expect CONDITION`.
    ExpectGuard(Node<Expr>),
}

/// `procedure NAME(PARAMETER: TYPE, ...) ABOUT { ... }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Procedure {
    pub name: Node<String>,
    pub parameters: Vec<Node<ProcedureParameter>>,
    /// Set if it is a hook.
    pub around: Option<Around>,
    /// Description.
    pub about: Option<Node<Expr>>,
    pub block: Block<Item>,
}

/// What a hook surrounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Around {
    Run,
    Outage,
}

/// `run PATH with NAME = VALUE, ... when CONDITION`.
#[derive(Clone, Debug, PartialEq)]
pub struct Run {
    pub path: Node<Expr>,
    /// Another cluster: the name of its group, or the path of its inventory as text.
    pub on: Option<Node<Expr>>,
    pub arguments: Vec<(Node<String>, Node<Expr>)>,
    pub when: Option<Node<Expr>>,
}

/// `NAME: TYPE = DEFAULT` of a procedure or a guard.
#[derive(Clone, Debug, PartialEq)]
pub struct ProcedureParameter {
    pub name: Node<String>,
    pub ty: Node<TypeRef>,
    pub default: Option<Node<Expr>>,
}

/// A comment, without the line break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comment {
    /// Starts with `#`; trailing spaces are removed.
    pub text: String,
    pub span: Span,
    /// Whether the comment is the first thing on its line.
    pub own_line: bool,
}

/// `runbook NAME { ... }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Runbook {
    pub name: Node<String>,
    pub block: Block<Item>,
}

/// Lines between braces.
#[derive(Clone, Debug, PartialEq)]
pub struct Block<T> {
    /// In order. A node's span includes the closing brace of its block.
    pub lines: Vec<Node<T>>,
    /// `{`.
    pub open: Node<()>,
    /// `}`.
    pub close: Node<()>,
}

/// A line of a runbook, a procedure or an outage.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// `about TEXT`.
    About(Node<Expr>),
    /// `edition N`.
    Edition(Node<Expr>),
    /// `param NAME: TYPE = DEFAULT DOC`.
    Param(Param),
    /// `target NAME = EXPR expect ...`.
    Target(Target),
    /// `let NAME = EXPR`.
    Let(Node<String>, Node<Expr>),
    /// `done when CONDITION`.
    DoneWhen(Node<Expr>),
    /// `require` or `warn`.
    Require(Require),
    /// `ensure`.
    Ensure(Ensure),
    /// `step`.
    Step(Box<Step>),
    /// `outage`.
    Outage(Node<Expr>, Block<Item>),
    /// `for NAME in LIST`, and whether `leader last` follows.
    For(Node<String>, Node<Expr>, bool, Block<Item>),
    /// `confirm TEXT when CONDITION`.
    Confirm(Node<Expr>, Option<Node<Expr>>),
    /// `irreversible TEXT when CONDITION`, and whether it also asks for confirmation.
    Irreversible(Node<Expr>, bool, Option<Node<Expr>>),
    /// `on failure { ... }`.
    OnFailure(Block<FailureLine>),
    /// `NAME(ARGUMENTS)`: a procedure call.
    ProcedureCall(ProcedureCall),
    Run(Run),
    /// `then run ...`.
    Then(Run),
    /// `finally { ... }`.
    Finally(Block<Item>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct ProcedureCall {
    pub name: Node<String>,
    pub arguments: Vec<Node<Expr>>,
}

/// `param NAME: TYPE = DEFAULT DOC`.
#[derive(Clone, Debug, PartialEq)]
pub struct Param {
    pub name: Node<String>,
    pub ty: Node<TypeRef>,
    pub default: Option<Node<Expr>>,
    pub doc: Option<Node<Expr>>,
}

/// A type as written.
#[derive(Clone, Debug, PartialEq)]
pub struct TypeRef {
    /// `list`.
    pub name: Node<String>,
    pub arguments: Vec<Node<TypeRef>>,
    /// `?` after it.
    pub optional: bool,
}

/// `target NAME = EXPR expect ...`.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub name: Node<String>,
    pub hosts: Node<Expr>,
    /// Allowed number of hosts.
    pub expect: Option<Node<Expect>>,
}

/// After `expect`.
#[derive(Clone, Debug, PartialEq)]
pub enum Expect {
    /// `any`.
    Any,
    /// `1 | 3 | 5`.
    Counts(Vec<Node<Expr>>),
}

/// `guard NAME(PARAMETER: TYPE, ...) = CONDITION else TEXT`.
#[derive(Clone, Debug, PartialEq)]
pub struct Guard {
    pub name: Node<String>,
    pub parameters: Vec<Node<ProcedureParameter>>,
    pub condition: Node<Expr>,
    /// `else` texts; the checker rejects more than one.
    pub otherwise: Vec<Node<Expr>>,
}

/// `require CONDITION else TEXT override NAME`.
#[derive(Clone, Debug, PartialEq)]
pub struct Require {
    /// `warn` instead of `require`.
    pub warn_only: bool,
    pub condition: Node<Expr>,
    /// `else` texts; the checker rejects more than one.
    pub otherwise: Vec<Node<Expr>>,
    /// `override` names; the checker rejects more than one.
    pub override_names: Vec<Node<String>>,
}

/// `ensure CONDITION within T else TEXT`.
#[derive(Clone, Debug, PartialEq)]
pub struct Ensure {
    pub condition: Node<Expr>,
    /// `within` times; the checker rejects more than one.
    pub within: Vec<Node<Expr>>,
    /// `else` texts; the checker rejects more than one.
    pub otherwise: Vec<Node<Expr>>,
}

/// `step TITLE on EXPR OPTIONS { ... }`.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub title: Node<Expr>,
    pub on: Node<Expr>,
    /// Between head and block.
    pub options: Vec<Node<StepOption>>,
    /// Span of the line up to the block.
    pub head: Node<()>,
    pub block: Block<StepLine>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum StepOption {
    /// `parallel`.
    Parallel,
    /// `rolling N`.
    Rolling(Node<Expr>),
    /// `rolling quorum-safe`.
    RollingQuorumSafe,
    /// `leader last`.
    LeaderLast,
    /// `timeout T`.
    Timeout(Node<Expr>),
    /// `retry N every T`.
    Retry(Node<Expr>, Node<Expr>),
    /// `on unreachable fail`.
    UnreachableFail,
    /// `on unreachable wait T`.
    UnreachableWait(Node<Expr>),
    /// `on unreachable skip`.
    UnreachableSkip,
    /// `on failure undo`.
    UndoOnFailure,
    /// `on failure warn`.
    WarnOnFailure,
    /// `when CONDITION`.
    When(Node<Expr>),
}

impl StepOption {
    /// Name for error messages. A step can have only one option of each kind.
    pub fn kind(&self) -> &'static str {
        match self {
            StepOption::Parallel | StepOption::Rolling(_) | StepOption::RollingQuorumSafe => {
                "host order"
            }
            StepOption::LeaderLast => "`leader last`",
            StepOption::Timeout(_) => "`timeout`",
            StepOption::Retry(..) => "`retry`",
            StepOption::UnreachableFail
            | StepOption::UnreachableWait(_)
            | StepOption::UnreachableSkip => "`on unreachable`",
            StepOption::WarnOnFailure | StepOption::UndoOnFailure => "`on failure`",
            StepOption::When(_) => "`when`",
        }
    }
}

/// A line of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepLine {
    /// `require` or `warn`.
    Require(Require),
    /// `ensure`.
    Ensure(Ensure),
    Call(Call),
    /// `for NAME in LIST`.
    For(Node<String>, Node<Expr>, Block<StepLine>),
    /// `let NAME = VALUE`, only in a loop.
    Let(Node<String>, Node<Expr>),
}

impl Block<StepLine> {
    /// Its lines, and those in its loops.
    pub fn all_lines(&self) -> Vec<&Node<StepLine>> {
        let mut all = Vec::new();
        for line in &self.lines {
            all.push(line);
            if let StepLine::For(.., inner) = &line.value {
                all.extend(inner.all_lines());
            }
        }
        all
    }
}

/// A verb with its arguments; labels are parsed as names.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    pub verb: Node<String>,
    /// Words and values, in order.
    pub arguments: Vec<Node<Expr>>,
    /// `with NAME = VALUE, ...`.
    pub variables: Vec<(Node<String>, Node<Expr>)>,
    /// `undo { ... }`.
    pub undo: Option<Block<Call>>,
}

/// A line of `on failure { ... }`. Only the first one can be the policy.
#[derive(Clone, Debug, PartialEq)]
pub enum FailureLine {
    Policy(OnFailure),
    Step(Box<Step>),
}

/// The `on failure` policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    /// `pause`.
    Pause,
    /// `rollback`.
    Rollback,
    /// `rollback before irreversible, else pause`.
    RollbackBeforeIrreversible,
}
