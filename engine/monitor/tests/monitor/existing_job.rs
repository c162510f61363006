//! Rules and a dashboard for a job whose targets only have the labels `job` and `instance`.

use runbook_monitor::{DASHBOARD, MonitorError, MonitoringSpec, RULES, generate, is_generated};

use crate::support::{files, member, monitoring, promtool, text, three_members, write};

fn for_kube_etcd() -> MonitoringSpec {
    MonitoringSpec { job: Some("kube-etcd".to_owned()), ..monitoring(three_members()) }
}

const MEMBER_DOWN: &str = r#"
rule_files: [etcd.rules.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="kube-etcd", instance="192.0.2.11:2381"}', values: 1x30 }
      - { series: 'etcd_server_has_leader{job="kube-etcd", instance="192.0.2.11:2381"}', values: 0x30 }
      - { series: 'up{job="kube-etcd", instance="192.0.2.12:2381"}', values: 0x30 }
      - { series: 'up{job="kube-etcd", instance="192.0.2.13:2381"}', values: 0x30 }
      - { series: 'up{job="kubelet", instance="192.0.2.11:10250"}', values: 0x30 }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertname=~"EtcdMemberDown|EtcdInsufficientMembers", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="EtcdMemberDown", cluster="etcd"}', value: 2 }
          - { labels: '{alertname="EtcdInsufficientMembers", cluster="etcd"}', value: 1 }
"#;

#[runbook_test::needs(tools)]
#[test]
fn alerts_fire_for_the_targets_of_that_job() {
    let dir = tempfile::tempdir().unwrap();
    write(&for_kube_etcd(), dir.path());
    std::fs::write(dir.path().join("test.yml"), MEMBER_DOWN).unwrap();
    promtool(dir.path(), &["test", "rules", "test.yml"]);
}

#[test]
fn nothing_relies_on_labels_that_the_job_lacks() {
    let spec = for_kube_etcd();
    let names: Vec<_> = files(&spec).iter().map(|file| file.name).collect();
    assert_eq!(names, [RULES, DASHBOARD]);
    assert!(text(&spec, RULES).contains("Cluster etcd: member {{ $labels.instance }} has no"));

    let dashboard = text(&spec, DASHBOARD);
    assert!(is_generated(&dashboard) && !dashboard.contains("$cluster"));
    let queries = dashboard.lines().filter(|line| line.contains("\"expr\""));
    for query in queries.filter(|line| !line.contains("runbook_etcd_") && !line.contains("ALERTS"))
    {
        assert!(query.contains(r#"job=\"kube-etcd\""#), "{query}");
        assert!(!query.replace("$member", "").contains("member"), "{query}");
    }
}

#[test]
fn one_job_is_refused_for_two_clusters() {
    let mut spec = for_kube_etcd();
    spec.groups[0].1.push(member("events1", "events", "192.0.2.21"));
    assert!(matches!(generate(&spec), Err(MonitorError::SharedJob { .. })));
}
