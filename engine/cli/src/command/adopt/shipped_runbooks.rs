//! Which shipped runbooks would work on a cluster now.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use runbook_model::guard::Guard;
use runbook_model::version::Version;
use runbook_model::view::View;
use runbook_report::text::escape;
use tokio::task::JoinSet;

use crate::args::{ConnectionArgs, InventoryArgs, RunbookArgs};
use crate::environment::Environment;
use crate::failure::Failure;
use crate::inventories;
use crate::library::{EMBEDDED, RUNBOOKS};
use crate::planning::Inputs;
use crate::real_hosts::make_plan;

/// Plans that are made at the same time. Each opens up to three sessions on a host, and sshd
/// allows 10 by default.
const AT_ONCE: usize = 2;

/// Longest reason that is shown, in characters.
const REASON_LENGTH: usize = 120;

/// Whether a runbook would start now.
enum Start {
    Now,
    OnceQuorumIsLost,
    Refused(String),
}

/// Plans every shipped runbook, and lists those that would start and why the others wouldn't.
/// Changes nothing. Must run in a [`tokio::task::LocalSet`].
pub async fn plan_all(
    inventory: InventoryArgs,
    view: &View,
    group: &str,
    connection: &ConnectionArgs,
    environment: &Environment,
) -> Result<String, Failure> {
    let written = inventories::read(&inventory)?;
    // A new inventory names hosts after their members, and the view after their addresses.
    let member =
        view.specs
            .iter()
            .next()
            .map(|(host, spec)| match written.hosts().contains(host) {
                true => host.as_str(),
                false => spec.name.as_str(),
            });
    let mut plans = JoinSet::new();
    let (mut names, mut started) = (RUNBOOKS.iter(), BTreeMap::new());
    loop {
        while plans.len() < AT_ONCE
            && let Some(runbook) = names.next()
        {
            let name = runbook.name.trim_end_matches(".etcdrb");
            let mut inventory = inventory.clone();
            inventory
                .variables
                .extra
                .extend(example(name, view, member));
            let args = RunbookArgs {
                runbook: format!("{EMBEDDED}{}", runbook.name),
                inventory,
                group: Some(group.to_owned()),
                connection: connection.clone(),
                overrides: Vec::new(),
                reason: None,
                diff: false,
            };
            let environment = Environment {
                can_ask: false,
                ..environment.clone()
            };
            plans.spawn_local(async move { (name, plan_one(&args, &environment).await) });
        }
        match plans.join_next().await {
            Some(Ok((name, start))) => drop(started.insert(name, start)),
            Some(Err(error)) => return Err(std::io::Error::other(error).into()),
            None => return Ok(table(&started)),
        }
    }
}

async fn plan_one(args: &RunbookArgs, environment: &Environment) -> Start {
    let planned = async {
        let inputs = Inputs::read(args, true, environment)?;
        make_plan(&args.connection, &inputs, environment).await
    };
    let plan = match planned.await {
        Ok(planned) => planned.plan,
        Err(failure) => {
            let message = failure.reports.first().map(ToString::to_string);
            return Start::Refused(message.unwrap_or_default());
        }
    };
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    match refusing.collect::<Vec<_>>()[..] {
        _ if plan.converged.is_some() => Start::Now,
        [] => Start::Now,
        [guard] if matches!(guard.guard, Guard::QuorumLost { .. }) => Start::OnceQuorumIsLost,
        [guard, ..] => Start::Refused(guard.verdict.headline().to_owned()),
    }
}

fn table(started: &BTreeMap<&str, Start>) -> String {
    let (mut now, mut later, mut refused) = (Vec::new(), Vec::new(), String::new());
    let width = started.keys().map(|name| name.len()).max().unwrap_or(0);
    for (name, start) in started {
        match start {
            Start::Now => now.push(*name),
            Start::OnceQuorumIsLost => later.push(*name),
            Start::Refused(why) => {
                let why = escape(why);
                let why = console::truncate_str(&why, REASON_LENGTH, "...");
                let _ = writeln!(refused, "  {name:width$}  {why}");
            }
        }
    }
    let mut text = format!("These runbooks work now:\n  {}\n", now.join(", "));
    if !later.is_empty() {
        let _ = writeln!(
            text,
            "These work once quorum is lost:\n  {}",
            later.join(", ")
        );
    }
    if !refused.is_empty() {
        let _ = write!(text, "These don't:\n{refused}");
    }
    text
}

/// The parameter that a runbook requires, with a value that fits this cluster.
fn example(runbook: &str, view: &View, member: Option<&str>) -> Option<String> {
    let versions = view.cluster.serving();
    let versions = versions.filter_map(|(_, status)| Version::parse(&status.version));
    let mut version = versions.min()?;
    match runbook {
        "replace" | "scale-down" => Some(format!("member={}", member?)),
        "downgrade" => Some(format!("version={version}")),
        "upgrade" => {
            version.patch += 1;
            Some(format!("version={version}"))
        }
        _ => None,
    }
}
