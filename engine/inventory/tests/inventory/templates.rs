//! Compares templates with the values that `../oracle/templates.py` got from the real Ansible.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use runbook_inventory::{Context, Inventory, InventorySpec, load_in};
use runbook_model::host::HostName;
use serde_json::{Value, json};

use crate::support::{MemoryFiles, read};

const ANSWERS: &[u8] = include_bytes!("../oracle/templates.jsonl.gz");

/// Template number N is the variable `tN`.
fn inventory(setting: &Value, cases: &[Value]) -> Inventory {
    let templates =
        cases.iter().enumerate().map(|(n, case)| (format!("t{n}"), case["template"].clone()));
    let files = MemoryFiles::new(&[
        ("i/hosts.yml", setting["inventory"].as_str().unwrap().as_bytes()),
        ("i/host_vars/e1.example", Value::from_iter(templates).to_string().as_bytes()),
    ]);
    let mut context = Context::default();
    context.process.environment = serde_json::from_value(setting["environment"].clone()).unwrap();
    load_in(&[InventorySpec::new("i/hosts.yml")], &files, Arc::new(context)).unwrap()
}

#[test]
fn a_template_gives_the_value_of_ansible_or_an_error() {
    let packed =
        std::env::var_os("TEMPLATES").map_or(ANSWERS.to_vec(), |file| std::fs::read(file).unwrap());
    let text = std::io::read_to_string(flate2::read::GzDecoder::new(&packed[..])).unwrap();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut same = 0;
    let mut refused = 0;
    let mut wrong = Vec::new();
    for cases in lines[1..].chunks(20) {
        let inventory = inventory(&lines[0], cases);
        for (n, case) in cases.iter().enumerate() {
            let ours = inventory.value(&HostName::new("e1.example"), &format!("t{n}"));
            // Fractions take the same way through the parser as the saved ones.
            let reread = |value: Value| serde_json::from_str(&value.to_string()).unwrap();
            let ours = ours.map(|var| var.map_or(json!("(omitted)"), |var| reread(var.value)));
            // As text, the order of keys counts too.
            match (ours.map(|value| value.to_string()), case.get("value").map(Value::to_string)) {
                (Ok(ours), Some(theirs)) if ours == theirs => same += 1,
                (Err(_), None) => {}
                (Err(problem), Some(_)) if case["everyday"] == false => {
                    println!("refused: {problem}: {case}");
                    refused += 1;
                }
                (Ok(ours), _) => wrong.push(format!("{case} gives {ours}")),
                (Err(problem), _) => wrong.push(format!("{case} fails: {problem}")),
            }
        }
    }
    println!("{same} have the same value, and {refused} only have one in Ansible");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(same >= 500 && refused * 15 < same);
}

#[test]
fn count_of_a_list_names_an_alternative_that_works() {
    let value = |expression: &str| {
        let host = json!({"LIST": [1, 2, 1], "ITEM": 1, "x": format!("{{{{ {expression} }}}}")});
        let text = json!({"all": {"hosts": {"h": host}}}).to_string();
        read("hosts.yml", text.as_bytes()).unwrap().value(&HostName::new("h"), "x")
    };
    let message = value("LIST.count(ITEM)").unwrap_err().to_string();
    let advice = message.rsplit('`').nth(1).unwrap();
    assert_eq!(value(advice).unwrap().unwrap().value, 2, "{message}");
}

#[test]
fn a_name_that_only_minijinja_has_is_refused_with_ansibles_equivalent() {
    let value = |expression: &str| {
        let host = json!({"text": "one\ntwo", "x": format!("{{{{ {expression} }}}}")});
        let text = json!({"all": {"hosts": {"h": host}}}).to_string();
        read("hosts.yml", text.as_bytes()).unwrap().value(&HostName::new("h"), "x")
    };
    for (refused, advice, equivalent) in [
        ("text | lines", "splitlines()", "text.splitlines() == ['one', 'two']"),
        ("typo | lines | default(1)", "splitlines()", "typo.splitlines() | default(true)"),
        ("[1] | chain([2])", "LIST + LIST", "[1] + [2] == [1, 2]"),
        ("{} | chain({'b': 2})", "combine(", "({} | combine({'b': 2})).b == 2"),
        ("text is startingwith 'on'", "startswith(", "text.startswith('on')"),
        ("[text] | select('startingwith', 'on')", "match(", "text is match('on')"),
        ("text is endingwith 'wo'", "endswith(", "text.endswith('wo')"),
        ("[text] | select('endingwith', 'wo')", "search(", "text is search('wo$')"),
        ("1 is int", "`integer`", "1 is integer"),
        ("text is safe", "`escaped`", "text | safe is escaped"),
    ] {
        let message = value(refused).unwrap_err().to_string();
        assert!(message.contains("is unknown: write") && message.contains(advice), "{message}");
        assert_eq!(value(equivalent).unwrap().unwrap().value, true, "{equivalent}");
    }
}

#[test]
fn options_of_ansible_have_their_defaults() {
    let x = "{{ [ansible_verbosity | default(9), ansible_run_tags, ansible_skip_tags] }}";
    let text = json!({"all": {"hosts": {"h": {"x": x}}}}).to_string();
    let inventory = read("hosts.yml", text.as_bytes()).unwrap();
    let found = inventory.value(&HostName::new("h"), "x").unwrap().unwrap();
    assert_eq!(found.value, json!([0, ["all"], []]));
}

#[test]
fn a_look_into_a_group_gives_the_same_as_its_list() {
    for question in [
        "G[0]",
        "G[-1]",
        "G[9] | default('none')",
        "G | first",
        "G | last",
        "G | length",
        "inventory_hostname in G",
        "'z' not in G",
        "G.index(inventory_hostname)",
    ] {
        let [direct, of_list] = ["groups['web']", "(groups['web'] | list)"].map(|group| {
            let x = format!("{{{{ {} }}}}", question.replace('G', group));
            let text = format!("[web]\nc\na\nb\n[web:vars]\nx=\"{x}\"\n");
            let inventory = read("hosts.ini", text.as_bytes()).unwrap();
            inventory.value(&HostName::new("a"), "x").unwrap().unwrap().value
        });
        assert_eq!(direct, of_list, "{question}");
    }
}

#[test]
fn every_way_to_grow_meets_the_budget() {
    let repeated = |start: &str, step: &str| {
        format!(
            "{{% set n = namespace(a={start}) %}}{{% for _ in range(99999) %}}{{% set n.a = {step} %}}{{% endfor %}}{{{{ n.a }}}}"
        )
    };
    let templates = [
        &repeated("'ab'", "n.a ~ n.a"),
        &repeated("[1]", "n.a + n.a"),
        &repeated("1", "[n.a, n.a]"),
        &repeated("1", "{'a': n.a}"),
        &repeated("'aa'", "n.a | replace('a', n.a)"),
        &repeated("'aa'", "n.a | regex_replace('a', n.a)"),
        &repeated("'abc'", "n.a | join(n.a)"),
        &repeated("[1, 2]", "n.a | product(n.a)"),
        r"{{ ('a' * 99) is search('^(a|aa)*\1(?=b)') }}",
        "{{ 'a' * 10 ** 12 }}",
        "{{ [1] * 10 ** 12 }}",
        "{{ '%999999999999d' % 1 }}",
        "{{ 'a'.zfill(10 ** 12) }}",
        "{% set a = [] %}{{ a.append(a) }}{{ a }}",
        "{% for a in [1] recursive %}{{ loop([a]) }}{% endfor %}",
        "{% macro f() %}{% call f() %}{% endcall %}{{ caller() }}{% endmacro %}{{ f() }}",
        "{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}",
        "{% for a in range(99999) %}{% for b in range(99999) if false %}{% endfor %}{% endfor %}",
    ];
    for template in templates {
        let text = json!({"all": {"hosts": {"h": {"x": template}}}}).to_string();
        let inventory = read("hosts.yml", text.as_bytes()).unwrap();
        let problem = inventory.value(&HostName::new("h"), "x").unwrap_err();
        assert_eq!(
            problem.kind.help().as_deref(),
            Some("make it smaller"),
            "{template}: {problem}"
        );
    }
}
