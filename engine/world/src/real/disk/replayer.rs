//! Chooses the etcd that replays a WAL.
//!
//! An older etcd ignores the parts of a request that it doesn't know: 3.4 gives a user of 3.5 an
//! empty password. A newer etcd upgrades the database. So the version comes from the data. It is
//! the last cluster version in the WAL, or the version of the database that the WAL is replayed
//! onto, whichever is newer.

use runbook_model::facts::{HostFacts, Tool};
use runbook_model::guard::member_probe;
use runbook_model::host::MemberSpec;
use runbook_run::world::Observe as _;
use runbook_snapshot::MinorVersion;

use super::disk_error::DiskError;
use crate::real::world::RealWorld;

#[derive(Clone, Copy)]
pub(crate) enum Replayer<'a> {
    /// The path of the member's own etcd, which will also serve the result. As in an upgrade, it may be
    /// one minor version newer than the data.
    Member(&'a str),
    /// The first of these directories whose etcd has the data's minor version. A newer etcd would upgrade
    /// the result, and the cluster could no longer restore it.
    Among(&'a [String]),
}

/// Paths on the host.
pub(crate) struct ReplayTools {
    pub etcd: String,
    pub restore: String,
}

impl RealWorld {
    /// `needed` is the data's version, if that is known.
    pub(crate) async fn replay_tools(
        &self,
        spec: &MemberSpec,
        replayer: Replayer<'_>,
        needed: Option<MinorVersion>,
    ) -> Result<ReplayTools, DiskError> {
        match replayer {
            Replayer::Member(path) => {
                // A tool in a container's image has no absolute path.
                let dir = path.strip_suffix("/etcd").filter(|dir| dir.starts_with('/'));
                let facts = self.probe_tools(spec, dir).await?;
                let etcd = facts.tools.iter().find(|tool| tool.path == path);
                let etcd = etcd.ok_or_else(|| DiskError::NoEtcd(path.to_owned()))?;
                if let Some(why) = facts.binaries.why_unknown([etcd], &spec.host) {
                    return Err(DiskError::BehindScript(why));
                }
                if let Some(needed) = needed
                    && !is_same_or_next(etcd, needed)
                {
                    let found = etcd.version.clone();
                    return Err(DiskError::OtherEtcdOnHost { needed, found });
                }
                if let Some(why) = facts.why_restore_tool_is_unknown(&spec.host) {
                    return Err(DiskError::BehindScript(why));
                }
                with_restore_tool(etcd, &facts)
            }
            Replayer::Among(dirs) => {
                for dir in dirs {
                    let facts = self.probe_tools(spec, Some(dir)).await?;
                    if let Some(etcd) = facts.tool("etcd")
                        && (needed.is_none() || minor_version(etcd) == needed)
                        && let Ok(tools) = with_restore_tool(etcd, &facts)
                    {
                        return Ok(tools);
                    }
                }
                Err(DiskError::NoEtcdInPath(needed))
            }
        }
    }

    /// A probe only reports the first tool of each name, so it looks in `first_dir` first.
    async fn probe_tools(
        &self,
        spec: &MemberSpec,
        first_dir: Option<&str>,
    ) -> Result<HostFacts, DiskError> {
        let mut request = member_probe(spec);
        request.bin_dirs.splice(..0, first_dir.map(str::to_owned));
        Ok(self.probe(&spec.host, &request).await?)
    }
}

fn minor_version(tool: &Tool) -> Option<MinorVersion> {
    MinorVersion::parse(&tool.version)
}

fn is_same_or_next(etcd: &Tool, data: MinorVersion) -> bool {
    [Some(data), Some(MinorVersion(data.0, data.1 + 1))].contains(&minor_version(etcd))
}

/// Another version's tool may write a data directory that this etcd can't start with.
fn with_restore_tool(etcd: &Tool, facts: &HostFacts) -> Result<ReplayTools, DiskError> {
    let fits = |tool: &&Tool| tool.can_restore && minor_version(tool) == minor_version(etcd);
    let usual = facts.restore_tool();
    let tool = usual.into_iter().chain(&facts.tools).find(fits).or(usual);

    // A script may add the settings of the real member, so its binary is run instead.
    let binary = |tool: &Tool| facts.binaries.binary_of(&tool.path).map(str::to_owned);
    Ok(ReplayTools {
        etcd: binary(etcd).ok_or_else(|| DiskError::NoEtcd(etcd.path.clone()))?,
        restore: tool.and_then(binary).ok_or(DiskError::NoRestoreTool)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tool(name: &str, version: &str) -> Tool {
        Tool {
            name: name.to_owned(),
            path: format!("/{version}/{name}"),
            version: version.to_owned(),
            restore_bump: name == "etcdutl",
            can_restore: name != "etcd",
        }
    }

    #[test]
    fn a_member_replays_its_own_version_and_the_one_before() {
        let replays = |version| is_same_or_next(&tool("etcd", version), MinorVersion(3, 5));
        let found = ["3.4.23", "3.5.1", "3.6.0-rc.1", "3.7.4", ""].map(replays);
        assert_eq!(found, [false, true, true, false, false]);
    }

    #[test]
    fn prefers_the_restore_tool_of_the_same_version() {
        let facts = HostFacts {
            tools: vec![tool("etcdutl", "3.7.4"), tool("etcdctl", "3.4.23")],
            ..HostFacts::default()
        };
        let chosen = |version| with_restore_tool(&tool("etcd", version), &facts).unwrap().restore;
        assert_eq!(chosen("3.4.23"), "/3.4.23/etcdctl");
        assert_eq!(chosen("3.6.17"), "/3.7.4/etcdutl");
    }
}
