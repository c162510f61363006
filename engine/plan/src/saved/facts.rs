//! Collects the facts that a plan depends on, as text. They must be the same when a saved plan is
//! executed.
//!
//! Values that change by themselves are left out, such as process ids, revisions, sizes, free space
//! and clocks. Guards check those.
//!
//! A new leader doesn't make a plan stale either, because an election can happen during any run.
//! The plan keeps its order of members and the member that it takes a snapshot from, unless those
//! members fall behind. Another checkout or SSH login doesn't count, so that a colleague or CI can
//! run the plan.

use std::collections::BTreeMap;

use runbook_model::action::Action;
use runbook_model::cluster::{Member, MemberProbe, MemberStatus};
use runbook_model::facts::{
    DataDirFacts, DirFacts, FileFacts, FileKind, HostError, HostFacts, ServiceFacts, Tool, sha256,
};
use runbook_model::host::{Connection, HostName, MemberSpec};
use runbook_model::plan::{Change, Plan};
use runbook_model::saved_plan::{Facts, Properties, Resources};
use runbook_model::view::{SnapshotFacts, View};

use crate::select;

/// The name of that fact in saved plans.
pub(super) const BOOT_ID: &str = "boot id";

/// Who holds a free port.
const NO_PROCESS: &str = "no process";

/// The facts that a plan depends on: the observed state, and how hosts were reached.
pub fn collect_facts(
    view: &View,
    plan: &Plan,
    connections: &BTreeMap<HostName, Connection>,
) -> Facts {
    let mut hosts: BTreeMap<HostName, Resources> = BTreeMap::new();
    for (host, answer) in &view.hosts {
        let mut resources = match answer {
            Ok(found) => host_resources(found, changes_host(plan, host)),
            Err(error) => unreachable_host(error),
        };
        if let Some(connection) = connections.get(host) {
            resources.insert("connection".to_owned(), connection_properties(connection));
        }
        hosts.insert(host.clone(), resources);
    }
    let is_planned = |host: &HostName| plan.members.contains_key(host);
    for (host, probe) in view.cluster.members.iter().filter(|(host, _)| is_planned(host)) {
        let resources = hosts.entry(host.clone()).or_default();
        resources.insert("member".to_owned(), member_properties(probe));
    }
    let names: Vec<HostName> =
        view.cluster.members.keys().filter(|host| is_planned(host)).cloned().collect();
    Facts {
        control: control_facts(&view.snapshots, &upload_digests(plan), &plan.members, connections),
        cluster: view
            .cluster
            .membership()
            .filter(|_| !plan.members.is_empty())
            .map(member_resources)
            .unwrap_or_default(),
        hosts,
        leader: select::leader(&names, view),
    }
}

/// Gives the facts in a saved plan of the first release the words that they have now.
pub(crate) fn rename_earlier_facts(facts: &mut Facts) {
    const NAMES: [(&str, &str); 2] =
        [("sha256 of what it means", "resolved sha256"), ("knows a leader", "has a leader")];
    let all = facts.hosts.values_mut().chain([&mut facts.control]);
    for properties in all.flat_map(Resources::values_mut) {
        for (earlier, now) in NAMES {
            if let Some(value) = properties.remove(earlier) {
                properties.insert(now.to_owned(), value);
            }
        }
        if let Some(holder) = properties.get_mut("held by").filter(|h| *h == "nobody") {
            NO_PROCESS.clone_into(holder);
        }
    }
}

/// The SHA-256 of the files that a plan uploads, by path, if they existed when it was made.
pub fn upload_digests(plan: &Plan) -> BTreeMap<String, String> {
    let actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    actions
        .filter_map(|planned| match &planned.action {
            Action::Upload { source, sha256: Some(sha256), .. } => {
                Some((source.to_string(), sha256.clone()))
            }
            _ => None,
        })
        .collect()
}

/// The facts on the control host, which are known before other hosts are contacted.
pub fn control_facts(
    snapshots: &BTreeMap<String, SnapshotFacts>,
    uploads: &BTreeMap<String, String>,
    members: &BTreeMap<HostName, MemberSpec>,
    connections: &BTreeMap<HostName, Connection>,
) -> Resources {
    let mut resources = Resources::new();
    let digest = inventory_digest(members, connections);
    resources.insert("inventory".to_owned(), to_properties([("resolved sha256", digest)]));
    for (path, found) in snapshots {
        resources.insert(
            format!("snapshot {path}"),
            to_properties([
                ("sha256", found.sha256.clone()),
                ("revision", found.revision.to_string()),
            ]),
        );
    }
    let other_uploads = uploads.iter().filter(|(path, _)| !snapshots.contains_key(*path));
    for (path, sha256) in other_uploads {
        resources
            .insert(format!("file to upload {path}"), to_properties([("sha256", sha256.clone())]));
    }
    resources
}

/// The digest of connections and members in the inventory. Connection timeouts don't count.
fn inventory_digest(
    members: &BTreeMap<HostName, MemberSpec>,
    connections: &BTreeMap<HostName, Connection>,
) -> String {
    let mut connections = connections.clone();
    for connection in connections.values_mut() {
        *connection = connection.masked();
        connection.connect_timeout_s = None;
    }
    let text = serde_json::to_string(&(&connections, members)).unwrap_or_default();
    sha256(text.as_bytes())
}

/// Whether the plan changes anything on a host. Only then does it matter if the host was rebooted.
fn changes_host(plan: &Plan, host: &HostName) -> bool {
    let work = plan.steps().flat_map(|s| &s.work).filter(|w| w.host == *host);
    work.flat_map(|w| &w.actions).any(|a| !matches!(a.change, Change::None { .. } | Change::Reads))
}

fn to_properties<const N: usize>(properties: [(&str, String); N]) -> Properties {
    properties.into_iter().map(|(k, v)| (k.to_owned(), v)).collect()
}

fn yes_no(b: bool) -> String {
    if b { "yes" } else { "no" }.to_owned()
}

fn octal(bits: u32) -> String {
    format!("{bits:04o}")
}

/// Only the kind of failure, since messages vary.
fn unreachable_host(error: &HostError) -> Resources {
    let kind = serde_json::to_value(error).ok();
    let kind = kind.and_then(|json| Some(json.get("why")?.as_str()?.to_owned()));
    let answer = to_properties([("answers", format!("no: {}", kind.unwrap_or_default()))]);
    Resources::from([("host".to_owned(), answer)])
}

/// How a host is reached. ssh options may contain confidential text, so they only count in the
/// inventory's digest.
pub fn connection_properties(connection: &Connection) -> Properties {
    let connection = connection.masked();
    let become_user = connection.r#become.as_ref().map(|b| b.user.clone());
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "not set".to_owned());
    let mut properties = to_properties([
        ("transport", format!("{:?}", connection.transport).to_lowercase()),
        ("address", connection.address.clone()),
        ("port", or_none(connection.port.map(|p| p.to_string()))),
        ("user", or_none(connection.user.clone())),
        ("private key", or_none(connection.private_key_file.clone())),
        ("become", or_none(become_user)),
    ]);
    properties
        .extend(connection.kubectl.map(|kubectl| ("kubectl".to_owned(), kubectl.flags.join(" "))));
    properties
}

fn host_resources(found: &HostFacts, is_changed: bool) -> Resources {
    let mut resources = Resources::new();
    let mut host = to_properties([
        ("answers", "yes".to_owned()),
        ("machine id", found.machine_id.clone()),
        ("hostname", found.hostname.clone()),
        ("system", found.os.clone()),
        ("architecture", found.arch.clone()),
        ("works as", found.user.clone()),
        ("systemd", yes_no(found.has_systemd)),
    ]);
    if is_changed {
        host.insert(BOOT_ID.to_owned(), found.boot_id.clone());
    }
    resources.insert("host".to_owned(), host);
    let mut put = |kind: &str, name: &str, properties: Properties| {
        resources.insert(format!("{kind} {name}"), properties);
    };
    for tool in &found.tools {
        put("tool", &tool.path, tool_properties(tool));
    }
    for (unit, service) in &found.services {
        put("service", unit, service_properties(service));
    }
    for (path, file) in &found.files {
        put("file", path, file_properties(file));
    }
    for (path, dir) in &found.dirs {
        put("directory", path, directory_properties(dir));
    }
    for (path, data) in &found.data_dirs {
        let mut properties = data_dir_properties(data);
        let runs = found.etcd_processes.iter().any(|p| p.data_dir.as_ref() == Some(path));
        properties.insert("used by a process".to_owned(), yes_no(runs));
        put("data dir", path, properties);
    }
    for (port, listener) in &found.ports {
        let holder = listener.as_ref().map(|l| l.command.clone());
        let holder = holder.unwrap_or_else(|| NO_PROCESS.to_owned());
        put("port", &port.to_string(), to_properties([("held by", holder)]));
    }
    for (user, exists) in &found.users {
        put("user", user, to_properties([("exists", yes_no(*exists))]));
    }
    for (name, version) in &found.packages {
        let version = version.clone().unwrap_or_else(|| "none".to_owned());
        put("package", name, to_properties([("version", version)]));
    }
    for (name, value) in &found.sysctls {
        put("sysctl", name, to_properties([("value", value.clone())]));
    }
    for (path, pem) in &found.certificates {
        let properties = to_properties([("sha256", sha256(pem.as_bytes()))]);
        put("certificate", path, properties);
    }
    resources
}

fn tool_properties(tool: &Tool) -> Properties {
    to_properties([
        ("version", tool.version.clone()),
        ("can restore", yes_no(tool.can_restore)),
        ("can bump revisions", yes_no(tool.restore_bump)),
    ])
}

fn service_properties(service: &ServiceFacts) -> Properties {
    to_properties([
        ("exists", yes_no(service.exists)),
        ("enabled", yes_no(service.enabled)),
        ("state", service.active.clone()),
        ("made of", service.sources.join(", ")),
    ])
}

fn file_properties(file: &FileFacts) -> Properties {
    let kind = format!("{:?}", file.kind).to_lowercase();
    let mut properties = to_properties([("kind", kind)]);
    if file.kind != FileKind::Absent {
        properties.extend(to_properties([
            ("mode", octal(file.mode)),
            ("owner", format!("{}:{}", file.owner, file.group)),
        ]));
    }
    if file.secret {
        // With a digest, a reader of the plan could test guesses.
        let time = file.modified_s.and_then(|s| jiff::Timestamp::from_second(s).ok());
        properties.extend(time.map(|time| ("modified".to_owned(), time.to_string())));
        return properties;
    }
    let content = [("sha256", &file.sha256), ("target", &file.target)];
    for (name, value) in content {
        properties.extend(value.iter().map(|value| (name.to_owned(), value.clone())));
    }
    properties
}

/// The content is left out: it matters only for data directories, which are listed separately.
fn directory_properties(dir: &DirFacts) -> Properties {
    let mut properties = to_properties([("exists", yes_no(dir.exists))]);
    if dir.exists {
        properties.extend(to_properties([
            ("mode", octal(dir.mode)),
            ("owner", format!("{}:{}", dir.owner, dir.group)),
        ]));
    }
    properties
}

fn data_dir_properties(data: &DataDirFacts) -> Properties {
    let holds = match data {
        d if !d.exists => "absent",
        d if d.empty => "nothing",
        d if d.has_member => "a member",
        _ => "something else",
    };
    let mut properties = to_properties([("holds", holds.to_owned())]);
    if data.exists {
        properties.extend(to_properties([
            ("owner", data.owner.clone()),
            ("mount point", yes_no(data.mount_point)),
        ]));
    }
    if let Some(origin) = &data.origin {
        properties.extend(to_properties([
            ("made by run", origin.run.clone()),
            ("made for cluster", origin.cluster_id.clone()),
            ("restored from sha256", origin.snapshot_sha256.clone()),
        ]));
    }
    properties
}

fn member_properties(probe: &MemberProbe) -> Properties {
    match probe {
        MemberProbe::Silent { cause, .. } => {
            let cause = serde_json::to_value(cause).ok();
            let cause = cause.and_then(|c| Some(c.as_str()?.to_owned()));
            to_properties([("serves", format!("no: {}", cause.unwrap_or_default()))])
        }
        MemberProbe::Serving(status) => status_properties(status),
    }
}

fn status_properties(status: &MemberStatus) -> Properties {
    let mut alarms: Vec<String> =
        status.alarms.iter().map(|a| format!("{} of {:x}", a.kind, a.member_id)).collect();
    alarms.sort();
    to_properties([
        ("serves", "yes".to_owned()),
        ("cluster id", format!("{:x}", status.cluster_id)),
        ("member id", format!("{:x}", status.member_id)),
        ("version", status.version.clone()),
        ("learner", yes_no(status.is_learner)),
        ("has a leader", yes_no(status.leader != 0)),
        ("alarms", alarms.join(", ")),
    ])
}

/// The member list of the cluster.
fn member_resources(members: &[Member]) -> Resources {
    let resources = members.iter().map(|member| {
        let name = match member.name.as_str() {
            // It never started.
            "" => format!("that never started, {:x}", member.id),
            name => name.to_owned(),
        };
        let properties = to_properties([
            ("id", format!("{:x}", member.id)),
            ("peer urls", member.peer_urls.join(",")),
            ("learner", yes_no(member.is_learner)),
        ]);
        (format!("member {name}"), properties)
    });
    resources.collect()
}
