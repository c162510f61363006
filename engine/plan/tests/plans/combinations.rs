//! Loops, procedures, secrets, templates and `changed`, used together.

use std::collections::BTreeMap;

use runbook_inventory::Overrides;
use runbook_model::action::{Action, FileContent};
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};
use runbook_plan::{Request, secrets_at_hand, supply_secrets};
use serde_json::{Value as Json, json};

use crate::support::case::DiskFiles;
use crate::support::case::{
    MemoryFiles, RUN, check_with_template, errors, plan_request, three_members,
};
use crate::support::view;

#[derive(Default)]
struct Runbook {
    lines: &'static str,
    procedures: &'static str,
    template: &'static str,
    arguments: Json,
    limit: Option<&'static str>,
}

impl Runbook {
    fn of(lines: &'static str) -> Self {
        Self { lines, ..Self::default() }
    }

    fn arguments(&self) -> BTreeMap<String, Json> {
        self.arguments.as_object().cloned().into_iter().flatten().collect()
    }

    fn plan(&self) -> Result<Plan, String> {
        self.plan_in(view::running)
    }

    fn plan_in(&self, observe: impl FnOnce(&Needs) -> View) -> Result<Plan, String> {
        let Self { lines, procedures, .. } = self;
        let text = format!(
            "runbook own {{\nabout \"x\"\nedition 1\ntarget members = group(etcd)\n{lines}\n}}\n{procedures}"
        );
        let dir = tempfile::tempdir().unwrap();
        let request = Request {
            checked: &check_with_template(&text, self.template),
            inventory: &three_members(dir.path()),
            connection: &Overrides::default(),
            arguments: &self.arguments(),
            limit: self.limit,
            overrides: &BTreeMap::new(),
            run: RUN,
            tool: "0.0.0",
            files: &MemoryFiles(BTreeMap::new()),
            now: view::NOW,
        };
        plan_request(&request, observe).map(|(plan, _)| plan).map_err(|all| errors(&all))
    }
}

/// The values that each program gets, and the text of each file.
fn values(plan: &Plan) -> Vec<String> {
    let of_action = |action: &Action| match action {
        Action::Shell { env, late, .. } => {
            let secrets = late.secrets.iter().map(|secret| secret.text.as_ref().unwrap().expose());
            Some(
                env.iter()
                    .map(|(_, value)| value.as_str())
                    .chain(secrets)
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        }
        Action::WriteFile { content: FileContent::Secret(file), .. } => {
            Some(file.text.as_ref().unwrap().expose().to_owned())
        }
        Action::WriteFile { content, .. } => content.text().map(str::to_owned),
        _ => None,
    };
    plan.actions().filter_map(|planned| of_action(&planned.action)).collect()
}

#[test]
fn a_loops_host_has_the_fields_of_its_member() {
    let runbook = Runbook::of(
        r#"for m in members {
          step "Ask {m.peer_url}" on here { shell "ask {m.name} {m.client_url} {m.data_dir}" changes nothing }
        }"#,
    );
    let plan = runbook.plan().unwrap();
    assert_eq!(values(&plan)[1], "etcd2 https://10.0.0.2:2379 /var/lib/etcd");
    assert_eq!(plan.steps().last().unwrap().title, "Ask https://10.0.0.3:2380");
}

#[test]
fn loops_nest_around_steps_in_steps_and_through_procedures() {
    let runbook = Runbook {
        lines: r#"for x in ["a", "b"] { outer(first(members), x) }"#,
        procedures: r#"procedure outer(hosts: target, y: string) {
          for x in [1, 2] { inner(hosts, "{y}{x}") }
        }
        procedure inner(hosts: target, y: string) {
          step "Say" on hosts {
            for pair in [["p", "q"]] {
              for x in pair { shell "say {y} {x}" changes nothing }
            }
            for x in ["r"] { shell "say {y} {x}" changes nothing }
          }
        }"#,
        ..Runbook::default()
    };
    let expected = ["a1", "a2", "b1", "b2"].map(|y| ["p", "q", "r"].map(|x| format!("{y} {x}")));
    assert_eq!(values(&runbook.plan().unwrap()), expected.concat());
}

#[test]
fn a_limit_skips_rounds_of_steps_but_no_values_in_a_step() {
    let runbook = Runbook {
        limit: Some("etcd2"),
        ..Runbook::of(
            r#"for m in members {
              step "Ping" on m {
                for other in members except m { shell "ping {m.name} {other.address}" changes nothing }
              }
            }"#,
        )
    };
    assert_eq!(values(&runbook.plan().unwrap()), ["etcd2 10.0.0.1", "etcd2 10.0.0.3"]);
}

#[test]
fn a_member_is_configured_like_the_others_even_if_a_limit_leaves_them_out() {
    const CHECK: &str = "ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED=true";
    let observe = |needs: &Needs| {
        let mut view = view::running(needs);
        let spec = needs.members.values().last().unwrap();
        let facts = view.hosts.get_mut(&spec.host).unwrap().as_mut().unwrap();
        if let Some(file) = facts.files.get_mut(&spec.config) {
            file.content = Some(format!("{CHECK}\nETCD_INITIAL_CLUSTER_TOKEN=theirs\n"));
        }
        view
    };
    let lines = r#"step "Write" on members { configure member state existing }"#;
    for limit in [None, Some("etcd1")] {
        let runbook = Runbook {
            limit,
            template: "TOKEN={{ token }}\n{% for pair in member.extra %}{{ pair|join('=') }}\n{% endfor %}",
            ..Runbook::of(lines)
        };
        let text = values(&runbook.plan_in(observe).unwrap()).remove(0);
        assert!(text.contains(CHECK) && text.contains("=theirs"), "{text}");
    }
}

#[test]
fn refuses_loops_that_multiply_too_far() {
    let runbook = Runbook {
        arguments: json!({"all": (0..200).collect::<Vec<_>>()}),
        ..Runbook::of(
            r#"param all: list(int)
            for a in all { for b in all { step "{a} {b}" on members { shell "true" changes nothing } } }"#,
        )
    };
    let error = runbook.plan().unwrap_err();
    assert!(error.contains("more than 10000 rounds") && error.contains("for b in all"), "{error}");
}

#[test]
fn a_template_reads_the_values_of_loops_and_procedures() {
    let runbook = Runbook {
        lines: r#"param port: int = 1
        for m in members { write(m, port + 1) }"#,
        procedures: r#"procedure write(peer: host, port: int) {
          for kind in ["tcp"] { step "Write" on peer { template "t.j2" to "/etc/t" } }
        }"#,
        template: "{{ kind }} {{ peer.client_url.split('/')[-1] }} {{ port }}",
        ..Runbook::default()
    };
    assert_eq!(values(&runbook.plan().unwrap())[2], "tcp 10.0.0.3:2379 2");
}

#[test]
fn each_item_gets_its_own_secret_also_in_a_stored_plan() {
    let mut runbook = Runbook {
        lines: r#"param passwords: map(secret)
        param keys: list(secret)
        for user in passwords { log-in(first(members), user, lookup(passwords, user)) }
        for key in keys { log-in(first(members), "robot", key) }"#,
        procedures: r#"procedure log-in(hosts: target, user: string, password: secret) {
          step "Log in" on hosts {
            shell "login {user}" changes nothing with PASSWORD = password
            template "t.j2" to "/etc/{user}" mode 0600
          }
        }"#,
        template: "{{ user }}:{{ password }}",
        arguments: json!({"passwords": {"bob": "hush-1", "ann": "hush-2"}, "keys": "hush-3"}),
        ..Runbook::default()
    };
    let plan = runbook.plan().unwrap();
    let expected =
        ["bob hush-1", "bob:hush-1", "ann hush-2", "ann:hush-2", "robot hush-3", "robot:hush-3"];
    assert_eq!(values(&plan), expected);
    let stored = serde_json::to_string(&plan).unwrap();
    assert!(!stored.contains("hush"));

    let mut stored: Plan = serde_json::from_str(&stored).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    assert_eq!(secrets_at_hand(&stored, &runbook.arguments(), &inventory).len(), 3);
    supply_secrets(&mut stored, |_| true, &runbook.arguments(), &inventory, &DiskFiles).unwrap();
    assert_eq!(values(&stored), expected);
    runbook.arguments["passwords"]["ann"] = json!("other");
    let error = supply_secrets(&mut stored, |_| true, &runbook.arguments(), &inventory, &DiskFiles)
        .unwrap_err();
    assert!(error.to_string().contains("`passwords[ann]` isn't the one"), "{error}");
}

#[test]
fn refuses_a_name_that_a_map_lacks() {
    let runbook = Runbook {
        arguments: json!({"passwords": {"backup": "hush"}}),
        ..Runbook::of(
            r#"param passwords: map(secret)
            step "Log in" on members { shell "login" changes nothing with P = lookup(passwords, "bakup") }"#,
        )
    };
    let error = runbook.plan().unwrap_err();
    assert!(
        error.contains("`passwords` has no value for `bakup`")
            && error.contains("did you mean `backup`?"),
        "{error}"
    );
}

#[test]
fn a_program_with_if_changed_is_decided_as_early_as_possible() {
    let runbook = Runbook::of(
        r#"step "Nothing" on first(members) {
          shell "a" changes nothing
          shell "tell" leaves etcd if changed
        }
        step "Surely" on first(members) {
          line "a" in "/etc/new"
          shell "tell" leaves etcd if changed
        }
        step "Perhaps" on first(members) {
          shell "a" check "b" leaves etcd
          shell "tell" leaves etcd if changed
        }"#,
    );
    let plan = runbook.plan().unwrap();
    let conditions = plan.steps().map(|step| {
        step.work[0].actions.iter().find_map(|planned| match &planned.action {
            Action::Shell { script, late, .. } if script == "tell" => Some(late.if_changed),
            _ => None,
        })
    });
    assert_eq!(conditions.collect::<Vec<_>>(), [None, Some(false), Some(true)]);
}

#[test]
fn changed_asks_about_the_rounds_since_the_steps_last_turn() {
    let runbook = Runbook::of(
        r#"for text in ["a", "a", "b", "b"] {
          step "Write" on first(members) { line text in "/etc/new" }
          step "Each" on here when changed("Write") { shell "tell {text}" leaves etcd }
        }
        step "Any" on here when changed("Write") { shell "tell {cluster}" leaves etcd }
        step "None" on here when not changed("Write") { shell "tell {run.id}" leaves etcd }"#,
    );
    assert_eq!(values(&runbook.plan().unwrap()), ["a", "b", "prod"]);
    let typo = Runbook::of(
        r#"step "Write" on members { line "a" in "/etc/new" }
        step "Tell" on here when changed("Wrote") { shell "tell" leaves etcd }"#,
    );
    assert!(typo.plan().unwrap_err().contains("did you mean `Write`?"));
}
