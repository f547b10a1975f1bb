//! How long the requests of clients wait for the tier process.

use base::Monotonic;
use settings::BrokerSettings;
use std::time::Duration;

/// The tier process answers from its cache within this time. Each part of a long request gets it, so that one slow
/// partition does not keep all later ones from being read.
pub(crate) const CACHED_ANSWER_TIME: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct RemoteWaits {
    fetch: Duration,
    list_offsets: Duration,
    fetch_timeouts: u64,
}

impl RemoteWaits {
    pub(crate) fn set(&mut self, broker: &BrokerSettings) {
        let duration = |millis: i64| Duration::from_millis(millis.clamp(1, i32::MAX.into()).unsigned_abs());
        self.fetch = duration(broker.typed().remote_fetch_max_wait_ms.into());
        self.list_offsets = duration(broker.typed().remote_list_offsets_request_timeout_ms);
    }

    /// For a fetch that has waited for remote records since `began`.
    pub(crate) fn fetch_deadline(&self, now: Monotonic, began: Monotonic) -> Monotonic {
        (began + self.fetch).max(now + self.fetch.min(CACHED_ANSWER_TIME))
    }

    pub(crate) fn list_offsets(&self) -> Duration {
        self.list_offsets
    }

    pub(crate) fn count_fetch_timeout(&mut self) {
        self.fetch_timeouts += 1;
    }

    pub(crate) fn take_fetch_timeouts(&mut self) -> u64 {
        std::mem::take(&mut self.fetch_timeouts)
    }
}
