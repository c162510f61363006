//! Evaluates every alert with promtool, on the metrics in `alerts.yml`.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Write as _;

use runbook_monitor::{ALERTS, Alert, Metric, RULES, RUNBOOKS, Remediation};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::dashboard::queries;
use crate::support::{
    monitoring, parse, promtool, status_metric_names, text, three_members, write,
};

/// Values by series, in the notation of `alerts.yml`.
type SeriesValues = BTreeMap<String, Value>;

/// `alerts.yml`, which explains the fields.
#[derive(Deserialize)]
struct AlertCases {
    cases: Vec<AlertCase>,
    healthy: SeriesValues,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertCase {
    alert: String,
    severity: Option<String>,
    #[serde(default = "one")]
    count: usize,
    quiet_at: u32,
    fires_at: u32,
    firing: SeriesValues,
    quiet: SeriesValues,
}

fn one() -> usize {
    1
}

impl AlertCase {
    fn matches(&self, alert: &Alert) -> bool {
        let severity = self.severity.as_deref();
        self.alert == alert.name && severity.is_none_or(|s| s == alert.severity.name())
    }

    fn alert(&self) -> &'static Alert {
        let mut found = ALERTS.iter().filter(|alert| self.matches(alert));
        let alert = found.next();
        let alert = alert.unwrap_or_else(|| panic!("no alert {}", self.alert));
        assert!(found.next().is_none(), "{} needs a severity", self.alert);
        alert
    }

    /// Counts the label sets for which the alert fires; `selector` chooses some of them.
    fn firing_count(&self, selector: &str) -> String {
        let name = &self.alert;
        let severity = self.alert().severity.name();
        format!(
            "count(ALERTS{{alertname=\"{name}\", severity=\"{severity}\", alertstate=\"firing\"{selector}}})"
        )
    }
}

fn alert_cases() -> AlertCases {
    serde_json::from_value(parse(include_str!("alerts.yml"))).unwrap()
}

/// Adds the target labels of member `n` to `series`, which is `name` or `name{labels}`.
fn add_target_labels(n: &str, series: &str) -> String {
    if series.contains("job=") {
        return series.to_owned();
    }
    let mut target = match series.starts_with("runbook_") {
        true => "job=\"node\",instance=\"control:9100\",cluster=\"etcd\"".to_owned(),
        false => format!("job=\"etcd\",instance=\"192.0.2.1{n}:2379\",cluster=\"etcd\""),
    };
    if n != "0" {
        write!(target, ",member=\"etcd{n}\"").unwrap();
    }
    match series.strip_suffix('}') {
        Some(open) => format!("{open},{target}}}"),
        None => format!("{series}{{{target}}}"),
    }
}

/// Translates an entry of `alerts.yml` for promtool's test files.
fn input_series(key: &str, values: &Value) -> Vec<Value> {
    let (n, name) = key.split_once(' ').unwrap();
    let values = values.as_str().map_or(values.to_string(), str::to_owned);
    let one = |name: &str, values: &str| {
        let values = match values.contains(['x', ' ']) {
            true => values.to_owned(),
            false => format!("{values}x400"),
        };
        json!({ "series": add_target_labels(n, name), "values": values })
    };
    if !values.contains(", ") {
        return vec![one(name, &values)];
    }
    let (metric, labels) = name.split_once('{').unwrap_or((name, "}"));
    let buckets = values.split(", ").map(|bucket| {
        let (count, le) = bucket.split_once(" in ").unwrap_or((bucket, "+Inf"));
        let labels = format!("{{le=\"{le}\",{labels}").replace(",}", "}");
        one(&format!("{metric}_bucket{labels}"), &format!("0+{count}"))
    });
    buckets.collect()
}

fn all_input_series(all: &SeriesValues) -> Vec<Value> {
    all.iter().flat_map(|(k, v)| input_series(k, v)).collect()
}

/// A promtool test of an expression that counts alerts, with the expected counts by minute.
fn count_test(series: &SeriesValues, expr: &str, counts: &[(u32, usize)]) -> Value {
    let expected = |(minute, count): &(u32, usize)| {
        let samples = match count {
            0 => json!([]),
            n => json!([{ "labels": "{}", "value": n }]),
        };
        json!({ "expr": expr, "eval_time": format!("{minute}m"), "exp_samples": samples })
    };
    json!({
        "interval": "1m",
        "input_series": all_input_series(series),
        "promql_expr_test": counts.iter().map(expected).collect::<Vec<_>>(),
    })
}

fn run_promtool_tests(tests: &[Value]) {
    let dir = tempfile::tempdir().unwrap();
    write(&monitoring(three_members()), dir.path());
    let file = json!({ "rule_files": [RULES], "evaluation_interval": "1m", "tests": tests });
    std::fs::write(dir.path().join("test.yml"), file.to_string()).unwrap();
    promtool(dir.path(), &["check", "rules", RULES]);
    promtool(dir.path(), &["test", "rules", "test.yml"]);
}

#[runbook_test::needs(tools, time)]
#[test]
fn alerts_fire() {
    let test = |case: &AlertCase| {
        let counts =
            [(case.quiet_at, 0), (case.fires_at, case.count), (case.fires_at + 10, case.count)];
        count_test(&case.firing, &case.firing_count(""), &counts)
    };
    run_promtool_tests(&alert_cases().cases.iter().map(test).collect::<Vec<_>>());
}

#[runbook_test::needs(tools, time, full_run(only_checks = "false alarms"))]
#[test]
fn alerts_stay_quiet() {
    let never: Vec<_> = (0..26).map(|n| (n * 5, 0)).collect();
    let test = |case: &AlertCase| count_test(&case.quiet, &case.firing_count(""), &never);
    run_promtool_tests(&alert_cases().cases.iter().map(test).collect::<Vec<_>>());
}

#[test]
fn every_alert_has_a_case() {
    let cases = alert_cases().cases;
    for alert in ALERTS {
        assert!(cases.iter().any(|c| c.matches(alert)), "{}", alert.name);
    }
    let key = |alert: &Alert| (alert.name, alert.severity.name());
    let keys: HashSet<_> = ALERTS.iter().map(key).collect();
    assert_eq!(keys.len(), ALERTS.len(), "duplicate alert");
}

/// No alert is pending or firing within six hours.
#[runbook_test::needs(tools)]
#[test]
fn healthy_cluster_raises_no_alert() {
    let per_member = alert_cases().healthy;
    let mut series = SeriesValues::new();
    for n in 1..=3 {
        let of_member = per_member.iter();
        series.extend(of_member.map(|(k, v)| (format!("{n} {k}"), v.clone())));
        let is_leader = json!(u8::from(n == 1));
        series.insert(format!("{n} etcd_server_is_leader"), is_leader);
    }
    let no_alerts: Vec<_> = (0..36)
        .map(|n| {
            let minute = format!("{}m", n * 10);
            json!({ "expr": "ALERTS", "eval_time": minute, "exp_samples": [] })
        })
        .collect();
    run_promtool_tests(&[json!({
        "interval": "1m",
        "input_series": all_input_series(&series),
        "promql_expr_test": no_alerts,
    })]);
}

/// A template prints nothing for a label that doesn't exist.
#[runbook_test::needs(tools, time, full_run(only_checks = "the texts of alerts"))]
#[test]
fn labels_in_descriptions_exist() {
    let test = |case: &AlertCase| {
        let alert = case.alert();
        // This label is optional.
        let template = alert.description.replace("{{ with $labels.member }}", "");
        let labels: HashSet<String> = template
            .split("$labels.")
            .skip(1)
            .map(|part| {
                let in_name = |c: &char| c.is_alphanumeric() || *c == '_';
                part.chars().take_while(in_name).collect()
            })
            .collect();
        let selector: String = labels.iter().map(|l| format!(", {l}!=\"\"")).collect();
        let counts = [(case.fires_at + 10, case.count)];
        count_test(&case.firing, &case.firing_count(&selector), &counts)
    };
    run_promtool_tests(&alert_cases().cases.iter().map(test).collect::<Vec<_>>());
}

#[test]
fn status_metrics_in_alerts_and_dashboard_exist() {
    let metrics: HashSet<_> = Metric::ALL.iter().map(|m| m.name().to_owned()).collect();
    let alerts: Vec<_> = ALERTS.iter().map(|a| a.expr.to_owned()).collect();
    for expressions in [alerts, queries()] {
        let used: HashSet<_> =
            expressions.iter().flat_map(|expr| status_metric_names(expr)).collect();
        assert!(used.len() >= 3, "{used:?}");
        assert!(used.is_subset(&metrics), "{used:?}");
    }
}

/// Those runbooks give up data, and a metric can't tell whether that is necessary.
#[test]
fn no_alert_advises_to_recover_or_replace() {
    let rules = text(&monitoring(three_members()), RULES);
    for command in ["exec recover", "exec replace", "exec restore", "exec scale"] {
        assert!(!rules.contains(command), "{command}");
    }
}

#[test]
fn rules_name_runbook_and_command() {
    let rules = parse(&text(&monitoring(three_members()), RULES));
    let rules = rules["groups"][0]["rules"].as_array().unwrap();
    let mut named = HashSet::new();
    for rule in rules {
        let annotations = &rule["annotations"];
        let command = annotations["runbook_command"].as_str().unwrap();
        match annotations["runbook"].as_str() {
            None if rule["alert"] == "EtcdBackupUnproven" => {
                assert_eq!(command, "runbook rehearse restore.etcdrb -i prod.inv -C");
            }
            None if rule["alert"] == "EtcdExcessiveDatabaseGrowth" => {
                assert_eq!(command, "runbook keys top -i prod.inv --from=live");
            }
            None => assert_eq!(command.trim_end_matches(" --deep"), "runbook status -i prod.inv"),
            Some("repair") => {
                assert_eq!(command, "runbook status -i prod.inv");
                assert_eq!(annotations["repair_command"], "runbook repair -i prod.inv -C");
            }
            Some(name) => {
                let start = format!("runbook exec {name} -i prod.inv");
                assert!(command.starts_with(&start) && command.ends_with(" -C"), "{command}");
                named.insert(name.to_owned());
            }
        }
        assert!(annotations["summary"].as_str().unwrap().len() > 10);
        assert!(["critical", "warning"].contains(&rule["labels"]["severity"].as_str().unwrap()));
    }
    let listed: HashSet<_> = RUNBOOKS.iter().map(|r| r.name().to_owned()).collect();
    assert_eq!(named, listed);
}

#[test]
fn documentation_lists_every_alert() {
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/alerts.md");
    let guide = std::fs::read_to_string(guide).unwrap();
    let table = guide.split("| alert | when | answer |").nth(1).unwrap();
    let rows = table.lines().skip(2).take_while(|l| l.starts_with('|'));
    let documented: Vec<_> = rows
        .map(|row| {
            let cells: Vec<_> =
                row.split('|').map(|c| c.trim().trim_matches('`').to_owned()).collect();
            (cells[1].clone(), cells[3].clone())
        })
        .collect();
    let command = |remediation: Remediation| match remediation {
        Remediation::Rehearse => "runbook rehearse restore.etcdrb".to_owned(),
        Remediation::Status => "runbook status".to_owned(),
        Remediation::DeepStatus => "runbook status --deep".to_owned(),
        Remediation::LargestKeys => "runbook keys top".to_owned(),
        Remediation::Exec(runbook) => runbook.name().to_owned(),
        Remediation::Repair => "runbook status`, then `runbook repair".to_owned(),
    };
    let alerts: Vec<_> =
        ALERTS.iter().map(|a| (a.name.to_owned(), command(a.remediation))).collect();
    assert_eq!(documented, alerts);
}
