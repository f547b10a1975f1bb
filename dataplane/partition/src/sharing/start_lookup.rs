//! Finds the start offset of a new share partition by `share.auto.offset.reset`, in the same way as ListOffsets.

use crate::effects::Context;
use crate::partition_table::PartitionTable;
use crate::read::list_offsets::OffsetLookup;
use crate::replica::Replica;
use crate::sharing::shares::Shares;
use base::{CoreId, Now, Offset};
use handoff::{
    EntryIndex, Isolation, ListOffsets, ListOffsetsEntry, OffsetQuery, PendingRequestId, ReaderKind, SearchTime,
};
use nvme_log::Store;
use settings::ShareOffsetReset;
use share::{ShareToken, StartSearch};

/// No core gets an outcome of the lookup.
const NO_REQUEST: PendingRequestId = PendingRequestId { core: CoreId(0), slot: u32::MAX, generation: u32::MAX };

#[derive(Debug)]
pub(crate) struct StartLookup {
    token: ShareToken,
    lookup: OffsetLookup,
    /// The share partition starts here if all records are too old.
    high_watermark: Option<Offset>,
}

impl StartLookup {
    pub(crate) fn new(now: Now, store: &Store, table: &PartitionTable, search: StartSearch) -> StartLookup {
        let StartSearch { token, partition, reset } = search;
        let query = match reset {
            ShareOffsetReset::Latest => OffsetQuery::Latest,
            ShareOffsetReset::Earliest => OffsetQuery::Earliest,
            ShareOffsetReset::ByDuration(age) => {
                OffsetQuery::At(now.wall.0.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)).max(0))
            }
        };
        let command = ListOffsets {
            request_id: NO_REQUEST,
            reader: ReaderKind::Consumer(Isolation::ReadUncommitted),
            version: i16::MAX,
            time: SearchTime::since(now.monotonic),
            entries: vec![ListOffsetsEntry { index: EntryIndex(0), partition, current_epoch: None, query }],
        };
        let high_watermark = table.replica(partition).map(Replica::high_watermark);
        StartLookup { token, lookup: OffsetLookup::new(store, table, command), high_watermark }
    }

    pub(crate) fn lookup(&mut self) -> &mut OffsetLookup {
        &mut self.lookup
    }

    /// The lookup is done.
    pub(crate) fn answer(self, context: &mut Context<'_>, table: &PartitionTable, shares: &mut Shares) {
        let (_, result) = self.lookup.into_results().next().expect("the lookup has one entry");
        let start = result.ok().and_then(|listed| listed.offset.or(self.high_watermark));
        shares.tell(context, table, |shares, now, logs| shares.on_start_found(now, logs, self.token, start));
    }
}
