//! Core 0 shares out the partitions that the control plane assigns to this node. It chooses the core of each partition,
//! and sends the cores one set of assignments after the other.

use crate::mesh::message::CoreAssignments;
use crate::node::drives::spare_copies::SpareCopies;
use crate::node::drives::states::DriveStates;
use crate::node::placements::Placements;
use base::{CoreId, DriveIndex, IdSet, NodeId, PartitionId, SortedSet};
use link::{AssignmentsPart, Drive, PartitionAssignment};
use std::collections::VecDeque;
use view::{AssignmentSetId, MetadataError, View};

/// The core of each partition that a set adds, and `None` for each partition that it removes.
type PlacementChanges = Vec<(PartitionId, Option<CoreId>)>;

/// An image or a delta of the assignments, with the share of each core.
#[derive(Debug)]
struct AssignmentSet {
    id: AssignmentSetId,
    by_core: Vec<CoreAssignments>,
    placements: PlacementChanges,
    /// The cores that have not applied their share.
    missing: SortedSet<CoreId>,
}

#[derive(Debug)]
pub(crate) struct AssignmentDistributor {
    cluster_id: String,
    cores: u16,
    node: NodeId,
    drives: DriveStates,
    placements: Placements,
    /// On a node with several drives, the recovered partitions that no assignment has named yet. The first one says
    /// which copy is the current one.
    unnamed: IdSet<PartitionId>,
    spares: SpareCopies,
    /// The newest assignment of the partition that is moving, and the set that it was taken from.
    held: Option<(AssignmentSetId, PartitionAssignment)>,
    /// A set of which the last part has not come.
    incomplete: Option<AssignmentSet>,
    complete: VecDeque<AssignmentSet>,
    /// The set that the cores are applying.
    in_progress: Option<AssignmentSet>,
    next_number: u64,
    /// The first set that came over the current link.
    first_of_link: u64,
    /// Metadata offset of the last set that all cores have applied.
    applied: Option<i64>,
}

impl AssignmentDistributor {
    pub(crate) fn new(cluster_id: String, node: NodeId, drives: Vec<Drive>) -> AssignmentDistributor {
        let drives = DriveStates::new(drives);
        AssignmentDistributor {
            cluster_id,
            cores: drives.layout().core_count(),
            node,
            placements: Placements::new(drives.layout().clone()),
            drives,
            unnamed: IdSet::default(),
            spares: SpareCopies::default(),
            held: None,
            incomplete: None,
            complete: VecDeque::new(),
            in_progress: None,
            next_number: 0,
            first_of_link: 0,
            applied: None,
        }
    }

    /// A core has recovered these partitions, and keeps them.
    pub(crate) fn on_recovered(&mut self, core: CoreId, partitions: impl IntoIterator<Item = PartitionId>) {
        for partition in partitions {
            if self.drives.layout().has_several() && !self.unnamed.insert(partition) {
                self.spares.add(partition, core);
            } else {
                self.placements.set(partition, core, false);
            }
        }
    }

    pub(crate) fn drives(&self) -> &DriveStates {
        &self.drives
    }

    pub(crate) fn drives_mut(&mut self) -> &mut DriveStates {
        &mut self.drives
    }

    pub(crate) fn spares(&mut self) -> &mut SpareCopies {
        &mut self.spares
    }

    /// The core of the current copy, if that is on a working drive.
    pub(crate) fn serving_core(&self, partition: PartitionId) -> Option<CoreId> {
        self.core_of(partition).filter(|core| !self.unnamed.contains(&partition) && !self.drives.is_lost(*core))
    }

    /// Returns the core that gets the assignment. `None` if its drive has failed.
    fn place(&mut self, assignment: &PartitionAssignment) -> Option<CoreId> {
        let partition = assignment.partition;
        let leads = assignment.replicas.first() == Some(&self.node);
        let Some(directory) = assignment.directory.filter(|_| self.serving_core(partition).is_none()) else {
            self.unnamed.remove(&partition);
            return Some(self.placements.place(partition, DriveIndex(0), leads));
        };
        if self.unnamed.remove(&partition) {
            self.placements.remove(partition).into_iter().for_each(|core| self.spares.add(partition, core));
        }
        let drive = self.drives.working(directory)?;
        let spare = self.spares.take(partition, |core| self.drives.layout().drive_of(core) == drive).pop();
        let core = spare.unwrap_or_else(|| self.placements.least_used(drive, partition.topic, leads));
        self.placements.set(partition, core, leads);
        Some(core)
    }

    /// Drops an incomplete set. The control plane sends everything again on the next link.
    pub(crate) fn on_link_down(&mut self) {
        self.incomplete = None;
        self.first_of_link = self.next_number;
    }

    /// Adds a message from the control plane to the incomplete set of assignments.
    pub(crate) fn on_part(&mut self, part: AssignmentsPart, view: &View) -> Result<(), MetadataError> {
        // After a restart, the saved view shows how far this node had followed the metadata log.
        let applied = self.applied.or(view.metadata_offset());
        MetadataError::check(&part.provenance, &self.cluster_id, applied)?;
        if !part.provenance.caught_up {
            return Err(MetadataError::NotCaughtUp);
        }
        let mut set = self.incomplete.take().unwrap_or_else(|| self.new_set(part.is_whole));
        set.id.metadata_offset = part.provenance.metadata_offset;
        for assignment in part.assignments {
            let Some(core) = self.place(&assignment) else { continue };
            set.placements.push((assignment.partition, Some(core)));
            set.by_core[usize::from(core.0)].assignments.push(assignment);
        }
        for removal in part.removals {
            self.unnamed.remove(&removal.partition);
            let current = self.placements.remove(removal.partition);
            set.placements.extend(current.map(|_| (removal.partition, None)));
            let cores = current.into_iter().chain(self.spares.take(removal.partition, |_| true));
            for core in cores.filter(|core| !self.drives.is_lost(*core)) {
                set.by_core[usize::from(core.0)].removals.push(removal);
            }
        }
        if part.last {
            if part.is_whole {
                self.spares.cores().for_each(|core| set.by_core[usize::from(core.0)].spare_copies += 1);
            }
            self.complete.push_back(set);
        } else {
            self.incomplete = Some(set);
        }
        Ok(())
    }

    fn new_set(&mut self, image: bool) -> AssignmentSet {
        let number = self.next_number;
        self.next_number += 1;
        self.empty_set(AssignmentSetId { number, metadata_offset: 0 }, image)
    }

    fn empty_set(&self, id: AssignmentSetId, image: bool) -> AssignmentSet {
        // The cores of a failed drive keep their partitions, to answer for them.
        let share = |core| CoreAssignments {
            number: id.number,
            image: image && !self.drives.is_lost(core),
            spare_copies: 0,
            assignments: Vec::new(),
            removals: Vec::new(),
        };
        AssignmentSet {
            id,
            by_core: (0..self.cores).map(CoreId).map(share).collect(),
            placements: Vec::new(),
            missing: (0..self.cores).map(CoreId).collect(),
        }
    }

    pub(crate) fn core_of(&self, partition: PartitionId) -> Option<CoreId> {
        self.placements.core_of(partition)
    }

    pub(crate) fn placements(&self) -> &Placements {
        &self.placements
    }

    /// Whether the cores have applied all assignments that have come.
    pub(crate) fn is_idle(&self) -> bool {
        self.incomplete.is_none() && self.complete.is_empty() && self.in_progress.is_none() && self.applied.is_some()
    }

    /// Whether the next set removes the partition.
    pub(crate) fn next_removes(&self, partition: PartitionId) -> bool {
        self.complete.front().is_some_and(|set| set.placements.contains(&(partition, None)))
    }

    /// Takes the assignment of a moving partition out of the next set, so that a drive which hangs during the move holds
    /// up no other partition. Returns false if the whole set has to wait.
    pub(crate) fn hold_back(&mut self, partition: PartitionId, from: CoreId) -> bool {
        let Some(set) = self.complete.front_mut().filter(|_| self.drives.layout().has_several()) else { return false };
        let names = |share: &CoreAssignments| share.assignments.iter().any(|it| it.partition == partition);
        let elsewhere = (0..).map(CoreId).zip(&set.by_core).any(|(core, share)| core != from && names(share));
        if elsewhere || set.by_core.iter().any(|share| share.image) {
            return false;
        }
        let taken = set.by_core[usize::from(from.0)].assignments.extract_if(.., |it| it.partition == partition).last();
        set.placements.retain(|(id, _)| *id != partition);
        self.held = taken.map(|assignment| (set.id, assignment)).or(self.held.take());
        true
    }

    /// The move is over, and the partition is on this core. Its assignment goes before all later ones.
    pub(crate) fn release_held(&mut self, core: CoreId) {
        let Some((id, assignment)) = self.held.take() else { return };
        // The set may still wait itself, and must not be confirmed before it is applied.
        let mut set = self.complete.pop_front_if(|set| set.id == id).unwrap_or_else(|| self.empty_set(id, false));
        set.by_core[usize::from(core.0)].assignments.push(assignment);
        self.complete.push_front(set);
    }

    /// A partition has moved. The sets that have waited meanwhile name it on its new core, up to its removal.
    pub(crate) fn on_moved(&mut self, partition: PartitionId, from: CoreId, to: CoreId) {
        self.spares.take(partition, |core| core == to);
        for set in self.complete.iter_mut().chain(&mut self.incomplete) {
            let [old, new] =
                set.by_core.get_disjoint_mut([from, to].map(|core| usize::from(core.0))).expect("two cores");
            new.assignments.extend(old.assignments.extract_if(.., |it| it.partition == partition));
            new.removals.extend(old.removals.extract_if(.., |it| it.partition == partition));
            for (_, core) in set.placements.iter_mut().filter(|(id, _)| *id == partition) {
                let Some(core) = core else { return };
                *core = to;
            }
        }
        self.placements.move_to(partition, to);
    }

    /// Each core's share of the next set, once all cores have applied the set before it. The first set waits for the
    /// view of the control plane, which has the cluster's settings: with other settings, retention could delete records
    /// that must stay.
    pub(crate) fn next_set(&mut self, view: &View) -> Option<Vec<CoreAssignments>> {
        if self.in_progress.is_some() || !view.is_confirmed() {
            return None;
        }
        let set = self.in_progress.insert(self.complete.pop_front()?);
        Some(std::mem::take(&mut set.by_core))
    }

    /// The metadata offset of the set that `next_set` returns next.
    pub(crate) fn next_offset(&self) -> Option<i64> {
        self.complete.front().map(|set| set.id.metadata_offset)
    }

    /// A core has applied its share. Returns the placements of the set once all cores have.
    pub(crate) fn on_applied(&mut self, core: CoreId, number: u64) -> Option<(AssignmentSetId, PlacementChanges)> {
        let set = self.in_progress.as_mut().filter(|set| set.id.number == number)?;
        set.missing.remove(&core);
        let done = self.in_progress.take_if(|set| set.missing.is_empty())?;
        self.applied = self.applied.max(Some(done.id.metadata_offset));
        Some((done.id, done.placements))
    }

    /// Metadata offset of the last set that all cores have applied.
    pub(crate) fn applied(&self) -> Option<i64> {
        self.applied
    }

    /// Whether a set came over the current link. A set of an earlier link is not acknowledged on this one: the new
    /// control plane may have sent the same offset in an image that the cores have not applied yet.
    pub(crate) fn is_of_this_link(&self, set: AssignmentSetId) -> bool {
        set.number >= self.first_of_link
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use base::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, Uuid};
    use link::{PartitionAssignment, PartitionRemoval, Provenance, ViewPart};
    use view::ViewBuilder;

    pub(crate) fn id(index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid(9)), index: PartitionIndex(index) }
    }

    pub(crate) fn assignment(index: i32) -> PartitionAssignment {
        PartitionAssignment {
            partition: id(index),
            topic_name: "t".into(),
            created_at: 1,
            directory: None,
            leader: Some(NodeId(1)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas: vec![NodeId(1)],
            isr: vec![NodeId(1)],
            recovering: false,
            config: vec![],
        }
    }

    /// Drives with so many cores each. Their ids count from 1.
    fn drives(cores: &[u16]) -> Vec<Drive> {
        let mut all = (0..).map(CoreId);
        let drive = |(id, count): (u128, &u16)| Drive {
            id: Uuid(id),
            cores: all.by_ref().take(usize::from(*count)).collect(),
            ..Drive::default()
        };
        (1..).zip(cores).map(drive).collect()
    }

    fn provenance(metadata_offset: i64) -> Provenance {
        Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset, caught_up: true }
    }

    /// The view of a control plane that has connected.
    fn view() -> View {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let part = ViewPart { provenance: provenance(0), is_whole: true, last: true, changes: vec![] };
        View::clone(&builder.apply(part).unwrap().unwrap())
    }

    fn part(offset: i64, partitions: &[i32], removed: &[i32], last: bool) -> AssignmentsPart {
        let assignments = partitions.iter().map(|index| assignment(*index)).collect();
        let removals = removed.iter().map(|index| PartitionRemoval { partition: id(*index), removed_at: offset });
        AssignmentsPart {
            provenance: provenance(offset),
            is_whole: false,
            last,
            assignments,
            removals: removals.collect(),
        }
    }

    /// Seed 1797100386 of the node's simulation: assignments of an earlier link were acknowledged on this one.
    #[test]
    fn assignments_of_an_earlier_link_are_not_acknowledged_on_this_one() {
        let (mut distributor, view) = (AssignmentDistributor::new("c".into(), NodeId(1), drives(&[1])), view());
        let apply_next = |distributor: &mut AssignmentDistributor| {
            let number = distributor.next_set(&view).expect("the set is complete")[0].number;
            distributor.on_applied(CoreId(0), number).expect("the only core has applied it").0
        };
        distributor.on_part(part(5, &[0], &[], true), &view).unwrap();
        distributor.on_part(part(6, &[1], &[], true), &view).unwrap();
        let first = apply_next(&mut distributor);
        assert_eq!((first.metadata_offset, distributor.is_of_this_link(first)), (5, true));
        distributor.on_link_down();
        let earlier = apply_next(&mut distributor);
        assert_eq!((earlier.metadata_offset, distributor.is_of_this_link(earlier)), (6, false));
        distributor.on_part(part(6, &[1], &[], true), &view).unwrap();
        let current = apply_next(&mut distributor);
        assert_eq!((current.metadata_offset, distributor.is_of_this_link(current)), (6, true));
    }

    #[test]
    fn a_set_is_applied_when_every_core_has_applied_its_share() {
        let (mut distributor, view) = (AssignmentDistributor::new("c".into(), NodeId(1), drives(&[2])), view());
        distributor.on_part(part(5, &[0, 1], &[], false), &view).unwrap();
        assert!(distributor.next_set(&view).is_none(), "its last part has not come");
        distributor.on_part(part(5, &[2], &[], true), &view).unwrap();
        distributor.on_part(part(6, &[], &[0], true), &view).unwrap();
        let shares = distributor.next_set(&view).unwrap();
        let counts: Vec<usize> = shares.iter().map(|share| share.assignments.len()).collect();
        assert_eq!(counts, [2, 1], "partitions are spread over the cores");
        assert!(distributor.next_set(&view).is_none(), "one set at a time");
        assert!(distributor.on_applied(CoreId(1), 0).is_none(), "core 0 has not applied its share");
        let (set, placements) = distributor.on_applied(CoreId(0), 0).unwrap();
        assert_eq!((set.metadata_offset, distributor.applied()), (5, Some(5)));
        assert_eq!(placements, [(id(0), Some(CoreId(0))), (id(1), Some(CoreId(1))), (id(2), Some(CoreId(0)))]);
        let shares = distributor.next_set(&view).unwrap();
        assert_eq!((shares[0].removals.len(), shares[1].removals.len()), (1, 0));
        assert!(distributor.on_applied(CoreId(0), 1).is_none());
        assert_eq!(distributor.on_applied(CoreId(1), 1).unwrap().1, [(id(0), None)]);
        let older = distributor.on_part(part(4, &[], &[], true), &view);
        assert!(matches!(older, Err(MetadataError::Older { applied: 6, offered: 4 })));
    }

    #[test]
    fn the_first_assignments_wait_for_the_view_of_the_control_plane() {
        let saved = view::decode_view(&view::encode_view(&view()).unwrap()).unwrap();
        let mut distributor = AssignmentDistributor::new("c".into(), NodeId(1), drives(&[1]));
        distributor.on_part(part(5, &[0], &[], true), &saved).unwrap();
        assert!(distributor.next_set(&View::default()).is_none(), "the cluster's settings are not known");
        assert!(distributor.next_set(&saved).is_none(), "the settings may have changed since the view was saved");
        assert!(distributor.next_set(&view()).is_some());
    }

    #[test]
    fn a_recovered_partition_keeps_its_core() {
        let (mut distributor, view) = (AssignmentDistributor::new("c".into(), NodeId(1), drives(&[2])), view());
        distributor.on_recovered(CoreId(1), [id(7)]);
        distributor.on_part(part(1, &[7], &[], true), &view).unwrap();
        let shares = distributor.next_set(&view).unwrap();
        assert_eq!((shares[0].assignments.len(), shares[1].assignments.len()), (0, 1));
    }

    #[test]
    fn the_first_assignment_chooses_among_copies_and_a_failed_drive_gets_none() {
        let (mut distributor, view) = (AssignmentDistributor::new("c".into(), NodeId(1), drives(&[1, 1, 1])), view());
        let assign = |distributor: &mut AssignmentDistributor, drive| {
            let mut part = part(1, &[7], &[], true);
            part.assignments[0].directory = Some(Uuid(drive));
            distributor.on_part(part, &view).unwrap();
            let set = distributor.complete.pop_back().unwrap();
            set.by_core.iter().position(|share| !share.assignments.is_empty())
        };
        (0..2).for_each(|core| distributor.on_recovered(CoreId(core), [id(7)]));
        assert_eq!(assign(&mut distributor, 2), Some(1));
        assert_eq!(Vec::from_iter(distributor.spares.cores()), [CoreId(0)]);
        assert_eq!(assign(&mut distributor, 3), Some(1), "an assignment moves no replica that is served");
        distributor.drives_mut().on_failed(CoreId(1));
        assert_eq!(assign(&mut distributor, 2), None);
        assert_eq!(assign(&mut distributor, 3), Some(2));
    }
}
