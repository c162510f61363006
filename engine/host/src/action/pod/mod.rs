//! What runs in a StatefulSet's maintenance pod. Stopping and starting its member takes no script.

use runbook_model::pod::{JoinMethod, PodJoin};

use super::call;
use crate::names::{BadValue, normalize_path};

pub(super) const POD: &str = include_str!("pod.sh");
/// These two are whole scripts, for `sh -c`.
pub const PREPARE_POD: &str = include_str!("prepare_pod.sh");
pub const POD_NOTES: &str = include_str!("pod_notes.sh");

pub(super) fn join(join: Option<&PodJoin>) -> Result<String, BadValue> {
    let Some(PodJoin {
        data_dir,
        flags,
        method,
    }) = join
    else {
        return Ok(":".to_owned());
    };
    let until = if *method == JoinMethod::PromoteFirst {
        "promoted"
    } else {
        "joined"
    };
    let arguments = [normalize_path(data_dir)?, until.to_owned()].into_iter();
    call("join_from_pod", arguments.chain(flags.iter().cloned()))
}
