//! Tells the operator how the partitions that a core leads are replicated.

use base::CoreId;
use counters::{CoreCounters, Counter};
use partition::{LeaderMetrics, ReplicaCounts};

pub(crate) fn count_leaders(counters: &CoreCounters, metrics: LeaderMetrics) {
    counters.set(Counter::UnderReplicated, metrics.under_replicated);
    counters.set(Counter::UnderMinIsr, metrics.under_min_isr);
    counters.set(Counter::CutOffLeaders, metrics.cut_off);
    counters.set(Counter::ProduceWaiting, metrics.waiting_batches);
    for (total, value) in [
        (Counter::IsrShrinks, metrics.shrinks),
        (Counter::EarlyIsrShrinks, metrics.early_shrinks),
        (Counter::IsrExpansions, metrics.expansions),
        (Counter::IsrUpdatesFailed, metrics.failed_updates),
    ] {
        counters.add(total, value - counters.get(total));
    }
}

pub(crate) fn log_cut_off(core: CoreId, is_cut_off: bool) {
    if is_cut_off {
        tracing::warn!(
            core = core.0,
            "this node hangs, or has lost contact with the controller and with its followers; \
             other brokers probably lead now, so this node sends clients away. Check its control plane and the network"
        );
    } else {
        tracing::info!(core = core.0, "this node is in contact with the cluster again, and serves clients");
    }
}

pub(crate) fn count_replicas(counters: &CoreCounters, counts: &ReplicaCounts) {
    counters.add(Counter::LeaderThrottledBytes, counts.throttled_bytes);
    counters.add(Counter::FollowerYields, counts.yields);
    counters.add(Counter::FetchRedirects, counts.redirects);
}
