//! The dashboard: Grafana can load it, and Prometheus understands its queries. Whether their
//! metrics exist is checked in `real_servers` and `rules`.

use std::collections::HashSet;

use runbook_monitor::DASHBOARD;
use serde_json::{Value, json};

use crate::support::{monitoring, promtool, text, three_members};

fn dashboard() -> Value {
    serde_json::from_str(&text(&monitoring(three_members()), DASHBOARD)).unwrap()
}

fn panels() -> Vec<Value> {
    dashboard()["panels"].as_array().unwrap().clone()
}

/// The PromQL expressions of all panels.
pub fn queries() -> Vec<String> {
    let panels = panels();
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array());
    targets.flatten().map(|target| target["expr"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn panels_have_required_fields() {
    let board = dashboard();
    assert_eq!(board["uid"], "runbook-etcd");
    assert!(board["uid"].as_str().unwrap().len() <= 40);
    assert!(board["schemaVersion"].as_u64().unwrap() >= 36);
    // Grafana assigns the id: one from a file could clash with another dashboard's.
    assert!(board.get("id").is_none());
    assert_eq!(board["annotations"], json!({ "list": [] }));
    let mut ids = HashSet::new();
    for panel in panels() {
        let title = panel["title"].as_str().unwrap();
        assert!(!title.is_empty());
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "{title}: duplicate id");
        let kind = panel["type"].as_str().unwrap();
        assert!(["row", "stat", "timeseries"].contains(&kind), "{kind}");
        let targets = panel["targets"].as_array();
        assert_eq!(targets.is_none(), kind == "row", "{title}");
        let mut refs = HashSet::new();
        for target in targets.into_iter().flatten() {
            assert!(refs.insert(target["refId"].as_str().unwrap()), "{title}");
            assert_eq!(target["datasource"]["uid"], "${datasource}");
        }
        if kind != "row" {
            assert_eq!(
                panel["datasource"],
                json!({ "type": "prometheus", "uid": "${datasource}" })
            );
            assert!(panel["fieldConfig"]["defaults"]["unit"].is_string(), "{title}");
            for change in panel["fieldConfig"]["overrides"].as_array().unwrap() {
                assert_eq!(change["matcher"]["id"], "byFrameRefID");
                let query = change["matcher"]["options"].as_str().unwrap();
                assert!(refs.contains(query), "{title}: no query {query}");
            }
        }
    }
}

#[test]
fn panels_do_not_overlap() {
    let mut taken = HashSet::new();
    for panel in panels() {
        let at = |name: &str| panel["gridPos"][name].as_u64().unwrap();
        assert!(at("w") > 0 && at("h") > 0 && at("x") + at("w") <= 24);
        for x in at("x")..at("x") + at("w") {
            for y in at("y")..at("y") + at("h") {
                assert!(taken.insert((x, y)), "{}", panel["title"]);
            }
        }
    }
}

#[test]
fn shows_most_important_metrics() {
    let queries = queries();
    for metric in [
        "etcd_server_is_leader",
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_disk_wal_fsync_duration_seconds_bucket",
        "etcd_network_peer_round_trip_time_seconds_bucket",
    ] {
        assert!(queries.iter().any(|expr| expr.contains(metric)), "{metric}");
    }
}

#[test]
fn declares_and_uses_its_variables() {
    let board = dashboard();
    let list = board["templating"]["list"].as_array().unwrap();
    let names: Vec<_> = list.iter().map(|v| v["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["datasource", "cluster", "member"]);
    let used = regex::Regex::new(r"\$\{?([a-z_]+)").unwrap();
    let mut seen = HashSet::new();
    for found in used.captures_iter(&board.to_string()) {
        let name = found[1].to_owned();
        assert!(names.contains(&name.as_str()) || name == "__rate_interval", "{name}");
        seen.insert(name);
    }
    assert!(names.iter().all(|name| seen.contains(*name)), "{seen:?}");
}

/// The members that answer, as the panel's query with this color shows them.
fn answering_members_in(color: &str) -> String {
    let panels = panels();
    let panel = panels.iter().find(|p| p["title"] == "Members that answer");
    let panel = panel.unwrap();
    let overrides = panel["fieldConfig"]["overrides"].as_array().unwrap();
    let has_color = |o: &&Value| o["properties"][0]["value"]["fixedColor"] == color;
    let query = &overrides.iter().find(has_color).unwrap()["matcher"]["options"];
    let targets = panel["targets"].as_array().unwrap();
    let target = targets.iter().find(|t| t["refId"] == *query).unwrap();
    let expr = target["expr"].as_str().unwrap();
    expr.replace("$cluster", "etcd")
}

#[runbook_test::needs(tools)]
#[test]
fn answering_members_are_green_only_with_quorum() {
    let green = answering_members_in("green");
    let red = answering_members_in("red");
    let mut tests = Vec::new();
    for (members, quorum) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
        for up in 0..=members {
            let series = |n| {
                json!({
                    "series": format!("up{{cluster=\"etcd\", member=\"etcd{n}\"}}"),
                    "values": u8::from(n < up).to_string(),
                })
            };
            let shows = |expr: &str, is_shown: bool| {
                let value = json!({ "labels": "{}", "value": up });
                let samples = if is_shown { vec![value] } else { Vec::new() };
                json!({ "expr": expr, "eval_time": "0m", "exp_samples": samples })
            };
            tests.push(json!({
                "input_series": (0..members).map(series).collect::<Vec<_>>(),
                "promql_expr_test": [shows(&green, up >= quorum), shows(&red, up < quorum)],
            }));
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let text = json!({ "tests": tests }).to_string();
    std::fs::write(dir.path().join("quorum.yml"), text).unwrap();
    promtool(dir.path(), &["test", "rules", "quorum.yml"]);
}

#[runbook_test::needs(tools)]
#[test]
fn queries_are_valid_promql() {
    let rules: Vec<_> = queries()
        .iter()
        .enumerate()
        .map(|(n, expr)| {
            let expr = expr
                .replace("$cluster", "etcd")
                .replace("$member", ".+")
                .replace("$__rate_interval", "1m");
            json!({ "record": format!("panel:{n}"), "expr": expr })
        })
        .collect();
    assert!(rules.len() > 20);
    let dir = tempfile::tempdir().unwrap();
    let text = json!({ "groups": [{ "name": "panels", "rules": rules }] }).to_string();
    std::fs::write(dir.path().join("panels.yml"), text).unwrap();
    let output = promtool(dir.path(), &["check", "rules", "panels.yml"]);
    assert!(output.contains(&format!("{} rules found", queries().len())), "{output}");
}
