//! What clients have used of their quotas. A quota holds for the whole node, so each core reports to the others what
//! its own clients have used (dataplane/SECURITY.md#quotas).

use crate::limits::{BYTES_LIKE_A_REQUEST, QUOTA_REPORT_INTERVAL, QUOTA_USES_A_REPORT, REQUEST_SHARE_MAX};
use access::{Quota, QuotaKey, QuotaLedger, QuotaUse, QuotaWindows};
use base::{Monotonic, SortedMap};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Meters {
    ledger: QuotaLedger,
    has_other_cores: bool,
    unreported: SortedMap<QuotaKey, QuotaUse>,
    /// Set while something is unreported.
    report_at: Option<Monotonic>,
    /// The requests of this turn that have a quota on their time, each with its weight.
    shares: Vec<(Quota, usize)>,
    /// The weight of all requests of this turn.
    weight: usize,
    counts: ThrottleCounts,
}

/// Numbers for the metrics of a core, since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottleCounts {
    pub requests: u64,
    pub millis: u64,
}

impl Meters {
    pub fn new(windows: QuotaWindows, cores: u16) -> Meters {
        Meters { ledger: QuotaLedger::new(windows), has_other_cores: cores > 1, ..Meters::default() }
    }

    /// How long a client has to pause if it uses `amount` now. The amount is not charged.
    pub fn throttle_ms(&mut self, now: Monotonic, quota: Option<Quota>, amount: f64) -> u32 {
        quota.map_or(0, |quota| self.ledger.throttle_ms(now, quota, amount))
    }

    /// How long a client has to pause for the time that its requests have taken.
    pub fn request_throttle_ms(&mut self, now: Monotonic, quota: Option<Quota>) -> u32 {
        self.throttle_ms(now, quota, 0.0).min(self.ledger.windows().length_ms())
    }

    /// A response with more bytes would always be throttled.
    pub fn fetch_bytes_max(&self, quota: Option<Quota>) -> u32 {
        quota.map_or(u32::MAX, |quota| self.ledger.windows().burst(quota.per_second) as u32)
    }

    /// Returns when `take_report` is due, if that is earlier than before.
    pub fn charge(&mut self, now: Monotonic, quota: Quota, amount: f64) -> Option<Monotonic> {
        self.ledger.add(now, QuotaUse { quota, amount });
        if !self.has_other_cores {
            return None;
        }
        let unreported = self.unreported.entry(quota.key).or_insert(QuotaUse { quota, amount: 0.0 });
        unreported.amount += amount;
        // Otherwise a fast client could take a whole burst on each core.
        let is_much = unreported.amount >= quota.per_second * QUOTA_REPORT_INTERVAL.as_secs_f64();
        let is_urgent = is_much || self.unreported.len() >= QUOTA_USES_A_REPORT;
        let due = if is_urgent { now } else { now + QUOTA_REPORT_INTERVAL };
        self.report_at.is_none_or(|at| due < at).then(|| *self.report_at.insert(due))
    }

    /// The next message for the other cores. To be called until there is none.
    pub fn take_report(&mut self) -> Option<Arc<[QuotaUse]>> {
        self.report_at = None;
        let uses = std::iter::from_fn(|| self.unreported.pop_first()).take(QUOTA_USES_A_REPORT);
        let report: Arc<[QuotaUse]> = uses.map(|(_, used)| used).collect();
        (!report.is_empty()).then_some(report)
    }

    pub fn on_report(&mut self, now: Monotonic, report: &[QuotaUse]) {
        for used in report {
            self.ledger.add(now, *used);
        }
    }

    /// This turn begins or answers a request, and moves so many bytes for it.
    pub fn note_work(&mut self, quota: Option<Quota>, bytes: usize) {
        let weight = BYTES_LIKE_A_REQUEST + bytes;
        self.weight += weight;
        self.shares.extend(quota.map(|quota| (quota, weight)));
    }

    #[inline]
    pub fn has_noted_work(&self) -> bool {
        self.weight > 0
    }

    /// Shares out the time of a turn among its requests. Returns the same as `charge`.
    pub fn end_turn(&mut self, now: Monotonic, took: Duration) -> Option<Monotonic> {
        let each = percent_seconds(took) / std::mem::take(&mut self.weight) as f64;
        let each = each.min(percent_seconds(REQUEST_SHARE_MAX) / BYTES_LIKE_A_REQUEST as f64);
        let mut due = None;
        while let Some((quota, weight)) = self.shares.pop() {
            due = self.charge(now, quota, each * weight as f64).or(due);
        }
        due
    }

    pub fn count_throttle(&mut self, millis: u32) {
        self.counts.requests += 1;
        self.counts.millis += u64::from(millis);
    }

    pub fn counts(&self) -> ThrottleCounts {
        self.counts
    }
}

/// A time in the unit of `request_percentage`.
pub fn percent_seconds(time: Duration) -> f64 {
    100.0 * time.as_secs_f64()
}
