//! Recognizes an inventory in another checkout of the same repository.
//!
//! An inventory is identified by its path below the directory that has `.git`, or else
//! `ansible.cfg`, so that every checkout counts as the same inventory. Outside a repository, the
//! file's name has to do. A recorded path doesn't count if it leads to another file nearby, because
//! that is another cluster's inventory.

use std::path::Path;

/// Whether a manifest was written with this inventory, here or in another checkout. Both are absolute
/// paths, joined with `, `. `has_own_name` says that the inventory names its cluster.
pub fn is_same_inventory(recorded: &str, own: &str, has_own_name: bool) -> bool {
    let [recorded, own] = [recorded, own].map(|all| Vec::from_iter(all.split(", ").map(Path::new)));
    let is_same =
        |(recorded, own): (&&Path, &&Path)| recorded == own || is_copy(recorded, own, has_own_name);
    recorded.len() == own.len() && recorded.iter().zip(&own).all(is_same)
}

/// The same inventory without the place of this checkout, for a file that is kept in the repository.
pub fn in_any_checkout(own: &str) -> String {
    let moved = own.split(", ").map(|path| {
        let top = top_of_checkout(Path::new(path));
        match top.and_then(|top| Path::new(path).strip_prefix(top).ok()) {
            Some(name) => format!("/checkout/{}", name.display()),
            None => path.to_owned(),
        }
    });
    moved.collect::<Vec<_>>().join(", ")
}

fn top_of_checkout(path: &Path) -> Option<&Path> {
    let has = |name| path.ancestors().find(|dir| dir.join(name).exists());
    has(".git").or_else(|| has("ansible.cfg"))
}

fn is_copy(recorded: &Path, own: &Path, has_own_name: bool) -> bool {
    let top = top_of_checkout(own);
    let is_generic = own.file_stem().is_some_and(|stem| stem == "hosts" || stem == "inventory");
    // Outside of a repository, the file's name has to do, or else its directory's.
    let base = top.or_else(|| own.ancestors().nth(1 + usize::from(is_generic && !has_own_name)));
    let Some(name) = base.and_then(|base| own.strip_prefix(base).ok()) else {
        return false;
    };
    // `eu/prod.inv` ends like `prod.inv`, but this checkout may have both.
    let mut dirs = own.ancestors().skip(1).filter(|dir| top.is_none_or(|top| dir == &top));
    let is_neighbor = dirs.any(|dir| {
        let ends = recorded.ancestors().filter_map(|start| recorded.strip_prefix(start).ok());
        let mut others = ends.filter(|end| !own.ends_with(end)).map(|end| dir.join(end));
        others.any(|other| other.canonicalize().is_ok_and(|other| other != own))
    });
    own.is_absolute() && recorded.ends_with(name) && !is_neighbor
}
