//! The result of a restore. The names of the fields are those in JSON.

use commands::counted;
use serde::Serialize;
use terminal::{Page, Table, format_size};

#[derive(Serialize)]
pub(super) struct Report<'a> {
    pub topic: &'a str,
    pub topic_id: String,
    pub partitions: Vec<RestoredPartition>,
    pub left_out: Vec<LeftOut>,
}

#[derive(Default, Serialize)]
pub(super) struct RestoredPartition {
    pub partition: i32,
    pub start: i64,
    /// The offset after the records of the source. One marker for each aborted transaction follows.
    pub end: i64,
    pub segments: usize,
    pub bytes: u64,
    pub aborted_transactions: Vec<UnfinishedTransaction>,
    pub gaps: Vec<Gap>,
}

/// Offsets between two segments that the source lacks.
#[derive(Serialize)]
pub(super) struct Gap {
    pub start: i64,
    pub end: i64,
    /// They were open at its start, so their markers may have been in it.
    pub aborted_transactions: Vec<UnfinishedTransaction>,
}

#[derive(Serialize)]
pub(super) struct UnfinishedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

/// A segment of the source with offsets that the restored topic does not have.
#[derive(Serialize)]
pub(super) struct LeftOut {
    pub partition: i32,
    pub segment_id: String,
    pub start: i64,
    pub reason: Omission,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Omission {
    Incomplete,
    Diverged,
}

impl Report<'_> {
    pub fn describe(&self, page: &mut Page) {
        page.line(&format!("Restored the topic {}.", self.topic));
        let mut table = Table::new(&["PARTITION", "START", "END", "SEGMENTS", "SIZE"]);
        for it in &self.partitions {
            table.row(&[&it.partition, &it.start, &it.end, &it.segments, &format_size(it.bytes)]);
        }
        page.table(table);
        for RestoredPartition { partition, aborted_transactions, gaps, .. } in &self.partitions {
            for Gap { start, end, .. } in gaps {
                page.line(&format!("Partition {partition}: the source lacks the offsets {start} to {}.", end - 1));
            }
            let at_gaps = gaps.iter().flat_map(|gap| &gap.aborted_transactions);
            for UnfinishedTransaction { producer_id, first_offset } in at_gaps.chain(aborted_transactions) {
                page.line(&format!(
                    "Partition {partition}: aborted the transaction of producer {producer_id} from offset \
                     {first_offset}, because the source does not have its outcome."
                ));
            }
        }
        for alike in self.left_out.chunk_by(|a, b| a.partition == b.partition && a.reason == b.reason) {
            let LeftOut { partition, start, reason, .. } = alike[0];
            let why = match reason {
                Omission::Incomplete => "objects are missing",
                Omission::Diverged => "a later leader has replaced these records",
            };
            let segments = counted(alike.len(), "segment");
            page.line(&format!("Partition {partition}: left out {segments} from offset {start}, because {why}."));
        }
        page.line("The topic has unlimited retention. `pollux topic alter` changes its settings.");
    }
}
