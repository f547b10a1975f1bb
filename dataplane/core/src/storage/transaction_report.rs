//! What the partitions of a core tell about transactions: questions for the coordinator, and metrics.

use base::CoreId;
use counters::{CoreCounters, Counter};
use handoff::Verification;
use link::VerificationMessage;
use partition::TransactionCounts;
use session::first_id_of;

const _: () = assert!(handoff::VERIFIED_PARTITIONS_MAX <= link::TRANSACTION_PARTITIONS_MAX);

/// As with forwarded requests, the id names the core that waits for the answer.
pub(super) fn verification_message(core: CoreId, verification: Verification) -> VerificationMessage {
    let Verification { number, transactional_id, producer_id, producer_epoch, adds, partitions } = verification;
    let id = first_id_of(core) + number;
    VerificationMessage { id, transactional_id, producer_id, producer_epoch, adds, partitions }
}

pub(super) fn count_transactions(counters: &CoreCounters, counts: &TransactionCounts) {
    let page = counters.page();
    page.add(Counter::Verifications, counts.verifications);
    page.add(Counter::VerificationFailures, counts.verification_failures);
    page.add(Counter::CommitMarkers, counts.commit_markers);
    page.add(Counter::AbortMarkers, counts.abort_markers);
    page.add(Counter::MarkersRefused, counts.markers_refused);
    if let Some(gauges) = counts.gauges {
        counters.set(Counter::OpenTransactions, gauges.open);
        counters.set(Counter::OldestTransaction, gauges.oldest_began.map_or(0, |at| at.0.max(1).unsigned_abs()));
        counters.set(Counter::StableOffsetLag, gauges.stable_lag_max);
        counters.set(Counter::LateTransactions, gauges.late_partitions);
    }
}
