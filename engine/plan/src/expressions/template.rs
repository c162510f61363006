//! Renders templates with minijinja. Undefined names are errors, nothing is escaped, and values are
//! never rendered again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use minijinja::syntax::SyntaxConfig;
use minijinja::{AutoEscape, Environment, ErrorKind, UndefinedBehavior};
use runbook_dsl::catalogue::{HostFact, Type, Verb};
use runbook_dsl::checked::SourceText;
use runbook_dsl::checked::{ALL_HOSTS, EACH_HOST};
use runbook_dsl::checked::{Call, CheckedRunbook};
use runbook_etcd::environment_file;
use runbook_inventory::NOT_A_BOOLEAN;
use runbook_model::action::FileContent;
use runbook_model::condition::{HostValue, Reading};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::secret::{SIZE_LIMIT, SecretFile, SecretText};
use runbook_model::view::View;
use runbook_text::template::{ENV_FILTER, TOO_DEEP};
use serde_json::{Map, Value as Json, json};

use crate::budget::PLAN_TEXTS;
use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::eval_hosts;
use crate::eval::{EvalScope, eval};
use crate::freshness;
use crate::outdated::Outdated;
use crate::secret::Secret;
use crate::template_limits::TOO_LARGE;
use crate::value::Value;
use crate::{host_values, hosts, member};
use crate::{member_state, template_hosts, template_limits};

/// The number of steps that a template may take, so that an endless loop becomes an error.
const FUEL: u64 = 2_000_000;

/// The template for members' environment files.
pub(crate) const CONFIG_TEMPLATE: &str = "etcd.conf.j2";

/// The template for members' units.
pub(crate) const UNIT_TEMPLATE: &str = "etcd.service.j2";

/// Used if the runbook has no templates of these names.
const BUILT_IN: [(&str, &str); 2] = [
    (CONFIG_TEMPLATE, include_str!("../../../../playbooks/templates/etcd.conf.j2")),
    (UNIT_TEMPLATE, include_str!("../../../../playbooks/templates/etcd.service.j2")),
];

/// What a template can use: parameters, the host, its member, the run.
pub(crate) struct Context {
    pub(crate) values: Map<String, Json>,
    /// The secrets that the template uses. Only [`file_content`] passes them to it.
    secrets: BTreeMap<String, Secret>,
}

/// The host that a template is rendered for, and its run.
pub(crate) struct TemplateHost<'a> {
    pub(crate) name: &'a HostName,
    pub(crate) scope: &'a EvalScope<'a>,
    pub(crate) view: &'a View,
    pub(crate) members: &'a [MemberSpec],
    /// The values of loops and procedures. They hide the runbook's own.
    pub(crate) locals: &'a BTreeMap<String, Value>,
}

impl Context {
    /// The context of a template with this text, on a host.
    pub(crate) fn new(on: &TemplateHost<'_>, text: &str) -> PlanResult<Self> {
        let scope = on.scope;
        let mut values = Map::new();
        let mut secrets = BTreeMap::new();
        check_fields_are_current(scope, on.name, text)?;
        let used = used_names(text);
        let mut own = BTreeMap::new();
        for name in used.iter().filter(|name| !on.locals.contains_key(*name)) {
            if let Some(binding) = host_values::host_let(scope, name) {
                own.insert(name.clone(), host_values::eval_let(scope, binding)?);
            }
        }
        let mut outer: BTreeMap<_, _> = scope.values.iter().collect();
        outer.extend(scope.host_parameters().into_iter().flatten());
        let outer = outer.into_iter().chain(&own);
        for (name, value) in
            outer.filter(|(name, _)| !on.locals.contains_key(*name)).chain(on.locals)
        {
            if let (Some(target), Value::Hosts(hosts)) = (name.strip_suffix(ALL_HOSTS), value) {
                values.insert(target.to_owned(), template_hosts::describe(on, hosts, text)?);
            } else if let Value::Secret(secret) = value {
                if used.contains(name) {
                    secrets.insert(name.clone(), secret.clone());
                }
            } else if let Value::Snapshot(path) = value {
                if let Some(found) = on.view.snapshots.get(path) {
                    let snapshot = json!({
                        "size": found.size,
                        "revision": found.revision,
                        "sha256": found.sha256,
                        "hash": format!("{:08x}", found.hash),
                    });
                    values.insert(name.clone(), snapshot);
                }
            } else if text.contains(name)
                && let Some(json) = value.to_json()
            {
                values.insert(name.clone(), json);
            }
        }
        values.insert("run".to_owned(), json!({"id": scope.run}));
        values.insert("cluster".to_owned(), Json::from(scope.cluster));
        let address = hosts::address(scope.inventory, scope.connection, on.name)?;
        let mut host = json!({"name": on.name.as_str(), "address": address});
        for fact in HostFact::ALL {
            host[fact.as_str()] = host_values::eval_fact(scope, fact).to_json().into();
        }
        values.insert("host".to_owned(), host);
        if let Some(spec) = scope.member {
            let mut fields = member::fields(spec, on.view.facts(on.name));
            // A plan may store these values, and sizes change all the time.
            for name in member_state::field_names().filter(|name| mentions_field(text, name)) {
                let value =
                    member_state::field(scope, spec, name).and_then(|value| value.to_json());
                fields.extend(value.map(|value| (name.to_owned(), value)));
            }
            values.insert("member".to_owned(), Json::Object(fields));
            let all = member::initial_cluster(on.members.iter());
            values.insert("initial_cluster".to_owned(), Json::from(all));
        }
        Ok(Self { values, secrets })
    }
}

fn check_fields_are_current(scope: &EvalScope<'_>, host: &HostName, text: &str) -> PlanResult<()> {
    if scope.outdated.is_none_or(Outdated::is_empty) || is_built_in(text) {
        return Ok(());
    }
    let env = Environment::new();
    let template = env.template_from_str(text);
    let names: BTreeSet<_> =
        template.iter().flat_map(|template| template.undeclared_variables(true)).collect();
    for name in names {
        // Methods count as fields, as in `member.version.split`.
        let field: Vec<_> = name.split('.').take(2).collect();
        if let Some(value) = HostValue::from_field(&field.join(".")) {
            let host = host.clone();
            freshness::check_reading(scope, &Reading::OfHost { host, value }, None)?;
        }
    }
    Ok(())
}

pub(crate) fn mentions_field(text: &str, name: &str) -> bool {
    ['.', '"', '\''].iter().any(|before| text.contains(&format!("{before}{name}")))
}

/// The text of a template, by its name in the runbook.
pub(crate) fn find<'a>(runbook: &'a CheckedRunbook, name: &str) -> PlanResult<&'a str> {
    let found = source(runbook, name).map(|source| source.text.as_str());
    let built_in = || BUILT_IN.iter().find(|(known, _)| *known == name);
    found.or_else(|| Some(built_in()?.1)).ok_or_else(|| {
        let detail = "it is neither next to the runbook nor built in".to_owned();
        let name = name.to_owned();
        PlanErrorKind::NoTemplate { name, detail }.into()
    })
}

fn source<'a>(runbook: &'a CheckedRunbook, name: &str) -> Option<&'a SourceText> {
    let found = runbook.templates().iter().find(|source| {
        source.name.strip_suffix(name).is_some_and(|rest| rest.ends_with(['/', ':']))
    });
    runbook.templates().iter().find(|source| source.name == name).or(found)
}

/// The path of a template. None if it comes with runbook, wherever its copy is.
pub(crate) fn file<'a>(runbook: &'a CheckedRunbook, name: &str) -> Option<&'a str> {
    Some(&source(runbook, name).filter(|found| !is_built_in(&found.text))?.name)
}

/// Whether this is the text of a template that comes with runbook.
pub(crate) fn is_built_in(text: &str) -> bool {
    BUILT_IN.iter().any(|(_, built_in)| *built_in == text)
}

/// Whether the built-in template of the environment file has a line for this variable.
pub(crate) fn sets_variable(name: &str) -> bool {
    let mut lines = BUILT_IN.iter().flat_map(|(_, text)| text.lines());
    lines.any(|line| line.split_once('=').is_some_and(|(own, _)| own == name))
}

/// The names that a template reads. The checker has reported its syntax errors.
pub(crate) fn used_names(text: &str) -> BTreeSet<String> {
    let env = Environment::new();
    let template = env.template_from_str(text);
    template.iter().flat_map(|t| t.undeclared_variables(false)).collect()
}

/// Evaluates what a call passes to its template. `m.name` becomes an entry of the map `m`.
pub(crate) fn locals(scope: &EvalScope<'_>, call: &Call) -> PlanResult<BTreeMap<String, Value>> {
    let mut locals = BTreeMap::new();
    for (name, node) in call.variables.iter().filter(|_| call.verb != Verb::Shell) {
        let value = if name.ends_with(ALL_HOSTS) {
            Value::Hosts(eval_hosts(scope, node)?)
        } else if name.starts_with(EACH_HOST) {
            template_hosts::variable_by_host(scope, call, node)?
        } else {
            eval(scope, node)?
        };
        let Some((owner, field)) = name.split_once('.') else {
            locals.insert(name.clone(), value);
            continue;
        };
        if let Value::Map(fields) =
            locals.entry(owner.to_owned()).or_insert_with(|| Value::Map(Arc::default()))
        {
            Arc::make_mut(fields).insert(field.to_owned(), value);
        }
    }
    Ok(locals)
}

/// Whether a template reads a secret of the runbook, even one that isn't set.
pub(crate) fn uses_secret(runbook: &CheckedRunbook, text: &str) -> bool {
    let parameters = runbook.parameters().iter().map(|p| (&p.name, &p.ty));
    let mut all = parameters.chain(runbook.lets().iter().map(|l| (&l.name, &l.ty)));
    all.any(|(name, ty)| *ty.item() == Type::Secret && used_names(text).contains(&name.value))
}

/// What the verb `template` writes on a host.
pub(crate) fn file_content(
    on: &TemplateHost<'_>,
    runbook: &CheckedRunbook,
    name: &str,
) -> PlanResult<FileContent> {
    let host = on.name.as_str();
    let text = find(runbook, name)?;
    let context = Context::new(on, text)?;
    if context.secrets.is_empty() {
        let text = render(name, text, host, &context)?;
        return Ok(FileContent::Text(match on.scope.large_texts {
            Some(large) => large.add_file(text)?,
            None => text,
        }));
    }
    let Context { mut values, secrets } = context;
    let used = used_names(text);
    values.retain(|name, _| used.contains(name));
    let mut file = SecretFile {
        template: text.to_owned(),
        values,
        secrets: secrets
            .iter()
            .map(|(name, secret)| (name.clone(), secret.describe(on.scope.cluster)))
            .collect(),
        text: None,
    };
    file.text = Some(render_secret(name, &file, host, &secrets)?);
    Ok(FileContent::Secret(Box::new(file)))
}

/// Renders a template for a host, without secrets.
pub(crate) fn render(name: &str, text: &str, host: &str, context: &Context) -> PlanResult<String> {
    if let Some(secret) = context.secrets.keys().next() {
        return Err(PlanErrorKind::SecretShown {
            name: secret.clone(),
            into: "a file that the plan shows",
        }
        .into());
    }
    render_text(name, text, &context.values)
        .map_err(|e| failure(name, host, error_text(&e, e.detail())))
}

pub(crate) fn render_secret(
    name: &str,
    file: &SecretFile,
    host: &str,
    secrets: &BTreeMap<String, Secret>,
) -> PlanResult<SecretText> {
    let mut values = file.values.clone();
    for (name, secret) in secrets {
        values.insert(name.clone(), secret.text.expose().into());
    }
    let text = render_text(name, &file.template, &values).map_err(|error| {
        // Other details may quote a value.
        let detail =
            error.detail().filter(|detail| [NOT_A_BOOLEAN, TOO_DEEP, TOO_LARGE].contains(detail));
        failure(name, host, error_text(&error, detail))
    })?;
    if text.len() as u64 > SIZE_LIMIT {
        let why = format!(
            "a file with secrets can have at most {SIZE_LIMIT} bytes; move them to a file of their own"
        );
        return Err(failure(name, host, why));
    }
    Ok(SecretText::new(text))
}

fn render_text(
    name: &str,
    text: &str,
    values: &Map<String, Json>,
) -> Result<String, minijinja::Error> {
    let mut env = Environment::new();
    env.set_undefined_behavior(UndefinedBehavior::Strict);
    env.set_auto_escape_callback(|_| AutoEscape::None);
    let syntax = SyntaxConfig::builder().trim_blocks(true).keep_trailing_newline(true).build()?;
    let text = template_limits::with_checks(text, syntax.clone(), &mut env)?;
    env.set_syntax(syntax);
    env.set_fuel(Some(FUEL));
    runbook_inventory::add_ansible_to(&mut env);
    env.add_filter(ENV_FILTER, |value: String| environment_file::quote(&value));
    let mut output = Output::default();
    let template = env.template_from_named_str(name, &text)?;
    template.render_captured_to(template_hosts::with_hosts(values), &mut output)?;
    Ok(String::from_utf8_lossy(&output.0).into_owned())
}

/// Each step of a template can print a long text, so its steps don't limit its result.
#[derive(Default)]
struct Output(Vec<u8>);

impl io::Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > PLAN_TEXTS {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn failure(name: &str, host: &str, detail: String) -> SpannedError {
    let name = name.to_owned();
    let host = host.to_owned();
    PlanErrorKind::Template { name, host, detail }.into()
}

/// Describes an error, with its line but without values of the context.
fn error_text(error: &minijinja::Error, detail: Option<&str>) -> String {
    let what = match (error.kind(), detail) {
        (ErrorKind::UndefinedError, None) => "a name in it is undefined".to_owned(),
        (ErrorKind::OutOfFuel, _) => format!("it takes more than {FUEL} steps"),
        (ErrorKind::WriteFailure, _) => "its result is larger than 256 MiB".to_owned(),
        (_, Some(detail)) => detail.to_owned(),
        (kind, None) => kind.to_string(),
    };
    match error.line() {
        Some(line) => format!("{what} (line {line})"),
        None => what,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render_with(text: &str, values: Json) -> Result<String, PlanErrorKind> {
        let Json::Object(values) = values else { panic!("the values must be an object") };
        let secrets = BTreeMap::new();
        render("t.j2", text, "h1", &Context { values, secrets }).map_err(|p| *p.kind)
    }

    #[test]
    fn does_not_render_values_again() {
        for hostile in ["{{ 7*7 }}", "$(touch /tmp/x)", "'; rm -rf /", "{% for %}"] {
            assert_eq!(
                render_with("a={{ v }}\n", serde_json::json!({"v": hostile})).unwrap(),
                format!("a={hostile}\n")
            );
        }
    }

    #[test]
    fn limits_the_values_that_a_template_builds() {
        let in_loop = |value: &str| {
            let start = "{% set ns = namespace(x=[]) %}\n{% for i in range(50000) %}";
            format!("{start}{{% set ns.x = {value} %}}{{% endfor %}}{{{{ ns.x }}}}")
        };
        let in_macro = "\n{% macro f(x, n=9) %}{{ f([x] * 100, n - 1) if n else x }}{% endmacro %}";
        for (text, why) in [
            (in_loop("[ns.x]"), TOO_DEEP),
            (in_loop("{'a': ns.x}"), TOO_DEEP),
            (in_loop("ns"), TOO_DEEP),
            (in_loop("[ns.x] * 100"), TOO_LARGE),
            (format!("{in_macro}{{{{ f([]) }}}}"), TOO_LARGE),
        ] {
            let error = render_with(&text, json!({})).unwrap_err().to_string();
            assert!(error.contains(&format!("{why} (line 2)")), "{text}: {error}");
        }
    }

    #[test]
    fn the_checks_of_values_change_no_output() {
        for (text, expected) in [
            ("a {% set x, y = 1, 2 -%}  \n {{ x }}{% set z = y%}\n{{ z }}", "a 12"),
            ("{% set x = 1 +%}\n{{ x }}", "\n1"),
            ("{% set x = nobody %}{{ x is defined }}", "False"),
            ("{% set x | replace('a', 'b', count=1) %}aa{% endset %}{{ x }}", "ba"),
            ("{% macro f(a, b=(not true)) %}{{ a is defined }}{% endmacro %}{{ f() }}", "False"),
            ("{% raw %}{% set x = 1 %}{% endraw %}", "{% set x = 1 %}"),
        ] {
            assert_eq!(render_with(text, json!({})).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn refuses_undefined_names_and_endless_loops() {
        let undefined = render_with("{{ nobody.x }}", serde_json::json!({})).unwrap_err();
        assert!(undefined.to_string().contains("line 1"), "{undefined}");
        let missing = render_with("{{ m.x }}", serde_json::json!({"m": {}})).unwrap_err();
        assert!(missing.to_string().contains("undefined"), "{missing}");
        let text = "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}";
        let endless = render_with(text, serde_json::json!({})).unwrap_err();
        assert!(endless.to_string().contains("more than 2000000 steps"), "{endless}");
    }

    #[test]
    fn has_the_filters_of_ansible_and_the_methods_of_python() {
        let values = json!({"url": "https://a:2379", "names": ["b", "a"], "m": {"k": [1, true]}});
        for (expression, expected) in [
            ("['false', 'No', 'off', '0', false, 0] | map('bool') | select | list | length", "0"),
            ("['', none, [], {}, 0.0] | map('bool') | select | list | length", "0"),
            (
                "['true', 'Yes', 'on', '1', true, 1, 1.0] | map('bool') | reject | list | length",
                "0",
            ),
            (r"url | regex_replace('^.*//(.*):.*$', '\\1')", "a"),
            ("names | map('regex_replace', '$', ':1') | join(',')", "b:1,a:1"),
            ("m | to_json", r#"{"k": [1, true]}"#),
            ("m | to_nice_json(indent=1)", "{\n \"k\": [\n  1,\n  true\n ]\n}"),
            ("['<'] | tojson", r#"["\u003c"]"#),
            ("m | to_yaml", "k: [1, true]\n"),
            ("['a\\nb', 1e20] | to_yaml(width=5)", "[\"a\\nb\", 1.0e+20]\n"),
            (
                "[{'a': 'no', 'b': {'c': [url]}}] | to_nice_yaml",
                "-   a: 'no'\n    b:\n        c:\n        - https://a:2379\n",
            ),
            ("'a\n\nb' | comment", "#\n# a\n#\n# b\n#"),
            ("url.split(':')[-1]", "2379"),
            ("url.startswith(('ftp', 'http')) | ternary('y', 'n')", "y"),
            ("m.get('other', 7)", "7"),
            ("m.items() | map('first') | join", "k"),
            ("names | select('match', 'a') | join", "a"),
            ("'y' if '3.10' is version('3.9', '>') else 'n'", "y"),
            ("m.other | b64encode | default('unset')", "unset"),
        ] {
            let text = render_with(&format!("{{{{ {expression} }}}}"), values.clone());
            assert_eq!(text.unwrap(), expected, "{expression}");
        }
        for wrong in [
            "m.other | to_json",
            "m.other | mandatory | default(1)",
            "m.other is match('a')",
            "names.append('c')",
            "url | regex_replace('(')",
        ] {
            let text = render_with(&format!("{{{{ {wrong} }}}}"), values.clone());
            assert!(text.unwrap_err().to_string().contains("line 1"), "{wrong}");
        }
    }

    #[test]
    fn bool_refuses_values_that_are_not_booleans() {
        let expected = format!("{NOT_A_BOOLEAN} (line 2)");
        for value in [json!("y"), json!("n"), json!(" yes"), json!(2), json!(0.5), json!([1])] {
            for text in ["\n{{ v | bool }}", "\n{{ [v] | map('bool') | list }}"] {
                let error = render_with(text, json!({"v": value})).unwrap_err().to_string();
                assert!(error.contains(&expected), "{value}: {error}");
            }
        }
        assert!(render_with("{{ typo | bool }}", json!({})).is_err());
    }

    #[test]
    fn bool_explains_its_refusal_without_quoting_a_secret() {
        let file = SecretFile {
            template: "{{ password | bool }}".to_owned(),
            values: Map::new(),
            secrets: BTreeMap::new(),
            text: None,
        };
        let secrets = BTreeMap::from([("password".to_owned(), Secret::new("password", "canary"))]);
        let error = render_secret("t.j2", &file, "h1", &secrets).err().unwrap().kind.to_string();
        assert!(error.contains(NOT_A_BOOLEAN) && !error.contains("canary"), "{error}");
    }

    #[test]
    fn has_every_name_that_check_accepts() {
        use runbook_text::template::{ANSIBLE_FILTERS, ANSIBLE_TESTS, PYTHON_METHODS};
        let is_known = |expression: String| {
            let result = render_with(&format!("{{{{ {expression} }}}}"), json!({}));
            !result.is_err_and(|error| {
                let error = error.to_string();
                error.contains("unknown") || error.contains("no method")
            })
        };
        assert!(!is_known("'a' | other".to_owned()) && !is_known("'a'.other()".to_owned()));
        for name in ANSIBLE_FILTERS.split(' ') {
            assert!(is_known(format!("'a' | {name}")), "{name}");
        }
        for name in ANSIBLE_TESTS.split(' ') {
            assert!(is_known(format!("'a' is {name}")), "{name}");
        }
        for name in PYTHON_METHODS.split(' ') {
            let mut owners = ["'a'", "dict()"].into_iter();
            assert!(owners.any(|owner| is_known(format!("{owner}.{name}()"))), "{name}");
        }
    }

    #[test]
    fn refuses_secrets() {
        let context = Context {
            values: Map::new(),
            secrets: BTreeMap::from([("password".to_owned(), Secret::new("password", "x"))]),
        };
        let refused = render("t.j2", "{{ password }}", "h1", &context);
        assert!(matches!(refused.map_err(|p| *p.kind), Err(PlanErrorKind::SecretShown { .. })));
    }
}
