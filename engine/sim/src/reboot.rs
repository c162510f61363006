//! Reboots that a run asks for. Unlike a power cut, they don't interrupt their own order.

use std::time::Duration;

use runbook_run::world::Order;
use tokio::time::sleep;

use crate::actions::ActionResult;
use crate::model::OrderContext;
use crate::receipts::ReceiptKey;
use crate::world::SimWorld;

/// How long a host is down, unless the runbook expects it back sooner.
const DOWN_S: u64 = 20;

pub(crate) async fn reboot(
    world: &SimWorld,
    context: &OrderContext,
    order: &Order,
    index: usize,
    wait_s: u64,
) -> ActionResult {
    let name = &context.host;
    let boot = world.edit_for(context, |model| {
        let host = model.hosts.get_mut(name)?;
        let receipt = host.receipts.get_mut(&ReceiptKey::from(order))?;
        // What was undone may be done again, and the other way around.
        host.reboots.retain(|(_, step, undo, _)| *step != order.step || *undo == order.undo);
        let mark = (order.run.clone(), order.step, order.undo, index);
        if receipt.boot != host.boot || !host.reboots.insert(mark) {
            return None;
        }
        receipt.boot += 1;
        let boot = receipt.boot;
        host.files.retain(|path, _| !path.starts_with("/run/"));
        // They stop cleanly, so nothing restarts those that aren't enabled.
        host.services.values_mut().for_each(|s| s.running = false);
        model.shut_down(name);
        Some(boot)
    });
    let Some(boot) = boot else {
        return Ok(false);
    };
    sleep(Duration::from_secs(DOWN_S.min(wait_s))).await;
    if world.boot(name) != boot {
        return Err("the host lost power while it rebooted".to_owned());
    }
    world.edit_for(context, |model| model.power_on(name));
    Ok(true)
}
