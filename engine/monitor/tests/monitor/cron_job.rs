//! The guide's alert for a backup CronJob.

use serde_json::json;

use crate::support::promtool;

const GUIDE: &str = include_str!("../../../../docs/guides/cron-jobs.md");

#[runbook_test::needs(tools)]
#[test]
fn the_alert_fires_unless_the_job_has_succeeded_recently() {
    let (_, rest) = GUIDE.split_once("```yaml").unwrap();
    let (rule, _) = rest.split_once("```").unwrap();
    let rules = format!("groups:\n- name: job\n  rules:{}", rule.replace('\n', "\n  "));

    let case = |job: &str, at: &str, alerts: usize| {
        let labels = format!(r#"namespace="kube-system", cronjob="{job}""#);
        let series = format!("kube_cronjob_status_last_successful_time{{{labels}}}");
        json!({
            "interval": "1m",
            "input_series": [{"series": series, "values": "0x200"}],
            "alert_rule_test": [{
                "alertname": "EtcdBackupJobOverdue",
                "eval_time": at,
                "exp_alerts": vec![json!({}); alerts],
            }],
        })
    };
    let tests = [
        case("runbook-backup", "110m", 0),
        case("runbook-backup", "140m", 1),
        case("another-job", "20m", 1),
    ];
    let dir = tempfile::tempdir().unwrap();
    let text = json!({"rule_files": ["rules.yml"], "tests": tests}).to_string();
    std::fs::write(dir.path().join("rules.yml"), rules).unwrap();
    std::fs::write(dir.path().join("tests.yml"), text).unwrap();
    promtool(dir.path(), &["test", "rules", "tests.yml"]);
}
