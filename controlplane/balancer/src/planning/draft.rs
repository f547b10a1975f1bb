//! The assignment while it is being planned. Brokers and partitions are positions in their lists.

use super::risks::Risks;
use crate::model::{BalanceGoal, BrokerFacts, BrokerRole, DiskSpace, PartitionFacts};
use std::cmp::Reverse;

/// Smaller partitions are spread by their number, because their size says nothing about their future.
const SMALL_BYTES: u64 = 64 << 10;
/// Balancing leaves this part of a broker's space free.
const RESERVE_PERCENT: u64 = 15;
/// A plan that may use the reserve fills at most this part of the free space.
const FILL_PERCENT: u64 = 90;

/// What is evened out. Each partition counts in exactly one measure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Measure {
    Bytes,
    SmallReplicas,
}

impl Measure {
    pub fn of(bytes: u64) -> Measure {
        if bytes < SMALL_BYTES { Measure::SmallReplicas } else { Measure::Bytes }
    }
}

/// The bytes that a plan may add to a broker or a drive.
pub(crate) fn room_of(space: Option<DiskSpace>, uses_reserve: bool) -> u64 {
    match space {
        None => u64::MAX,
        Some(space) if uses_reserve => space.free / 100 * FILL_PERCENT,
        Some(space) => space.free.saturating_sub(space.total / 100 * RESERVE_PERCENT),
    }
}

#[derive(Clone)]
pub(super) struct Draft<'a> {
    pub brokers: &'a [BrokerFacts],
    pub partitions: &'a [PartitionFacts],
    pub risks: &'a Risks<'a>,
    takes_risks: bool,
    replicas: Vec<Vec<usize>>,
    /// For each partition, whether the plan may move it only to even out the brokers.
    free: Vec<bool>,
    /// For each broker, the first broker of its rack.
    racks: Vec<usize>,
    loads: Vec<[i64; 2]>,
    /// The bytes that each broker may still gain. Replicas that leave add nothing, because they may leave last.
    room: Vec<u64>,
    /// The same for one replica, because it has to fit on one drive.
    drive_room: Vec<u64>,
}

impl<'a> Draft<'a> {
    pub fn new(
        brokers: &'a [BrokerFacts],
        partitions: &'a [PartitionFacts],
        risks: &'a Risks<'a>,
        goal: BalanceGoal,
    ) -> Draft<'a> {
        let room = |broker: &BrokerFacts| room_of(broker.space, goal.uses_reserve);
        let drive_room = |broker: &BrokerFacts| room_of(broker.roomiest_drive, goal.uses_reserve);
        let rack = |broker: &BrokerFacts| brokers.iter().take_while(|other| other.rack != broker.rack).count();
        let mut draft = Draft {
            brokers,
            partitions,
            risks,
            takes_risks: goal.takes_risks,
            replicas: vec![Vec::new(); partitions.len()],
            free: vec![false; partitions.len()],
            racks: brokers.iter().map(rack).collect(),
            loads: vec![[0; 2]; brokers.len()],
            room: brokers.iter().map(room).collect(),
            drive_room: brokers.iter().map(drive_room).collect(),
        };
        for (partition, facts) in partitions.iter().enumerate() {
            for id in facts.state.target() {
                let broker = draft.position(id);
                draft.add(partition, broker);
                if facts.state.adding.contains(&id) {
                    draft.room[broker] = draft.room[broker].saturating_sub(draft.needed_room(partition, broker));
                }
            }
        }
        draft
    }

    pub fn position(&self, id: i32) -> usize {
        self.brokers.binary_search_by_key(&id, |broker| broker.id).expect("the list has every broker")
    }

    pub fn replicas(&self, partition: usize) -> &[usize] {
        &self.replicas[partition]
    }

    pub fn has_replica_in_role(&self, partition: usize, role: BrokerRole) -> bool {
        self.replicas[partition].iter().any(|broker| self.brokers[*broker].role == role)
    }

    pub fn is_open(&self, broker: usize) -> bool {
        self.brokers[broker].role == BrokerRole::Open
    }

    pub fn open_brokers(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.brokers.len()).filter(|broker| self.is_open(*broker))
    }

    pub fn is_free(&self, partition: usize) -> bool {
        self.free[partition]
    }

    pub fn release(&mut self, partition: usize) {
        self.free[partition] = true;
    }

    pub fn release_settled(&mut self) {
        for (partition, facts) in self.partitions.iter().enumerate() {
            self.free[partition] |=
                facts.state.is_settled() && !self.has_replica_in_role(partition, BrokerRole::Cordoned);
        }
    }

    pub fn measure(&self, partition: usize) -> Measure {
        Measure::of(self.partitions[partition].bytes)
    }

    pub fn weight(&self, partition: usize) -> i64 {
        match self.measure(partition) {
            Measure::Bytes => self.partitions[partition].bytes as i64,
            Measure::SmallReplicas => 1,
        }
    }

    pub fn load(&self, broker: usize, measure: Measure) -> i64 {
        self.loads[broker][measure as usize]
    }

    /// Partitions of equal weight stay in the order of their names.
    pub fn heaviest_first(&self, is_meant: &dyn Fn(usize) -> bool) -> Vec<usize> {
        let mut partitions: Vec<usize> = (0..self.partitions.len()).filter(|partition| is_meant(*partition)).collect();
        partitions.sort_by_cached_key(|partition| Reverse(self.weight(*partition)));
        partitions
    }

    /// Whether the broker would have to copy the partition.
    pub fn is_new(&self, partition: usize, broker: usize) -> bool {
        !self.partitions[partition].state.replicas.contains(&self.brokers[broker].id)
    }

    pub fn is_in_sync(&self, partition: usize, broker: usize) -> bool {
        self.partitions[partition].state.in_sync.contains(&self.brokers[broker].id)
    }

    pub fn may_lead(&self, partition: usize, broker: usize) -> bool {
        self.is_open(broker) && self.is_in_sync_or_new(partition, broker) && self.is_allowed(partition, broker)
    }

    pub fn is_in_sync_or_new(&self, partition: usize, broker: usize) -> bool {
        self.partitions[partition].state.is_in_sync_or_new(self.brokers[broker].id)
    }

    /// Whether the settings of the broker let it gain or lead the partition.
    pub fn is_allowed(&self, partition: usize, broker: usize) -> bool {
        self.takes_risks || !self.risks.is_risky(partition, broker)
    }

    fn needed_room(&self, partition: usize, broker: usize) -> u64 {
        let facts = &self.partitions[partition];
        if self.brokers[broker].evicts { facts.bytes - facts.evictable_bytes } else { facts.bytes }
    }

    /// The partition's replicas in the rack of this broker.
    pub fn in_rack(&self, partition: usize, broker: usize) -> usize {
        self.replicas[partition].iter().filter(|other| self.racks[**other] == self.racks[broker]).count()
    }

    pub fn shares_rack(&self, broker: usize, other: usize) -> bool {
        self.racks[broker] == self.racks[other]
    }

    pub fn loses_racks(&self, partition: usize) -> bool {
        let racks = |brokers: &[usize]| {
            let is_first = |at: &usize| !brokers[..*at].iter().any(|other| self.shares_rack(brokers[*at], *other));
            (0..brokers.len()).filter(is_first).count()
        };
        let before: Vec<usize> =
            self.partitions[partition].state.replicas.iter().map(|id| self.position(*id)).collect();
        racks(&self.replicas[partition]) < racks(&before)
    }

    pub fn accepts(&self, partition: usize, broker: usize) -> bool {
        self.fits(partition, broker) && self.is_allowed(partition, broker)
    }

    /// As `accepts`, whatever the settings of the broker are.
    pub fn fits(&self, partition: usize, broker: usize) -> bool {
        let room = self.room[broker].min(self.drive_room[broker]);
        self.is_open(broker)
            && !self.replicas[partition].contains(&broker)
            && (self.needed_room(partition, broker) < room || !self.is_new(partition, broker))
    }

    /// Whether the replica can move without crowding a rack.
    pub fn may_move(&self, partition: usize, from: usize, to: usize) -> bool {
        (self.shares_rack(from, to) || self.in_rack(partition, to) < self.in_rack(partition, from))
            && self.accepts(partition, to)
    }

    pub fn add(&mut self, partition: usize, broker: usize) {
        let measure = self.measure(partition);
        self.loads[broker][measure as usize] += self.weight(partition);
        if self.is_new(partition, broker) {
            debug_assert!(self.accepts(partition, broker));
            self.room[broker] -= self.needed_room(partition, broker);
        }
        self.replicas[partition].push(broker);
    }

    /// The last replica takes the place of the removed one.
    pub fn remove(&mut self, partition: usize, broker: usize) {
        let measure = self.measure(partition);
        self.loads[broker][measure as usize] -= self.weight(partition);
        if self.is_new(partition, broker) {
            self.room[broker] += self.needed_room(partition, broker);
        }
        let place = self.place(partition, broker);
        self.replicas[partition].swap_remove(place);
    }

    pub fn replace(&mut self, partition: usize, from: usize, to: usize) {
        self.add(partition, to);
        self.remove(partition, from);
    }

    pub fn is_changed(&self, partition: usize) -> bool {
        let ids = self.replicas[partition].iter().map(|broker| self.brokers[*broker].id);
        ids.ne(self.partitions[partition].state.target())
    }

    /// Takes back all changes of the partition.
    pub fn restore(&mut self, partition: usize) {
        while let Some(&broker) = self.replicas[partition].last() {
            self.remove(partition, broker);
        }
        for id in self.partitions[partition].state.target() {
            self.add(partition, self.position(id));
        }
        self.free[partition] = false;
    }

    pub fn prefer(&mut self, partition: usize, broker: usize) {
        let place = self.place(partition, broker);
        self.replicas[partition].swap(0, place);
    }

    fn place(&self, partition: usize, broker: usize) -> usize {
        self.replicas[partition].iter().position(|other| *other == broker).expect("the broker has a replica")
    }
}
