//! The checker: its entry points and its state.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::analysis::{Analysis, MemberStop, Names, cluster_sizes};
use super::guards::Conditions;
use super::inline::Inlining;
use super::loader::Loader;
use super::procedures::Signature;
use super::program::{Program, load};
use super::run::Composition;
use super::scope::Scope;
use super::then::Chain;
use super::{ca_rotation, membership, safety, unused};
use crate::ast;
use crate::checked::{CheckedFile, CheckedRunbook, GuardUse, OnFailure, SourceText};
use crate::codes::{Code, Severity};
use crate::diagnostic::{Diagnostic, attach_sources};
use crate::expr::Expr;
use crate::parse::StepCache;
use crate::span::Span;

/// No similar names are suggested once there are this many problems.
const MAX_SUGGESTIONS: usize = 200;

/// Checks a runbook. Returns it with its warnings, or all errors and warnings in source order. A
/// library is refused.
pub fn check(
    source: SourceText,
    loader: &dyn Loader,
) -> Result<(CheckedRunbook, Vec<Diagnostic>), Vec<Diagnostic>> {
    check_for_site(source, Site::default(), loader)
}

/// What the inventory adds to a runbook.
#[derive(Clone, Copy, Debug, Default)]
pub struct Site<'a> {
    /// Libraries with hooks.
    pub hooks: &'a [SourceText],
    /// Whether the cluster has one member, so that a step with `unless-single` is an outage.
    pub has_single_member: bool,
    /// If set, it is checked instead of the file's tests, and becomes the runbook's only test.
    pub given: Option<Given<'a>>,
}

/// The `given` lines of a test, about the hosts of an inventory.
#[derive(Clone, Copy, Debug)]
pub struct Given<'a> {
    /// Each without the word `given`.
    pub lines: &'a [String],
    /// The hosts of the members' group.
    pub members: &'a [String],
    pub other_hosts: &'a [String],
}

/// Like [`check`], and puts the site's hooks around the runbook's work.
pub fn check_for_site(
    source: SourceText,
    site: Site<'_>,
    loader: &dyn Loader,
) -> Result<(CheckedRunbook, Vec<Diagnostic>), Vec<Diagnostic>> {
    let sources = vec![source.clone()];
    match into_result(run_checker(source, site, loader, None, &mut Chain::default()))? {
        (CheckedFile::Runbook(runbook), warnings) => Ok((*runbook, warnings)),
        (CheckedFile::Library(_), _) => {
            let library = Diagnostic::new(
                Code::NotALibrary,
                "the file is a library: it has procedures but no runbook",
                Span::default(),
            )
            .label("nothing to run here")
            .help("import it into a runbook and call its procedures");
            Err(attach_sources(vec![library], sources))
        }
    }
}

/// Checks a runbook or a library. Returns it with its warnings, or all errors and warnings in
/// source order, including those of imported files.
pub fn check_file(
    source: SourceText,
    loader: &dyn Loader,
) -> Result<(CheckedFile, Vec<Diagnostic>), Vec<Diagnostic>> {
    into_result(run_checker(source, Site::default(), loader, None, &mut Chain::default()))
}

fn into_result(
    (checked, Analysis { diagnostics, .. }): (Option<CheckedFile>, Analysis),
) -> Result<(CheckedFile, Vec<Diagnostic>), Vec<Diagnostic>> {
    match checked {
        Some(checked) => Ok((checked, diagnostics)),
        None => Err(diagnostics),
    }
}

/// Checks a file for an editor.
pub fn analyze(source: SourceText, loader: &dyn Loader, cache: &mut StepCache) -> Analysis {
    run_checker(source, Site::default(), loader, Some(cache), &mut Chain::default()).1
}

/// The checked file is `None` if it has errors.
pub(super) fn run_checker(
    source: SourceText,
    site: Site<'_>,
    loader: &dyn Loader,
    cache: Option<&mut StepCache>,
    chain: &mut Chain,
) -> (Option<CheckedFile>, Analysis) {
    let (program, sources, problems) = load(source, site.hooks, loader, cache);
    let mut checker = Checker {
        loader,
        file_count: sources.len(),
        sources,
        scope: Scope::default(),
        problems,
        names: Names::default(),
        stops: Vec::new(),
        member_targets: BTreeSet::new(),
        program: &program,
        signatures: Vec::new(),
        procedure_calls: BTreeSet::new(),
        current_file: 0,
        inlining: Inlining::default(),
        procedure_requires: Vec::new(),
        step_hosts: None,
        loop_names: Vec::new(),
        host_values: BTreeSet::new(),
        template_names: BTreeMap::new(),
        shell_texts: BTreeSet::new(),
        etcdctl_uses: super::etcdctl::Uses::default(),
        in_undo: false,
        site,
        chain,
        composition: Composition::default(),
        conditions: Conditions::default(),
    };
    checker.check_top_level();
    checker.check_guard_definitions();
    checker.check_procedures();
    checker.reject_tests_without_runbook();
    let checked = match program.runbook(0) {
        Some(runbook) => CheckedFile::Runbook(Box::new(checker.check_runbook(runbook))),
        None => CheckedFile::Library(checker.describe_library()),
    };
    let Checker { problems, sources, names, stops, .. } = checker;
    let has_errors = problems.iter().any(|d| d.severity() == Severity::Error);
    let problems = crate::ansible::explain_habits(problems, &sources, loader);
    let analysis = Analysis {
        diagnostics: attach_sources(problems, sources.clone()),
        sources,
        is_library: matches!(checked, CheckedFile::Library(_)),
        names,
        stops,
        cluster_sizes: match &checked {
            CheckedFile::Runbook(runbook) => cluster_sizes(runbook),
            CheckedFile::Library(_) => Vec::new(),
        },
    };
    ((!has_errors).then_some(checked), analysis)
}

fn check_rules(runbook: &CheckedRunbook, problems: &mut Vec<Diagnostic>) -> Vec<MemberStop> {
    let stops = safety::check(runbook, problems);
    membership::check(runbook, problems);
    ca_rotation::check(runbook, problems);
    stops
}

pub(super) struct Checker<'a> {
    pub loader: &'a dyn Loader,
    pub sources: Vec<SourceText>,
    /// How many of `sources` are runbook files. The others are templates.
    pub file_count: usize,
    pub scope: Scope,
    pub problems: Vec<Diagnostic>,
    pub names: Names,
    stops: Vec<MemberStop>,
    /// Targets that hold cluster members.
    pub member_targets: BTreeSet<String>,
    pub program: &'a Program,
    /// By procedure ID.
    pub signatures: Vec<Rc<Signature<'a>>>,
    /// File and the ID of a procedure that it calls.
    pub procedure_calls: BTreeSet<(usize, usize)>,
    /// Index of the file that is being checked.
    pub current_file: usize,
    pub inlining: Inlining,
    /// Guards that called procedures require before the run begins.
    pub procedure_requires: Vec<GuardUse>,
    /// Hosts of the current step.
    pub step_hosts: Option<Expr>,
    /// The names of the current loops' values, the outermost first.
    pub loop_names: Vec<String>,
    /// See [`Self::track_host_values`].
    pub host_values: BTreeSet<String>,
    /// By source: the names that a template reads, so that it is only parsed once.
    pub template_names: BTreeMap<usize, BTreeSet<String>>,
    /// The text of all shell programs, split at the values in them.
    pub shell_texts: BTreeSet<String>,
    pub etcdctl_uses: super::etcdctl::Uses,
    pub in_undo: bool,
    pub site: Site<'a>,
    pub chain: &'a mut Chain,
    pub composition: Composition,
    pub conditions: Conditions,
}

impl<'a> Checker<'a> {
    pub(super) fn report(&mut self, diagnostic: Diagnostic) {
        self.problems.push(diagnostic);
    }

    /// The same for a line that a procedure or a guard may have brought in several times.
    pub(super) fn report_once(&mut self, diagnostic: Diagnostic) {
        let is_same =
            |d: &Diagnostic| d.code() == diagnostic.code() && d.span() == diagnostic.span();
        if !self.problems.iter().any(is_same) {
            self.report(diagnostic);
        }
    }

    /// Whether to search the runbook's own names for the one that was meant. Each search compares all of
    /// them, and only the first errors are shown anyway.
    pub(super) fn may_suggest(&self) -> bool {
        self.problems.len() < MAX_SUGGESTIONS
    }

    /// Switches to another file and scope. Returns the previous ones for [`Self::leave_file`].
    pub(super) fn enter_file(&mut self, file: usize, scope: Scope) -> (usize, Scope) {
        (std::mem::replace(&mut self.current_file, file), std::mem::replace(&mut self.scope, scope))
    }

    pub(super) fn leave_file(&mut self, (file, scope): (usize, Scope)) {
        self.current_file = file;
        self.scope = scope;
    }

    fn check_runbook(&mut self, runbook: &ast::Runbook) -> CheckedRunbook {
        self.scope = Scope::new(runbook);
        self.composition.names = self.scope.declared_names();
        let mut checked = self.check_runbook_lines(runbook);
        self.inherit_on_failure(runbook, &mut checked);
        self.place_cleanups(&mut checked.body);
        self.add_hooks(&mut checked);
        for guard in std::mem::take(&mut self.procedure_requires) {
            if !checked.requires.iter().any(|known| known.is_same_as(&guard)) {
                checked.requires.push(guard);
            }
        }
        self.expand_selections(&mut checked);
        unused::check(self);
        self.check_traps(&checked);
        self.report_misplaced_etcdctl();
        self.check_here(&checked);
        self.check_fetched_backups(&checked);
        self.check_member_counts(&checked);
        // A call that couldn't be inlined may contain the missing guard.
        if !self.inlining.incomplete {
            self.check_safety(&checked);
        }
        self.declare_adopted_names(&checked);
        checked.tests = match self.site.given {
            Some(given) => self.check_given(given, &checked).into_iter().collect(),
            None => self.check_tests(&checked),
        };
        checked.sources.clone_from(&self.sources);
        checked.file_count = self.file_count;
        checked.shell_texts.clone_from(&self.shell_texts);
        checked
    }

    fn check_safety(&mut self, checked: &CheckedRunbook) {
        // The lines for the second value run after those for the first one.
        let depth = checked.loop_depth();
        let unrolled = (depth > 0).then(|| checked.with_rounds(depth));
        let whole = unrolled.as_ref().unwrap_or(checked);
        self.stops = check_rules(whole, &mut self.problems);

        // A list may be empty, and a `when` may not hold.
        let with_empty_lists = (0..depth).map(|empty_from| checked.with_rounds(empty_from));
        for shorter in with_empty_lists.chain(whole.with_skipped_lines()) {
            let known = self.problems.len();
            check_rules(&shorter, &mut self.problems);
            // A warning that a line is missing would be wrong, though.
            let added = self.problems.split_off(known).into_iter();
            let errors = added.filter(|d| {
                d.severity() == Severity::Error && d.code() != Code::NothingIrreversible
            });
            self.problems.extend(errors);
        }
    }

    pub(super) fn empty_runbook(name: &str) -> CheckedRunbook {
        CheckedRunbook {
            name: name.to_owned(),
            about: String::new(),
            sources: Vec::new(),
            file_count: 0,
            parameters: Vec::new(),
            targets: Vec::new(),
            lets: Vec::new(),
            done_when: Vec::new(),
            requires: Vec::new(),
            tests: Vec::new(),
            shell_texts: BTreeSet::new(),
            hook_names: BTreeSet::new(),
            called_names: BTreeSet::new(),
            iteration_names: BTreeSet::new(),
            other_clusters: Vec::new(),
            then: Vec::new(),
            body: Vec::new(),
            on_failure: OnFailure::default(),
            failure_steps: Vec::new(),
        }
    }
}
