//! The rings between one core and all others. A core's messages to itself take a queue without atomics. A sender
//! flags its ring, so that a turn looks only at the rings that have messages.

pub(crate) mod jobs;
pub(crate) mod message;

use crate::mesh::message::CoreMessage;
use base::{CoreId, CoreSet, Monotonic, SharedCoreSet, Sleeper};
use handoff::ring::{Receiver, Sender, ring};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Messages that a ring holds. A connection whose request adds to a full ring begins no further one.
const RING_CAPACITY: usize = 1024;
/// How long a core sleeps at most while its messages wait for room in a ring.
const FULL_RING_RETRY: Duration = Duration::from_millis(1);

/// The cores that have sent messages to one core. Processors fetch pairs of 64-byte lines.
#[derive(Default)]
#[repr(align(128))]
struct Arrivals(SharedCoreSet);

/// One core's ends of all rings.
pub struct Mesh<D> {
    core: CoreId,
    /// By the other core's number. `None` for this core.
    senders: Vec<Option<Sender<CoreMessage<D>>>>,
    receivers: Vec<Option<Receiver<CoreMessage<D>>>>,
    /// By core: messages that `flush` moves into its ring, in order (dataplane/README.md rule 4).
    outboxes: Vec<VecDeque<CoreMessage<D>>>,
    /// The cores whose outboxes have messages.
    unsent: CoreSet,
    /// The cores whose rings had no room for all messages at the last `flush`.
    slow: CoreSet,
    /// Messages of this core to itself.
    own: VecDeque<CoreMessage<D>>,
    sleepers: Vec<Arc<Sleeper>>,
    /// By the receiving core.
    arrivals: Arc<[Arrivals]>,
    /// The cores whose messages have arrived and are not all taken. This core stands for `own`.
    unread: CoreSet,
    /// The sender of the last message that was taken.
    last: CoreId,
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
    let arrivals: Arc<[Arrivals]> = (0..cores).map(|_| Arrivals::default()).collect();
    let mut meshes: Vec<Mesh<D>> = (0..cores)
        .map(|core| Mesh {
            core: CoreId(core as u16),
            senders: (0..cores).map(|_| None).collect(),
            receivers: (0..cores).map(|_| None).collect(),
            outboxes: (0..cores).map(|_| VecDeque::new()).collect(),
            unsent: CoreSet::default(),
            slow: CoreSet::default(),
            own: VecDeque::new(),
            sleepers: sleepers.to_vec(),
            arrivals: Arc::clone(&arrivals),
            unread: CoreSet::default(),
            last: CoreId(cores as u16 - 1),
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
            self.unread.insert(to);
        } else {
            self.outboxes[usize::from(to.0)].push_back(message);
            self.unsent.insert(to);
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
    #[inline]
    pub fn flush(&mut self) {
        if self.has_unsent() {
            self.unsent.clone().for_each(|to| self.flush_to(to));
            self.slow.clone_from(&self.unsent);
        }
    }

    fn flush_to(&mut self, to: CoreId) {
        let index = usize::from(to.0);
        let outbox = &mut self.outboxes[index];
        let sender = self.senders[index].as_mut().expect("it is another core");
        let before = outbox.len();
        while let Some(message) = outbox.pop_front() {
            if let Err(message) = sender.push(message) {
                outbox.push_front(message);
                self.counts.congested += 1;
                break;
            }
        }
        if outbox.is_empty() {
            self.unsent.remove(to);
        }
        // Also if the messages are left from an earlier call: the core may have emptied the ring and fallen asleep.
        if outbox.len() < before {
            self.arrivals[index].0.insert(self.core);
            self.counts.wakes += u64::from(self.sleepers[index].notify());
        }
    }

    pub fn take_counts(&mut self) -> MeshCounts {
        std::mem::take(&mut self.counts)
    }

    /// Whether messages wait for `flush`, or for room in a ring.
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// The cores that take this core's messages too slowly.
    pub(crate) fn slow_cores(&self) -> &CoreSet {
        &self.slow
    }

    /// When `flush` has to run again. A core that empties a ring does not wake its sender.
    pub(crate) fn next_deadline(&self, flushed_at: Monotonic) -> Option<Monotonic> {
        self.has_unsent().then(|| flushed_at + FULL_RING_RETRY)
    }

    /// The next message, if the turn's budget is not used up. Each message takes its weight from the budget. The own
    /// queue and the rings take turns, so that no core has to wait for another.
    pub fn receive_within(&mut self, budget: &mut usize) -> Option<CoreMessage<D>> {
        if *budget == 0 {
            return None;
        }
        if self.cores() > 1 {
            self.unread.insert_all(&self.own_arrivals().take());
        }
        loop {
            let from = self.unread.next_after(self.last)?;
            // A sender flags its ring after the push. So this core may have taken the message of a flag already.
            let (message, is_empty) = match &mut self.receivers[usize::from(from.0)] {
                Some(receiver) => (receiver.pop(), receiver.is_empty()),
                None => (self.own.pop_front(), self.own.is_empty()),
            };
            if is_empty {
                self.unread.remove(from);
            }
            if let Some(message) = message {
                self.last = from;
                *budget = budget.saturating_sub(message.weight());
                return Some(message);
            }
        }
    }

    /// Whether no message has arrived. Part of the last check before a sleep.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.unread.is_empty() && (self.cores() == 1 || self.own_arrivals().is_empty())
    }

    fn own_arrivals(&self) -> &SharedCoreSet {
        &self.arrivals[usize::from(self.core.0)].0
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
        assert!(sender.slow_cores().contains(CoreId(1)));
        let mut receive = || std::iter::from_fn(|| receiver.receive_within(&mut usize::MAX.clone())).count();
        assert_eq!(receive(), RING_CAPACITY);
        assert_eq!(sender.next_deadline(Monotonic(5)), Some(Monotonic(5) + FULL_RING_RETRY), "nobody wakes the sender");
        sleepers[1].announce();
        sender.flush();
        assert_eq!((sender.take_counts().wakes, sender.slow_cores().is_empty()), (1, true));
        assert_eq!(receive(), 1);
        assert_eq!(sender.next_deadline(Monotonic(6)), None);
    }

    #[test]
    fn the_senders_take_turns_and_keep_their_order() {
        let sleepers = [(); 70].map(|()| Arc::new(Sleeper::new(|| ())));
        let mut all = meshes::<()>(&sleepers);
        for (from, count) in [(69, 3), (2, 1), (5, 2)] {
            (0..count).for_each(|number| all[from].send(CoreId(5), command(from as u32 * 10 + number)));
            all[from].flush();
        }
        let taken = std::iter::from_fn(|| all[5].receive_within(&mut usize::MAX.clone()));
        assert_eq!(Vec::from_iter(taken.map(|message| message.weight() - 1)), [20, 50, 690, 51, 691, 692]);
        assert!(all.iter().all(Mesh::is_empty));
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
