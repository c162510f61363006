//! Actions on snapshots and data directories.

use runbook_model::action::{Action, Rehearsal};
use runbook_model::cluster::Member;
use runbook_snapshot::ids;
use sha2::{Digest, Sha256};

use crate::actions::{ActionResult, text_file};
use crate::cluster::MemberData;
use crate::disk::DataDamage;
use crate::model::{ControlFile, DataDir, Model, SimHost};
use crate::store::Store;

/// Refuses to touch the data of a running member.
fn check_unused(host: &SimHost, data_dir: &str) -> Result<(), String> {
    let used = host
        .services
        .values()
        .any(|s| s.running && s.etcd.as_ref().is_some_and(|e| e.data_dir == data_dir));
    if used {
        return Err(format!("an etcd still uses `{data_dir}`"));
    }
    Ok(())
}

fn read_snapshot(host: &SimHost, tool: &str, snapshot: &str) -> Result<Store, String> {
    if !host.tools.iter().any(|t| t.path == tool && t.can_restore) {
        return Err(format!("`{tool}` cannot restore"));
    }
    let file = host
        .files
        .get(snapshot)
        .ok_or_else(|| format!("open {snapshot}: no such file or directory"))?;
    file.snapshot.clone().ok_or_else(|| "snapshot file integrity check failed".to_owned())
}

/// A file stands for a result that is kept. The real restore only uses it while the snapshot is
/// unchanged, so the simulated one can always read the snapshot.
pub(crate) fn trial_restore(host: &mut SimHost, action: &Action) -> ActionResult {
    let Action::TrialRestore { tool, snapshot, scratch, kept_for, .. } = action else {
        return Ok(false);
    };
    let was_kept = host.files.remove(scratch).is_some();
    read_snapshot(host, tool, snapshot)?;
    if kept_for.is_some() {
        host.files.insert(scratch.clone(), text_file("", 0o700, "root"));
    }
    Ok(kept_for.is_some() && !was_kept)
}

pub(crate) fn archive_data_dir(host: &mut SimHost, data_dir: &str, aside: &str) -> ActionResult {
    let Some(dir) = host.data.get(data_dir) else {
        return Ok(false);
    };
    if dir.member.is_none() {
        return Ok(false);
    }
    check_unused(host, data_dir)?;
    if host.data.contains_key(aside) {
        return Err(format!("`{aside}` already exists"));
    }
    if let Some(dir) = host.data.remove(data_dir) {
        host.data.insert(aside.to_owned(), dir);
    }
    Ok(true)
}

pub(crate) fn reinstate_data_dir(
    host: &mut SimHost,
    data_dir: &str,
    aside: &str,
    failed: &str,
) -> ActionResult {
    if !host.data.contains_key(aside) {
        return Ok(false);
    }
    check_unused(host, data_dir)?;
    let Some(before) = host.data.remove(aside) else {
        return Ok(false);
    };
    if let Some(replaced) = host.data.insert(data_dir.to_owned(), before)
        && replaced.member.is_some()
    {
        host.data.insert(failed.to_owned(), replaced);
    }
    Ok(true)
}

pub(crate) fn restore_data_dir(host: &mut SimHost, run: &str, action: &Action) -> ActionResult {
    let Action::RestoreDataDir {
        tool,
        snapshot,
        data_dir,
        name,
        initial_cluster,
        token,
        peer_url,
        bump,
        owner,
        origin,
        trial,
        ..
    } = action
    else {
        return Ok(false);
    };
    host.files.retain(|path, _| Some(path) != trial.as_ref());
    if let Some(dir) = host.data.get(data_dir)
        && dir.member.is_some()
    {
        // The same run already restored it from the same snapshot.
        if dir.origin.as_ref().is_some_and(|o| o.run == run && o == origin) {
            return Ok(false);
        }
        return Err(format!("data-dir `{data_dir}` exists"));
    }
    let mut store = read_snapshot(host, tool, snapshot)?;
    if let Some(bump) = bump {
        store.revision += bump;
        store.compacted = store.revision - 1;
    }
    let members = parse_initial_cluster(initial_cluster, token)?;
    let own = members
        .iter()
        .find(|m| m.name == *name)
        .ok_or_else(|| format!("couldn't find local name \"{name}\" in the initial cluster"))?;
    if !peer_url.split(',').all(|url| own.peer_urls.iter().any(|own| own == url)) {
        return Err(format!(
            "--initial-cluster has {name}={} but missing from --initial-advertise-peer-urls={peer_url}",
            own.peer_urls.join(",")
        ));
    }
    let member = MemberData {
        cluster_id: ids::cluster_id(token, initial_cluster).map_err(|e| e.to_string())?,
        member_id: own.id,
        members: members.clone(),
        alarms: std::mem::take(&mut store.saved_alarms),
        store,
        ..MemberData::default()
    };
    let dir = DataDir { owner: owner.clone(), member: Some(member), origin: Some(origin.clone()) };
    host.data.insert(data_dir.clone(), dir);
    Ok(true)
}

/// Rehearses a member with a copy of its data. A file stands for the running process.
pub(crate) fn rehearse(host: &mut SimHost, dir: &str, part: &Rehearsal) -> ActionResult {
    let process_file = format!("{dir}/running");
    let store = |host: &SimHost| {
        let copy = host.data.get(&format!("{dir}/data"));
        copy.and_then(|d| d.member.as_ref().map(|m| m.store.clone()))
            .ok_or_else(|| format!("`{dir}` contains no copy"))
    };
    match part {
        Rehearsal::Prepare { user } => {
            remove_tree(host, dir);
            host.dirs.insert(dir.to_owned(), user.clone());
            Ok(true)
        }
        Rehearsal::Start { user, .. } => {
            store(host)?;
            let file = text_file("", 0o600, user);
            Ok(host.files.insert(process_file, file.clone()) != Some(file))
        }
        Rehearsal::ReadBack { revision, keys, .. } => {
            let store = store(host)?;
            if !host.files.contains_key(&process_file) {
                return Err("the copy does not answer".to_owned());
            }
            let found = store.keys.len() as u64;
            if store.revision < *revision || keys.is_some_and(|keys| keys != found) {
                return Err(format!("the copy has {found} keys at revision {}", store.revision));
            }
            Ok(false)
        }
        Rehearsal::Remove => Ok(remove_tree(host, dir)),
    }
}

fn remove_tree(host: &mut SimHost, dir: &str) -> bool {
    let inside = format!("{dir}/");
    host.files.retain(|path, _| !path.starts_with(&inside));
    host.data.retain(|path, _| !path.starts_with(&inside));
    host.dirs.remove(dir).is_some()
}

/// The members that a bootstrap or a restore creates.
pub(crate) fn parse_initial_cluster(
    initial_cluster: &str,
    token: &str,
) -> Result<Vec<Member>, String> {
    initial_cluster
        .split(',')
        .map(|pair| {
            let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
            Ok(Member {
                id: ids::member_id(&[url], token).map_err(|e| e.to_string())?,
                name: name.to_owned(),
                peer_urls: vec![url.to_owned()],
                client_urls: Vec::new(),
                is_learner: false,
            })
        })
        .collect()
}

pub(crate) fn save_snapshot(model: &mut Model, action: &Action) -> ActionResult {
    let Action::SaveSnapshot { member, dest, from_disk_with, is_held, .. } = action else {
        return Ok(false);
    };
    if *is_held && model.control.contains_key(dest) {
        return Ok(true);
    }
    let on_disk = || {
        let services = model.hosts.get(member)?.services.values();
        let mut dirs = services.filter_map(|service| Some(&service.etcd.as_ref()?.data_dir));
        let data = model.member_on_disk(member, dirs.next()?)?;
        (from_disk_with.is_some() && data.damage != Some(DataDamage::Database)).then_some(data)
    };
    let data = model.running_member(member).or_else(on_disk);
    let data = data.ok_or_else(|| format!("no member serves on `{member}`"))?;
    let mut store = data.store.clone();
    store.saved_alarms.clone_from(&data.alarms);
    model.control.insert(dest.clone(), snapshot_file(store));
    Ok(true)
}

/// A valid snapshot file with this data.
pub(crate) fn snapshot_file(store: Store) -> ControlFile {
    ControlFile {
        sha256: hex::encode(Sha256::digest(format!("{store:?}"))),
        size: 20_512,
        snapshot: Some(store),
        ..ControlFile::default()
    }
}
