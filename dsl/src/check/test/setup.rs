//! Checks a test's `given` lines.

use super::files_and_programs::is_file_or_program;
use super::values::is_value;
use super::{pattern, required_guards, span_of};
use crate::ast::TestLine;
use crate::catalogue::Type;
use crate::check::checker::Checker;
use crate::checked::CheckedRunbook;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::parse::plain;
use crate::span::{Node, Span};
use crate::suggest;
use crate::test_spec::{FileCondition, HostCondition, TestSetup};

const FACTS: &str = "a test can set `cluster of 3`, `1 fresh host`, `group NAME of 2`, `etcd2 is down`, `inventory without etcd3`, `PARAMETER is corrupt`, `version \"3.5.9\"`, `alarm nospace`, `100 keys`, `revision 5000`, `key \"NAME\" = \"TEXT\"`, `member.db_size = 1GiB`, `member.db_size_in_use = 1GiB`, `member.alarm = \"corrupt\"`, `override NAME`, `file \"PATH\" = \"TEXT\"`, `program \"TEXT\" fails`, `param NAME = VALUE` and `var NAME = VALUE`";
const CONDITIONS: [&str; 4] = ["down", "dead", "unreachable", "learner"];
/// Maximum number of hosts of one kind.
const MAX_HOSTS: u64 = 50;

/// Default number of keys.
const DEFAULT_KEYS: u64 = 5;
/// Revisions in addition to one per key: the initial one, and a key that was written twice.
const EXTRA_REVISIONS: u64 = 2;

/// The `given` lines that were checked so far.
struct SetupLines<'a> {
    setup: TestSetup,
    runbook: &'a CheckedRunbook,
    /// Facts that are allowed only once, and where they are.
    facts: Vec<(&'static str, Span)>,
    hosts: Vec<HostLine>,
}

struct HostLine {
    host: String,
    condition: HostCondition,
    span: Span,
}

impl SetupLines<'_> {
    fn fact(&self, name: &str) -> Option<Span> {
        let mut facts = self.facts.iter();
        facts.find(|(known, _)| *known == name).map(|(_, at)| *at)
    }
}

impl Checker<'_> {
    pub(super) fn check_setup(
        &mut self,
        name: &Node<String>,
        lines: &[Node<TestLine>],
        runbook: &CheckedRunbook,
        setup: TestSetup,
    ) -> TestSetup {
        let mut checked = SetupLines { setup, runbook, facts: Vec::new(), hosts: Vec::new() };
        let mut conditions = Vec::new();
        let mut on_hosts = Vec::new();
        let mut variables = Vec::new();
        let mut missing = Vec::new();
        for line in lines {
            match &line.value {
                TestLine::Given(terms) if is_missing_host(terms) => missing.push(&terms[2]),
                TestLine::Given(terms) if is_file_or_program(terms) || is_value(terms) => {
                    on_hosts.push(terms)
                }
                TestLine::Given(terms) => {
                    if let Some(subject) = condition_subject(terms) {
                        conditions.push((subject, terms.as_slice()));
                    } else {
                        self.check_fact(terms, &mut checked);
                    }
                }
                TestLine::Parameter(name, value) => {
                    self.add_parameter(name, value, &mut checked);
                }
                TestLine::Variable(name, value, hosts) => {
                    variables.push((name, value, hosts.as_ref()))
                }
                _ => {}
            }
        }
        // A host can be mentioned above the line that sets the number of hosts.
        for (subject, terms) in conditions {
            self.check_condition(subject, terms, &mut checked);
        }
        for hosts in missing {
            let hosts = self.resolve_hosts(hosts, &checked.setup);
            checked.setup.missing_hosts.extend(hosts.unwrap_or_default());
        }
        for (name, value, hosts) in variables {
            self.add_variable(name, value, hosts, &mut checked.setup);
        }
        for terms in on_hosts {
            if is_value(terms) {
                self.add_value(terms, &mut checked.setup);
            } else {
                self.add_file_or_program(terms, &mut checked.setup);
            }
        }
        let has_hosts = checked.setup.has_given_size
            || checked.fact("`fresh hosts`").is_some()
            || !checked.setup.all_hosts().is_empty()
            || !checked.setup.groups.is_empty();
        if !has_hosts {
            self.report(
                Diagnostic::new(
                    Code::EmptyTest,
                    "the test doesn't say which hosts exist",
                    name.span,
                )
                .label("no hosts")
                .help(
                    "add `given cluster of 3`, or `given 3 fresh hosts` if etcd isn't set up yet",
                ),
            );
        }
        self.reject_cluster_facts(&checked);
        self.check_revision_fits_keys(&checked);
        let SetupLines { mut setup, hosts, .. } = checked;
        setup.hosts = hosts.into_iter().map(|h| (h.host, h.condition)).collect();
        setup
    }

    fn check_fact(&mut self, terms: &[Node<Expr>], checked: &mut SetupLines<'_>) {
        let span = span_of(terms);
        let setup = &mut checked.setup;
        let fact = match pattern(terms).as_slice() {
            ["cluster", "of", "#"] => {
                setup.members = self.check_host_count(&terms[2]);
                setup.has_given_size = true;
                "`cluster of`"
            }
            ["#", "fresh", "host" | "hosts"] => {
                setup.fresh = self.check_host_count(&terms[0]);
                "`fresh hosts`"
            }
            ["group", group, "of", "#"] => {
                let group = Node::new((*group).to_owned(), terms[1].span);
                let count = self.check_host_count(&terms[3]);
                self.add_group(group, count, setup);
                return;
            }
            ["version", "\""] => {
                self.check_constant(&Type::Version, &terms[1]);
                setup.version = plain(&terms[1]);
                "`version`"
            }
            ["alarm", "nospace"] => {
                setup.full = true;
                "`alarm`"
            }
            ["alarm", ..] => {
                let help = "write `alarm nospace` for a full database, or `member.alarm = \"corrupt\" on etcd2` for one member's alarm, which can also be `\"nospace\"`";
                self.report_unknown_fact(span, "a test can't set this", help);
                return;
            }
            ["#", "key" | "keys"] => {
                let help = "say how many keys there are: `given 100 keys`";
                setup.keys = self.check_count(&terms[0], help);
                "`keys`"
            }
            ["revision", "#"] => {
                setup.revision = self.check_revision(&terms[1]);
                "`revision`"
            }
            ["override", name] => {
                let name = Node::new((*name).to_owned(), terms[1].span);
                self.add_override(&name, checked);
                return;
            }
            words => {
                let known = [
                    "cluster", "fresh", "group", "version", "alarm", "keys", "revision",
                    "override", "param", "var",
                ];
                let near = words.iter().find_map(|word| suggest::did_you_mean(word, known));
                let help = near.unwrap_or_else(|| FACTS.to_owned());
                self.report_unknown_fact(span, "a test can't set this", &help);
                return;
            }
        };
        let spans = checked.fact(fact).into_iter().chain([span]);
        self.check_single(fact, spans);
        checked.facts.push((fact, span));
    }

    /// Reports an error and returns 0 if the count is invalid.
    fn check_host_count(&mut self, value: &Node<Expr>) -> usize {
        let help = "a test can have 1 to 50 hosts of each kind: `given cluster of 3`";
        let Some(count) = self.check_count(value, help) else {
            return 0;
        };
        if count > MAX_HOSTS {
            self.report(
                Diagnostic::new(Code::BadCount, "expected a count of at most 50", value.span)
                    .label("too many")
                    .help(help),
            );
        }
        usize::try_from(count.min(MAX_HOSTS)).unwrap_or(0)
    }

    fn check_revision(&mut self, value: &Node<Expr>) -> Option<u64> {
        let revision = match value.value {
            Expr::Int(n) => u64::try_from(n).ok().filter(|n| *n > 0),
            _ => None,
        };
        if revision.is_none() {
            self.report(
                Diagnostic::new(Code::BadCount, "expected a revision of at least 1", value.span)
                    .label("not a revision")
                    .help("say which revision the store is at: `given revision 5000`"),
            );
        }
        revision
    }

    fn add_group(&mut self, group: Node<String>, count: usize, setup: &mut TestSetup) {
        if group.value == "etcd" {
            self.report_unknown_fact(
                group.span,
                "the group `etcd` is the cluster itself",
                "write `given cluster of 3`, and `given 1 fresh host` for one that isn't a member yet",
            );
        } else if setup.groups.insert(group.value, count).is_some() {
            self.report(
                Diagnostic::new(Code::Duplicate, "the group is given twice", group.span)
                    .label("second time")
                    .help("keep one of them"),
            );
        }
    }

    fn add_override(&mut self, name: &Node<String>, checked: &mut SetupLines<'_>) {
        let declared: Vec<&str> = required_guards(checked.runbook)
            .iter()
            .filter_map(|g| g.override_name.as_ref())
            .map(|n| n.value.as_str())
            .collect();
        // The planner adds the guard for `lose-quorum` to any program that stops a member.
        if declared.contains(&name.value.as_str())
            || name.value == "lose-quorum"
            || self.inlining.incomplete
        {
            checked.setup.overrides.insert(name.value.clone());
            return;
        }
        let near = suggest::did_you_mean(&name.value, declared.iter().copied());
        let all = match declared.as_slice() {
            [] => "none of its guards can be overridden".to_owned(),
            all => format!("it declares {}", all.join(", ")),
        };
        self.report(
            Diagnostic::new(
                Code::UndefinedName,
                format!("the runbook has no override `{}`", name.value),
                name.span,
            )
            .label("no such override")
            .help(near.unwrap_or(all)),
        );
    }

    fn add_parameter(
        &mut self,
        name: &Node<String>,
        value: &Node<Expr>,
        checked: &mut SetupLines<'_>,
    ) {
        self.record_use(&name.value, name.span);
        let declared = checked.runbook.settable_parameters();
        let mut known = declared.iter();
        let Some(parameter) = known.find(|p| p.name.value == name.value) else {
            let known = if self.may_suggest() { &declared[..] } else { &[] };
            let names = known.iter().map(|p| p.name.value.as_str());
            let help = suggest::did_you_mean(&name.value, names);
            self.report(
                Diagnostic::new(
                    Code::UndefinedName,
                    format!("the runbook has no parameter `{}`", name.value),
                    name.span,
                )
                .label("no such parameter")
                .help(help.unwrap_or_else(|| {
                    "for an inventory variable, write `given var NAME = VALUE`".to_owned()
                })),
            );
            return;
        };
        match &parameter.ty {
            // The value in a test isn't secret: anyone can read the test.
            ty if *ty.item() == Type::Secret => self.check_constant(&Type::Text, value),
            ty => self.check_constant(ty, value),
        }
        let first = checked.setup.parameters.insert(name.value.clone(), value.clone());
        self.report_repeated(name, first.as_ref());
    }

    fn add_variable(
        &mut self,
        name: &Node<String>,
        value: &Node<Expr>,
        hosts: Option<&Node<Expr>>,
        setup: &mut TestSetup,
    ) {
        let valid = matches!(value.value, Expr::Bool(_) | Expr::Int(_) | Expr::Mode(_))
            || plain(value).is_some();
        if !valid {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    "expected text, a whole number or a bool",
                    value.span,
                )
                .label("a test can't set this value")
                .help("write it as in the inventory: `given var etcd_client_port = 12379`"),
            );
        }
        let hosts = match hosts {
            Some(hosts) => {
                self.resolve_hosts(hosts, setup).into_iter().flatten().map(Some).collect()
            }
            None => vec![None],
        };
        for host in hosts {
            let first = setup.variables.insert((host, name.value.clone()), value.clone());
            self.report_repeated(name, first.as_ref());
        }
    }

    fn report_repeated(&mut self, name: &Node<String>, first: Option<&Node<Expr>>) {
        if let Some(first) = first {
            self.report(
                Diagnostic::new(
                    Code::Duplicate,
                    format!("`{}` is given twice", name.value),
                    name.span,
                )
                .label("second time")
                .with_label(first.span, "first value")
                .help("keep one of them"),
            );
        }
    }

    /// Checks `SUBJECT is CONDITION`, for hosts or for the file that a parameter names.
    fn check_condition(
        &mut self,
        subject: &Node<Expr>,
        terms: &[Node<Expr>],
        checked: &mut SetupLines<'_>,
    ) {
        if let Expr::Name(name) = &subject.value
            && checked.runbook.settable_parameters().iter().any(|p| {
                let ty = match &p.ty {
                    Type::Optional(of) => of,
                    ty => ty,
                };
                p.name.value == *name && matches!(ty, Type::Path | Type::Backup)
            })
        {
            self.check_file(name, terms, &mut checked.setup);
            return;
        }
        let rest = &terms[2..];
        let condition = match pattern(rest).as_slice() {
            ["down"] => HostCondition::Down,
            ["dead"] => HostCondition::Dead,
            ["unreachable"] => HostCondition::Unreachable,
            ["learner"] | ["a", "learner"] => HostCondition::Learner,
            words => {
                let near = words.iter().find_map(|w| suggest::did_you_mean(w, CONDITIONS));
                let all = "a host can be `down` (etcd stopped), `dead`, `unreachable` or `a learner`; the file of a path parameter can be `missing`, `corrupt`, `of another cluster` or `of version \"3.6.0\"`";
                self.report_unknown_fact(
                    span_of(rest),
                    "a host can't have this state",
                    &near.unwrap_or_else(|| all.to_owned()),
                );
                return;
            }
        };
        let span = span_of(terms);
        let hosts = self.resolve_hosts(subject, &checked.setup);
        for host in hosts.unwrap_or_default() {
            if let Some(first) = checked.hosts.iter().find(|h| h.host == host) {
                self.report_contradiction(
                    span,
                    first.span,
                    &format!("the state of `{host}` is given twice"),
                    "keep one of them",
                );
                continue;
            }
            self.check_host_condition(&host, condition, subject.span, &checked.setup);
            checked.hosts.push(HostLine { host, condition, span });
        }
    }

    /// Only members can be down or learners, and a cluster needs a voter.
    fn check_host_condition(
        &mut self,
        host: &str,
        condition: HostCondition,
        span: Span,
        setup: &TestSetup,
    ) {
        let members = setup.members;
        let is_member = setup.all_hosts().iter().take(members).any(|own| own == host);
        let problem = match condition {
            HostCondition::Down if !is_member => "this host has no etcd that could be down",
            HostCondition::Learner if !is_member => "this host isn't a member",
            HostCondition::Learner if members < 2 => "a cluster's only member can't be a learner",
            _ => return,
        };
        self.report(
            Diagnostic::new(Code::ContradictoryTest, problem, span)
                .label(format!("`{host}`"))
                .help("the members are the hosts of `given cluster of N`: etcd1 to etcdN"),
        );
    }

    fn check_file(&mut self, name: &str, terms: &[Node<Expr>], setup: &mut TestSetup) {
        self.record_use(name, terms[0].span);
        let rest = &terms[2..];
        let condition = match pattern(rest).as_slice() {
            ["missing"] => FileCondition::Missing,
            ["corrupt"] => FileCondition::Corrupt,
            ["of", "another", "cluster"] => FileCondition::Foreign,
            ["of", "version", "\""] => {
                self.check_constant(&Type::Version, &rest[2]);
                FileCondition::OfVersion(plain(&rest[2]).unwrap_or_default())
            }
            words => {
                let known = ["missing", "corrupt", "another", "version"];
                let near = words.iter().find_map(|w| suggest::did_you_mean(w, known));
                let all = "a file can be `missing`, `corrupt`, `of another cluster` or `of version \"3.6.0\"`";
                self.report_unknown_fact(
                    span_of(rest),
                    "a file can't have this state",
                    &near.unwrap_or_else(|| all.to_owned()),
                );
                return;
            }
        };
        if setup.files.insert(name.to_owned(), condition).is_some() {
            self.report(
                Diagnostic::new(
                    Code::ContradictoryTest,
                    format!("the state of the file `{name}` is given twice"),
                    span_of(terms),
                )
                .label("second time")
                .help("keep one of them"),
            );
        }
    }

    /// Checks that the revision isn't too low for the number of keys.
    fn check_revision_fits_keys(&mut self, checked: &SetupLines<'_>) {
        let keys = checked.setup.keys.unwrap_or(DEFAULT_KEYS);
        let least = keys + EXTRA_REVISIONS;
        let span = checked.fact("`revision`");
        if let (Some(revision), Some(span)) = (checked.setup.revision, span)
            && revision < least
        {
            self.report(
                Diagnostic::new(
                    Code::ContradictoryTest,
                    format!("a store with {keys} keys is at revision {least} or higher"),
                    span,
                )
                .label("too low")
                .help("each write adds a revision: use a higher revision or fewer keys"),
            );
        }
    }

    /// Reports facts about a cluster if the test has none.
    fn reject_cluster_facts(&mut self, checked: &SetupLines<'_>) {
        if checked.setup.members > 0 || checked.setup.has_given_size {
            return;
        }
        let of_cluster = ["`version`", "`alarm`", "`keys`", "`revision`"];
        let facts = checked.facts.iter();
        for (fact, span) in facts.filter(|(fact, _)| of_cluster.contains(fact)) {
            self.report(
                Diagnostic::new(
                    Code::ContradictoryTest,
                    format!("{fact} needs a cluster, and the test has none"),
                    *span,
                )
                .label("no cluster")
                .help("add `given cluster of 3`"),
            );
        }
    }
}

/// The subject of `SUBJECT is CONDITION`.
fn condition_subject(terms: &[Node<Expr>]) -> Option<&Node<Expr>> {
    let verb = terms.get(1)?;
    let is = matches!(&verb.value, Expr::Name(word) if word == "is" || word == "are");
    terms.first().filter(|_| is)
}

/// `given inventory without HOSTS`.
fn is_missing_host(terms: &[Node<Expr>]) -> bool {
    matches!(pattern(terms)[..], ["inventory", "without", _])
}
