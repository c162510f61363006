//! Evaluates guards: one function per guard, no I/O. Guards about hosts are here, the others in
//! modules of their own.

use super::check::{
    CheckResult, combine, holds, list, unknown, violated, violated_help, why_unknown,
};
use super::{Guard, Verdict};
use super::{
    access, certificates, data, disk, etcd_servers, hints, image_tools, installation, members,
    membership, network, old_voters, restored, sizing, snapshot_content, snapshot_owner,
    version_change, versions,
};
use crate::facts::{HostFacts, PATH_DIRS, ServiceFacts, WRAPPER_HELP};
use crate::final_changes::objection_to_new_cluster;
use crate::host::{HostName, MemberSpec};
use crate::installation::Platform;
use crate::installation::binary_source::{how_to_install, lacks_source};
use crate::last_check::Objection;
use crate::units::bytes;
use crate::view::View;

/// Clocks may differ by this much, milliseconds.
pub const CLOCK_LIMIT_MS: i64 = 1_000;

/// Evaluates a guard on a view.
// One arm per guard.
#[allow(clippy::too_many_lines)]
pub fn evaluate(guard: &Guard, view: &View) -> Verdict {
    match guard {
        Guard::Reachable { hosts } => reachable(hosts, view),
        Guard::QuorumSafe { members, stopping } => {
            members::quorum_safe(members, stopping, &view.without_strays(stopping))
        }
        Guard::QuorumLost { members, ignores_unlisted } => {
            members::quorum_lost(members, *ignores_unlisted, view)
        }
        Guard::OldVotersStopped { members } => old_voters::stopped(members, view),
        Guard::SnapshotVerified { path, sha256 } => {
            snapshot_verified(path, sha256.as_deref(), view)
        }
        Guard::SnapshotHashed { path } => snapshot_hashed(path, view),
        Guard::SnapshotFits { members, path } => snapshot_fits(members, path, view),
        Guard::SnapshotOwned { path, .. } => snapshot_owner::owned(path, view),
        Guard::SnapshotUncorrupted { snapshot } => snapshot_content::uncorrupted(snapshot, view),
        Guard::SnapshotWithinQuota { snapshot, quotas } => {
            snapshot_content::within_quota(snapshot, quotas, view)
        }
        Guard::SnapshotGrantsAccess { path, accepts_certificates, .. } => {
            snapshot_content::grants_access(path, *accepts_certificates, view)
        }
        Guard::OneCluster { .. } => snapshot_owner::one_cluster(view),
        Guard::DiskFree { hosts, bytes, path } => disk::free(hosts, *bytes, path.as_deref(), view),
        Guard::RoomToDefragment { members } => disk::room_to_defragment(members, view),
        Guard::ClusterHealthy { members } => members::healthy(members, view),
        Guard::SameHash { members } => members::same_hash(members, view),
        Guard::AllStopped { members } => check_each(members, view, "stopped", stopped),
        Guard::DataDirEmpty { members } => data_dirs_empty(members, view),
        Guard::PortsFree { members } => check_each(members, view, "with free ports", ports_free),
        Guard::ClocksAgree { hosts } => clocks_agree(hosts, view),
        Guard::NoAlarm { members } => members::no_alarm(members, view),
        Guard::ClusterFormed { members } => members::formed(members, view),
        Guard::ClusterAbsent { members } => cluster_absent(members, view),
        Guard::AccessGranted { members } => access::granted(members, view),
        Guard::RunsAsRoot { hosts, problem } => access::runs_as_root(hosts, problem, view),
        Guard::DefinitionKept { host, change } => installation::definition_kept(host, change, view),
        Guard::NoStopHook { members } => view.without_stop_hooks(members),
        Guard::FilesUsable { problem, .. } => installation::files_usable(problem),
        Guard::Harmless { harm } => harm.verdict(),
        Guard::SafeToRestart { members } => installation::safe_to_restart(members, view),
        Guard::ForeignFilesKept { files } => installation::foreign_files(files, view),
        Guard::InstallationMatches { members, installs } => {
            installation::matches(members, installs, view)
        }
        Guard::RestoredFrom { members, path } => restored::restored_from(members, path, view),
        Guard::ToolsPresent { members, tools } => tools_present(members, tools, view),
        Guard::AnyServing { members } => members::any_serving(members, view),
        Guard::RevisionAtLeast { members, revision } => {
            members::revision_at_least(members, *revision, view)
        }
        Guard::CertsValid { members, within_s } => certificates::valid(members, *within_s, view),
        Guard::CertsRenewable { members } => certificates::renewable(members, view),
        Guard::CertificatesUsable { members } => certificates::usable(members, view),
        Guard::Restartable { members } => match &view.inspection {
            Some(inspection) => inspection.verdict(members, None),
            None => Verdict::unknown(super::CHECKED_LATER),
        },
        Guard::CertificatesServed { members } => certificates::served(members, view),
        Guard::MembershipSettled { joining, .. } => {
            membership::settled(joining, &view.without_strays(joining))
        }
        Guard::RemovalSafe { leaving, .. } => {
            membership::removal_safe(leaving, &view.without_strays(leaving))
        }
        Guard::AllUnlisted { joining } => membership::all_unlisted(joining, view),
        Guard::FurthestAhead { members, chosen } => data::furthest_ahead(members, chosen, view),
        Guard::DataPresent { members } => check_by_shell(members, view, "have data", data::present),
        Guard::DataReadable { members } => data::readable(members, view),
        Guard::DataKept { stake } => data::verdict_on_gaps(&stake.gaps(view)),
        Guard::BelowQuota { members } => data::below_quota(members, view),
        Guard::InventoryMatches { members } => membership::inventory_matches(members, view),
        Guard::Succeeds { programs } => super::programs::succeed(programs, view),
        Guard::Condition { condition } => condition.verdict(view, &|part| evaluate(part, view)),
        Guard::Chosen { value: true } => holds("the condition is true"),
        Guard::Chosen { value: false } => violated("the condition is false"),
        Guard::AllServing { members } => members::all_serving(members, view),
        Guard::NoCorruption { members } => members::no_corruption(members, view),
        Guard::VersionRuns { members, version } => versions::all_run(members, version, view),
        Guard::SameVersion { members } => versions::same(members, view),
        Guard::NoKnownFaults { members } => versions::no_known_faults(members, view),
        Guard::Upgradable { members, path } => {
            version_change::upgradable(members, &path.versions, view)
        }
        Guard::Downgradable { members, versions } => {
            version_change::downgradable(members, versions, view)
        }
        Guard::MembersStartable { path, versions } => {
            version_change::members_startable(path, versions, view)
        }
        Guard::DataFits { members, version } => version_change::data_fits(members, version, view),
        Guard::FitsSize { members, size } => sizing::fits(members, *size, view),
        Guard::FsyncWithin { members, limit_ms, .. } => {
            sizing::fsync_within(members, *limit_ms, view)
        }
        Guard::RevisionBumps { watchers, bump, .. } => revision_bumps(watchers, *bump),
        Guard::LatencyFits { members } => network::latency_fits(members, view),
        Guard::PeersReachable { members } => network::peers_reachable(members, view),
        Guard::EtcdServersMatch { apis, .. } => etcd_servers::matching(apis, view),
        Guard::Writable { members } => match view.written.get(members) {
            None => unknown("nothing was written yet"),
            Some(Ok(seen)) => holds(seen),
            Some(Err(why)) => violated(why),
        },
    }
}

/// Runs `check` for each member whose host was reached. `all` is as in [`combine`].
fn check_each(
    members: &[HostName],
    view: &View,
    all: &str,
    mut check: impl FnMut(&MemberSpec, &HostFacts) -> CheckResult,
) -> Verdict {
    let results = members
        .iter()
        .map(|host| match (view.specs.get(host), view.facts(host)) {
            (Some(spec), Some(facts)) => check(spec, facts),
            _ => CheckResult::unknown(why_unknown(host, view)),
        })
        .collect();
    combine(results, all)
}

/// Like [`check_each`], for what only a program on the host can show.
fn check_by_shell(
    members: &[HostName],
    view: &View,
    all: &str,
    mut check: impl FnMut(&MemberSpec, &HostFacts) -> CheckResult,
) -> Verdict {
    check_each(members, view, all, |spec, facts| {
        if view.is_read_in_run(&spec.host) {
            CheckResult::unknown(why_unknown(&spec.host, view))
        } else {
            check(spec, facts)
        }
    })
}

fn reachable(hosts: &[HostName], view: &View) -> Verdict {
    if hosts.is_empty() {
        return holds("there is no such host");
    }
    let results = hosts
        .iter()
        .map(|host| match view.hosts.get(host) {
            Some(Ok(_)) => CheckResult::Passed,
            Some(Err(error)) => CheckResult::Failed(error.to_string()),
            None => CheckResult::unknown(why_unknown(host, view)),
        })
        .collect();
    let mut errors = hosts.iter().filter_map(|host| view.hosts.get(host)?.as_ref().err());
    match (combine(results, "hosts respond"), errors.next()) {
        (Verdict::Violated { observed, .. }, Some(error)) => violated_help(observed, error.help()),
        (verdict, _) => verdict,
    }
}

fn snapshot_verified(path: &str, sha256: Option<&str>, view: &View) -> Verdict {
    let Some(found) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    if !found.refused.is_empty() {
        return violated_help(
            format!("`{path}`: {}", list(&found.refused)),
            format!("`runbook snapshot verify {path}` shows every finding; use another snapshot"),
        );
    }
    match sha256 {
        Some(expected) if !found.has_sha256(expected) => {
            violated(format!("SHA-256 of `{path}` is {}, expected {expected}", found.sha256))
        }
        _ => holds(format!(
            "revision {}, {}, hash {:08x}, SHA-256 {}",
            found.current_revision(),
            if found.is_uncounted {
                "encrypted".to_owned()
            } else {
                format!("{} keys", found.live_keys)
            },
            found.hash,
            found.sha256.get(..12).unwrap_or(&found.sha256)
        )),
    }
}

/// Without the hash, nothing proves that the file is what was saved.
fn snapshot_hashed(path: &str, view: &View) -> Verdict {
    match view.snapshots.get(path) {
        None => unknown(format!("`{path}` was not read")),
        Some(found) if found.has_hash => holds("it has its trailing hash"),
        Some(_) => violated_help(
            format!(
                "`{path}` has no trailing hash: it is a copied database file, and may lack the last writes"
            ),
            "if a member still runs, take a snapshot with `backup.etcdrb`; restore the copy only if you have nothing else",
        ),
    }
}

fn snapshot_fits(members: &[HostName], path: &str, view: &View) -> Verdict {
    let Some(found) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    let verdict = check_by_shell(members, view, "can restore and read it", |spec, facts| {
        let host = &spec.host;
        if let Some(why) = facts.why_restore_tool_is_unknown(host) {
            return behind_script(why);
        }
        if !facts.tools.iter().any(|tool| tool.can_restore) {
            return CheckResult::Failed(format!(
                "`{host}` has neither etcdutl nor an etcdctl that restores snapshots"
            ));
        }
        let Some(etcd) = facts.tools.iter().find(|tool| tool.name == "etcd") else {
            return CheckResult::Failed(format!("`{host}` has no etcd"));
        };
        match &found.needs_version {
            Some(_) if etcd.version.is_empty() => match facts.binaries.why_unknown([etcd], host) {
                Some(why) => behind_script(why),
                None => {
                    CheckResult::Failed(format!("`{}` on `{host}` prints no version", etcd.path))
                }
            },
            Some(needed) if minor_version(&etcd.version) < minor_version(needed) => {
                CheckResult::Failed(format!(
                    "the snapshot was written by etcd {needed} or later, `{host}` has {}",
                    etcd.version
                ))
            }
            _ => CheckResult::Passed,
        }
    });
    image_tools::explain(verdict, members, view)
}

fn behind_script(why: String) -> CheckResult {
    let help = Some(WRAPPER_HELP);
    CheckResult::Unknown { why, help }
}

/// The planner makes sure of the bump itself, whichever tool the hosts have.
fn revision_bumps(watchers: &[HostName], bump: i64) -> Verdict {
    if watchers.is_empty() {
        return holds("there are no API servers");
    }
    if bump <= 0 {
        return violated_help(
            format!(
                "`bump` is {bump}: API servers that watched later revisions would get no events"
            ),
            "leave `bump` at its default",
        );
    }
    holds(format!("the restore skips at least {bump} revisions"))
}

/// Major and minor version; 0 for missing parts.
fn minor_version(text: &str) -> (u32, u32) {
    let mut parts = text.trim_start_matches('v').split('.').map(|p| p.parse().unwrap_or(0));
    (parts.next().unwrap_or(0), parts.next().unwrap_or(0))
}

fn stopped(spec: &MemberSpec, facts: &HostFacts) -> CheckResult {
    let host = &spec.host;
    if facts.services.get(&spec.unit).is_some_and(ServiceFacts::is_running) {
        let of_service = || match spec.platform() {
            Platform::Pod => format!("the kubelet may still run the pod `{host}`"),
            Platform::Host | Platform::Container => {
                format!("`{}` still runs on `{host}`", spec.unit)
            }
        };
        return CheckResult::Failed(facts.container_still_runs(host).unwrap_or_else(of_service));
    }
    if let Some(obstacle) = facts.unknown_container() {
        return CheckResult::unknown(format!("`{host}`: {}", obstacle.what));
    }
    for process in &facts.etcd_processes {
        match &process.data_dir {
            Some(dir) if dir != &spec.data_dir => {}
            Some(_) => {
                return CheckResult::Failed(format!(
                    "etcd (pid {}) still runs on `{host}`",
                    process.pid
                ));
            }
            // Only root can see the data directory of every process; other users see that of their
            // own.
            None if facts.user == "root" => {
                return CheckResult::unknown(format!(
                    "etcd (pid {}) on `{host}` doesn't show its data directory",
                    process.pid
                ));
            }
            None => {}
        }
    }
    for port in [spec.client_port, spec.peer_port] {
        if let Some(Some(listener)) = facts.ports.get(&port) {
            return CheckResult::Failed(format!(
                "{} still listens on port {port} of `{host}`",
                process_name(&listener.command)
            ));
        }
    }
    CheckResult::Passed
}

fn process_name(command: &str) -> String {
    if command.is_empty() { "a process".to_owned() } else { format!("`{command}`") }
}

fn data_dir_empty(spec: &MemberSpec, facts: &HostFacts) -> CheckResult {
    for path in spec.data_dirs() {
        let host = &spec.host;
        match facts.data_dirs.get(&path) {
            None => return CheckResult::unknown(format!("`{path}` wasn't checked on `{host}`")),
            Some(dir) if dir.is_unreadable => {
                return CheckResult::unknown(format!("`{path}` can't be read on `{host}`"));
            }
            Some(dir) if !dir.exists || dir.empty => {}
            Some(dir) => {
                let size = bytes(dir.bytes);
                return CheckResult::Failed(format!("`{path}` on `{host}` holds {size} of data"));
            }
        }
    }
    CheckResult::Passed
}

/// The hint to move data away is never given for the data of a running member.
fn data_dirs_empty(members: &[HostName], view: &View) -> Verdict {
    let running = members.iter().find(|host| {
        super::listed_member(host, view).is_some() && members::serving(host, view).is_some()
    });
    if let Some(host) = running {
        return violated_help(
            format!("`{host}` is already a member of the cluster, and its data is in use"),
            hints::ALREADY_MEMBER,
        );
    }
    let mut help = None;
    let verdict = check_each(members, view, "without data", |spec, facts| {
        let result = data_dir_empty(spec, facts);
        if matches!(result, CheckResult::Failed(_)) && help.is_none() {
            help = Some(match stopped(spec, facts) {
                CheckResult::Passed if facts.has_shared_data_dir(spec) => {
                    hints::shared_data_dir(spec)
                }
                CheckResult::Passed => hints::unused_data_dir(spec),
                _ => hints::DATA_DIR_IN_USE.to_owned(),
            });
        }
        result
    });
    match verdict {
        Verdict::Violated { observed, .. } => Verdict::Violated { observed, help },
        other => other,
    }
}

fn ports_free(spec: &MemberSpec, facts: &HostFacts) -> CheckResult {
    let service = facts.services.get(&spec.unit);
    for port in [spec.client_port, spec.peer_port] {
        match facts.ports.get(&port) {
            None => {
                return CheckResult::unknown(format!(
                    "port {port} wasn't checked on `{}`",
                    spec.host
                ));
            }
            Some(None) => {}
            Some(Some(listener)) => {
                let is_own = service.is_some_and(|s| {
                    s.is_running() && (listener.pid == 0 || s.pid == listener.pid)
                });
                if !is_own {
                    return CheckResult::Failed(format!(
                        "port {port} of `{}` is taken by {} (pid {})",
                        spec.host,
                        process_name(&listener.command),
                        listener.pid
                    ));
                }
            }
        }
    }
    CheckResult::Passed
}

fn tools_present(members: &[HostName], tools: &[String], view: &View) -> Verdict {
    let verdict = check_by_shell(members, view, "with the tools", |spec, facts| {
        let missing = tools.iter().filter(|tool| !facts.has_program(tool));
        let missing: Vec<_> = missing.map(|tool| format!("`{tool}`")).collect();
        match missing.is_empty() {
            true => CheckResult::Passed,
            false => CheckResult::Failed(format!("`{}` lacks {}", spec.host, missing.join(", "))),
        }
    });
    let Verdict::Violated { observed, .. } = verdict else {
        return verdict;
    };
    if tools == ["apt-get"] {
        let help =
            "without a supported package manager, set `etcd_install=archive` and `etcd_archive`";
        return violated_help(observed, help);
    }
    let needs_server = tools.iter().any(|tool| tool.rsplit('/').next() == Some("etcd"));
    if needs_server && let Some(blank) = members.iter().find(|host| lacks_source(view, host)) {
        return violated_help(observed, how_to_install(view, blank));
    }
    if tools.iter().all(|tool| tool.contains("etcd")) {
        let help = "install it there, or set `etcd_bin_dir` to the directory that has it";
        return image_tools::explain(violated_help(observed, help), members, view);
    }
    violated_help(observed, format!("install it in one of {}", PATH_DIRS.join(", ")))
}

fn clocks_agree(hosts: &[HostName], view: &View) -> Verdict {
    let mut offsets = Vec::new();
    let mut results = Vec::new();
    for host in hosts {
        results.push(match view.facts(host).filter(|_| !view.is_read_in_run(host)) {
            None => CheckResult::unknown(why_unknown(host, view)),
            Some(facts) if facts.clock_offset_ms.abs() > CLOCK_LIMIT_MS => {
                CheckResult::Failed(format!(
                    "the clock of `{host}` is {} ms off the control node's",
                    facts.clock_offset_ms
                ))
            }
            Some(facts) => {
                offsets.push(facts.clock_offset_ms);
                CheckResult::Passed
            }
        });
    }
    let spread =
        offsets.iter().max().zip(offsets.iter().min()).map_or(0, |(most, least)| most - least);
    match combine(results, "clocks agree") {
        Verdict::Holds { .. } if spread > CLOCK_LIMIT_MS => {
            violated(format!("the hosts' clocks are up to {spread} ms apart"))
        }
        Verdict::Holds { .. } => holds(format!("at most {spread} ms apart")),
        other => other,
    }
}

fn cluster_absent(members: &[HostName], view: &View) -> Verdict {
    if let Some((host, status)) =
        members.iter().find_map(|h| members::serving(h, view).map(|s| (h, s)))
    {
        return violated_help(
            format!("a member of cluster {:x} is running on `{host}`", status.cluster_id),
            hints::CLUSTER_EXISTS,
        );
    }
    if let Some((host, (run, path))) =
        members.iter().find_map(|h| Some((h, view.moved_by_unfinished_run(h)?)))
    {
        return violated_help(
            format!("run {run} has moved the data on `{host}` to {path}, and hasn't finished"),
            "finish or roll back that run. If the data is no longer needed, delete it",
        );
    }

    // A member that has lost its data still belongs to its cluster.
    if let Some(Objection::WouldSplit { outside }) =
        objection_to_new_cluster(members, view, &view.further_answers)
    {
        return violated_help(
            format!("the working cluster of {outside} still lists a member on these hosts"),
            "add the hosts of all members to the inventory; `replace.etcdrb` then rebuilds that member, and `scale-down.etcdrb` removes it",
        );
    }
    check_each(members, view, "hosts without a member", |spec, facts| {
        match data_dir_empty(spec, facts) {
            CheckResult::Passed => stopped(spec, facts),
            other => other,
        }
    })
}
