//! A WAL directory of its own. etcd creates it under another name, and then renames it. So etcd must
//! be allowed to write to the directory above, and the WAL directory can't be a mount point.

use runbook_model::host::MemberSpec;

use super::configure::has_no_data;
use crate::error::PlanResult;
use crate::verbs::{ActionDraft, VerbContext, refuse};
use crate::{host_files, member, paths};

/// An ACL that lets another user write also shows in the group's bits.
const WRITABLE_BY_OTHERS: u32 = 0o022;

pub(super) fn create_parent(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let wal_dir = spec.wal_dir.as_ref()?;
    if !has_no_data(context, spec) {
        return None;
    }
    let access = host_files::user_access(0o700, member::owner(spec, Some(context.facts)));
    host_files::create_missing_directory(context.facts, paths::parent(wal_dir), access)
}

/// Refuses a start at which etcd couldn't create its WAL, before the run removes or adds a member.
/// Another tool's unit or a drop-in may grant a missing permission itself, so that is only a warning.
pub(in crate::verbs) fn check_start(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<Option<String>> {
    let Some((why, help)) = obstacle(context, spec) else {
        return Ok(None);
    };
    let why = format!("etcd can't create its WAL on `{}`: {why}", spec.host);
    let unit = context.facts.services.get(&spec.unit);
    let has_drop_ins = unit.is_some_and(|unit| unit.sources.len() > 1);
    let mut dirs = spec.wal_dir.iter().filter_map(|dir| context.facts.data_dirs.get(dir));
    let is_mount_point = dirs.any(|dir| dir.mount_point);
    if is_mount_point || (context.writes_own_files(spec) && !has_drop_ins) {
        refuse(why, help)
    } else {
        Ok(Some(format!("{why}; {help}")))
    }
}

/// What is in the way, and what removes it.
fn obstacle(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<(String, String)> {
    let wal_dir = spec.wal_dir.as_ref()?;
    let found = context.facts.data_dirs.get(wal_dir)?;
    let has_wal = found.exists && !found.empty;
    // The paths in a container aren't those of the host.
    if has_wal || !has_no_data(context, spec) || spec.platform().is_isolated() {
        return None;
    }

    let user = member::owner(spec, Some(context.facts));
    if found.mount_point {
        return Some((
            format!("`{wal_dir}` is a mount point"),
            format!("for a host without a member, set `etcd_wal_dir={wal_dir}/etcd/wal`"),
        ));
    }
    let path = paths::parent(wal_dir);
    let parent = context.facts.dirs.get(path)?;
    let may_write = user == "root" || user == parent.owner || parent.mode & WRITABLE_BY_OTHERS != 0;
    (parent.exists && !may_write).then(|| {
        (
            format!("the user `{user}` can't write to `{path}`"),
            format!(
                "allow that, or for a host without a member, set `etcd_wal_dir={path}/etcd/wal`"
            ),
        )
    })
}
