//! Plays the share partitions. It takes their commands in order, as a core does, and answers at random.

use super::owner::{fetch_error, piece, stretch};
use arena::Arena;
use base::Random;
use handoff::*;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Default)]
pub struct ShareOwner {
    commands: VecDeque<Command>,
    watches: Vec<(Arc<ShareConsumer>, EntryIndex)>,
}

impl ShareOwner {
    /// Takes the commands for share partitions out of the list. Returns their number.
    pub fn take_commands(&mut self, commands: &mut Vec<Command>) -> usize {
        let before = self.commands.len();
        self.commands
            .extend(commands.extract_if(.., |one| matches!(one, Command::Share(_) | Command::ShareAcquire(_))));
        self.commands.len() - before
    }

    pub fn waiters(&self) -> usize {
        self.watches.len()
    }

    /// The outcome of the next command, or news for a watch. Now and then it returns nothing, and commands wait.
    pub fn next_outcome(&mut self, arena: &Arena, random: &mut Random) -> Option<Outcome> {
        while let Some(command) = self.commands.pop_front_if(|_| random.chance(7, 8)) {
            if let Some(outcome) = self.answer(command, arena, random) {
                return Some(outcome);
            }
        }
        if self.watches.is_empty() || random.chance(2, 3) {
            return None;
        }
        let (consumer, index) = self.watches.swap_remove(random.below(self.watches.len() as u64) as usize);
        let supply = self.watch(&consumer, index, random);
        Some(Outcome::Share(consumer, ShareOutcome::Supply(index, supply)))
    }

    fn answer(&mut self, command: Command, arena: &Arena, random: &mut Random) -> Option<Outcome> {
        match command {
            Command::Share(ShareCommand::Acknowledge { consumer, partition, ranges }) => {
                assert!(ranges.is_sorted_by_key(|range| range.offsets.start), "the ranges ascend: {ranges:?}");
                let result = if random.chance(1, 3) { Err(share_error(random)) } else { Ok(()) };
                Some(Outcome::Share(consumer, ShareOutcome::Acknowledged(partition, result)))
            }
            Command::Share(ShareCommand::Watch { consumer, entries, .. }) => {
                let supplies =
                    entries.iter().map(|(index, _)| (*index, self.watch(&consumer, *index, random))).collect();
                Some(Outcome::Share(consumer, ShareOutcome::Watched(supplies)))
            }
            Command::Share(ShareCommand::Unwatch { consumer, entries }) => {
                entries.iter().for_each(|(index, _)| _ = self.unwatch(&consumer, *index));
                None
            }
            Command::Share(ShareCommand::Release { .. } | ShareCommand::Retire { .. }) => None,
            Command::ShareAcquire(acquire) => {
                let ends_watch = random.chance(3, 4) && self.unwatch(&acquire.consumer, acquire.index);
                let result = ends_watch.then(|| acquired(&acquire, arena, random)).transpose();
                Some(Outcome::Share(acquire.consumer, ShareOutcome::Acquired(acquire.index, result)))
            }
            other => unreachable!("{other:?} is for no share partition"),
        }
    }

    fn watch(&mut self, consumer: &Arc<ShareConsumer>, index: EntryIndex, random: &mut Random) -> ShareSupply {
        let supply = match random.below(6) {
            0 => return ShareSupply::Failed(share_error(random)),
            1 => ShareSupply::Blocked,
            2 => ShareSupply::Bytes(0),
            _ => ShareSupply::Bytes(random.below(1 << 20) as u32),
        };
        self.watches.push((Arc::clone(consumer), index));
        supply
    }

    /// Returns whether there was such a watch.
    fn unwatch(&mut self, consumer: &Arc<ShareConsumer>, index: EntryIndex) -> bool {
        self.watches.extract_if(.., |(watcher, watched)| Arc::ptr_eq(watcher, consumer) && *watched == index).count()
            > 0
    }
}

/// Makes up the result of an acquisition. Sometimes the session must still read some of the records from the device.
fn acquired(acquire: &ShareAcquire, arena: &Arena, random: &mut Random) -> Result<Box<AcquiredRecords>, ShareError> {
    assert!(acquire.limits.records_max > 0 && acquire.limits.bytes_max > 0, "a full response acquires nothing more");
    if random.chance(1, 6) {
        return Err(share_error(random));
    }
    let first = 1 + random.below(5000) as u32;
    let rest = if random.chance(1, 4) { random.below(400_000) as u32 } else { 0 };
    let ready = (first <= acquire.limits.ready_max).then(|| piece(arena, first as usize)).flatten();
    Ok(Box::new(AcquiredRecords {
        ranges: vec![AcquiredRange { offsets: 0..1 + random.below(20) as i64, delivery_count: 1 }],
        stored: stretch(acquire.partition, first + rest),
        ready: Vec::from_iter(ready),
    }))
}

fn share_error(random: &mut Random) -> ShareError {
    match random.below(10) {
        0 => ShareError::NotLoaded,
        1 => ShareError::NotAcquired,
        2 => ShareError::AcquiredByAnother,
        3 => ShareError::NeverDelivered,
        4 => ShareError::RenewDisabled,
        5 => ShareError::NoMemory,
        6 => ShareError::CoordinatorAway,
        7 => ShareError::Fenced,
        8 => ShareError::Refused(random.below(200) as i16),
        _ => ShareError::Log(fetch_error(random)),
    }
}
