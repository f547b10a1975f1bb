//! The assignments that a core is applying. The core applies some of them in each turn.

use crate::mesh::message::CoreAssignments;
use base::{Now, PartitionId};
use link::{PartitionAssignment, PartitionRemoval};
use nvme_log::Store;
use partition::{AssignmentError, Partitions, ReplicaAssignment, ReplicaRemoval, StraySearch};

/// Assignments and removals that one turn applies. Each takes up to 20 us, because it resolves the topic's settings.
const ASSIGNMENTS_A_TURN: usize = 8;

pub(crate) struct AssignmentsInProgress {
    number: u64,
    image: bool,
    assignments: std::vec::IntoIter<PartitionAssignment>,
    removals: std::vec::IntoIter<PartitionRemoval>,
    /// The search for stored partitions that an image does not name.
    strays: StraySearch,
    spare_copies: usize,
    is_applied: bool,
}

/// Where assignments are applied: the partitions of a core, or a test.
pub(crate) trait AssignmentTarget {
    fn begin_image(&mut self);
    fn apply(&mut self, assignment: PartitionAssignment);
    fn remove(&mut self, removal: PartitionRemoval);
    /// Continues the search for strays. Returns how many partitions it looked at.
    fn find_strays(&mut self, search: &mut StraySearch) -> usize;
}

impl AssignmentsInProgress {
    pub(crate) fn begin(set: CoreAssignments, target: &mut impl AssignmentTarget) -> AssignmentsInProgress {
        if set.image {
            target.begin_image();
        }
        AssignmentsInProgress {
            number: set.number,
            image: set.image,
            assignments: set.assignments.into_iter(),
            removals: set.removals.into_iter(),
            strays: StraySearch::default(),
            spare_copies: set.spare_copies,
            is_applied: false,
        }
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn is_image(&self) -> bool {
        self.image
    }

    /// Whether all assignments were applied.
    pub(crate) fn is_applied(&self) -> bool {
        self.is_applied
    }

    /// Applies some assignments. Returns the work done.
    pub(crate) fn apply_some(&mut self, target: &mut impl AssignmentTarget) -> usize {
        let mut count = 0;
        for assignment in self.assignments.by_ref().take(ASSIGNMENTS_A_TURN) {
            count += 1;
            target.apply(assignment);
        }
        for removal in self.removals.by_ref().take(ASSIGNMENTS_A_TURN - count) {
            count += 1;
            target.remove(removal);
        }
        if count < ASSIGNMENTS_A_TURN && !self.is_applied {
            if self.image {
                count += target.find_strays(&mut self.strays);
            }
            self.is_applied = !self.image || self.strays.is_done();
            if self.is_applied {
                count += 1;
                log_strays(&self.strays, self.spare_copies);
            }
        }
        count
    }
}

/// This core's partitions.
pub(crate) struct LocalPartitions<'a> {
    pub(crate) now: Now,
    pub(crate) partitions: &'a mut Partitions,
    pub(crate) store: &'a mut Store,
}

impl AssignmentTarget for LocalPartitions<'_> {
    fn begin_image(&mut self) {
        self.partitions.begin_image();
    }

    fn apply(&mut self, assignment: PartitionAssignment) {
        let id = assignment.partition;
        if let Err(error) = self.partitions.apply(self.now, self.store, translate(assignment)) {
            log_error(id, &error);
        }
    }

    fn remove(&mut self, removal: PartitionRemoval) {
        let removed = ReplicaRemoval { partition: removal.partition, removed_at: removal.removed_at };
        if let Err(error) = self.partitions.remove(self.now, self.store, removed) {
            log_error(removal.partition, &error);
        }
    }

    fn find_strays(&mut self, search: &mut StraySearch) -> usize {
        self.partitions.end_image(self.now, self.store, search)
    }
}

fn log_strays(search: &StraySearch, spare_copies: usize) {
    if search.strays > spare_copies {
        tracing::warn!(
            unnamed = search.unnamed,
            strays = search.strays - spare_copies,
            first = search.first_stray.map(|partition| partition.to_string()),
            "this node stores partitions that the cluster's metadata does not have; they are kept but not served"
        );
    }
}

fn log_error(partition: PartitionId, error: &AssignmentError) {
    match error {
        // The control plane repeats all assignments after it has connected again.
        AssignmentError::Old => tracing::debug!(%partition, "skipped an assignment that is older than the applied one"),
        AssignmentError::EpochOfEarlierRun { epoch } => {
            tracing::info!(
                %partition,
                epoch = epoch.0,
                "this node led the partition under this epoch before it restarted; it waits for a new epoch"
            );
        }
        AssignmentError::CreatedLater => {
            tracing::warn!(%partition, "ignored an old request to delete the partition: the partition was created later");
        }
        AssignmentError::Full => {
            tracing::error!(%partition, "cannot create the partition: the namespace is full; delete topics or enlarge it");
        }
        AssignmentError::Stopped => tracing::error!(%partition, "the partition is offline: the namespace has stopped"),
        AssignmentError::Suspect { from } => {
            tracing::error!(
                %partition,
                from = from.0,
                "the partition is offline: records may be lost from this offset on, and no other replica leads; start \
                 another replica, or repair it with `pollux repair`"
            );
        }
    }
}

fn translate(assignment: link::PartitionAssignment) -> ReplicaAssignment {
    ReplicaAssignment {
        partition: assignment.partition,
        topic_name: assignment.topic_name,
        created_at: assignment.created_at,
        leader: assignment.leader,
        leader_epoch: assignment.leader_epoch,
        partition_epoch: assignment.partition_epoch,
        replicas: assignment.replicas,
        isr: assignment.isr,
        recovering: assignment.recovering,
        config: assignment.config,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::assignment_distributor::tests::{assignment, id};

    #[derive(Default)]
    struct Recorder {
        images: usize,
        applied: Vec<i32>,
        removed: Vec<i32>,
        searches: usize,
    }

    impl AssignmentTarget for Recorder {
        fn begin_image(&mut self) {
            self.images += 1;
        }

        fn apply(&mut self, assignment: PartitionAssignment) {
            self.applied.push(assignment.partition.index.0);
        }

        fn remove(&mut self, removal: PartitionRemoval) {
            self.removed.push(removal.partition.index.0);
        }

        fn find_strays(&mut self, search: &mut StraySearch) -> usize {
            self.searches += 1;
            assert!(!search.is_done());
            5
        }
    }

    fn set(image: bool, assignments: i32, removals: i32) -> CoreAssignments {
        let removal = |index| PartitionRemoval { partition: id(index), removed_at: 5 };
        let removals = (0..removals).map(removal).collect();
        CoreAssignments {
            number: 7,
            image,
            spare_copies: 0,
            assignments: (0..assignments).map(assignment).collect(),
            removals,
        }
    }

    #[test]
    fn assignments_are_applied_in_order_and_few_in_each_turn() {
        let mut recorder = Recorder::default();
        let mut assignments = AssignmentsInProgress::begin(set(false, 100, 45), &mut recorder);
        let mut turns = 0;
        while !assignments.is_applied() {
            let before = recorder.applied.len() + recorder.removed.len();
            assignments.apply_some(&mut recorder);
            let applied = recorder.applied.len() + recorder.removed.len() - before;
            assert!(applied <= ASSIGNMENTS_A_TURN, "{applied} in one turn");
            turns += 1;
        }
        assert_eq!(turns, 145usize.div_ceil(ASSIGNMENTS_A_TURN));
        assert_eq!((recorder.applied, recorder.removed), ((0..100).collect(), (0..45).collect()));
        assert_eq!((recorder.images, recorder.searches), (0, 0));
        assert_eq!(assignments.apply_some(&mut Recorder::default()), 0, "nothing is left");
    }

    #[test]
    fn the_search_for_strays_takes_further_turns_after_the_assignments_of_an_image() {
        let mut recorder = Recorder::default();
        let mut assignments = AssignmentsInProgress::begin(set(true, ASSIGNMENTS_A_TURN as i32, 0), &mut recorder);
        assert_eq!(assignments.apply_some(&mut recorder), ASSIGNMENTS_A_TURN);
        assert_eq!((recorder.images, recorder.searches), (1, 0));
        for turn in 1..=3 {
            assert_eq!((assignments.apply_some(&mut recorder), recorder.searches), (5, turn));
            assert!(!assignments.is_applied(), "the search is not done");
        }
    }
}
