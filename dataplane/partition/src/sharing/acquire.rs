//! An acquisition: the share partition offers offsets, their batch headers are read, and then records are acquired.

use crate::effects::Context;
use crate::fetch::found_records::Wanted;
use crate::partition_table::PartitionTable;
use crate::read::log_read::LogRead;
use crate::sharing::batch_scan::{BatchScan, Scanned};
use crate::sharing::led_logs::LedLogs;
use crate::sharing::shares::Shares;
use base::{CoreId, Offset};
use handoff::{AcquiredRecords, FetchError, PartitionError, ShareAcquire, ShareError};
use share::{ShareOffer, SharedLogs};

/// Scans for one command. A scan acquires nothing if it finds only batches that are not delivered, or if another
/// consumer was faster. A request that waits then sends another command.
const SCANS_MAX: u32 = 4;

enum Acquired {
    /// The device or the tier process reads.
    NotYet,
    Nothing,
    Records(Box<AcquiredRecords>),
}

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
        shares: &mut Shares,
        read: &mut LogRead,
    ) -> bool {
        let result = match self.acquire(context, table, shares, read) {
            Ok(Acquired::NotYet) => return false,
            Ok(Acquired::Nothing) => Ok(None),
            Ok(Acquired::Records(records)) => Ok(Some(records)),
            Err(error) => Err(ShareError::Log(error)),
        };
        shares.tell(context, table, |shares, now, logs| shares.end_acquisition(now, logs, &self.command, result));
        true
    }

    fn acquire(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        shares: &mut Shares,
        read: &mut LogRead,
    ) -> Result<Acquired, FetchError> {
        let limits = self.command.limits;
        while self.ended_scans < SCANS_MAX {
            let begin = || {
                let offer = shares.tell(context, table, |shares, now, logs| shares.offer(now, logs, &self.command))?;
                Some((offer.clone(), BatchScan::new(offer.offsets, limits.bytes_max)))
            };
            let Some((offer, mut scan)) = self.scan.take().or_else(begin) else { break };
            let logs = LedLogs::new(context.now, context.store, table);
            let wanted = self.wanted(&logs, table, &offer).map_err(FetchError::Partition)?;
            let scanned = match scan.advance_remote(context, table, &self.command, wanted, read)? {
                Some(scanned) => scanned,
                None => scan.advance(context, wanted, read)?,
            };
            match scanned {
                Scanned::NotYet => {
                    self.scan = Some((offer, scan));
                    return Ok(Acquired::NotYet);
                }
                Scanned::Outdated => {}
                Scanned::Done if scan.bytes() > limits.bytes_max as usize && !limits.is_first => break,
                Scanned::Done => {
                    let ranges = shares.tell(context, table, |shares, now, logs| {
                        shares.acquire(now, logs, &self.command, &offer, scan.batches())
                    });
                    if let Some(records) = scan.into_records(self.core, &self.command, ranges) {
                        return Ok(Acquired::Records(records));
                    }
                }
            }
            self.ended_scans += 1;
        }
        Ok(Acquired::Nothing)
    }

    fn wanted(&self, logs: &LedLogs<'_>, table: &PartitionTable, offer: &ShareOffer) -> Result<Wanted, PartitionError> {
        let lists_aborted = self.command.consumer.settings.reads_committed;
        let visible_end = Offset(logs.bounds(self.command.partition, lists_aborted)?.end);
        let (_, replica) = table.leader(self.command.partition, None)?;
        Ok(Wanted { log: replica.log(), from: Offset(offer.offsets.start), visible_end, lists_aborted })
    }
}
