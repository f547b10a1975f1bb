//! The direct path between the sessions and the partitions of one core (dataplane/PRODUCE.md).

use crate::clients::Clients;
use crate::context::CoreContext;
use crate::driver::watchdog::Step;
use crate::storage::Storage;
use counters::Counter;
use net::Streams;
use offload::Offload;

/// Carries batches from the sessions of this core to its partitions, and the answers back. Returns how many. They
/// need no message, and go before messages, since later batches of a client may be in these.
#[inline]
pub(crate) fn exchange_directly(
    core: &mut CoreContext<impl Streams, impl Offload>,
    clients: &mut Clients,
    storage: &mut Storage,
) -> usize {
    let mut count = 0;
    let mut appended = 0;
    // An answer may let the next request of its client begin. `session::limits::REQUESTS_A_TURN` ends this.
    while !(storage.direct_answers().is_empty()
        && clients.outputs().appends.is_empty()
        && clients.outputs().overdue.is_empty())
    {
        for answer in storage.direct_answers().drain(..) {
            count += 1;
            clients.on_appended(core, answer);
        }
        let outputs = clients.outputs();
        appended += outputs.appends.len();
        for append in outputs.appends.drain(..) {
            count += 1;
            storage.append_directly(core.now, append);
        }
        for (request, partition) in outputs.overdue.drain(..) {
            count += 1;
            storage.expire_directly(core.now, request, partition);
        }
    }
    if appended > 0 {
        core.counters.add(Counter::ProduceDirect, appended as u64);
        core.watchdog.end_step(Step::Partition);
    }
    if count > 0 {
        storage.send_outputs(core);
        clients.send_outputs(core);
    }
    count
}
