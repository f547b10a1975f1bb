//! The logs of this core as its share partitions see them.

use crate::partition_table::PartitionTable;
use crate::remote::records::is_remote;
use base::{Now, Offset, PartitionId};
use handoff::{Isolation, PartitionError, ReaderKind};
use nvme_log::{Located, Part, Store};
use share::{LogBounds, SharedLogs};
use std::ops::Range;

pub(crate) struct LedLogs<'a> {
    now: Now,
    store: &'a mut Store,
    table: &'a PartitionTable,
}

impl<'a> LedLogs<'a> {
    pub(crate) fn new(now: Now, store: &'a mut Store, table: &'a PartitionTable) -> LedLogs<'a> {
        LedLogs { now, store, table }
    }
}

impl SharedLogs for LedLogs<'_> {
    fn bounds(&self, partition: PartitionId, reads_committed: bool) -> Result<LogBounds, PartitionError> {
        let (_, replica) = self.table.leader(partition, None)?;
        if replica.leadership().is_cut_off() {
            return Err(PartitionError::NotLeader);
        }
        let isolation = if reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        Ok(LogBounds {
            epoch: replica.leadership().epoch(),
            start: self.store.partition(replica.log()).log_start().0,
            end: replica.visible_end(self.store, ReaderKind::Consumer(isolation)).0,
        })
    }

    /// Records that cannot be counted without a read are old. As in Kafka, they are not worth a wait.
    fn count_bytes(&mut self, partition: PartitionId, offsets: Range<i64>, enough: u32) -> u32 {
        let Some(replica) = self.table.replica(partition) else { return 0 };
        if is_remote(self.store, replica.log(), Offset(offsets.start)) {
            return enough;
        }
        match self.store.locate(self.now, replica.log(), Offset(offsets.start), Offset(offsets.end), enough as usize) {
            Located::Found(parts, span) => {
                let bytes: usize = parts.iter().map(Part::len).sum();
                self.store.release_parts(parts);
                if span.next.0 < offsets.end { enough } else { u32::try_from(bytes).unwrap_or(enough) }
            }
            Located::NeedsRead(_) => enough,
            Located::Nothing | Located::OutOfRange => 0,
        }
    }
}
