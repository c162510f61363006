//! Moves data on a host, and brings files to the control host.

use runbook_model::action::DownloadSource;
use runbook_model::host::HostName;

use crate::actions::ActionResult;
use crate::data::{archive_data_dir, snapshot_file};
use crate::model::{ControlFile, Model, SimHost};

pub(crate) fn move_data_dir(host: &mut SimHost, from: &str, to: &str, aside: &str) -> ActionResult {
    let data_in = |dir: &str| host.data.get(dir).filter(|found| found.member.is_some()).cloned();
    let data = match (data_in(from), data_in(to)) {
        (Some(data), None) => data,
        (None, Some(_)) => return Ok(false),
        (Some(_), Some(_)) => return Err(format!("`{to}` is not empty")),
        (None, None) => return Err(format!("neither `{from}` nor `{to}` has a member's data")),
    };
    if data.member.iter().any(|member| member.store.bytes() > host.disk_free) {
        return Err("no space left on device".to_owned());
    }
    let mut name = aside.to_owned();
    let mut number = 1;
    while host.data.contains_key(&name) {
        number += 1;
        name = format!("{aside}.{number}");
    }
    archive_data_dir(host, from, &name)?;
    host.data.insert(to.to_owned(), data);
    Ok(true)
}

pub(crate) fn download(
    model: &mut Model,
    host: &HostName,
    source: &DownloadSource,
    dest: &str,
) -> ActionResult {
    let file = match source {
        DownloadSource::File(path) => {
            // Simulated hosts have no logs, and their programs write nothing, so any file counts as present.
            let found = model.hosts.get(host).and_then(|host| host.files.get(path));
            found.map_or_else(ControlFile::default, |file| ControlFile {
                sha256: file.sha256.clone(),
                size: file.size,
                ..ControlFile::default()
            })
        }
        DownloadSource::SnapshotWithout(prefix) => {
            let member = model
                .running_member(host)
                .ok_or_else(|| format!("no member serves on `{host}`"))?;
            snapshot_file(member.store.clone().without(&prefix.0))
        }
    };
    model.control.insert(dest.to_owned(), file);
    Ok(true)
}
