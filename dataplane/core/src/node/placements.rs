//! The core of each partition of this node. A new partition goes to the core of its drive where its topic has the
//! fewest. The partitions that this node is meant to lead are spread first, because a leader costs more than a follower.

use crate::drives::layout::DriveLayout;
use base::{CoreId, CoreSet, DriveIndex, IdMap, PartitionId, TopicId};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    partitions: u32,
    /// Those whose preferred leader is this node.
    leaders: u32,
}

#[derive(Debug)]
pub(crate) struct Placements {
    layout: DriveLayout,
    /// The core of each partition, and whether this node is its preferred leader.
    places: IdMap<PartitionId, (CoreId, bool)>,
    by_core: Vec<Counts>,
    by_topic: IdMap<(TopicId, CoreId), Counts>,
}

impl Placements {
    pub(crate) fn new(layout: DriveLayout) -> Placements {
        Placements {
            places: IdMap::default(),
            by_core: vec![Counts::default(); layout.core_count().into()],
            by_topic: IdMap::default(),
            layout,
        }
    }

    pub(crate) fn layout(&self) -> &DriveLayout {
        &self.layout
    }

    pub(crate) fn core_of(&self, partition: PartitionId) -> Option<CoreId> {
        self.places.get(&partition).map(|(core, _)| *core)
    }

    /// Returns the core of the partition, and chooses one of the drive if it is new.
    pub(crate) fn place(&mut self, partition: PartitionId, drive: DriveIndex, leads: bool) -> CoreId {
        let core = self.core_of(partition).unwrap_or_else(|| self.least_used(drive, partition.topic, leads));
        self.set(partition, core, leads);
        core
    }

    pub(crate) fn set(&mut self, partition: PartitionId, core: CoreId, leads: bool) {
        if self.places.get(&partition) == Some(&(core, leads)) {
            return;
        }
        self.remove(partition);
        self.places.insert(partition, (core, leads));
        for counts in
            [&mut self.by_core[usize::from(core.0)], self.by_topic.entry((partition.topic, core)).or_default()]
        {
            counts.partitions += 1;
            counts.leaders += u32::from(leads);
        }
    }

    /// Does nothing if the partition has been removed.
    pub(crate) fn move_to(&mut self, partition: PartitionId, core: CoreId) {
        if let Some(&(_, leads)) = self.places.get(&partition) {
            self.set(partition, core, leads);
        }
    }

    pub(crate) fn remove(&mut self, partition: PartitionId) -> Option<CoreId> {
        let (core, leads) = self.places.remove(&partition)?;
        let of_topic = self.by_topic.get_mut(&(partition.topic, core)).expect("the partition was counted");
        for counts in [&mut self.by_core[usize::from(core.0)], of_topic] {
            counts.partitions -= 1;
            counts.leaders -= u32::from(leads);
        }
        if self.by_topic[&(partition.topic, core)] == Counts::default() {
            self.by_topic.remove(&(partition.topic, core));
        }
        Some(core)
    }

    pub(crate) fn least_used(&self, drive: DriveIndex, topic: TopicId, leads: bool) -> CoreId {
        let use_of = |core: &CoreId| {
            let (of_topic, all) = (self.by_topic.get(&(topic, *core)).copied().unwrap_or_default(), self.counts(*core));
            let leaders = if leads { (of_topic.leaders, all.leaders) } else { (0, 0) };
            (leaders, of_topic.partitions, all.partitions)
        };
        self.owners(drive).min_by_key(use_of).expect("a drive has a core")
    }

    /// The cores of the drive that may own partitions.
    pub(crate) fn owners(&self, drive: DriveIndex) -> impl Iterator<Item = CoreId> {
        self.layout.owners(drive).iter().copied()
    }

    fn counts(&self, core: CoreId) -> Counts {
        self.by_core[usize::from(core.0)]
    }

    /// A move that mends a placement of an earlier run or release: off a core that should own nothing, or to a core
    /// that leads nothing and is not `spared`. It looks at all partitions only if there is such a core.
    pub(crate) fn misplaced(
        &self,
        drive: DriveIndex,
        may_move: impl Fn(PartitionId) -> bool,
        spared: &CoreSet,
    ) -> Option<(PartitionId, CoreId)> {
        let first = |core: CoreId, only_leaders: bool| {
            let its = self
                .places
                .iter()
                .filter(|(id, (on, leads))| *on == core && (*leads || !only_leaders) && may_move(**id));
            its.map(|(id, (_, leads))| (*id, *leads)).min()
        };
        if self.layout.drive_of(CoreId(0)) == drive
            && self.owners(drive).next() != Some(CoreId(0))
            && self.counts(CoreId(0)).partitions > 0
            && let Some((partition, leads)) = first(CoreId(0), false)
        {
            return Some((partition, self.least_used(drive, partition.topic, leads)));
        }
        let to = self.owners(drive).find(|core| self.counts(*core).leaders == 0 && !spared.contains(*core))?;
        let from = self.owners(drive).max_by_key(|core| self.counts(*core).leaders)?;
        (self.counts(from).leaders > 1).then(|| first(from, true))?.map(|(partition, _)| (partition, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionIndex, Uuid};

    fn id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid(topic)), index: PartitionIndex(index) }
    }

    #[test]
    fn every_core_leads_before_one_leads_twice() {
        for topics in [1, 4, 96] {
            let mut placements = Placements::new(DriveLayout::even(33, 1));
            // A third of the partitions are led here, and they come in no regular order.
            (0..96).for_each(|n| _ = placements.place(id((n % topics) as u128, n), DriveIndex(0), n * 37 % 96 < 32));
            assert_eq!(placements.counts(CoreId(0)), Counts::default(), "core 0 has the services");
            assert!(
                placements.owners(DriveIndex(0)).all(|core| placements.counts(core).leaders == 1),
                "{:?}",
                placements.by_core
            );
            assert_eq!(placements.misplaced(DriveIndex(0), |_| true, &CoreSet::default()), None);
        }
    }

    #[test]
    fn a_topic_is_spread_even_if_some_cores_have_fewer_partitions() {
        let mut placements = Placements::new(DriveLayout::even(4, 1));
        (0..10).for_each(|index| placements.set(id(1, index), CoreId(index as u16 % 3), true));
        let cores: Vec<u16> = (0..4).map(|index| placements.place(id(2, index), DriveIndex(0), true).0).collect();
        assert_eq!(cores, [3, 1, 2, 0]);
    }

    #[test]
    fn the_placement_of_an_earlier_run_is_mended_and_then_rests() {
        let mut placements = Placements::new(DriveLayout::even(8, 1));
        (0..7).for_each(|index| placements.set(id(1, index), CoreId(index as u16 % 3), true));
        let mut moves = 0;
        while let Some((partition, to)) = placements.misplaced(DriveIndex(0), |_| true, &CoreSet::default()) {
            placements.move_to(partition, to);
            moves += 1;
        }
        assert_eq!(moves, 5);
        assert!(
            placements
                .owners(DriveIndex(0))
                .all(|core| placements.counts(core) == Counts { partitions: 1, leaders: 1 })
        );
        placements.move_to(id(1, 0), placements.core_of(id(1, 1)).unwrap());
        let (_, idle) = placements.misplaced(DriveIndex(0), |_| true, &CoreSet::default()).unwrap();
        let mut spared = CoreSet::default();
        spared.insert(idle);
        assert_eq!(placements.misplaced(DriveIndex(0), |_| true, &spared), None);
        (0..7).for_each(|index| _ = placements.remove(id(1, index)));
        assert!(placements.by_topic.is_empty());
    }
}
