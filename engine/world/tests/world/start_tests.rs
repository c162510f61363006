//! The tests of a member's next start, on this machine.
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::etcd::{ClusterOptions, TestCluster};
use crate::hosts::Lab;

use runbook_model::inspection::{Answer, HostTest, Subject, Test, TestRequest};
use runbook_run::world::Observe as _;

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_test_that_has_passed_runs_again_when_its_input_changes() {
    let cluster = TestCluster::prepare(&ClusterOptions::default());
    let lab = Lab::local();
    let path = lab.path("etcd");
    std::os::unix::fs::symlink(cluster.bin.join("etcd"), &path).unwrap();
    let request = TestRequest {
        pid: Some(std::process::id()),
        unit: "etcd".to_owned(),
        tests: vec![HostTest {
            subject: Subject::Unit,
            test: Test::Program { path: path.clone(), flags: Vec::new() },
            inputs: vec![path.clone()],
        }],
        ..TestRequest::default()
    };
    let answer = async || {
        let answers = lab.world.test_member(&lab.host, &request).await;
        answers.unwrap().tests.remove(&Subject::Unit)
    };

    assert_eq!(answer().await, Some(Answer::Good));
    assert_eq!(answer().await, Some(Answer::Good));
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, "truncated").unwrap();
    let why = format!("{path} isn't a program");
    assert_eq!(answer().await, Some(Answer::Bad(why)));
}
