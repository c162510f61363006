//! Whether Kubernetes works, once its etcd does.
//!
//! An API server and its controllers exit while etcd is down, and the kubelet then waits up to five
//! minutes before it starts them again. So a repair starts them itself, each at most once. A ready
//! API server is no proof either: Kubernetes only works if the node's own `admin.conf` does.

mod kubeconfigs;
mod node;

use std::collections::BTreeMap;

use runbook_model::advice::{ControlPlane, Job};
use runbook_model::host::HostName;
use runbook_model::view::View;

pub use self::node::Node;
use self::node::{ADMIN_CONF, ApiServer, Refusal};
use crate::Finding;
use crate::remedy::{Remedy, names, owned};

const API_SERVER: &str = "kube-apiserver";
const CONTROLLER_MANAGER: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";

/// What may still come right by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pending {
    Nothing,
    /// A load balancer hasn't noticed an API server yet, or the server hasn't read its roles.
    Access,
    /// An API server runs, but doesn't serve yet.
    ApiServer,
}

/// The control plane nodes among the members' hosts.
pub struct Nodes<'a> {
    pub nodes: BTreeMap<HostName, Node>,
    pub view: &'a View,
    /// The runs of this repair so far.
    pub earlier: &'a [&'a Job],
}

impl Nodes<'_> {
    /// The run that starts the pods which wait for the kubelet's back-off.
    pub fn start(&self) -> Option<Remedy> {
        let hosts_of = |pod: &str| {
            let hosts = self.with_member().filter(|(host, node)| {
                let has_api_server =
                    node.api_server != ApiServer::Unready || self.can_start(host, API_SERVER);
                has_api_server && self.can_start(host, pod)
            });
            hosts.map(|(host, _)| host).collect::<Vec<_>>()
        };
        let all = [API_SERVER, CONTROLLER_MANAGER, SCHEDULER].map(hosts_of);
        let only = self.hosts(|host, _| all.iter().any(|hosts| hosts.contains(&host)));
        if only.is_empty() {
            return None;
        }

        let [api_servers, controller_managers, schedulers] = all.map(|hosts| owned(&hosts));
        let control_plane = ControlPlane { api_servers, controller_managers, schedulers };
        let job = Job::Start {
            only: owned(&only),
            chown: false,
            enable: false,
            patience_s: None,
            control_plane,
        };
        Some(Remedy::new(job, format!("starts the control plane on {}", names(&only))))
    }

    pub fn pending(&self) -> Pending {
        let is_slow =
            |node: &Node| node.broken_kubeconfigs().iter().any(|one| one.refusal == Refusal::Slow);
        let of_node = |(_, node): (_, &Node)| match node.api_server {
            ApiServer::Unready if !node.idle_pods.contains(API_SERVER) => Pending::ApiServer,
            ApiServer::Forbidden => Pending::Access,
            ApiServer::Ready if is_slow(node) => Pending::ApiServer,
            ApiServer::Ready if !node.broken_kubeconfigs().is_empty() => Pending::Access,
            ApiServer::Ready | ApiServer::Unready | ApiServer::Absent | ApiServer::Unknown(_) => {
                Pending::Nothing
            }
        };
        self.with_member().map(of_node).max().unwrap_or(Pending::Nothing)
    }

    /// What a person has to do, each on its host.
    pub fn tasks(&self) -> Vec<Finding> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(host, node)| kubeconfigs::task(host, node, self.view)).collect()
    }

    pub fn has_api_server(&self, host: &HostName) -> bool {
        self.nodes.get(host).is_some_and(|node| node.api_server != ApiServer::Absent)
    }

    pub fn verdict(&self) -> String {
        let ready = self.hosts(|_, node| node.api_server == ApiServer::Ready);
        let is_usable = |host: &&HostName| {
            self.nodes[*host].broken_kubeconfigs().iter().all(|broken| broken.file != ADMIN_CONF)
        };
        let unknown = self.nodes.iter().find_map(|(host, node)| match &node.api_server {
            ApiServer::Unknown(why) => Some(format!("{host}: {why}")),
            ApiServer::Forbidden => {
                Some(format!("{host}: it refuses anonymous requests for /readyz"))
            }
            ApiServer::Ready | ApiServer::Unready | ApiServer::Absent => None,
        });

        let faults = self.faults().join("; ");
        if !ready.is_empty() && faults.is_empty() {
            let has_tried_all = ready.iter().all(|host| self.nodes[*host].has_tried_admin_conf());
            let doubt = if has_tried_all { "" } else { "; admin.conf wasn't checked" };
            format!("Kubernetes works: the API server is ready on {}{doubt}", names(&ready))
        } else if ready.iter().any(is_usable) {
            format!("Kubernetes works only in part: {faults}")
        } else if !ready.is_empty() {
            format!("the API server is ready on {}, but {faults}", names(&ready))
        } else if let Some(why) = unknown {
            format!("unknown whether Kubernetes works: {why}")
        } else if faults.is_empty() {
            "unknown whether Kubernetes works: these hosts have no API server".to_owned()
        } else {
            format!("Kubernetes doesn't work: {faults}")
        }
    }

    /// Hosts with the same fault share its sentence.
    fn faults(&self) -> Vec<String> {
        let mut hosts_by_fault = BTreeMap::<_, Vec<_>>::new();
        for (host, node) in &self.nodes {
            if let Some(fault) = fault_of(node) {
                hosts_by_fault.entry(fault).or_default().push(host);
            }
        }
        let faults = hosts_by_fault.into_iter();
        faults.map(|((what, why), hosts)| format!("{what} on {} ({why})", names(&hosts))).collect()
    }

    fn hosts(&self, is_wanted: impl Fn(&HostName, &Node) -> bool) -> Vec<&HostName> {
        let nodes = self.nodes.iter().filter(|(host, node)| is_wanted(host, node));
        nodes.map(|(host, _)| host).collect()
    }

    /// kubeadm's API servers only use the member on their own host.
    fn with_member(&self) -> impl Iterator<Item = (&HostName, &Node)> {
        self.nodes.iter().filter(|(host, _)| self.view.is_in_step(host))
    }

    fn can_start(&self, host: &HostName, pod: &str) -> bool {
        let has_started = |job: &&Job| {
            let Job::Start { control_plane, .. } = job else {
                return false;
            };
            let hosts = match pod {
                API_SERVER => &control_plane.api_servers,
                CONTROLLER_MANAGER => &control_plane.controller_managers,
                _ => &control_plane.schedulers,
            };
            hosts.contains(host)
        };
        self.nodes[host].idle_pods.contains(pod) && !self.earlier.iter().any(has_started)
    }
}

/// The first thing that is wrong on a node, and why.
fn fault_of(node: &Node) -> Option<(String, String)> {
    const LOG: &str = "its log is in /var/log/pods";
    if node.api_server == ApiServer::Unready {
        let why = match node.failed_checks.first() {
            _ if node.idle_pods.contains(API_SERVER) => format!("it isn't running; {LOG}"),
            Some(check) => format!("its check `{check}` fails; {LOG}"),
            None => LOG.to_owned(),
        };
        return Some(("the API server isn't ready".to_owned(), why));
    }
    if let Some(broken) = node.broken_kubeconfigs().first() {
        let what = if broken.file == ADMIN_CONF {
            format!("`kubectl` fails with {ADMIN_CONF}")
        } else {
            format!("{} doesn't work", broken.file)
        };
        return Some((what, format!("{} {}", broken.endpoint, broken.refusal.text())));
    }
    node.idle_pods.first().map(|pod| (format!("{pod} isn't running"), LOG.to_owned()))
}
