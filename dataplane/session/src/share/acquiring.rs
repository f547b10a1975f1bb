//! The part of a ShareFetch that gets records. It watches all its share partitions until they have enough bytes or its
//! time is up. Only then does it acquire, from one partition after the other, until a limit of the request is reached.

use crate::context::Context;
use crate::guard::requester::ClientQuotas;
use crate::limits::ENTRIES_A_COMMAND;
use crate::outputs::Effects;
use crate::request::entry_queue::{group_by_core, send_batch};
use base::{CoreId, Monotonic, PartitionId, SortedSet};
use handoff::{
    AcquireLimits, AcquiredRange, AcquiredRecords, Command, EntryIndex, ShareAcquire, ShareCommand, ShareConsumer,
    ShareError, ShareOutcome, ShareSupply,
};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct FetchedShare {
    pub partition: PartitionId,
    pub core: CoreId,
    pub supply: ShareSupply,
    pub records: Option<Box<AcquiredRecords>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    New,
    Waiting,
    /// The entries before this one have had their turn.
    Acquiring(EntryIndex),
    Done,
}

#[derive(Debug)]
pub(super) struct Acquiring {
    consumer: Arc<ShareConsumer>,
    quotas: ClientQuotas,
    entries: Vec<FetchedShare>,
    phase: Phase,
    /// Commands whose outcome has not come.
    outstanding: usize,
    /// The entries that have bytes, and the sum of these.
    supplied: SortedSet<EntryIndex>,
    supplied_bytes: u64,
    bytes_min: u32,
    limits: AcquireLimits,
    may_wait: bool,
    /// When `Phase::Acquiring` began.
    began: Monotonic,
}

impl Acquiring {
    /// The entries are in the order in which they are asked for records.
    pub(super) fn new(
        consumer: Arc<ShareConsumer>,
        quotas: ClientQuotas,
        entries: Vec<FetchedShare>,
        bytes_min: u32,
        limits: AcquireLimits,
    ) -> Acquiring {
        Acquiring {
            consumer,
            quotas,
            entries,
            phase: Phase::New,
            outstanding: 0,
            supplied: SortedSet::new(),
            supplied_bytes: 0,
            bytes_min: bytes_min.min(limits.bytes_max),
            limits,
            may_wait: true,
            began: Monotonic::ZERO,
        }
    }

    pub(super) fn end_wait(&mut self) {
        self.may_wait = false;
    }

    /// Acquires nothing more. Each acquisition counts towards the delivery limit, even if nobody reads the response.
    pub(super) fn give_up(&mut self) {
        self.may_wait = false;
        self.limits.records_max = 0;
    }

    pub(super) fn on_outcome(&mut self, outcome: ShareOutcome) {
        match outcome {
            ShareOutcome::Supply(index, supply) => return self.set_supply(index, supply),
            ShareOutcome::Watched(supplies) => {
                supplies.into_iter().for_each(|(index, supply)| self.set_supply(index, supply))
            }
            ShareOutcome::Acquired(index, Err(error)) => self.set_supply(index, ShareSupply::Failed(error)),
            ShareOutcome::Acquired(index, Ok(records)) => {
                self.set_supply(index, ShareSupply::Bytes(0));
                records.into_iter().for_each(|records| self.take(index, records));
            }
            ShareOutcome::Acknowledged(..) => unreachable!("the request takes these itself"),
        }
        self.outstanding -= 1;
    }

    fn set_supply(&mut self, index: EntryIndex, supply: ShareSupply) {
        let entry = &mut self.entries[index.0 as usize];
        match entry.supply {
            ShareSupply::Failed(_) => return,
            ShareSupply::Bytes(bytes) => self.supplied_bytes -= u64::from(bytes),
            ShareSupply::Blocked => {}
        }
        self.supplied.remove(&index);
        match supply {
            ShareSupply::Bytes(bytes) => {
                self.supplied_bytes += u64::from(bytes);
                self.supplied.extend((bytes > 0).then_some(index));
                self.may_wait &= self.bytes_min > 0;
            }
            // The client should look for the new leader at once. After other errors, it would only ask again.
            ShareSupply::Failed(ShareError::Log(_)) => self.may_wait = false,
            ShareSupply::Failed(_) | ShareSupply::Blocked => {}
        }
        entry.supply = supply;
    }

    fn take(&mut self, index: EntryIndex, records: Box<AcquiredRecords>) {
        self.may_wait = false;
        self.limits.is_first = false;
        self.limits.records_max = self.limits.records_max.saturating_sub(AcquiredRange::count(&records.ranges));
        self.limits.bytes_max = self.limits.bytes_max.saturating_sub(records.stored.length);
        self.limits.ready_max -= records.ready.iter().map(|parcel| parcel.len() as u32).sum::<u32>();
        let earlier = self.entries[index.0 as usize].records.replace(records);
        assert!(earlier.is_none(), "a request acquires once from a partition");
    }

    /// Sends the next commands. Returns whether the response can be made.
    pub(super) fn advance<S>(&mut self, context: &mut Context<'_, S>) -> bool {
        while self.outstanding == 0 {
            match self.phase {
                Phase::New if self.entries.is_empty() || !self.has_room() => self.phase = Phase::Done,
                Phase::New => {
                    let bytes_min = self.bytes_min.max(1);
                    let watch = |consumer, entries| ShareCommand::Watch { consumer, bytes_min, entries };
                    self.outstanding = self.tell_watched(context.effects, watch);
                    self.phase = Phase::Waiting;
                }
                Phase::Waiting if self.may_wait && self.supplied_bytes < self.bytes_min.max(1).into() => return false,
                Phase::Waiting => {
                    if context.effects.meters.throttle_ms(context.now, self.quotas.fetch, 0.0) > 0 {
                        self.give_up();
                    }
                    self.phase = Phase::Acquiring(EntryIndex(0));
                    self.began = context.now;
                }
                Phase::Acquiring(from) => match self.supplied.range(from..).next().filter(|_| self.has_room()) {
                    Some(&index) => self.acquire(context.effects, index),
                    None if self.may_wait => self.phase = Phase::Waiting,
                    None => self.unwatch(context.effects),
                },
                Phase::Done => return true,
            }
        }
        false
    }

    fn has_room(&self) -> bool {
        self.limits.records_max > 0 && self.limits.bytes_max > 0
    }

    fn acquire(&mut self, effects: &mut Effects, index: EntryIndex) {
        let FetchedShare { partition, core, .. } = self.entries[index.0 as usize];
        let acquire = ShareAcquire {
            consumer: Arc::clone(&self.consumer),
            index,
            partition,
            limits: self.limits,
            began: self.began,
        };
        effects.outputs.commands.push((core, Command::ShareAcquire(acquire)));
        self.outstanding = 1;
        self.phase = Phase::Acquiring(EntryIndex(index.0 + 1));
    }

    pub(super) fn unwatch(&mut self, effects: &mut Effects) {
        if !matches!(std::mem::replace(&mut self.phase, Phase::Done), Phase::New | Phase::Done) {
            self.tell_watched(effects, |consumer, entries| ShareCommand::Unwatch { consumer, entries });
        }
    }

    /// Sends commands about all entries that have neither records nor an error. Returns their number.
    fn tell_watched(
        &self,
        effects: &mut Effects,
        command: impl Fn(Arc<ShareConsumer>, Vec<(EntryIndex, PartitionId)>) -> ShareCommand,
    ) -> usize {
        let is_watched =
            |entry: &FetchedShare| entry.records.is_none() && !matches!(entry.supply, ShareSupply::Failed(_));
        let mut count = 0;
        for (entries, first) in self.entries.chunks(ENTRIES_A_COMMAND).zip((0..).step_by(ENTRIES_A_COMMAND)) {
            let watched = entries.iter().zip(first..).filter(|(entry, _)| is_watched(entry));
            let located = watched.map(|(entry, index)| (entry.core, (EntryIndex(index), entry.partition)));
            count += send_batch(group_by_core(located, entries.len()), &mut effects.outputs.commands, |entries| {
                Command::Share(command(Arc::clone(&self.consumer), entries))
            });
        }
        count
    }

    pub(super) fn record_bytes(&self) -> u64 {
        self.entries.iter().flat_map(|entry| &entry.records).map(|records| u64::from(records.stored.length)).sum()
    }

    pub(super) fn into_entries(self) -> Vec<FetchedShare> {
        self.entries
    }
}
