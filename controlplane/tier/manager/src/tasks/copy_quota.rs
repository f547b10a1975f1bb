//! `remote.log.manager.copy.max.bytes.per.second` (KIP-956). As in Kafka, a copy is charged whole when it starts, and
//! an idle broker may use the bytes of all its past windows at once.

use base::Monotonic;
use settings::TierQuota;
use std::time::Duration;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

#[derive(Debug, Default)]
pub(super) struct CopyQuota {
    /// The bytes that the rate had not paid for at `charged_at`. A new rate applies to them at once.
    debt: u128,
    charged_at: Monotonic,
}

impl CopyQuota {
    /// When the next copy may start.
    pub fn free_at(&self, quota: TierQuota) -> Monotonic {
        let Some(rate) = quota.bytes_per_second else { return Monotonic::ZERO };
        let nanos = self.debt * NANOS_PER_SECOND / u128::from(rate.max(1));
        let paid_after = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let past_windows = u64::from(quota.windows.saturating_sub(1)) * u64::from(quota.window_seconds);
        self.charged_at + paid_after.saturating_sub(Duration::from_secs(past_windows))
    }

    pub fn charge(&mut self, bytes: u32, quota: TierQuota, now: Monotonic) {
        self.debt = quota.bytes_per_second.map_or(0, |rate| {
            let paid = now.since(self.charged_at).as_nanos() * u128::from(rate) / NANOS_PER_SECOND;
            self.debt.saturating_sub(paid) + u128::from(bytes)
        });
        self.charged_at = now;
    }
}
