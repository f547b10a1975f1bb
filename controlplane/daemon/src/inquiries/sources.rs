//! What the task of an inquiry gets from the main loop.

use base::CoreId;
use link::{ToDataplane, UsageCursor, UsagePage};
use node::ControlPlaneStatus;
use settings::BrokerSettings;
use std::time::Duration;
use tier_link::ReadStatistics;
use tokio::sync::{oneshot, watch};

/// A store that takes longer for a probe counts as failed. Commands wait at least 5 s for the status.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The statistics come with the result of the probe, or before it.
const STATISTICS_TIMEOUT: Duration = Duration::from_millis(500);

/// What the main loop adds to the status.
pub(crate) struct LoopFacts {
    pub settings: BrokerSettings,
    pub status: ControlPlaneStatus,
    /// `None` without tiered storage.
    pub store: Option<StoreFacts>,
    pub controllers: Vec<i32>,
}

pub(crate) struct StoreFacts {
    /// It changes when the probe has ended. `None` while the tier process is not connected.
    pub probe: Option<watch::Receiver<Option<String>>>,
    /// It was asked for before the probe.
    pub reads: watch::Receiver<ReadStatistics>,
    pub copy_failure: Option<String>,
    /// A partition that this node leads has segments in the store.
    pub has_segments: bool,
}

pub(crate) struct StoreFailure {
    pub reason: String,
    /// Consumers get no remote records.
    pub stops_reads: bool,
}

impl StoreFacts {
    /// A store that answers the probe may still refuse reads, or copies, for example because it is full.
    pub async fn failure(mut self) -> Option<StoreFailure> {
        if let Some(reason) = self.failed_probe().await {
            return Some(StoreFailure { reason, stops_reads: self.has_segments });
        }
        let _has_come = tokio::time::timeout(STATISTICS_TIMEOUT, self.reads.changed()).await;
        let failing = self.reads.borrow().failing_partitions;
        if failing > 0 {
            let reason = format!("partitions whose last reads have failed: {failing}");
            return Some(StoreFailure { reason, stops_reads: true });
        }
        Some(StoreFailure { reason: self.copy_failure?, stops_reads: false })
    }

    async fn failed_probe(&mut self) -> Option<String> {
        let Some(probe) = &mut self.probe else { return Some("the tier process does not run".to_owned()) };
        if tokio::time::timeout(PROBE_TIMEOUT, probe.changed()).await.is_err() {
            let silence = || format!("the store has not answered within {} s", PROBE_TIMEOUT.as_secs());
            return Some(self.copy_failure.clone().unwrap_or_else(silence));
        }
        probe.borrow().clone()
    }
}

/// The page that the main loop waits for.
pub(crate) struct PageRequest {
    core: CoreId,
    from: UsageCursor,
    reply: oneshot::Sender<UsagePage>,
}

impl PageRequest {
    pub fn new(core: CoreId, from: UsageCursor, reply: oneshot::Sender<UsagePage>) -> PageRequest {
        PageRequest { core, from, reply }
    }

    pub fn message(&self) -> ToDataplane {
        ToDataplane::ReadUsage { core: self.core, from: self.from }
    }

    /// False for a page that has come too late for an earlier request.
    pub fn wants(&self, page: &UsagePage) -> bool {
        self.core == page.core && self.from == page.from
    }

    pub fn answer(self, page: UsagePage) {
        let _has_given_up = self.reply.send(page);
    }
}
