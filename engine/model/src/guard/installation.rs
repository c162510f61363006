//! Whether etcd on a host is the member that the inventory describes: now, and after its next
//! start.

use super::check::{holds, table, unknown, violated, violated_help, why_unknown};
use super::{ReplacedFile, Verdict};
use crate::advice::command::REPAIR;
use crate::facts::{FileKind, Launcher};
use crate::host::{HostName, MemberSpec};
use crate::installation::differences::differences;
use crate::installation::{
    BECOME_HELP, Distribution, Hazard, Installation, Platform, Runtime, several_etcds, too_old,
};
use crate::view::View;

const OTHER_TOOL: &str = "runbook can't change etcd there yet: use the tool that installed it; `status` and `backup.etcdrb` work";
const CONTAINER: &str = "a run only stops and starts the containers of root's Docker or Podman. If this is one, set `etcd_container` to its name; otherwise use its engine, one member at a time; \
     `status`, `backup.etcdrb` and `maintain.etcdrb` work";

/// Holds if etcd on every host is installed as the inventory describes it. On hosts in `installs`,
/// the run writes the unit itself and may replace one that isn't running.
pub(super) fn matches(members: &[HostName], installs: &[HostName], view: &View) -> Verdict {
    let mut rows = vec![];
    let mut variables = vec![];
    let mut unknowns = vec![];
    let mut broken = vec![];
    let mut foreign = vec![];
    for host in members {
        if view.lacks_own_host(host) {
            broken.extend(unlike_pod(host, view));
            continue;
        }
        let Some(installation) = view.installation_on_host(host) else {
            unknowns.push(why_unknown(host, view));
            continue;
        };
        let spec = installation.spec;
        let facts = installation.facts;
        let running = installation.process;
        if let Some(obstacle) = &facts.container_obstacle {
            return violated_help(format!("`{host}`: {}", obstacle.what), &obstacle.help);
        }
        if let Some(why) = installation.unreadable_settings() {
            return violated_help(format!("`{host}`: {why}"), BECOME_HELP);
        }
        broken.extend(too_old(spec, facts));
        if running.is_some() || !installs.contains(host) {
            broken.extend(broken_unit(&installation));
        }
        broken.extend(several_etcds(spec, facts, view).map(|why| format!("`{host}`: {why}")));
        if let Some((why, help)) = unsupported(&installation) {
            foreign.push((format!("etcd on `{host}` {why}"), help));
            continue;
        }
        for difference in differences(&installation, installs.contains(host)) {
            let name = difference.variable.unwrap_or("-");
            // No variable would match both.
            if spec.found.contains(name) && running.is_some() {
                broken.push(format!(
                    "`{host}` has two values for `{name}`: {} and {}; make its files agree with the running etcd",
                    difference.inventory, difference.host
                ));
            }
            if !variables.contains(&name) {
                variables.push(name);
            }
            rows.push([host.to_string(), name.to_owned(), difference.inventory, difference.host]);
        }
    }
    if !broken.is_empty() {
        return violated(broken.join("; "));
    }
    if let Some((_, help)) = foreign.first() {
        let whys: Vec<_> = foreign.iter().map(|(why, _)| why.as_str()).collect();
        return violated_help(whys.join("; "), help);
    }
    if !rows.is_empty() {
        return different(&rows, &variables);
    }
    match unknowns.first() {
        Some(why) => unknown(why),
        None => holds(format!("{} of {} hosts", members.len(), members.len())),
    }
}

/// A script in the image may give etcd another data directory than the pod's definition does.
fn unlike_pod(host: &HostName, view: &View) -> Option<String> {
    let dir = view.data_dir(host)?;
    let path = &view.specs.get(host)?.data_dir;
    (view.is_led(host) && !dir.is_unreadable && !dir.is_locked).then(|| {
        format!("`{host}` serves, but its etcd doesn't use {path}: set `etcd_data_dir` to its data directory")
    })
}

/// Why the member's unit wouldn't start etcd, or why that is unknown.
fn broken_unit(installation: &Installation<'_>) -> Option<String> {
    let problem = installation.service()?.problem.as_ref();
    let problem = problem.filter(|_| installation.runtime == Runtime::Unit)?;
    Some(format!("`{}`: {problem}", installation.spec.host))
}

/// Why runbook can't start and stop a member, and what to do instead.
fn unsupported(installation: &Installation<'_>) -> Option<(String, String)> {
    Some(match installation.runtime {
        Runtime::Container(found) if installation.facts.user != "root" => (
            format!("runs in the container {}, which only root can change", found.container.name),
            BECOME_HELP.to_owned(),
        ),
        Runtime::Unit | Runtime::Process | Runtime::Container(_) | Runtime::Pod(_) => return None,
        Runtime::StaticPod(_) => {
            let problem = installation.service()?.problem.as_ref()?;
            let why = format!("runs in a static pod that runbook can't change: {problem}");
            (why, OTHER_TOOL.to_owned())
        }
        Runtime::Unmanaged(launcher @ Launcher::Pod) => {
            (format!("runs {launcher}"), OTHER_TOOL.to_owned())
        }
        Runtime::Unmanaged(launcher) => (format!("runs {launcher}"), CONTAINER.to_owned()),
        Runtime::Embedded(distribution) => {
            (format!("belongs to {}", distribution.name()), own_commands(distribution))
        }
    })
}

fn own_commands(distribution: Distribution) -> String {
    let commands = match distribution {
        Distribution::K3s => {
            "`systemctl restart k3s` restarts a member, and `kubectl delete node NODE` removes it"
        }
        Distribution::Rke2 => {
            "`kubectl delete node NODE` removes a member. Restarting `rke2-server` leaves etcd running"
        }
        Distribution::K0s => {
            "`systemctl restart k0scontroller` restarts a member, and `k0s etcd leave` removes it"
        }
    };
    let name = distribution.name();
    format!(
        "use {name}: {commands}. {REPAIR} prints the commands that recover the cluster, and with `-e snapshot=FILE` those that restore it. `backup.etcdrb` and `maintain.etcdrb` work"
    )
}

pub(super) fn definition_kept(host: &HostName, change: &str, view: &View) -> Verdict {
    let spec = view.specs.get(host);
    match spec.map(MemberSpec::platform) {
        Some(Platform::Pod) => {
            return violated_help(
                format!("`{host}` is a pod, and runbook doesn't change {change}"),
                "make the change where the StatefulSet is defined, such as in its chart's values",
            );
        }
        Some(Platform::Host | Platform::Container) | None => {}
    }
    match spec.and_then(MemberSpec::defining_container) {
        Some(name) => violated_help(
            format!(
                "etcd on `{host}` runs in the container {name}, and runbook doesn't change {change}"
            ),
            "make the change where the container is defined, such as its Compose file or its unit. Create the containers again one at a time, and wait in between until the cluster is healthy. If this container isn't the member, set `etcd_data_dir` to the member's own directory",
        ),
        None => holds("it isn't in a container"),
    }
}

pub(super) fn files_usable(problem: &str) -> Verdict {
    violated_help(
        problem.to_owned(),
        "keep the path, and give it an owner, a group or a mode that lets etcd's user in",
    )
}

/// Holds if no member has a hazard now. The planner also looks at what the run changes first.
pub(super) fn safe_to_restart(members: &[HostName], view: &View) -> Verdict {
    let mut hazards = Vec::new();
    for host in members {
        match view.installation_on_host(host) {
            Some(installation) => hazards.extend(installation.hazards()),
            None => return unknown(why_unknown(host, view)),
        }
    }
    let all = format!("{0} of {0} members", members.len());
    Hazard::verdict(&hazards).unwrap_or_else(|| holds(all))
}

/// Holds if runbook wrote every file that the run replaces, except for a package's unused defaults.
pub(super) fn foreign_files(files: &[ReplacedFile], view: &View) -> Verdict {
    const SHOWN: usize = 20;
    // Hosts that lose the same line share a row.
    let mut rows: Vec<[String; 3]> = Vec::new();
    let mut paths: Vec<_> = Vec::new();
    let mut files: Vec<_> = files.iter().collect();
    files.sort_by_key(|file| &file.host);
    let mut exception = "";
    for ReplacedFile { host, path, lost } in files {
        let Some(found) = view.facts(host).and_then(|facts| facts.files.get(path)) else {
            return unknown(why_unknown(host, view));
        };
        if found.ours && !found.edited || found.kind == FileKind::Absent {
            continue;
        }
        if view.facts(host).is_some_and(|facts| facts.is_unused_default(path)) {
            exception = ", except for a package's unchanged configuration file";
            continue;
        }
        if !paths.contains(&path) {
            paths.push(path);
        }
        let mut lines: Vec<String> = lost.iter().take(SHOWN).cloned().collect();
        match lost.len() {
            0 => lines.push("(none, or not compared)".to_owned()),
            count if count > SHOWN => lines.push(format!("and {} more", count - SHOWN)),
            _ => {}
        }
        for line in lines {
            match rows.iter_mut().find(|r| (&r[1], &r[2]) == (path, &line)) {
                // Masked lines of one file look alike.
                Some(row) if row[0].split(',').any(|listed| listed == host.as_str()) => {}
                Some(row) => row[0] += &format!(",{host}"),
                None => rows.push([host.to_string(), path.clone(), line]),
            }
        }
    }
    if rows.is_empty() {
        return holds(format!("runbook wrote every file that is replaced{exception}"));
    }
    let names: Vec<_> = paths.iter().map(|path| format!("`{path}`")).collect();
    let table = table(["host", "file", "line that would be lost"], &rows);
    violated_help(
        format!("runbook didn't write the current content of {}\n{table}", names.join(", ")),
        "keep the file as it is, or replace it and keep a copy next to it: `--override replace-files`",
    )
}

fn different(rows: &[[String; 4]], variables: &[&str]) -> Verdict {
    let named: Vec<_> = variables.iter().filter(|v| **v != "-").collect();
    let text = |what: &str| {
        let header = ["host", "variable", "inventory", "host has"];
        format!("etcd isn't installed as the inventory says: {what}\n{}", table(header, rows))
    };
    if named.len() < variables.len() {
        // Setting a variable wouldn't help.
        let [host, _, _, found] = rows.iter().find(|row| row[1] == "-").unwrap_or(&rows[0]);
        return violated(text(&format!("`{host}` has {found}")));
    }
    let names: Vec<_> = named.iter().map(|v| format!("`{v}`")).collect();
    violated_help(
        text(&names.join(", ")),
        if variables.iter().any(|name| name.ends_with("_port")) {
            "set these variables to what the hosts have, or move the members to the new ports with `member-update.etcdrb`"
        } else {
            "set these variables to what the hosts have"
        },
    )
}
