//! The commands of k3s, RKE2 and k0s, with each host's own flags and paths.

use std::collections::BTreeSet;

use runbook_model::data::DataCopy;
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::{Distribution, Server};
use runbook_model::view::View;
use runbook_text::shell::quote;
use serde::Serialize;

use super::{risks, server};
use crate::remedy::names;

/// What the operator does by hand, in this order.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Procedure {
    /// What it does, and with which data.
    pub summary: String,
    pub warnings: Vec<String>,
    pub steps: Vec<ManualStep>,
}

#[derive(Clone, Debug, Serialize)]
pub struct ManualStep {
    pub host: HostName,
    /// A shell command for root. A line that starts with `#` describes work that has no command.
    pub command: String,
}

/// Where a verified snapshot is restored.
pub struct SnapshotPlace<'a> {
    pub host: &'a HostName,
    pub path: String,
    /// How the file gets there, unless it is already there.
    pub transfer: Option<String>,
}

impl Procedure {
    pub fn start(hosts: &[&HostName], view: &View) -> Self {
        let mut procedure = Self::new(format!("Start {} with the existing data.", names(hosts)));
        // A start only returns once there is a quorum.
        for node in Node::all(view).filter(|node| hosts.contains(&node.host())) {
            procedure.add(node, format!("systemctl restart --no-block {}", node.unit()));
        }
        procedure
    }

    pub fn rejoin(hosts: &[&HostName], through: &HostName, view: &View) -> Option<Self> {
        let mut procedure = Self::new(format!(
            "The cluster has quorum. Let {} join it again; the old data is moved away.",
            names(hosts)
        ));
        let through = Node::find(through, view)?;
        let lost: Vec<_> = Node::all(view).filter(|node| hosts.contains(&node.host())).collect();
        // etcd accepts no new member while another one is down, so all leave before the first joins.
        for node in &lost {
            procedure.stop(*node);
            if let Some(member) = view.entry_of(node.host()) {
                procedure.add(through, through.removal(&member.name, node.spec.peer_address()));
            }
        }
        for node in lost {
            procedure.join(node, through);
        }
        Some(procedure)
    }

    /// Rebuilds the cluster from a server's own data.
    pub fn reset(data: &DataCopy<'_>, view: &View) -> Option<Self> {
        let node = Node::find(data.host()?, view)?;
        let summary = format!(
            "{} has the newest intact data, at {}. Rebuild the cluster from it.",
            node.host(),
            data.position()
        );
        let mut procedure = Self::after_stop(summary, data, view);
        let dir = node.server.data_dir();
        procedure.add(node, format!("cp -a {} {}", quote(&dir), node.aside(&dir)));
        if node.is_k0s() {
            let config = &node.server.config;
            procedure.add(node, format!("# in {config}, add `force-new-cluster: \"true\"` to spec.storage.etcd.extraArgs"));
            procedure.add(node, format!("systemctl start {}", node.unit()));
            procedure.add(node, node.wait_for_k0s());
            procedure.add(node, format!("# remove `force-new-cluster` from {config} again"));
            procedure.stop(node);
        } else {
            if node.server.was_just_reset {
                procedure.add(
                    node,
                    format!("rm {}", quote(&format!("{}/server/db/reset-flag", node.server.home))),
                );
            }
            procedure.cluster_reset(node, &[]);
        }
        procedure.start_and_join(node, view);
        Some(procedure)
    }

    /// `checks` says what is known about the snapshot.
    pub fn restore(
        data: &DataCopy<'_>,
        checks: &str,
        place: SnapshotPlace<'_>,
        view: &View,
    ) -> Option<Self> {
        let node = Node::find(place.host, view)?;
        let choice = if view.has_named_backup() { "" } else { ", the newest usable snapshot" };
        let summary = format!(
            "Restore {}{choice}. It is at {}. {checks}",
            data.source,
            data.dated_position()
        );
        let mut procedure = Self::after_stop(summary, data, view);
        if let Some(transfer) = place.transfer {
            procedure.steps.insert(
                0,
                ManualStep { host: place.host.clone(), command: format!("# {transfer}") },
            );
        }
        let path = place.path;
        if node.is_k0s() && path.ends_with(".tar.gz") {
            procedure.restore_k0s_backup(node, &path);
        } else {
            // Corrupt old data can make a restore fail.
            procedure.move_data_away(node);
            procedure.restore_snapshot(node, &path);
        }
        procedure.start_and_join(node, view);
        Some(procedure)
    }

    fn new(summary: String) -> Self {
        Self { summary, ..Self::default() }
    }

    fn after_stop(summary: String, source: &DataCopy<'_>, view: &View) -> Self {
        let mut procedure = Self::new(summary);
        procedure.warnings = risks(source, view);
        Node::all(view).for_each(|node| procedure.stop(node));
        procedure
    }

    fn add(&mut self, node: Node<'_>, command: String) {
        self.steps.push(ManualStep { host: node.host().clone(), command });
    }

    fn stop(&mut self, node: Node<'_>) {
        self.add(node, format!("systemctl stop {}", node.unit()));
        // etcd's container outlives the unit. `rke2-killall.sh` would end all workloads, too.
        if node.server.distribution == Distribution::Rke2 {
            let pattern =
                quote(&format!("^[^ ]*etcd --config-file={}/config", node.server.data_dir()));
            self.add(node, format!("while pkill -f {pattern}; do sleep 2; done"));
        }
    }

    /// Never the parent directory, which has the snapshots.
    fn move_data_away(&mut self, node: Node<'_>) {
        let dir = node.server.data_dir();
        if node.view.data_dir(node.host()).is_none_or(|found| found.exists) {
            self.add(node, format!("mv -T {} {}", quote(&dir), node.aside(&dir)));
        }
    }

    /// `k0s restore` refuses to overwrite anything in its data directory.
    fn restore_k0s_backup(&mut self, node: Node<'_>, path: &str) {
        let home = &node.server.home;
        let path = match path.strip_prefix(&format!("{home}/")) {
            Some(within) => format!("{}/{}", node.aside(home), quote(within)),
            None => quote(path),
        };
        self.add(node, format!("mv -T {} {}", quote(home), node.aside(home)));
        self.add(node, node.k0s(&format!("restore {path}")));
    }

    fn restore_snapshot(&mut self, node: Node<'_>, path: &str) {
        if node.is_k0s() {
            let name = &node.spec.name;
            let url = node.spec.peer_url();
            let flags = [
                format!("--data-dir={}", node.server.data_dir()),
                format!("--name={name}"),
                format!("--initial-cluster={name}={url}"),
                format!("--initial-advertise-peer-urls={url}"),
            ];
            self.warnings.push("`k0s restore` only takes the archives of `k0s backup`, so this needs `etcdutl` from etcd's release".to_owned());
            self.add(
                node,
                format!("etcdutl snapshot restore {} {}", quote(path), command_line(&flags)),
            );
            return;
        }
        let mut flags = vec![format!("--cluster-reset-restore-path={path}")];
        // With S3, the path would be the name of an object.
        if node.server.uses_s3 {
            flags.push("--etcd-s3=false".to_owned());
        }
        self.cluster_reset(node, &flags);
    }

    fn cluster_reset(&mut self, node: Node<'_>, more: &[String]) {
        let server = node.server;
        let mut words = node.command_without(&["--server", "-s", "--data-dir", "-d"]);
        if server.home != format!("/var/lib/rancher/{}", server.distribution.name()) {
            words.push(format!("--data-dir={}", server.home));
        }
        // A reset is refused while a server URL is configured. A flag overrides the files.
        if server.join_url.is_some() {
            words.push("--server=".to_owned());
        }
        words.push("--cluster-reset".to_owned());
        words.extend_from_slice(more);
        if !server.secret_flags.is_empty() {
            self.add(
                node,
                format!(
                    "# add {} to the next command, as in {}",
                    server.secret_flags.join(", "),
                    server.unit_file
                ),
            );
        }
        let sourced: Vec<_> =
            server.environment_files.iter().map(|file| format!(". {}", quote(file))).collect();
        let command = command_line(&words);
        if sourced.is_empty() {
            self.add(node, command);
        } else {
            self.add(node, format!("(set -a; {}; {command})", sourced.join("; ")));
        }
    }

    fn start_and_join(&mut self, first: Node<'_>, view: &View) {
        self.add(first, format!("systemctl start {}", first.unit()));
        if first.is_k0s() {
            self.add(first, first.wait_for_k0s());
        }
        for node in Node::all(view).filter(|node| node.host() != first.host()) {
            self.join(node, first);
        }
    }

    /// Without a URL and a token, a server without data would start an empty cluster.
    fn join(&mut self, node: Node<'_>, through: Node<'_>) {
        self.move_data_away(node);
        if node.is_k0s() {
            return self.join_k0s(node, through);
        }
        let server = node.server;
        let url = through.join_url();
        let mut options = Vec::new();
        match &server.join_url {
            Some(own) if *own == url => {}
            Some(own) if server.command.iter().any(|word| word.ends_with(own)) => {
                let edit = quote(&format!("s|{}|{url}|", own.replace('[', "\\[")));
                self.add(
                    node,
                    format!(
                        "sed -i.bak {edit} {} && systemctl daemon-reload",
                        quote(&server.unit_file)
                    ),
                );
            }
            // Its own URL may lead to a server that is gone, or has yet to join.
            _ => options.push(format!("server: {url}")),
        }
        if server.token_digest.is_none() || server.token_digest != through.server.token_digest {
            self.add(
                node,
                format!(
                    "# set this server's `token` to the content of {}/server/token on {}",
                    through.server.home,
                    through.host()
                ),
            );
        } else if !server.is_token_configured {
            options.push(format!("token-file: {}/server/token", server.home));
        }
        let dir = quote(&format!("{}.d", server.config));
        if !options.is_empty() {
            self.add(
                node,
                format!(
                    "mkdir -p {dir} && printf '%s\\n' {} >{dir}/zz-rejoin.yaml",
                    command_line(&options)
                ),
            );
        }
        self.add(node, format!("systemctl start {}", node.unit()));
        if !options.is_empty() {
            self.add(node, format!("rm {dir}/zz-rejoin.yaml"));
        }
    }

    fn join_k0s(&mut self, node: Node<'_>, through: Node<'_>) {
        const TOKEN: &str = "/root/k0s-join-token";
        // Older versions don't join while they have a CA.
        let pki = format!("{}/pki", node.server.home);
        self.add(node, format!("mv -T {} {}", quote(&pki), node.aside(&pki)));
        self.add(
            through,
            format!("{} >{TOKEN}", through.k0s("token create --role=controller --expiry=1h")),
        );
        self.add(node, format!("# copy {TOKEN} from {} to this host", through.host()));
        let mut words = node.command_without(&["--token-file"]);
        words.insert(words.len().min(1), "install".to_owned());
        self.add(node, format!("{} --force --token-file={TOKEN}", command_line(&words)));
        self.add(node, format!("systemctl start {}", node.unit()));
        self.add(node, node.wait_for_k0s());
    }
}

/// The command that stops a server and moves its data away. Servers with other paths have their own.
pub(super) fn give_up_data(view: &View) -> String {
    let mut commands = BTreeSet::new();
    for node in Node::all(view).filter(|node| view.held_data(node.host()).is_some()) {
        let mut procedure = Procedure::default();
        procedure.stop(node);
        procedure.move_data_away(node);
        let steps: Vec<_> = procedure.steps.into_iter().map(|step| step.command).collect();
        commands.insert(format!("`{}`", steps.join(" && ")));
    }
    commands.into_iter().collect::<Vec<_>>().join(" or ")
}

fn command_line(words: &[String]) -> String {
    words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
}

/// A reachable server with its member.
#[derive(Clone, Copy)]
struct Node<'a> {
    spec: &'a MemberSpec,
    server: &'a Server,
    view: &'a View,
}

impl<'a> Node<'a> {
    fn find(host: &HostName, view: &'a View) -> Option<Self> {
        Some(Self { spec: view.specs.get(host)?, server: server(host, view)?, view })
    }

    fn all(view: &'a View) -> impl Iterator<Item = Self> {
        view.specs.keys().filter_map(|host| Self::find(host, view))
    }

    const fn host(self) -> &'a HostName {
        &self.spec.host
    }

    const fn unit(self) -> &'static str {
        self.server.distribution.unit()
    }

    fn is_k0s(self) -> bool {
        self.server.distribution == Distribution::K0s
    }

    fn program(self) -> String {
        quote(self.server.command.first().map_or(self.server.distribution.name(), String::as_str))
    }

    fn k0s(self, arguments: &str) -> String {
        format!("{} {arguments} --data-dir={}", self.program(), quote(&self.server.home))
    }

    /// Unlike the other units, k0s' doesn't wait for the server.
    fn wait_for_k0s(self) -> String {
        format!("until {}; do sleep 2; done", self.k0s("etcd member-list"))
    }

    /// A new name beside a directory, quoted.
    fn aside(self, dir: &str) -> String {
        quote(&format!("{dir}-old-{}", self.view.now))
    }

    fn command_without(self, flags: &[&str]) -> Vec<String> {
        let mut words = self.server.command.clone();
        words.retain(|word| word.split_once('=').is_none_or(|(flag, _)| !flags.contains(&flag)));
        words
    }

    /// Where other servers join this one.
    fn join_url(self) -> String {
        let port = match self.server.distribution {
            Distribution::Rke2 => 9345,
            Distribution::K3s | Distribution::K0s => self.server.api_port.unwrap_or(6443),
        };
        let address =
            EndpointUrl::parse(&self.spec.peer_url()).map(|url| url.host).unwrap_or_default();
        if address.contains(':') {
            format!("https://[{address}]:{port}")
        } else {
            format!("https://{address}:{port}")
        }
    }

    /// The command on this server that removes another one's member.
    fn removal(self, member: &str, peer_address: &str) -> String {
        // A member has its node's name with a random suffix.
        let node = quote(member.rsplit_once('-').map_or(member, |(node, _)| node));
        match self.server.distribution {
            Distribution::K3s => format!("{} kubectl delete node {node}", self.program()),
            Distribution::Rke2 => format!(
                "{}/bin/kubectl --kubeconfig=/etc/rancher/rke2/rke2.yaml delete node {node}",
                quote(&self.server.home)
            ),
            Distribution::K0s => {
                self.k0s(&format!("etcd leave --peer-address={}", quote(peer_address)))
            }
        }
    }
}
