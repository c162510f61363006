//! Directories with everything in them.

use runbook_model::tree::{AlikeEntries, TreeChange, TreeFacts, is_within};
use runbook_run::world::Order;

use crate::actions::{ActionResult, backup_key, set_access};
use crate::model::{File, SimHost};

/// The files of a tree, and the owners of its directories.
pub(crate) type Tree = (Vec<(String, File)>, Vec<(String, String)>);

fn read(host: &SimHost, top: &str) -> Tree {
    let files = host.files.clone().into_iter();
    let dirs = host.dirs.clone().into_iter();
    (
        files.filter(|(path, _)| is_within(path, top)).collect(),
        dirs.filter(|(path, _)| is_within(path, top)).collect(),
    )
}

/// Whether the tree has the database or the WAL of the member in `data_dir`.
fn has_member_files(top: &str, data_dir: &str) -> bool {
    let dirs = ["member/snap", "member/wal"];
    dirs.iter().any(|dir| is_within(&format!("{data_dir}/{dir}"), top))
}

/// Simulated directories have no modes, so only files are listed.
pub(crate) fn facts(host: &SimHost, top: &str) -> TreeFacts {
    let entries = read(host, top).0.into_iter().map(|(_, file)| {
        let owner = [file.owner.clone(), file.owner];
        AlikeEntries { count: 1, is_dir: false, mode: file.mode, group: owner.clone(), owner }
    });
    TreeFacts {
        entries: entries.collect(),
        has_etcd_data: host
            .data
            .iter()
            .any(|(path, data)| data.member.is_some() && has_member_files(top, path)),
        has_mount: false,
        // Simulated disks always have room for an undo copy.
        bytes: 0,
    }
}

pub(crate) fn change(
    host: &mut SimHost,
    order: &Order,
    top: &str,
    change: &TreeChange,
) -> ActionResult {
    let before = read(host, top);
    let key = backup_key(order, top);
    host.kept_trees.entry(key.clone()).or_insert_with(|| before.clone());
    match change {
        TreeChange::Remove | TreeChange::RemoveWithoutUndo => {
            host.files.retain(|path, _| !is_within(path, top));
            host.dirs.retain(|path, _| !is_within(path, top));
        }
        TreeChange::SetAccess(access) => {
            let files = before.0.iter().map(|(path, _)| path);
            for path in files.chain(before.1.iter().map(|(path, _)| path)) {
                set_access(host, path, access)?;
            }
        }
        TreeChange::PutBack => {
            let (files, dirs) = host.kept_trees.remove(&key).unwrap_or_default();
            host.files.extend(files);
            host.dirs.extend(dirs);
        }
    }
    Ok(before != read(host, top))
}
