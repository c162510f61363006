//! What the checker finds out about a file, for editors. Unlike a checked runbook, this also exists
//! for a file with errors.

use std::collections::BTreeMap;

use super::checker::Checker;
use crate::catalogue::{Function, Type};
use crate::checked::{CheckedRunbook, SourceText, Strategy};
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::Span;

#[derive(Debug)]
pub struct Analysis {
    pub diagnostics: Vec<Diagnostic>,
    /// The texts that spans refer to.
    pub sources: Vec<SourceText>,
    pub is_library: bool,
    pub names: Names,
    pub stops: Vec<MemberStop>,
    /// How many hosts the runbook expects in the group `etcd`. Empty if it doesn't say.
    pub cluster_sizes: Vec<usize>,
}

#[derive(Debug, Default)]
pub struct Names {
    /// By the span of the declared name.
    pub types: BTreeMap<Span, Type>,
    /// Those in a procedure are repeated for each call.
    pub uses: Vec<NameUse>,
}

#[derive(Clone, Copy, Debug)]
pub struct NameUse {
    pub span: Span,
    pub declaration: Span,
}

/// A step that stops members.
#[derive(Clone, Debug)]
pub struct MemberStop {
    /// The step's head.
    pub step: Span,
    /// The same, or the runbook's call of the procedure that has the step.
    pub line: Span,
    pub hosts: Span,
    pub strategy: Strategy,
    pub is_single_host: bool,
    /// The step requires `quorum-safe`.
    pub is_guarded: bool,
    /// The step doesn't start the members again.
    pub stays_stopped: bool,
}

impl Checker<'_> {
    /// Records that the word at `span` means the declared name, if there is one.
    pub(super) fn record_use(&mut self, name: &str, span: Span) {
        if let Some(symbol) = self.scope.peek(name) {
            let declaration = symbol.span;
            self.names.uses.push(NameUse { span, declaration });
        }
    }
}

pub(super) fn cluster_sizes(runbook: &CheckedRunbook) -> Vec<usize> {
    let members = runbook.targets.iter().find(|target| {
        matches!(&target.hosts.value, Expr::Call(function, groups)
            if function.value == Function::Group.as_str()
                && groups.iter().all(|group| group.value == Expr::Name("etcd".to_owned())))
    });
    let counts = members.into_iter().flat_map(|target| &target.counts);
    counts.filter_map(|count| usize::try_from(*count).ok()).collect()
}
