//! Hosts on which a package has started an etcd of its own, beside the member that has the data.
//!
//! They look like members that were restored by hand, but no rebuild is needed: the member with the
//! data keeps serving, and the others join it.

use runbook_model::advice::command::EXEC;
use runbook_model::host::HostName;
use runbook_model::restored_alone::unjoined_hosts;
use runbook_model::shell::quote;
use runbook_model::view::View;

use crate::remedy::names;

pub(crate) fn unjoined_task(view: &View) -> Option<String> {
    let unjoined = unjoined_hosts(view);
    let has_keys = |host: &&HostName| view.held_data(host).is_some_and(|data| !data.is_blank());
    let with_keys: Vec<_> = view.specs.keys().filter(has_keys).collect();
    let blank: Vec<_> = unjoined.iter().copied().filter(|h| !has_keys(h)).collect();

    let (hosts, example) = if with_keys.len() == 1 {
        (names(&blank), *blank.first()?)
    } else {
        let choice = "each host except the one whose data you want to keep";
        (choice.to_owned(), *unjoined.last()?)
    };
    let spec = &view.specs[example];
    Some(format!(
        "run `systemctl disable --now {} && mv {} $(mktemp -d)` as root on {hosts}; {} then adds those hosts",
        spec.unit,
        quote(&spec.data_dir),
        EXEC.with("scale-up.etcdrb")
    ))
}
