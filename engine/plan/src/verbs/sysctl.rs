//! `sysctl`.

use runbook_model::action::Action;
use runbook_model::facts::ProbeRequest;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, file, line, refuse, unchanged};
use crate::error::{PlanResult, quoted};

/// The last file in the directory wins, and `/etc/sysctl.conf` is read as `99-sysctl.conf`.
const FILE: &str = "/etc/sysctl.d/zz-runbook.conf";

fn name(call: &VerbCall<'_>) -> PlanResult<String> {
    let name = call.required_text("name")?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    if !name.split('.').all(|part| !part.is_empty() && part.chars().all(is_plain)) {
        return refuse(
            format!("{} isn't the name of a kernel setting", quoted(&name)),
            "write it with dots: `sysctl vm.swappiness = 1`",
        );
    }
    Ok(name)
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { sysctls: vec![name(call)?], ..file::file_needs(Some(FILE.to_owned()))? })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let name = name(call)?;
    let value = call.required_text("value")?;
    let value = value.split_whitespace().collect::<Vec<_>>().join(" ");
    let Some(old) = context.facts.sysctls.get(&name) else {
        return refuse(
            format!("the kernel of `{}` has no setting `{name}`", call.host),
            "`sysctl -a` lists the settings there; those of a module exist only once it is loaded",
        );
    };
    let set = |value: &str| Action::Sysctl { name: name.clone(), value: value.to_owned() };
    // The kernel comes first, so that a value that it rejects never reaches the file.
    let mut work = Work::from(vec![ActionDraft {
        summary: format!("set {name}"),
        action: set(&value),
        change: if *old == value { unchanged(old) } else { changes(format!("{old} -> {value}")) },
        undo: vec![set(old)],
    }]);
    let pattern = format!("^{} *=", name.replace('.', r"\."));
    work.append(line::set(context, FILE, Some(format!("{name} = {value}")), Some(pattern), None)?);
    Ok(work)
}
