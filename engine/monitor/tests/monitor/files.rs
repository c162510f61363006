//! The generated files: scrape targets, commands in alerts, escaping.

use runbook_model::host::Scheme;
use runbook_monitor::{
    DASHBOARD, MonitorError, Note, PROMETHEUS, RULES, TlsFiles, generate, is_generated,
};
use serde_json::{Value, json};

use crate::support::{files, member, monitoring, parse, promtool, text, three_members, write};

#[test]
fn clusters_are_jobs_and_members_are_targets() {
    let config = parse(&text(&monitoring(three_members()), PROMETHEUS));
    assert_eq!(config["rule_files"], json!([RULES]));
    assert_eq!(config["global"]["scrape_interval"], "15s");
    let job = &config["scrape_configs"][0];
    assert_eq!(job["job_name"], "etcd");
    assert_eq!(job["scheme"], "https");
    assert_eq!(
        job["tls_config"],
        json!({
            "ca_file": "/etc/prometheus/etcd-ca.crt",
            "cert_file": "/etc/prometheus/etcd-client.crt",
            "key_file": "/etc/prometheus/etcd-client.key",
        })
    );
    assert_eq!(
        job["static_configs"][1],
        json!({ "targets": ["192.0.2.12:2379"], "labels": { "cluster": "etcd", "member": "etcd2" } })
    );
    assert_eq!(job["static_configs"].as_array().unwrap().len(), 3);
}

#[test]
fn a_permanent_learner_has_a_label() {
    let mut members = three_members();
    members[2].is_learner = true;
    let config = parse(&text(&monitoring(members), PROMETHEUS));
    let labels = &config["scrape_configs"][0]["static_configs"][2]["labels"];
    assert_eq!(labels["learner"], "permanent");
}

#[test]
fn separates_clusters() {
    let mut all = monitoring(three_members());
    let events = vec![member("ev1", "events", "2001:db8::1")];
    all.groups.push(("events".to_owned(), events));
    // A member in two groups is scraped once.
    all.groups.push(("again".to_owned(), three_members()));
    let config = parse(&text(&all, PROMETHEUS));
    let jobs = config["scrape_configs"].as_array().unwrap();
    assert_eq!(jobs.len(), 3);
    assert_eq!(jobs[2]["job_name"], "runbook-status");
    assert_eq!(jobs[1]["job_name"], "etcd-events");
    assert_eq!(jobs[1]["static_configs"][0]["targets"], json!(["[2001:db8::1]:2379"]));
    assert_eq!(jobs[1]["tls_config"]["key_file"], "/etc/prometheus/etcd-events-client.key");
    let rules = parse(&text(&all, RULES));
    let status = &rules["groups"][1]["rules"][1]["annotations"]["runbook_command"];
    assert_eq!(status, "runbook status -i prod.inv --group events");
    let certificates = command(&rules["groups"][1], "EtcdCertificateExpires");
    assert_eq!(certificates, "runbook exec rotate-certs.etcdrb -i prod.inv --group events -C");
    let certificates = command(&rules["groups"][0], "EtcdCertificateExpires");
    assert_eq!(certificates, "runbook exec rotate-certs.etcdrb -i prod.inv -C");
    // Two members can't share a name: it is their label.
    all.groups = vec![
        ("a".into(), vec![member("h1", "x", "h1")]),
        ("b".into(), vec![member("h2", "x", "h2")]),
    ];
    all.groups[1].1[0].name = "h1".into();
    assert!(matches!(generate(&all), Err(MonitorError::SameMember { .. })));
}

fn command<'a>(group: &'a Value, alert: &str) -> &'a str {
    let rules = group["rules"].as_array().unwrap();
    let rule = rules.iter().find(|r| r["alert"] == alert).unwrap();
    rule["annotations"]["runbook_command"].as_str().unwrap()
}

#[test]
fn commands_name_hosts_if_clusters_share_a_group() {
    let mut specs = three_members();
    specs[2].cluster = "other".to_owned();
    let rules = parse(&text(&monitoring(specs), RULES));
    let no_leader = |at: usize| command(&rules["groups"][at], "EtcdNoLeader");
    assert_eq!(no_leader(0), "runbook status -i prod.inv -l etcd1,etcd2");
    assert_eq!(no_leader(1), "runbook status -i prod.inv -l etcd3");
    let full = command(&rules["groups"][1], "EtcdDatabaseHighFragmentationRatio");
    assert_eq!(full, "runbook exec maintain.etcdrb -i prod.inv -l etcd3 -C");
}

#[test]
fn scrapes_reachable_metrics_listeners() {
    let with = |urls: &str| {
        let mut specs = three_members();
        specs[0].extra = vec![("ETCD_LISTEN_METRICS_URLS".to_owned(), urls.to_owned())];
        let (files, notes) = generate(&monitoring(specs))?;
        let config = parse(&files[0].text);
        Ok::<_, MonitorError>((config["scrape_configs"][0].clone(), notes))
    };
    for (urls, target) in [
        ("http://0.0.0.0:2381", "192.0.2.11:2381"),
        ("http://127.0.0.1:2381, http://192.0.2.77:9000/", "192.0.2.77:9000"),
        ("http://[::]:2381", "192.0.2.11:2381"),
        ("http://metrics.example:2381", "metrics.example:2381"),
    ] {
        let (job, notes) = with(urls).unwrap();
        assert_eq!(job["scheme"], "http", "{urls}");
        assert_eq!(job["static_configs"][0]["targets"], json!([target]));
        // The other members are scraped on their client ports, over TLS.
        assert_eq!(job["static_configs"][1]["labels"]["__scheme__"], "https");
        assert!(job["tls_config"].is_object());
        assert!(notes.is_empty());
    }
    let (job, notes) = with("http://localhost:2381").unwrap();
    assert_eq!(job["static_configs"][0]["targets"], json!(["192.0.2.11:2379"]));
    assert!(matches!(&notes[..], [Note::MetricsOnLoopback { .. }]));
    for bad in ["2381", "http://", "http://a b:1", "http://h:99999", "unix://x:1"] {
        assert!(matches!(with(bad), Err(MonitorError::MetricsUrl { .. })), "{bad}");
    }
}

#[test]
fn plain_http_needs_no_certificates() {
    let mut specs = three_members();
    for spec in &mut specs {
        spec.scheme = Scheme::Http;
    }
    let config = parse(&text(&monitoring(specs), PROMETHEUS));
    assert_eq!(config["scrape_configs"][0]["scheme"], "http");
    assert_eq!(config["scrape_configs"][0]["tls_config"], Value::Null);
}

#[test]
fn refuses_groups_without_members() {
    assert!(matches!(generate(&monitoring(Vec::new())), Err(MonitorError::NoMembers)));
}

#[test]
fn files_are_reproducible_and_recognized() {
    let all = monitoring(three_members());
    assert_eq!(files(&all), files(&all));
    for file in files(&all) {
        assert!(is_generated(&file.text), "{}", file.name);
    }
    assert!(!is_generated("scrape_configs: []\n"));
    let names: Vec<_> = files(&all).iter().map(|f| f.name).collect();
    assert_eq!(names, [PROMETHEUS, RULES, DASHBOARD]);
}

/// None of these values may change the structure of the YAML, a PromQL expression or a template.
#[runbook_test::needs(tools)]
#[test]
fn escapes_hostile_values() {
    let hostile = [
        "a: b",
        "yes",
        "0x1F",
        "- x\n- y",
        "'\"}} {{ $labels.job }} # x",
        "e\"} or vector(1) > 0 #",
        "\u{1b}[31m\u{7}\u{85}\u{2028}é日本",
        "!!python/object:x",
        "1_000",
        "&a *a",
        "~",
        "",
        " lead and trail ",
        "a\\\"b\\n",
    ];
    for word in hostile {
        let mut specs = three_members();
        for (n, spec) in specs.iter_mut().enumerate() {
            spec.cluster = word.to_owned();
            spec.name = format!("{word}{n}");
        }
        let mut all = monitoring(specs);
        all.inventory_flags = format!(" -i '{word}'");
        all.tls = TlsFiles {
            ca: Some(word.to_owned()),
            cert: None,
            // Prometheus requires a key with a certificate.
            key: Some(format!("key {word}")),
        };
        let config = parse(&text(&all, PROMETHEUS));
        let job = &config["scrape_configs"][0];
        assert_eq!(job["tls_config"]["ca_file"], word);
        assert_eq!(job["static_configs"][0]["labels"]["cluster"], word);
        assert_eq!(job["static_configs"][0]["labels"]["member"], format!("{word}0"));
        let dir = tempfile::tempdir().unwrap();
        write(&all, dir.path());
        promtool(dir.path(), &["check", "rules", RULES]);
        promtool(dir.path(), &["check", "config", "--syntax-only", PROMETHEUS]);
        // Prometheus reads the same values.
        let job = job["job_name"].as_str().unwrap();
        let arguments = ["check", "service-discovery", "--timeout=300ms", PROMETHEUS, job];
        let found: Value = serde_json::from_str(&promtool(dir.path(), &arguments)).unwrap();
        let found = found.as_array().unwrap();
        assert_eq!(found.len(), 3, "{word}");
        for target in found {
            // Prometheus drops empty labels.
            let cluster = target["labels"]["cluster"].as_str().unwrap_or_default();
            assert_eq!(cluster, word);
            assert!(target["labels"]["member"].as_str().unwrap().starts_with(word));
        }
    }
}

#[runbook_test::needs(tools)]
#[test]
fn escapes_braces_in_commands() {
    let mut all = monitoring(three_members());
    all.inventory_flags = " -i 'a{{ .Value }}{{{b.inv'".to_owned();
    let dir = tempfile::tempdir().unwrap();
    write(&all, dir.path());
    let test = json!({
        "rule_files": [RULES],
        "evaluation_interval": "1m",
        "tests": [{
            "interval": "1m",
            "input_series": [{
                "series": "up{job=\"etcd\",cluster=\"etcd\",member=\"etcd1\",instance=\"192.0.2.11:2379\"}",
                "values": "0x10",
            }],
            "alert_rule_test": [{
                "eval_time": "5m",
                "alertname": "EtcdMemberDown",
                "exp_alerts": [{
                    "exp_labels": {
                        "severity": "warning", "job": "etcd", "cluster": "etcd", "member": "etcd1",
                        "instance": "192.0.2.11:2379",
                    },
                    "exp_annotations": {
                        "summary": "an etcd member is down, or can't be scraped",
                        "description": "Cluster etcd: member etcd1 (192.0.2.11:2379) doesn't respond to Prometheus. If it is down, the cluster tolerates one failure fewer.",
                        "runbook": "repair",
                        "runbook_command": "runbook status -i 'a{{ .Value }}{{{b.inv'",
                        "repair_command": "runbook repair -i 'a{{ .Value }}{{{b.inv' -C",
                    },
                }],
            }],
        }],
    });
    std::fs::write(dir.path().join("test.yml"), test.to_string()).unwrap();
    promtool(dir.path(), &["test", "rules", "test.yml"]);
}

#[test]
fn a_second_run_keeps_what_was_added_by_hand() {
    let mut spec = monitoring(three_members());
    let mut config = parse(&text(&spec, PROMETHEUS));
    let jobs = config["scrape_configs"].as_array_mut().unwrap();
    assert_eq!(jobs[1]["static_configs"][0]["targets"][0], "localhost:9100");
    jobs[1]["static_configs"][0]["targets"][0] = "control:9100".into();
    jobs.push(serde_json::json!({"job_name": "app", "static_configs": [{"targets": ["app:80"]}]}));
    config["alerting"] = serde_json::json!({"alertmanagers": []});
    config["rule_files"].as_array_mut().unwrap().push("app.yml".into());

    spec.current_config = config.clone();
    assert_eq!(parse(&text(&spec, PROMETHEUS)), config);

    spec.groups[0].1.pop();
    let members = config["scrape_configs"][0]["static_configs"].as_array_mut();
    members.unwrap().pop();
    assert_eq!(parse(&text(&spec, PROMETHEUS)), config);
}
