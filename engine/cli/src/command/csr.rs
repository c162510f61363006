//! `runbook csr`.

use std::path::{Path, PathBuf};

use clap::Args;
use runbook_model::host::MemberSpec;
use runbook_operations::cluster::observe::observe_cluster;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::request::ClusterRequest;
use runbook_pki::PkiSpec;
use runbook_plan::{certificate_requests, has_other_certificates};

use super::CommandResult;
use crate::args::{ConnectionArgs, InventoryArgs};
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook csr -i prod.inv
  runbook csr -i prod.inv --renew
  openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -days 365 <peer.csr >peer.crt

For members that need certificates of a CA whose key isn't on the control node. Each request is written
next to where the signed certificate belongs, and so is its key. Changes nothing on any host.")]
pub struct CsrArgs {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
    /// Also request replacements for existing certificates, with the same names
    #[arg(long)]
    pub renew: bool,
    /// Request all certificates in this directory, for `rotate-ca.etcdrb -e ca=DIR`
    #[arg(short = 'o', long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

pub fn run(args: &CsrArgs, context: &Context) -> CommandResult {
    let cluster = ClusterRequest {
        inventory: args.inventory.request(),
        connection: args.connection.options(),
        group: args.group.clone(),
    };
    let view = observe_cluster(&cluster, context)?;
    let members: Vec<MemberSpec> = view.specs.values().cloned().collect();
    let Some(first) = members.first() else {
        return Err(Failure::input(format!("the group `{}` has no hosts", args.group), None));
    };
    let mut requests = certificate_requests(&members, &view);
    if requests.is_empty() {
        eprintln!("no certificate is missing: the members use plain HTTP");
        return Ok(exit::OK);
    }
    // The others keep the certificates that another tool issued.
    requests.retain(|request| {
        let keeps =
            |spec: &MemberSpec| spec.name == request.name && has_other_certificates(spec, &view);
        args.renew || args.out.is_some() || !members.iter().any(keeps)
    });
    let spec = PkiSpec {
        dir: args.out.as_deref().unwrap_or(Path::new(&first.control_pki_dir)),
        cluster: &first.cluster,
        members: &requests,
        days: 0,
        renew_s: args.renew.then_some(u64::MAX),
        backup_dir: None,
        borrowed_key: None,
    };
    let written = runbook_pki::request(&spec, view.now)
        .and_then(|written| runbook_pki::hide_from_git(spec.dir).map(|()| written))
        .map_err(|error| Failure::input(error.to_string(), error.help().to_owned()))?;
    for path in &written {
        print(&format!("{}\n", path.display()))?;
    }
    eprintln!(
        "{}",
        match written.len() {
            0 => "no certificate is missing; `--renew` requests new ones".to_owned(),
            _ => "have these signed, and put each certificate next to its request, as `.crt`"
                .to_owned(),
        }
    );
    Ok(exit::OK)
}
