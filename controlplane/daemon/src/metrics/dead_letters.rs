//! The metrics of the dead letters of share groups.

use crate::prometheus::Page;
use node::DeadLetterStatistics;

pub(super) fn put_dead_letters(page: &mut Page, letters: &DeadLetterStatistics) {
    let help = "Batches of dead letters that this node has written.";
    page.counter("dead_letter_batches_total", help, letters.batches);
    let help = "Attempts to write dead letters that failed and will be repeated.";
    page.counter("dead_letter_failures_total", help, letters.failed_calls);
    let help = "Share partitions whose dead letters are being written, or wait for their turn.";
    page.gauge("dead_letter_partitions_waiting", help, letters.pending_calls);
    let help = "Records that got no dead letter because of a wrong configuration. The log names the setting.";
    page.counter("dead_letters_dropped_total", help, letters.dropped);
    let help = "Dead letters that lack the requested copy of their record, which was deleted, unreadable or too large.";
    page.counter("dead_letters_without_copy_total", help, letters.without_copy);
    let help = "Dead letters that this node has written for its share partitions.";
    page.counter("dead_letters_written_total", help, letters.written);
}
