//! Carries out what the schedule of the log cleaner asks of one core.

use crate::context::CoreContext;
use crate::mesh::message::{CleanerNews, CleanerOrder, NodeMessage};
use counters::Counter;
use net::Streams;
use nvme_log::Store;
use offload::Offload;

pub(super) fn on_cleaner_order(
    core: &mut CoreContext<impl Streams, impl Offload>,
    store: &mut Store,
    order: CleanerOrder,
) {
    match order {
        // The schedule waits for all cores.
        CleanerOrder::Survey if store.stop_reason().is_some() => tell_cleaner(core, CleanerNews::Surveyed(None)),
        CleanerOrder::Survey => store.survey_logs(),
        CleanerOrder::Clean { partition, options } => {
            if store.find(partition).is_some_and(|log| store.clean(core.now, log, options)) {
                core.counters.set(Counter::CleanerRunningPasses, 1);
            } else {
                tell_cleaner(core, CleanerNews::PassRefused);
            }
        }
        CleanerOrder::Limit { bytes_per_second } => store.limit_cleaning(bytes_per_second),
    }
}

pub(super) fn tell_cleaner(core: &mut CoreContext<impl Streams, impl Offload>, news: CleanerNews) {
    core.send_to_node(NodeMessage::Cleaner { core: core.id, news });
}
