//! Finds steps, guards and members in a runbook, including its outages and inlined procedure calls.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use runbook_dsl::catalogue::{Function, GuardName, MemberUse, Verb, VerbRules};
use runbook_dsl::check::is_member_state;
use runbook_dsl::checked::ALL_HOSTS;
use runbook_dsl::checked::{BlockKind, Call, CheckedRunbook, GuardUse, Item, Limit, Step};
use runbook_dsl::condition::{HOST, MEMBERS};
use runbook_dsl::expr::{Expr, Op, TextPart};
use runbook_dsl::span::{Node, Span};

use crate::conditions::is_aggregate;
use crate::eval::{depends_on_view, is_of_member};
use crate::tree::{group_name, parts_for_current_host, parts_of};
use crate::{member_state, template};

static ALL_MEMBERS: LazyLock<Node<Expr>> = LazyLock::new(|| {
    let function = Node::new(MEMBERS.to_owned(), Span::default());
    Node::new(Expr::Call(function, Vec::new()), Span::default())
});

/// Every step, in order.
pub(crate) fn steps(items: &[Item]) -> Vec<&Step> {
    Item::steps(items)
}

/// Every step, including those in `on failure`.
pub(crate) fn all_steps(runbook: &CheckedRunbook) -> Vec<&Step> {
    let mut out = steps(runbook.body());
    out.extend(runbook.failure_steps());
    out
}

/// Guards that decide whether anything is done: `done when`, `require` and `when`, not `ensure`.
/// They are observed for the plan, which leaves out the programs that steps require.
pub(crate) fn preconditions(runbook: &CheckedRunbook) -> Vec<&GuardUse> {
    let mut out: Vec<&GuardUse> = runbook.done_when().iter().collect();
    out.extend(runbook.requires());
    for item in Item::flatten(runbook.body()) {
        match item {
            Item::Block { kind: BlockKind::Runbook(called), .. } => out.extend(&called.done_when),
            Item::Block { kind: BlockKind::When(guards), .. } => out.extend(guards),
            _ => {}
        }
    }
    for step in all_steps(runbook) {
        out.extend(step.when.iter().filter(|guard| !is_comparison(guard)));
        out.extend(step.requires.iter().filter(|guard| !runs_program(guard)));
    }
    out
}

/// After a step's `when`, a comparison is evaluated for each host, and so is any other condition
/// that uses `host` or `member`.
pub(crate) fn is_comparison(guard: &GuardUse) -> bool {
    let is_about_step = |part: &Node<Expr>| match &part.value {
        Expr::BuiltIn(guard) => guard.name != GuardName::Chosen,
        other => matches!(other, Expr::Named(_) | Expr::Binary(Op::On, ..)),
    };
    guard.is_per_host || !guard.condition.parts().any(is_about_step)
}

/// Whether checking it runs a shell command of the runbook.
fn runs_program(guard: &GuardUse) -> bool {
    guard.built_ins().any(|part| part.name == GuardName::Succeeds)
        || guard.condition.parts().any(|part| part.value.calls(Function::Output.as_str()))
}

/// Every guard, except for those that each host decides for itself.
pub fn guards(runbook: &CheckedRunbook) -> Vec<&GuardUse> {
    let mut out = preconditions(runbook);
    for step in all_steps(runbook) {
        out.extend(step.requires.iter().filter(|guard| runs_program(guard)));
        out.extend(&step.ensures);
    }
    collect_ensures(runbook.body(), &mut out);
    out.extend(runbook.then().iter().flat_map(|then| &then.when));
    out
}

fn collect_ensures<'a>(items: &'a [Item], out: &mut Vec<&'a GuardUse>) {
    for item in items {
        match item {
            Item::Ensure(guard) => out.push(guard),
            other => collect_ensures(other.children(), out),
        }
    }
}

/// Expressions for hosts that must have a member.
pub(crate) fn member_targets(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let mut out: Vec<&Node<Expr>> = guards(runbook)
        .into_iter()
        .flat_map(GuardUse::built_ins)
        .filter_map(|g| g.arguments.get("members"))
        .collect();
    let mut reads_member = once_per_template(runbook, |text| {
        text.contains("member") && template::used_names(text).contains("member")
    });
    for step in all_steps(runbook) {
        let uses_member =
            |call: &Call| call.verb != Verb::Install && works_on_member(call) || reads_member(call);
        let uses_field = step.host_values.iter().any(|v| v.starts_with("member."));
        if step.leader_last || uses_field || step.calls.iter().any(uses_member) {
            out.push(&step.on);
        }
        out.extend(step.calls.iter().filter_map(|c| c.arguments.get("of")));
        if step.calls.iter().any(|call| call.arguments.contains_key("successors")) {
            // The leader may be any member.
            out.push(&ALL_MEMBERS);
            out.extend(step.calls.iter().filter_map(|c| c.arguments.get("successors")));
        }
        for guard in step.when.iter().chain(&step.requires).chain(&step.ensures) {
            add_asked_members(runbook, &guard.condition, Some(&step.on), &mut out);
        }
    }
    out.extend(members_read_by(runbook, expressions(runbook)));
    out
}

/// The hosts whose members decide the values or the order of a loop. Unrolling removes these
/// expressions, so the runbook must still have its loops.
pub(crate) fn members_behind_loops(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let of_items = Item::flatten(runbook.body()).into_iter();
    let of_items = of_items.filter_map(|item| match item {
        Item::For { head, .. } => Some(head),
        _ => None,
    });
    let calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    let heads: Vec<_> = of_items.chain(calls.flat_map(|call| &call.repeated)).collect();

    let mut out = members_read_by(runbook, heads.iter().map(|head| &head.list).collect());
    let by_leader = heads.iter().filter(|head| head.leader_last);
    out.extend(by_leader.map(|head| &head.list));
    out
}

fn members_read_by<'a>(
    runbook: &'a CheckedRunbook,
    expressions: Vec<&'a Node<Expr>>,
) -> Vec<&'a Node<Expr>> {
    let mut out = Vec::new();
    for expression in &expressions {
        add_asked_members(runbook, expression, None, &mut out);
    }
    // Unless the members are queried, `followers(members)` would have no hosts.
    let asks_members = |name: &str| {
        let mut functions = BY_MEMBER_STATE.iter().chain(&[Function::ClientUrls, Function::Lost]);
        functions.any(|function| function.as_str() == name)
    };
    let parts = parts_of(expressions).into_iter();
    out.extend(parts.filter_map(|node| match &node.value {
        Expr::Call(name, arguments) if asks_members(&name.value) => arguments.first(),
        Expr::Field(host, field)
            if is_of_member(&field.value) && host.value != Expr::Name("member".to_owned()) =>
        {
            Some(&**host)
        }
        _ => None,
    }));
    out
}

/// The functions that select hosts by what their members report.
const BY_MEMBER_STATE: [Function; 9] = [
    Function::Leader,
    Function::Followers,
    Function::Best,
    Function::Furthest,
    Function::Listed,
    Function::Unlisted,
    Function::Moved,
    Function::Unready,
    Function::Writing,
];

/// Whether a value may depend on which hosts the observed state selects.
fn uses_selection_as_value(runbook: &CheckedRunbook) -> bool {
    parts(runbook).into_iter().any(|node| match &node.value {
        Expr::Field(owner, _) => depends_on_view(runbook.targets(), &owner.value),
        Expr::Binary(op, ..) => matches!(op, Op::Of | Op::In | Op::NotIn),
        other => is_aggregate(other),
    })
}

/// Adds the hosts whose members an expression asks. `current` are the hosts that `host` stands for.
fn add_asked_members<'a>(
    runbook: &'a CheckedRunbook,
    node: &'a Node<Expr>,
    current: Option<&'a Node<Expr>>,
    out: &mut Vec<&'a Node<Expr>>,
) {
    let resolved = |hosts: &'a Node<Expr>| {
        if hosts.value.calls(HOST) { current } else { Some(hosts) }
    };
    let is_of_current = |part: &Node<Expr>| match &part.value {
        Expr::Field(of, field) if of.value.calls(HOST) => is_of_member(&field.value),
        Expr::Field(of, _) => matches!(&of.value, Expr::Name(name) if name == "member"),
        other => other.calls(Function::Setting.as_str()),
    };
    if let Some((condition, hosts)) = node.value.as_binding() {
        add_asked_members(runbook, hosts, current, out);
        return add_asked_members(runbook, condition, resolved(hosts), out);
    }
    match &node.value {
        Expr::BuiltIn(guard) => {
            for (name, value) in &guard.arguments {
                // The program of `succeeds` is about the guard's own hosts.
                let hosts = match *name {
                    "program" => guard.arguments.get("hosts").and_then(resolved),
                    _ => current,
                };
                add_asked_members(runbook, value, hosts, out);
            }
            out.extend(guard.arguments.get("members").and_then(resolved));
        }
        Expr::Name(_) if current.is_some() => {
            if parts_for_current_host(runbook.lets(), node).into_iter().any(is_of_current) {
                out.extend(current);
            }
        }
        _ if is_of_current(node) => out.extend(current),
        other => {
            for child in other.children() {
                add_asked_members(runbook, child, current, out);
            }
        }
    }
}

/// The hosts that get etcd's programs. A gateway or a client needs them, too.
pub(crate) fn install_targets(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let steps = all_steps(runbook).into_iter();
    let installing = steps.filter(|step| step.calls.iter().any(|call| call.verb == Verb::Install));
    installing.map(|step| &step.on).collect()
}

/// The targets that templates read, if these may ask for a field that only members have.
pub(crate) fn template_targets(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let has_field = |text: &str| {
        text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| {
            is_of_member(word) && member_state::field_names().all(|state| state != word)
        })
    };
    let calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    let mut has_field = once_per_template(runbook, has_field);
    let calls = calls.filter(|call| !call.variables.is_empty() && has_field(call));
    let targets =
        calls.flat_map(|call| &call.variables).filter(|(name, _)| name.ends_with(ALL_HOSTS));
    targets.map(|(_, hosts)| hosts).collect()
}

/// Whether the runbook reads a key, the state of a host's member as in `m.version`, or a value of
/// hosts that the observed state selects.
pub(crate) fn reads_cluster(runbook: &CheckedRunbook) -> bool {
    let is_read = |node: &Node<Expr>| match &node.value {
        Expr::Field(_, field) => is_member_state(&format!("member.{}", field.value)),
        other => other.calls(Function::Key.as_str()),
    };
    parts(runbook).into_iter().any(is_read) || uses_selection_as_value(runbook)
}

/// The first argument of each call of a function.
pub(crate) fn arguments_of(runbook: &CheckedRunbook, function: Function) -> Vec<&Node<Expr>> {
    let calls = parts(runbook).into_iter().filter_map(|node| match &node.value {
        Expr::Call(name, arguments) if name.value == function.as_str() => arguments.first(),
        _ => None,
    });
    calls.collect()
}

/// The [`expressions`], and all expressions in them.
pub(crate) fn parts(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    parts_of(expressions(runbook))
}

/// The expressions that choose hosts, or that give values to verbs, guards and titles.
fn expressions(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let mut all = Vec::from_iter(runbook.targets().iter().map(|target| &target.hosts));
    all.extend(runbook.lets().iter().map(|binding| &binding.value));
    all.extend(guards(runbook).into_iter().map(|guard| &guard.condition));
    let arguments = runbook.then().iter().flat_map(|then| &then.arguments);
    all.extend(arguments.map(|(_, value)| value));
    let limits = guards(runbook).into_iter();
    all.extend(limits.filter_map(|guard| computed_limit(guard.within.as_ref())));
    for item in Item::flatten(runbook.body()) {
        match item {
            Item::For { head, .. } => all.push(&head.list),
            Item::Confirm { prompt: text, .. }
            | Item::Irreversible { prompt: text, .. }
            | Item::Outage { reason: text, .. } => all.push(text),
            Item::Step(step) => all.push(&step.title),
            Item::Ensure(_) | Item::Block { .. } | Item::ProcedureCall { .. } => {}
        }
    }
    for step in all_steps(runbook) {
        all.push(&step.on);
        all.extend(step.computed.iter().map(|(_, number)| number));
        all.extend(computed_limit(step.timeout.as_ref()));
        all.extend(
            step.when.iter().filter(|guard| is_comparison(guard)).map(|guard| &guard.condition),
        );
        for call in step.calls.iter().flat_map(|call| call.undo.iter().flatten().chain([call])) {
            all.extend(
                call.arguments
                    .values()
                    .chain(call.variables.iter().map(|(_, value)| value))
                    .chain(call.repeated.iter().map(|head| &head.list)),
            );
        }
    }
    all
}

fn computed_limit(limit: Option<&Limit>) -> Option<&Node<Expr>> {
    match limit? {
        Limit::Fixed(_) => None,
        Limit::Computed(value) => Some(value),
    }
}

/// The service whose settings a call changes.
pub(crate) fn configured_service(call: &Call) -> &str {
    match call.arguments.get("service").map(|node| &node.value) {
        Some(Expr::Name(name)) => name,
        _ => "etcd",
    }
}

/// Whether a verb after `call` restarts the service that `call` configures.
pub(crate) fn restarts_after(step: &Step, call: &Call) -> bool {
    let later = step.calls.iter().skip_while(|other| other.span != call.span);
    let is_word = |call: &Call, name: &str, word: &str| {
        let value = call.arguments.get(name).map(|node| &node.value);
        value == Some(&Expr::Name(word.to_owned()))
    };
    later.filter(|call| call.verb == Verb::Service).any(|later| {
        is_word(later, "name", configured_service(call)) && is_word(later, "state", "restarted")
    })
}

/// The paths on this machine to which the run saves snapshots.
pub(crate) fn saved_snapshots(runbook: &CheckedRunbook) -> impl Iterator<Item = &Node<Expr>> {
    all_steps(runbook)
        .into_iter()
        .flat_map(|step| &step.calls)
        .filter(|call| call.verb == Verb::SaveSnapshot)
        .filter_map(|call| call.arguments.get("dest"))
}

/// Whether the runbook saves a member's disk to this path, and rebuilds the cluster from it. Such a
/// backup is held on the control node until the cluster serves.
pub(crate) fn recovers_through(runbook: &CheckedRunbook, path: &Expr) -> bool {
    let with_path = |verb, argument| {
        let calls = steps(runbook.body()).into_iter().flat_map(|step| &step.calls);
        calls.filter(move |call| {
            let value = call.arguments.get(argument).map(|node| &node.value);
            call.verb == verb && value == Some(path)
        })
    };
    let saves: Vec<_> = with_path(Verb::SaveSnapshot, "dest").collect();
    !saves.is_empty()
        && saves.iter().all(|call| call.arguments.contains_key("from"))
        && with_path(Verb::Upload, "source").next().is_some()
        && uses(runbook, Verb::Restore)
}

/// Whether the runbook rebuilds the cluster from a member's disk.
pub fn recovers_from_disk(runbook: &CheckedRunbook) -> bool {
    saved_snapshots(runbook).any(|path| recovers_through(runbook, &path.value))
}

/// Whether any step uses the verb `restore-keys`.
pub fn restores_keys(runbook: &CheckedRunbook) -> bool {
    uses(runbook, Verb::RestoreKeys)
}

pub(crate) fn uses(runbook: &CheckedRunbook, verb: Verb) -> bool {
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| call.verb == verb)
}

/// Whether it has a verb whose rules fit.
pub(crate) fn uses_verb_that(runbook: &CheckedRunbook, fits: impl Fn(&VerbRules) -> bool) -> bool {
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| fits(call.verb.rules()))
}

/// Whether it removes a directory, or changes everything in one.
pub(crate) fn changes_trees(runbook: &CheckedRunbook) -> bool {
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| call.verb == Verb::Directory && call.arguments.contains_key("state"))
}

/// The hosts where a call may stop a member without saying so: the hosts of its step, and of the
/// loops around it. The runbook's loops must be unrolled.
pub(crate) fn disturbed_hosts(runbook: &CheckedRunbook) -> Vec<&Node<Expr>> {
    let disturbs = |step: &&Step| step.calls.iter().any(may_disturb_member);
    let rounds = Item::flatten(runbook.body()).into_iter().filter_map(|item| match item {
        Item::Block { kind: BlockKind::Round { host }, items, .. } => {
            steps(items).into_iter().any(has_program).then_some(host)
        }
        _ => None,
    });
    let of_steps = all_steps(runbook).into_iter().filter(disturbs);
    let mut all: Vec<_> = of_steps.map(|step| &step.on).chain(rounds).collect();

    // A program on the control node may reach any host that the runbook is about.
    if has_local_program(runbook) {
        all.extend(runbook.targets().iter().map(|target| &target.hosts));
    }
    all
}

/// Whether a shell command on the control node may stop members.
pub(crate) fn has_local_program(runbook: &CheckedRunbook) -> bool {
    let mut all = steps(runbook.body()).into_iter();
    all.any(|step| step.is_here() && has_program(step))
}

fn has_program(step: &Step) -> bool {
    let mut calls = step.calls.iter();
    calls.any(|call| call.verb == Verb::Shell && may_disturb_member(call))
}

/// Whether any step turns authentication on.
pub(crate) fn enables_authentication(runbook: &CheckedRunbook) -> bool {
    let enabled = Expr::Name("enabled".to_owned());
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| {
        let state = call.arguments.get("state");
        call.verb == Verb::Auth && state.is_some_and(|node| node.value == enabled)
    })
}

/// Whether a call may stop a member without saying so.
pub(crate) fn may_disturb_member(call: &Call) -> bool {
    match call.verb {
        Verb::Shell => !["changes", "leaves"].iter().any(|word| call.arguments.contains_key(word)),
        Verb::Service => !works_on_member(call),
        Verb::Template | Verb::Upload | Verb::Copy => may_be_manifest(call, "dest"),
        Verb::Directory => call.arguments.contains_key("state"),
        Verb::Link | Verb::File | Verb::Line => may_be_manifest(call, "path"),
        _ => false,
    }
}

/// Of all files, only a static pod's manifest restarts a member as soon as it changes.
fn may_be_manifest(call: &Call, argument: &str) -> bool {
    const ENDINGS: [&str; 3] = [".yaml", ".yml", ".manifest"];
    match call.arguments.get(argument).map(|node| &node.value) {
        Some(Expr::Text(parts)) => match parts.last() {
            Some(TextPart::Literal(end)) => {
                end.contains("/manifests/")
                    || ENDINGS
                        .iter()
                        .any(|ending| end.contains(ending) || ending.ends_with(end.as_str()))
            }
            _ => true,
        },
        _ => true,
    }
}

pub(crate) fn works_on_member(call: &Call) -> bool {
    let name = call.arguments.get("name").map(|node| &node.value);
    call.verb.rules().member != MemberUse::Optional
        || (call.verb == Verb::Setting && configured_service(call) == "etcd")
        || (call.verb == Verb::Service && name.is_some_and(is_member_unit))
}

/// Makes a test of a template's text one of a call. Many calls may share a large template.
fn once_per_template(
    runbook: &CheckedRunbook,
    test: impl Fn(&str) -> bool,
) -> impl FnMut(&Call) -> bool {
    let mut known = BTreeMap::new();
    move |call| {
        template_text(runbook, call)
            .is_some_and(|text| *known.entry(text.as_ptr()).or_insert_with(|| test(text)))
    }
}

pub(crate) fn template_text<'a>(runbook: &'a CheckedRunbook, call: &Call) -> Option<&'a str> {
    let name = match &call.arguments.get("template")?.value {
        Expr::Name(name) => name,
        Expr::Text(parts) => match parts.as_slice() {
            [TextPart::Literal(text)] => text,
            _ => return None,
        },
        _ => return None,
    };
    template::find(runbook, name).ok()
}

/// Whether a unit's name means the member's own unit: `etcd`, `"etcd.service"` or
/// `"{member.unit}"`.
fn is_member_unit(name: &Expr) -> bool {
    match name {
        Expr::Name(word) => word == "etcd",
        Expr::Text(parts) => match parts.as_slice() {
            [TextPart::Literal(text)] => matches!(text.as_str(), "etcd" | "etcd.service"),
            [TextPart::Expr(node), ..] => {
                matches!(&node.value, Expr::Field(_, field) if field.value == "unit")
            }
            _ => false,
        },
        _ => false,
    }
}

/// The members' inventory group: the first one that is named where members are required.
pub(crate) fn member_group(runbook: &CheckedRunbook) -> Option<&str> {
    member_targets(runbook).into_iter().find_map(|node| group_in(runbook, &node.value))
}

/// Whether a guard without hosts, which is about the whole cluster, comes before any named group.
pub(crate) fn begins_with_all_members(runbook: &CheckedRunbook) -> bool {
    let mut targets = member_targets(runbook).into_iter();
    let first =
        targets.find(|node| node.value.calls(MEMBERS) || group_in(runbook, &node.value).is_some());
    first.is_some_and(|node| node.value.calls(MEMBERS))
}

fn group_in<'a>(runbook: &'a CheckedRunbook, expr: &'a Expr) -> Option<&'a str> {
    match expr {
        Expr::Call(name, _) if name.value == "group" => group_name(expr),
        Expr::Binary(Op::Where, hosts, _) => group_in(runbook, &hosts.value),
        Expr::Call(_, arguments) => arguments.iter().find_map(|a| group_in(runbook, &a.value)),
        Expr::Binary(_, left, right) => {
            group_in(runbook, &left.value).or_else(|| group_in(runbook, &right.value))
        }
        Expr::Name(name) => runbook
            .targets()
            .iter()
            .find(|t| t.name.value == *name)
            .and_then(|t| group_in(runbook, &t.hosts.value)),
        _ => None,
    }
}

/// Whether the runbook changes peer URLs in the member list.
pub fn moves_peers(runbook: &CheckedRunbook) -> bool {
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| call.verb == Verb::UpdateMember)
}

/// Whether a step says `configure member state converted`.
pub fn converts_members(runbook: &CheckedRunbook) -> bool {
    let calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    let configuring = calls.filter(|call| call.verb == Verb::Configure);
    let mut states = configuring.filter_map(|call| call.arguments.get("state"));
    states.any(|state| matches!(&state.value, Expr::Name(word) if word == "converted"))
}

/// Whether a step says `install etcd version`.
pub(crate) fn installs_version(runbook: &CheckedRunbook) -> bool {
    let mut calls = all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| call.verb == Verb::Install && call.arguments.contains_key("version"))
}

/// Whether the runbook checks this guard anywhere.
pub(crate) fn has_guard(runbook: &CheckedRunbook, name: GuardName) -> bool {
    let mut all = guards(runbook).into_iter().flat_map(GuardUse::built_ins);
    all.any(|guard| guard.name == name)
}

/// Whether a runbook replaces the CA.
pub fn rotates_ca(runbook: &CheckedRunbook) -> bool {
    uses(runbook, Verb::RotateCa)
}

/// Whether any step may add a member to the cluster.
pub fn adds_members(runbook: &CheckedRunbook) -> bool {
    uses(runbook, Verb::AddMember)
}

/// Whether any step may create a cluster or a CA, which the backups of an earlier cluster don't fit.
pub fn may_start_anew(runbook: &CheckedRunbook) -> bool {
    uses(runbook, Verb::IssueCertificates) || uses(runbook, Verb::Configure)
}

/// Whether the runbook installs members, or changes their settings or certificates.
pub fn sets_members_up(checked: &CheckedRunbook) -> bool {
    use Verb::{
        Configure, Install, InstallCertificates, Move, RotateCa, ServeTls, Setting, UpdateMember,
    };
    let verbs =
        [Configure, Install, InstallCertificates, Move, RotateCa, ServeTls, Setting, UpdateMember];
    verbs.into_iter().any(|verb| uses(checked, verb))
}

/// The same, or whether it starts or stops services.
pub fn controls_members(checked: &CheckedRunbook) -> bool {
    sets_members_up(checked) || uses(checked, Verb::Service)
}
