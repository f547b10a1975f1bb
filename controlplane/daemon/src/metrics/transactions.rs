//! The metrics of the transactions that this node coordinates.

use super::groups::put_loads;
use crate::prometheus::Page;
use node::TransactionStatistics;

pub(super) fn put_transactions(page: &mut Page, statistics: &TransactionStatistics) {
    let TransactionStatistics { ids, loads, loading_partitions, queued_operations, pending_markers } = statistics;
    page.gauge("transactional_ids", "Transactional ids that this node coordinates.", ids);
    let help = "Time to load one partition of the transaction state topic. Quantile 1 is the longest load.";
    put_loads(page, "transaction_partition_load_seconds", help, loads);
    let help = "Partitions of the transaction state topic that this node leads and has not loaded yet.";
    page.gauge("transaction_partitions_loading", help, loading_partitions);
    let help = "Operations of the transaction coordinator that wait for the commit of their records.";
    page.gauge("transaction_queued_operations", help, queued_operations);
    let help = "Transaction markers that this node has sent, and that their partitions have not confirmed yet.";
    page.gauge("transaction_pending_markers", help, pending_markers);
}
