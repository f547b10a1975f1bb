//! What the clients and the watchers of one run share.

use super::queue::Queue;
use super::records::Records;
use crate::share::scenario::GroupRules;
use crate::share::terms::{PARTITIONS, QueueId, Tick};
use crate::{Shared, Situations};
use base::{NodeId, SortedMap};

/// The events at which the simulation aims its faults, each with the last node that had it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moments {
    pub writes: Option<NodeId>,
    pub appends: Option<NodeId>,
    pub confirms: Option<NodeId>,
    pub sends_dead_letters: Option<NodeId>,
    pub prunes: Option<NodeId>,
}

#[derive(Default)]
pub struct Ledger {
    pub records: Records,
    pub moments: Moments,
    pub situations: Situations,
    /// A broker has delivered a record. So the internal topics exist.
    pub has_delivered: bool,
    /// `ExactQueues` describes this field and the next three.
    pub(crate) are_consumers_held: bool,
    pub(crate) least_starts: [i64; PARTITIONS as usize],
    pub(crate) confirmations: SortedMap<NodeId, u64>,
    pub(crate) failed_acknowledgements: u64,
    pub(crate) kafka_brokers: Vec<NodeId>,
    queues: SortedMap<QueueId, Queue>,
    last_tick: Tick,
}

pub type SharedLedger = Shared<Ledger>;

impl Ledger {
    pub fn new(groups: &[GroupRules]) -> Ledger {
        let rules = |id: QueueId| *groups.iter().find(|rules| rules.name == id.group).expect("each group has rules");
        Ledger { queues: QueueId::all().map(|id| (id, Queue::new(id, rules(id)))).collect(), ..Ledger::default() }
    }

    pub fn tick(&mut self) -> Tick {
        self.last_tick.0 += 1;
        self.last_tick
    }

    pub fn queue(&mut self, id: QueueId) -> &mut Queue {
        self.queues.get_mut(&id).unwrap_or_else(|| panic!("no consumer uses {id}"))
    }

    pub fn has_loaded_all_since(&self, tick: Tick) -> bool {
        self.queues.values().all(|queue| queue.has_loaded_since(tick))
    }
}
