//! An acquisition: the share partition offers offsets, their batch headers are read, and then records are acquired.

use crate::effects::Context;
use crate::fetch::found_records::Wanted;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::sharing::batch_scan::{BatchScan, Scanned};
use crate::sharing::led_logs::LedLogs;
use base::{CoreId, Offset};
use handoff::{AcquiredRecords, FetchError, PartitionError, ShareAcquire, ShareError};
use share::{ShareOffer, SharePartitions, SharedLogs};

/// Scans for one command. A scan acquires nothing if it finds only batches that are not delivered, or if another
/// consumer was faster. A request that waits then sends another command.
const SCANS_MAX: u32 = 4;

#[derive(Debug)]
pub(crate) struct AcquireRequest {
    /// This core.
    core: CoreId,
    command: ShareAcquire,
    scan: Option<(ShareOffer, BatchScan)>,
    ended_scans: u32,
}

impl AcquireRequest {
    pub(crate) fn new(core: CoreId, command: ShareAcquire) -> AcquireRequest {
        AcquireRequest { core, command, scan: None, ended_scans: 0 }
    }

    /// Returns true when the acquisition is done, and answers it then.
    pub(crate) fn advance(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        shares: &mut SharePartitions,
        read: &mut LogRead,
    ) -> bool {
        let Some(result) = self.acquire(context, table, shares, read).transpose() else { return false };
        let logs = &mut LedLogs::new(context.now, context.store, table);
        shares.end_acquisition(context.now.monotonic, logs, &self.command, result.map_err(ShareError::Log));
        true
    }

    fn acquire(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        shares: &mut SharePartitions,
        read: &mut LogRead,
    ) -> Progress<Option<Box<AcquiredRecords>>> {
        let now = context.now;
        let limits = self.command.limits;
        while self.ended_scans < SCANS_MAX {
            let logs = &mut LedLogs::new(now, context.store, table);
            let begin = || {
                let offer = shares.offer(now.monotonic, logs, &self.command)?;
                Some((offer.clone(), BatchScan::new(offer.offsets, limits.bytes_max)))
            };
            let Some((offer, mut scan)) = self.scan.take().or_else(begin) else { break };
            let wanted = self.wanted(logs, table, &offer).map_err(FetchError::Partition)?;
            match scan.advance(context, wanted, read)? {
                Scanned::NotYet => {
                    self.scan = Some((offer, scan));
                    return Ok(None);
                }
                Scanned::Outdated => {}
                Scanned::Done if scan.bytes() > limits.bytes_max as usize && !limits.is_first => break,
                Scanned::Done => {
                    let logs = &mut LedLogs::new(now, context.store, table);
                    let ranges = shares.acquire(now.monotonic, logs, &self.command, &offer, scan.batches());
                    if let Some(records) = scan.into_records(self.core, &self.command, ranges) {
                        return Ok(Some(Some(records)));
                    }
                }
            }
            self.ended_scans += 1;
        }
        Ok(Some(None))
    }

    fn wanted(&self, logs: &LedLogs<'_>, table: &PartitionTable, offer: &ShareOffer) -> Result<Wanted, PartitionError> {
        let lists_aborted = self.command.consumer.settings.reads_committed;
        let visible_end = Offset(logs.bounds(self.command.partition, lists_aborted)?.end);
        let (_, replica) = table.leader(self.command.partition, None)?;
        Ok(Wanted { log: replica.log(), from: Offset(offer.offsets.start), visible_end, lists_aborted })
    }
}
