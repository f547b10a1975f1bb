//! The metrics of tiered storage. The control plane counts copies and deletions, and the tier process counts reads.

use crate::prometheus::{Page, escaped};
use node::{TierStatus, TopicTierStatus};
use std::time::Duration;
use tier_link::ReadStatistics;
use tokio::sync::watch;

/// If the tier process takes longer, the scrape repeats its last numbers.
const STATISTICS_TIMEOUT: Duration = Duration::from_millis(300);

/// What one scrape of a node with tiered storage needs.
pub(crate) struct TierScrape {
    pub status: TierStatus,
    pub reads: watch::Receiver<ReadStatistics>,
    pub series_max: usize,
}

impl TierScrape {
    pub async fn into_text(mut self, with_topics: bool) -> std::io::Result<String> {
        if self.status.process_connected {
            let _late = tokio::time::timeout(STATISTICS_TIMEOUT, self.reads.changed()).await;
        }
        let mut page = Page::default();
        put_tasks(&mut page, &self.status);
        put_sizes(&mut page, &self.status);
        put_reads(&mut page, &self.reads.borrow());
        if !with_topics {
            return Ok(page.into_text());
        }
        // Thousands of topics would hold up the main loop.
        let write = move || {
            put_topics(&mut page, &self.status, self.series_max);
            page.into_text()
        };
        Ok(tokio::task::spawn_blocking(write).await?)
    }
}

fn put_tasks(page: &mut Page, status: &TierStatus) {
    let help = "1 while the tier process is connected to the control plane.";
    page.gauge("tier_process_up", help, u8::from(status.process_connected));
    let help = "How long the oldest rolled segment has waited for its copy, beyond the copy lag. 0 if none waits.";
    page.gauge("tier_oldest_pending_segment_age_seconds", help, status.oldest_pending_age.as_secs_f64());
    let help = "Tiered replicas that wait for their records of __remote_log_metadata.";
    page.gauge("tier_partitions_loading", help, status.loading_partitions);
    let help = "Segments that are being copied to the store.";
    page.gauge("tier_copies_running", help, status.running_copies);
    let help = "Attempts to copy a segment to the store.";
    page.counter("tier_copies_total", help, status.totals.copies);
    let help = "Attempts to copy a segment that have failed.";
    page.counter("tier_copy_errors_total", help, status.totals.copy_errors);
    let help = "Bytes of the segments that were copied to the store.";
    page.counter("tier_copy_bytes_total", help, status.totals.copied_bytes);
    let help = "Time for which the quota has held copies back.";
    page.counter("tier_copy_throttled_seconds_total", help, status.copy_throttled.as_secs_f64());
    let help = "Segments that are being deleted from the store.";
    page.gauge("tier_deletions_running", help, status.running_deletions);
    let help = "Attempts to delete a segment from the store.";
    page.counter("tier_deletions_total", help, status.totals.deletions);
    let help = "Attempts to delete a segment that have failed.";
    page.counter("tier_delete_errors_total", help, status.totals.deletion_errors);
    let help = "Writes to __remote_log_metadata that have failed.";
    page.counter("tier_metadata_write_errors_total", help, status.metadata_write_errors);
    let help = "Records of __remote_log_metadata that were malformed, repeated or out of order.";
    page.counter("tier_metadata_ignored_records_total", help, status.ignored_records);
}

fn put_sizes(page: &mut Page, status: &TierStatus) {
    let sum = |value: fn(&TopicTierStatus) -> u64| status.topics.values().map(value).sum::<u64>();
    let help = "Bytes in the remote segments of the partitions that this node leads.";
    page.gauge("tier_remote_bytes", help, sum(|topic| topic.remote_bytes));
    let help = "Bytes in the rolled segments that this node has yet to copy.";
    page.gauge("tier_copy_lag_bytes", help, sum(|topic| topic.copy_lag_bytes));
}

fn put_reads(page: &mut Page, reads: &ReadStatistics) {
    let help = "Reads of remote segments.";
    page.counter("tier_reads_total", help, reads.reads);
    let help = "Bytes of batches that were read from remote segments.";
    page.counter("tier_read_bytes_total", help, reads.read_bytes);
    let help = "Reads of remote segments that have failed.";
    page.counter("tier_read_errors_total", help, reads.read_errors);
    let help = "Reads that were refused because of the quota, or because too many waited.";
    page.counter("tier_reads_throttled_total", help, reads.throttled_reads);
    let help = "Reads of remote segments that wait for their answer.";
    page.gauge("tier_reads_waiting", help, reads.waiting_reads);
    let help = "Times that an object was missing, failed its checksum, or had an unknown form.";
    page.counter("tier_damaged_objects_total", help, reads.damaged_objects);
    let help = "Requests that reads have sent to the store.";
    page.counter("tier_downloads_total", help, reads.downloads);
    let help = "Bytes that were downloaded from the store.";
    page.counter("tier_download_bytes_total", help, reads.downloaded_bytes);
    let help = "Memory for downloaded batches. tier.cache_size is its limit.";
    page.gauge("tier_cache_bytes", help, reads.cache_bytes);
    let help = "Memory for the indexes of remote segments.";
    page.gauge("tier_index_cache_bytes", help, reads.index_cache_bytes);
}

fn put_topics(page: &mut Page, status: &TierStatus, series_max: usize) {
    let mut put = |name: &str, help, value: fn(&TopicTierStatus) -> Option<f64>| {
        page.begin(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        for (topic, numbers) in status.topics.iter().take(series_max) {
            if let Some(value) = value(numbers) {
                page.sample(name, &format!("topic=\"{}\"", escaped(topic)), value);
            }
        }
    };
    let help = "Bytes in the remote segments of the partitions that this node leads, by topic.";
    put("tier_topic_remote_bytes", help, |topic| Some(topic.remote_bytes as f64));
    let help = "Remote segments of the partitions that this node leads, by topic.";
    put("tier_topic_remote_segments", help, |topic| Some(topic.remote_segments as f64));
    let help = "Attempts to copy a segment, by topic.";
    put("tier_topic_copies_total", help, |topic| Some(topic.counters.copies as f64));
    let help = "Attempts to copy a segment that have failed, by topic.";
    put("tier_topic_copy_errors_total", help, |topic| Some(topic.counters.copy_errors as f64));
    let help = "Bytes of the segments that were copied, by topic.";
    put("tier_topic_copy_bytes_total", help, |topic| Some(topic.counters.copied_bytes as f64));
    let help = "Bytes in the rolled segments without a finished copy, by topic.";
    put("tier_topic_copy_lag_bytes", help, |topic| Some(topic.copy_lag_bytes as f64));
    let help = "Rolled segments without a finished copy, by topic.";
    put("tier_topic_copy_lag_segments", help, |topic| Some(topic.copy_lag_segments as f64));
    let help = "How long the oldest rolled segment has waited for its copy, by topic.";
    put("tier_topic_oldest_pending_segment_age_seconds", help, |topic| Some(topic.oldest_pending_age.as_secs_f64()));
    let help = "Attempts to delete a remote segment, by topic.";
    put("tier_topic_deletions_total", help, |topic| Some(topic.counters.deletions as f64));
    let help = "Attempts to delete a remote segment that have failed, by topic.";
    put("tier_topic_delete_errors_total", help, |topic| Some(topic.counters.deletion_errors as f64));
    let help = "Bytes in the remote segments that wait for their deletion, by topic.";
    put("tier_topic_delete_lag_bytes", help, |topic| Some(topic.delete_lag_bytes as f64));
    let help = "Remote segments that wait for their deletion, by topic.";
    put("tier_topic_delete_lag_segments", help, |topic| Some(topic.delete_lag_segments as f64));
    let help = "Size of the topic's largest partition, divided by retention.bytes. No sample without that limit.";
    put("tier_topic_retention_ratio", help, |topic| topic.retention_ratio);
    let help = "Local size of the largest partition, divided by local.retention.bytes. No sample without that limit.";
    put("tier_topic_local_retention_ratio", help, |topic| topic.local_retention_ratio);
}
