//! Plans for a fleet, and their review. No member runs.

use std::fs;

use super::LocalFleet;

const CONFIGURE: &str = r#"runbook configure {
  about   "Writes a file."
  edition 1
  param dir:   path = "."
  param level: string = "info"
  target hosts = group(etcd)
  step "Write" on hosts parallel {
    template "own.j2" to "{dir}/{cluster}.conf"
  }
}
"#;

fn prepared(names: &[&str]) -> LocalFleet {
    let fleet = LocalFleet::without_etcd(names, "");
    fleet.sandbox().write("own.etcdrb", CONFIGURE.as_bytes());
    fleet.sandbox().write("own.j2", b"level={{ level }}\n");
    fleet
}

#[test]
fn shows_the_same_changes_once_and_exceptions_first() {
    let fleet = prepared(&["a", "b", "c", "d", "e"]);
    let [a, b, c, d, e] = &fleet.names[..] else { panic!() };
    fleet.sandbox().write(&format!("{a}.conf"), b"level=info\n");
    fleet.append(3, "level=<b>debug\n");
    fleet.append(4, "etcd_stage=1\netcd_failure_domain=eu\n");
    let text = fleet.all(&["plan", "own.etcdrb", "-D"]).stdout;
    let in_order = [
        "5 clusters: 4 in 4 waves, 1 with nothing to do".to_owned(),
        format!("nothing to do: {a}"),
        format!("1 cluster: 1 change on 1 host\n  {d}\n"),
        "+level=<b>debug".to_owned(),
        format!("3 clusters: 1 change on 1 host\n  {e}, {b}, {c}\n"),
        format!("1. 1 cluster of stage 1: {e}\n  2. 1 cluster: {b}\n"),
    ];
    let mut rest = text.as_str();
    for part in in_order {
        rest = rest.split_once(&part).unwrap_or_else(|| panic!("no `{part}`: {text}")).1;
    }
    assert_eq!(text.matches("1. Write").count(), 2, "{text}");
    let page = fleet.all(&["plan", "own.etcdrb", "--format", "html"]).stdout;
    assert!(page.contains("level=&lt;b&gt;debug") && !page.contains("<b>debug"), "{page}");
}

#[test]
fn a_saved_plan_has_the_same_review_and_cannot_be_edited() {
    let fleet = prepared(&["a", "b"]);
    let sandbox = fleet.sandbox();
    let planned = fleet.all(&["plan", "own.etcdrb", "-o", "p.plan", "--format", "markdown"]);
    planned.assert_stderr(0, &["runbook exec p.plan --digest"]);
    let shown = sandbox.runbook(&["show", "p.plan", "--format", "markdown"]);
    assert_eq!(planned.stdout, shown.stdout);
    let words = ["plan", "diff", "p.plan", "p.plan"];
    sandbox.runbook(&words).assert_stderr(10, &["the plan of a fleet"]);
    let text = fs::read_to_string(sandbox.path().join("p.plan")).unwrap();
    sandbox.write("p.plan", text.replace("level=info", "level=none").as_bytes());
    sandbox.runbook(&["exec", "p.plan"]).assert_stderr(8, &["edited"]);
}

#[test]
fn refuses_what_needs_a_decision_for_each_cluster() {
    let fleet = prepared(&["a", "b"]);
    fleet.sandbox().write("member.yml", b"member: etcd1\n");
    for (line, code, message) in [
        ("plan restore", 64, "has an outage"),
        ("exec restore --yes", 64, "has an outage"),
        ("plan replace -e member=etcd1", 64, "`member` names a host"),
        ("plan replace -e @member.yml", 64, "`member` names a host"),
        ("plan maintain --override x --reason y", 64, "for one cluster"),
        ("plan backup -o p.plan", 64, "need no waves"),
        ("plan own.etcdrb --waves 1,half", 64, "`half` isn't the size"),
        ("plan own.etcdrb --bake 2", 64, "such as `90s`"),
        ("plan own.etcdrb --bake 7d -o p.plan", 64, "would expire"),
        ("plan own.etcdrb --skip a-*", 64, "--reason"),
        ("exec own.etcdrb --wave 2", 64, "saved plan of a fleet"),
        ("plan upgrade", 10, "version"),
    ] {
        fleet.all(&Vec::from_iter(line.split(' '))).assert_stderr(code, &[message]);
    }
    fleet.append(1, "etcd_stage=prod\n");
    let output = fleet.all(&["plan", "own.etcdrb", "-o", "p.plan"]);
    output.assert_stderr(10, &["nothing was saved"]);
    assert!(output.stdout.contains("`etcd_stage`"), "{}", output.stdout);
    assert!(!fleet.sandbox().path().join("p.plan").exists());
}
