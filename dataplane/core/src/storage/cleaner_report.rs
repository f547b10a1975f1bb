//! What an operator learns of the log cleaner: its metrics on each core, and one line in the log for each pass.

use base::PartitionId;
use counters::{CoreCounters, Counter};
use nvme_log::{CleanerSurvey, PassError, PassReport};
use view::View;

pub(crate) fn count_survey(counters: &CoreCounters, survey: &CleanerSurvey) {
    counters.set(Counter::CleanerMaxDirtyPercent, (100.0 * survey.max_dirty_ratio) as u64);
    counters.set(Counter::CleanerUncleanablePartitions, survey.uncleanable_partitions);
    counters.set(Counter::CleanerUncleanableBytes, survey.uncleanable_bytes);
}

pub(crate) fn count_pass(counters: &CoreCounters, result: &Result<PassReport, PassError>) {
    match result {
        Ok(report) => {
            counters.add(Counter::CleanerIoBytes, report.io_bytes);
            // A log may grow by a few bytes: the time at which a tombstone expires changes the timestamps of its batch.
            counters.add(Counter::CleanerRemovedBytes, report.bytes_before.saturating_sub(report.bytes_after));
            counters.add(Counter::CleanerRemovedRecords, report.records_before.saturating_sub(report.records_after));
            counters.add(Counter::CleanerPasses, 1);
        }
        Err(PassError::Interrupted) => counters.add(Counter::CleanerInterruptedPasses, 1),
        Err(_) => counters.add(Counter::CleanerFailedPasses, 1),
    }
}

pub(crate) fn log_pass(view: &View, partition: PartitionId, result: &Result<PassReport, PassError>) {
    let topic = view.topic_by_id(partition.topic).map(|topic| &*topic.name);
    match result {
        Ok(report) => {
            tracing::info!(
                topic,
                %partition,
                dirty_start = report.dirty.start.0,
                dirty_end = report.dirty.end.0,
                bytes_before = report.bytes_before,
                bytes_after = report.bytes_after,
                records_before = report.records_before,
                records_after = report.records_after,
                hash_ranges = report.prefixes,
                map_bytes = report.map_bytes,
                took_ms = report.took.as_millis() as u64,
                "cleaned a compacted log"
            );
            if report.without_key > 0 {
                let count = report.without_key;
                tracing::warn!(topic, %partition, count, "removed records without a key, because their topic is compacted now");
            }
        }
        Err(error @ PassError::Interrupted) => {
            tracing::info!(topic, %partition, %error, "a pass of the cleaner has ended early");
        }
        Err(error) => tracing::warn!(
            topic,
            %partition,
            %error,
            "cannot clean this partition; it keeps all its records, and the cleaner tries again later"
        ),
    }
}
