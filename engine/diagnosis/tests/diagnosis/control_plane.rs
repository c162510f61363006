//! The verdict on Kubernetes, and the run that ends the kubelet's back-off.

use runbook_diagnosis::control_plane::{Node, Nodes, Pending};
use runbook_model::advice::Job;
use runbook_model::view::View;

use crate::support::*;

const IDLE: &str = "unready\nidle kube-apiserver\nidle kube-scheduler";
const OLD_ADDRESS: &str = "ready
kubeconfig admin.conf 192.0.2.1:6443
refusal 192.0.2.1:6443 unreachable
kubeconfig kubelet.conf 192.0.2.1:6443
advertised 192.0.2.1
ca-key
name etcd1
name 192.0.2.1
name $(reboot)";

fn nodes<'a>(view: &'a View, outputs: &[&str], earlier: &'a [&'a Job]) -> Nodes<'a> {
    let nodes = (1..).zip(outputs).map(|(n, output)| (host(n), Node::parse(output))).collect();
    Nodes { nodes, view, earlier }
}

#[test]
fn kubernetes_only_works_if_every_pod_runs_and_every_kubeconfig_works() {
    let view = healthy_cluster(3);
    let scheduler = "ready\nkubeconfig scheduler.conf a:1\nrefusal a:1";
    for (outputs, start) in [
        (
            ["ready", "ready"],
            "Kubernetes works: the API server is ready on etcd1, etcd2; admin.conf wasn't",
        ),
        (["ready", IDLE], "Kubernetes works only in part: the API server isn't ready on etcd2"),
        (["ready\nidle kube-scheduler", "absent"], "Kubernetes works only in part: kube-scheduler"),
        ([&format!("{scheduler} certificate"), "absent"], "Kubernetes works only in part: sched"),
        ([&format!("{scheduler} forbidden"), "absent"], "Kubernetes works: "),
        ([OLD_ADDRESS, "absent"], "the API server is ready on etcd1, but `kubectl` fails"),
        ([IDLE, IDLE], "Kubernetes doesn't work: the API server isn't ready on etcd1, etcd2 (it"),
        (["forbidden", IDLE], "unknown whether Kubernetes works: etcd1"),
    ] {
        let verdict = nodes(&view, &outputs, &[]).verdict();
        assert!(verdict.starts_with(start), "{verdict}");
    }
}

#[test]
fn idle_pods_are_started_once_and_only_beside_a_member_that_serves() {
    let view = three(|view| stop(view, 3));
    let outputs = [IDLE, "unready\nidle kube-scheduler", IDLE];
    let job = nodes(&view, &outputs, &[]).start().unwrap().job;
    let expected = ["start_api_servers=etcd1", "start_schedulers=etcd1", "only=etcd1"];
    assert_eq!(job.arguments(), expected);
    assert_eq!(nodes(&view, &outputs, &[&job]).start(), None);
}

#[test]
fn only_an_api_server_that_runs_is_worth_waiting_for() {
    let view = three(|view| stop(view, 3));
    let pending = |outputs: &[&str]| nodes(&view, outputs, &[]).pending();
    assert_eq!(pending(&["ready", IDLE, "unready"]), Pending::Nothing);
    assert_eq!(pending(&["ready", "forbidden"]), Pending::Access);
    assert_eq!(pending(&["unready", OLD_ADDRESS]), Pending::ApiServer);
}

#[test]
fn files_are_only_changed_on_a_node_that_has_lost_its_address() {
    let task = |addresses: &[&str]| {
        let view = three(|view| {
            facts(view, 1).addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
        });
        nodes(&view, &[OLD_ADDRESS], &[]).tasks().remove(0)
    };
    let new = spec(1).address;
    let command = task(&[&new]).command.unwrap();
    for part in [
        &format!(
            "--apiserver-advertise-address {new} --apiserver-cert-extra-sans \"etcd1,192.0.2.1\""
        ),
        "/admin.conf /etc/kubernetes/kubelet.conf /etc/kubernetes/manifests/kube-apiserver.yaml",
    ] {
        assert!(command.contains(part), "{command}");
    }
    assert_eq!(task(&[&new, "192.0.2.1"]).command, None);
    assert_eq!(task(&[]).command, None);
}
