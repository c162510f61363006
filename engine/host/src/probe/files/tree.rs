//! What `tree_facts` prints.

use runbook_model::tree::{AlikeEntries, TreeFacts};

/// None if a part of the tree couldn't be read.
pub(super) fn parse(text: &str) -> Option<TreeFacts> {
    let mut tree = TreeFacts::default();
    for line in text.lines() {
        match line.split(':').map(str::trim).collect::<Vec<_>>()[..] {
            [""] => {}
            ["data"] => tree.has_etcd_data = true,
            ["bytes", bytes] => tree.bytes = bytes.parse().ok()?,
            ["mount"] => tree.has_mount = true,
            [count, kind, mode, user, uid, group, gid] => tree.entries.push(AlikeEntries {
                count: count.parse().ok()?,
                is_dir: kind == "d",
                mode: u32::from_str_radix(mode, 8).ok()?,
                owner: [user, uid].map(str::to_owned),
                group: [group, gid].map(str::to_owned),
            }),
            _ => return None,
        }
    }
    Some(tree)
}
