//! How members are installed, for a command that also works without their hosts.

use std::collections::BTreeMap;

use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::endpoint_url::is_loopback;
use runbook_model::guard::member_probe;
use runbook_model::host::MemberSpec;
use runbook_model::view::{Needs, View};
use runbook_report::text::escape;
use runbook_run::observe;

use super::open::{Cluster, Target};
use crate::context::Context;
use crate::inputs::request::ConnectionOptions;

/// Gives members the client URLs that their hosts show, unless the
/// inventory sets them. Only hosts are asked, so no etcd login is needed.
pub fn use_running_urls(
    specs: &mut [MemberSpec],
    inventory: &Inventory,
    connection: &ConnectionOptions,
    context: &Context,
) {
    let declared: BTreeMap<_, _> =
        specs.iter().map(|spec| (spec.host.clone(), spec.clone())).collect();
    let hosts: Vec<_> = declared.keys().cloned().collect();
    let needs = Needs {
        hosts: specs.iter().map(|spec| (spec.host.clone(), member_probe(spec))).collect(),
        ..Needs::default()
    };
    let target = Target {
        inventory,
        hosts: &hosts,
        members: declared.clone(),
        needs_login: false,
        backup_keys: BackupKeys::default(),
    };
    let view = context
        .block_on(async {
            let world = Cluster::open(target, connection, context)?.world;
            Ok(observe(&world, &needs, &declared, connection.forks).await)
        })
        .unwrap_or_default();
    let installed = view.installed_members(&declared);
    for spec in specs {
        if view.facts(&spec.host).is_none() {
            context.warn_once(&format!("{} can't be reached, so its scheme and port are the inventory's; `--offline` doesn't try", spec.host));
        }
        if let Some(urls) = unknown_metrics_urls(spec, &view) {
            context.warn_once(&escape(&format!(
                "{} also serves metrics at {urls}; to scrape that instead of its client URL, set `etcd_extra=ETCD_LISTEN_METRICS_URLS={urls}` for it",
                spec.host
            )));
        }
        let Some(found) = installed.get(&spec.host) else {
            continue;
        };
        (spec.scheme, spec.client_port) = (found.scheme, found.client_port);
        // Prometheus couldn't use a member's loopback address.
        if found.address.parse::<std::net::IpAddr>().is_ok_and(|address| !address.is_loopback())
            && spec.platform().has_own_host()
        {
            spec.address.clone_from(&found.address);
        }
    }
}

/// The metrics URLs that only the host's configuration has, if Prometheus could reach one of them.
fn unknown_metrics_urls<'a>(spec: &MemberSpec, view: &'a View) -> Option<&'a str> {
    let urls =
        view.installation_on_host(&spec.host)?.current_settings()?.get("listen-metrics-urls")?;
    let is_declared = spec.extra.iter().any(|(name, _)| name == "ETCD_LISTEN_METRICS_URLS");
    let is_reachable = is_loopback(&spec.client_url()) || !urls.split(',').all(is_loopback);
    (!is_declared && is_reachable).then_some(urls)
}
