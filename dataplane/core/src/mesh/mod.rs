//! The rings between one core and all others. A core's messages to itself take a queue without atomics.

pub(crate) mod jobs;
pub(crate) mod message;

use crate::mesh::message::CoreMessage;
use base::{CoreId, Monotonic, Sleeper};
use handoff::ring::{Receiver, Sender, ring};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Messages that a ring holds. A core with more messages to another one begins no new client requests.
const RING_CAPACITY: usize = 1024;
/// How long a core sleeps at most while its messages wait for room in a ring.
const FULL_RING_RETRY: Duration = Duration::from_millis(1);

/// One core's ends of all rings.
pub struct Mesh<D> {
    core: CoreId,
    /// By the other core's number. `None` for this core.
    senders: Vec<Option<Sender<CoreMessage<D>>>>,
    receivers: Vec<Option<Receiver<CoreMessage<D>>>>,
    /// By core: messages that `flush` moves into its ring, in order (dataplane/README.md rule 4).
    outboxes: Vec<VecDeque<CoreMessage<D>>>,
    /// The number of messages in all outboxes.
    unsent: usize,
    /// Messages of this core to itself.
    own: VecDeque<CoreMessage<D>>,
    sleepers: Vec<Arc<Sleeper>>,
    /// The core whose ring `receive_within` looks at next.
    next: usize,
    counts: MeshCounts,
}

/// What a core has sent since the last call of `take_counts`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeshCounts {
    pub sent: u64,
    pub wakes: u64,
    /// How often a ring was too full for all messages at the end of a turn.
    pub congested: u64,
}

/// One mesh for each core.
pub fn meshes<D: Send>(sleepers: &[Arc<Sleeper>]) -> Vec<Mesh<D>> {
    let cores = sleepers.len();
    let mut meshes: Vec<Mesh<D>> = (0..cores)
        .map(|core| Mesh {
            core: CoreId(core as u16),
            senders: (0..cores).map(|_| None).collect(),
            receivers: (0..cores).map(|_| None).collect(),
            outboxes: (0..cores).map(|_| VecDeque::new()).collect(),
            unsent: 0,
            own: VecDeque::new(),
            sleepers: sleepers.to_vec(),
            next: 0,
            counts: MeshCounts::default(),
        })
        .collect();
    for from in 0..cores {
        for to in (0..cores).filter(|to| *to != from) {
            let (sender, receiver) = ring(RING_CAPACITY);
            meshes[from].senders[to] = Some(sender);
            meshes[to].receivers[from] = Some(receiver);
        }
    }
    meshes
}

impl<D: Send> Mesh<D> {
    pub fn cores(&self) -> usize {
        self.senders.len()
    }

    /// Through this, other cores wake this one.
    pub(crate) fn sleeper(&self) -> &Sleeper {
        &self.sleepers[usize::from(self.core.0)]
    }

    pub fn send(&mut self, to: CoreId, message: CoreMessage<D>) {
        if to == self.core {
            self.own.push_back(message);
        } else {
            self.outboxes[usize::from(to.0)].push_back(message);
            self.unsent += 1;
            self.counts.sent += 1;
        }
    }

    /// Sends a message to every core, this one included.
    pub fn send_all(&mut self, mut message: impl FnMut() -> CoreMessage<D>) {
        for core in 0..self.cores() {
            self.send(CoreId(core as u16), message());
        }
    }

    /// Moves messages into the rings, and wakes sleeping cores that get some.
    pub fn flush(&mut self) {
        debug_assert_eq!(self.unsent, self.outboxes.iter().map(VecDeque::len).sum::<usize>(), "the count is right");
        if self.unsent == 0 {
            return;
        }
        for to in 0..self.cores() {
            let Some(sender) = &mut self.senders[to] else { continue };
            let before = self.unsent;
            while let Some(message) = self.outboxes[to].pop_front() {
                if let Err(message) = sender.push(message) {
                    self.outboxes[to].push_front(message);
                    self.counts.congested += 1;
                    break;
                }
                self.unsent -= 1;
            }
            // Also if the messages are left from an earlier call: the core may have emptied the ring and fallen asleep.
            if self.unsent < before {
                self.counts.wakes += u64::from(self.sleepers[to].notify());
            }
        }
    }

    pub fn take_counts(&mut self) -> MeshCounts {
        std::mem::take(&mut self.counts)
    }

    /// Whether messages wait for room in a ring. The core then begins no new client requests.
    pub fn is_congested(&self) -> bool {
        self.unsent > 0
    }

    /// When `flush` has to run again. A core that empties a ring does not wake its sender.
    pub(crate) fn next_deadline(&self, flushed_at: Monotonic) -> Option<Monotonic> {
        self.is_congested().then(|| flushed_at + FULL_RING_RETRY)
    }

    /// The next message, if the turn's budget is not used up. Each message takes its weight from the budget. Looks at
    /// the own queue and at each ring in turn, so that no core has to wait for another.
    pub fn receive_within(&mut self, budget: &mut usize) -> Option<CoreMessage<D>> {
        if *budget == 0 {
            return None;
        }
        let cores = self.cores();
        let message = (0..cores).find_map(|_| {
            let from = self.next;
            self.next = (from + 1) % cores;
            match &mut self.receivers[from] {
                Some(receiver) => receiver.pop(),
                None => self.own.pop_front(),
            }
        })?;
        *budget = budget.saturating_sub(message.weight());
        Some(message)
    }

    /// Whether no message has arrived. Part of the last check before a sleep.
    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.receivers.iter().flatten().all(Receiver::is_empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::message::ClientsMessage;
    use handoff::{Command, EntryIndex, EpochEnds, EpochEndsEntry, PendingRequestId};

    /// A command with this many partitions.
    fn command(partitions: u32) -> CoreMessage<()> {
        let entry = |index| EpochEndsEntry {
            index: EntryIndex(index),
            partition: Default::default(),
            current_epoch: None,
            epoch: base::LeaderEpoch(0),
        };
        let request_id = PendingRequestId { core: CoreId(0), slot: 0, generation: 0 };
        let entries = (0..partitions).map(entry).collect();
        CoreMessage::Command(Command::EpochEnds(EpochEnds { request_id, entries }))
    }

    #[test]
    fn a_core_that_fell_asleep_is_woken_for_messages_that_had_waited_for_room() {
        let sleepers = [(); 2].map(|()| Arc::new(Sleeper::new(|| ())));
        let mut both = meshes::<()>(&sleepers);
        let (mut receiver, mut sender) = (both.remove(1), both.remove(0));
        (0..=RING_CAPACITY).for_each(|_| sender.send(CoreId(1), command(0)));
        sender.flush();
        assert!(sender.is_congested());
        let mut receive = || std::iter::from_fn(|| receiver.receive_within(&mut usize::MAX.clone())).count();
        assert_eq!(receive(), RING_CAPACITY);
        assert_eq!(sender.next_deadline(Monotonic(5)), Some(Monotonic(5) + FULL_RING_RETRY), "nobody wakes the sender");
        sleepers[1].announce();
        sender.flush();
        assert_eq!((sender.take_counts().wakes, sender.is_congested()), (1, false));
        assert_eq!(receive(), 1);
        assert_eq!(sender.next_deadline(Monotonic(6)), None);
    }

    #[test]
    fn messages_take_budget_for_each_partition_in_them() {
        let sleepers = [Arc::new(Sleeper::new(|| ()))];
        let mut mesh = meshes::<()>(&sleepers).remove(0);
        (0..100).for_each(|_| mesh.send(CoreId(0), command(31)));
        (0..100).for_each(|_| mesh.send(CoreId(0), CoreMessage::Clients(ClientsMessage::LinkUp)));
        let mut taken = Vec::new();
        while !mesh.is_empty() {
            let (mut budget, mut count) = (128, 0);
            while mesh.receive_within(&mut budget).is_some() {
                count += 1;
            }
            taken.push(count);
        }
        assert_eq!(taken, [vec![4; 25], vec![100]].concat());
        // A message that exceeds the rest of the budget is taken, and ends the turn.
        mesh.send(CoreId(0), command(500));
        mesh.send(CoreId(0), command(1));
        let mut budget = 128;
        assert!(mesh.receive_within(&mut budget).is_some());
        assert!(mesh.receive_within(&mut budget).is_none() && !mesh.is_empty());
    }
}
