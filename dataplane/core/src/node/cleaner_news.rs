//! Hands the news of the cores' cleaners to the schedule, and logs it.

use crate::context::CoreContext;
use crate::mesh::message::CleanerNews;
use crate::node::cleaner_schedule::CleanerSchedule;
use crate::storage::cleaner_report::log_pass;
use base::{CoreId, PartitionId, RepeatedEvents};
use counters::Counter;
use net::Streams;
use nvme_log::PassError;
use offload::Offload;
use view::View;

#[derive(Default)]
pub(crate) struct CleanerReports {
    /// Passes that find no space are tried again every second. This keeps them from filling the log with warnings.
    without_space: RepeatedEvents<PartitionId>,
}

impl CleanerReports {
    /// The schedule has the orders that follow from the news.
    pub(crate) fn on_news(
        &mut self,
        core: &CoreContext<impl Streams, impl Offload>,
        schedule: &mut CleanerSchedule,
        view: &View,
        (from, news): (CoreId, CleanerNews),
    ) {
        match news {
            CleanerNews::Surveyed(dirtiest) => {
                if schedule.on_surveyed(core.now.monotonic, from, dirtiest) {
                    core.counters.set(Counter::CleanerLastRun, u64::try_from(core.now.wall.0).unwrap_or(0));
                }
            }
            CleanerNews::PassEnded { partition, result } => {
                if *result != Err(PassError::NoSpace) || self.without_space.begins(core.now.monotonic, partition) {
                    log_pass(view, partition, &result);
                }
                schedule.on_pass_ended(from);
            }
            CleanerNews::PassRefused => schedule.on_pass_refused(from),
        }
    }
}
