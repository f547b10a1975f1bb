//! A helper thread makes new views, encodes them for the log, and frees old ones. With a large view, each of these would
//! hold core 0 for milliseconds. A view never changes, so the helper needs no copy of the one that it encodes.

use crate::builder::{MetadataError, ViewBuilder};
use crate::save_schedule::SaveSchedule;
use crate::saved::encode_view;
use crate::snapshot::View;
use base::{CoreId, Monotonic, PartitionId, Work};
use link::{ViewChange, ViewPart};
use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

/// A change of the view.
#[derive(Debug)]
pub enum ViewUpdate {
    Part(Box<ViewPart>),
    /// Says which core owns each partition that these assignments add. `None` is for partitions that they remove.
    Place(AssignmentSetId, Vec<(PartitionId, Option<CoreId>)>),
    /// The link is down, so an incomplete image or delta is dropped.
    Disconnected,
}

impl ViewUpdate {
    /// How many partitions of known topics it changes.
    fn changed_partitions(&self) -> usize {
        let ViewUpdate::Part(part) = self else { return 0 };
        let count = |change: &ViewChange| match change {
            ViewChange::Partitions { partitions, .. } if !part.is_whole => partitions.len(),
            _ => 0,
        };
        part.changes.iter().map(count).sum()
    }
}

/// Identifies a set of assignments: its number since the start, and its metadata offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignmentSetId {
    pub number: u64,
    pub metadata_offset: i64,
}

/// What became of a `ViewUpdate`.
#[derive(Debug)]
pub enum ViewUpdateResult {
    /// The last part of an image or delta has made this view.
    Published(Arc<View>),
    Placed(AssignmentSetId, Arc<View>),
    Refused(MetadataError),
    /// The newest view as bytes, which the log has to store.
    Encoded {
        bytes: Vec<u8>,
        metadata_offset: i64,
    },
}

/// Collects changes of the view. One helper thread at a time applies them. Meanwhile, further changes wait here.
#[derive(Debug)]
pub struct ViewUpdater {
    published: Arc<View>,
    /// `None` while a helper thread has them.
    views: Option<Views>,
    waiting: VecDeque<ViewUpdate>,
    schedule: SaveSchedule,
    /// A save that does not wait for the schedule.
    urgent_save: UrgentSave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UrgentSave {
    None,
    /// The next job encodes the view, if that has changed.
    Wanted,
    /// A helper has that job.
    Running,
}

/// What passes from one job to the next.
#[derive(Debug)]
struct Views {
    builder: ViewBuilder,
    /// Earlier views that a core may still use. The last reference to a view frees its topics, so it is kept here.
    replaced: Vec<Arc<View>>,
}

#[derive(Debug)]
struct ViewWork {
    views: Views,
    updates: VecDeque<ViewUpdate>,
    /// The view is encoded after the updates, if it has changed.
    saves: bool,
    /// The view has changed since it was last encoded.
    has_changed: bool,
    done: Vec<ViewUpdateResult>,
}

impl ViewUpdater {
    pub fn new(builder: ViewBuilder) -> ViewUpdater {
        ViewUpdater {
            published: Arc::clone(builder.published()),
            views: Some(Views { builder, replaced: Vec::new() }),
            waiting: VecDeque::new(),
            schedule: SaveSchedule::default(),
            urgent_save: UrgentSave::None,
        }
    }

    /// The current view.
    pub fn published(&self) -> &Arc<View> {
        &self.published
    }

    /// Whether the view may yet get changes up to this metadata offset from the updates that were pushed.
    pub fn is_behind(&self, metadata_offset: i64) -> bool {
        let is_busy = self.views.is_none() || !self.waiting.is_empty();
        is_busy && self.published.metadata_offset() < Some(metadata_offset)
    }

    pub fn push(&mut self, update: ViewUpdate) {
        self.waiting.push_back(update);
    }

    /// Has the view encoded without delay, with all updates that were pushed so far.
    pub fn save_now(&mut self) {
        if self.schedule.has_changed() || self.views.is_none() || !self.waiting.is_empty() {
            self.urgent_save = UrgentSave::Wanted;
        }
    }

    /// Whether `on_work` has yet to return what `save_now` has asked for.
    pub fn is_saving_now(&self) -> bool {
        self.urgent_save != UrgentSave::None
    }

    /// When `next_work` has a job without a further update.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.schedule.due_at().filter(|_| self.views.is_some())
    }

    /// A job with all waiting changes, and with a save if one is due. None if there is nothing to do, or a helper still
    /// has the last job.
    pub fn next_work(&mut self, now: Monotonic) -> Option<Box<dyn Work>> {
        if self.views.is_some() && !self.waiting.is_empty() {
            self.schedule.on_partitions_changed(self.waiting.iter().map(ViewUpdate::changed_partitions).sum(), now);
        }
        let saves = self.urgent_save == UrgentSave::Wanted || self.schedule.due_at().is_some_and(|at| at <= now);
        if self.waiting.is_empty() && !saves {
            return None;
        }
        let views = self.views.take()?;
        let has_changed = self.schedule.has_changed();
        if self.urgent_save == UrgentSave::Wanted {
            self.urgent_save = UrgentSave::Running;
        } else if saves {
            self.schedule.on_save_begun(now);
        }
        let updates = std::mem::take(&mut self.waiting);
        Some(Box::new(ViewWork { views, updates, saves, has_changed, done: Vec::new() }))
    }

    /// Takes the results of a finished job.
    pub fn on_work(&mut self, work: Box<dyn Work>) -> Vec<ViewUpdateResult> {
        let work = (work as Box<dyn Any>).downcast::<ViewWork>().expect("only jobs of `next_work` come back");
        debug_assert!(self.views.is_none(), "there is one job at a time");
        debug_assert!(work.views.builder.published().metadata_offset() >= self.published.metadata_offset());
        self.published = Arc::clone(work.views.builder.published());
        self.views = Some(work.views);
        self.schedule.set_changed(work.has_changed);
        if self.urgent_save == UrgentSave::Running {
            self.urgent_save = UrgentSave::None;
        }
        work.done
    }
}

impl Views {
    fn apply(&mut self, update: ViewUpdate) -> Option<ViewUpdateResult> {
        let before = Arc::clone(self.builder.published());
        let result = match update {
            ViewUpdate::Part(part) => match self.builder.apply(*part) {
                Ok(view) => ViewUpdateResult::Published(view?),
                Err(error) => {
                    self.builder.on_disconnected();
                    return Some(ViewUpdateResult::Refused(error));
                }
            },
            ViewUpdate::Place(assignments, placed) => ViewUpdateResult::Placed(assignments, self.builder.place(placed)),
            ViewUpdate::Disconnected => {
                self.builder.on_disconnected();
                return None;
            }
        };
        self.replaced.push(before);
        Some(result)
    }
}

impl Work for ViewWork {
    fn run(&mut self) {
        self.views.replaced.retain(|view| Arc::strong_count(view) > 1);
        self.done.extend(self.updates.drain(..).filter_map(|update| self.views.apply(update)));
        // The cores of partitions are not saved, so a placement is no change.
        self.has_changed |= self.done.iter().any(|done| matches!(done, ViewUpdateResult::Published(_)));
        if self.saves && std::mem::take(&mut self.has_changed) {
            let view = self.views.builder.published();
            let saved = encode_view(view).zip(view.metadata_offset());
            let (bytes, metadata_offset) = saved.expect("a published view has a metadata offset");
            self.done.push(ViewUpdateResult::Encoded { bytes, metadata_offset });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, TopicId, Uuid};
    use link::{Provenance, ViewPartition, ViewTopic};
    use std::time::Duration;

    fn part(offset: i64, image: bool, controller: i32) -> ViewUpdate {
        let provenance =
            Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: offset, caught_up: true };
        let changes = vec![ViewChange::Controller(Some(NodeId(controller)))];
        ViewUpdate::Part(Box::new(ViewPart { provenance, is_whole: image, last: true, changes }))
    }

    #[test]
    fn one_helper_at_a_time_applies_the_changes_in_order() {
        let mut updater = ViewUpdater::new(ViewBuilder::new("c".into(), View::default()));
        assert!(updater.next_work(Monotonic::ZERO).is_none());
        updater.push(part(1, true, 1));
        let mut first = updater.next_work(Monotonic::ZERO).expect("there is an update");
        let partition = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
        updater.push(part(2, false, 2));
        let assignments = AssignmentSetId { number: 0, metadata_offset: 2 };
        updater.push(ViewUpdate::Place(assignments, vec![(partition, Some(CoreId(3)))]));
        updater.push(part(3, false, 3));
        updater.push(part(1, false, 9));
        assert!(updater.next_work(Monotonic::ZERO).is_none(), "a helper has the builder");
        assert_eq!(updater.published().metadata_offset(), None);
        first.run();
        assert!(matches!(updater.on_work(first).as_slice(), [ViewUpdateResult::Published(_)]));
        let mut second = updater.next_work(Monotonic::ZERO).expect("there are more updates");
        second.run();
        match updater.on_work(second).as_slice() {
            [
                ViewUpdateResult::Published(old),
                ViewUpdateResult::Placed(AssignmentSetId { metadata_offset: 2, .. }, placed),
                ViewUpdateResult::Published(new),
                ViewUpdateResult::Refused(MetadataError::Older { applied: 3, offered: 1 }),
                ViewUpdateResult::Encoded { bytes, metadata_offset: 3 },
            ] => {
                assert_eq!((old.controller(), new.controller()), (Some(NodeId(2)), Some(NodeId(3))));
                assert_eq!((old.core_of(partition), placed.core_of(partition)), (None, Some(CoreId(3))));
                assert_eq!(crate::saved::decode_view(bytes).expect("it reads").metadata_offset(), Some(3));
                assert!(Arc::ptr_eq(updater.published(), new));
            }
            other => panic!("{other:?}"),
        }
    }

    fn at(millis: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_millis(millis)
    }

    fn updater_with_image() -> ViewUpdater {
        let mut updater = ViewUpdater::new(ViewBuilder::new("c".into(), View::default()));
        updater.push(part(0, true, 1));
        assert_eq!(run(&mut updater, at(0)), [0], "the first change is saved at once");
        updater
    }

    /// Runs all jobs. Returns the metadata offsets of the views that they have encoded.
    fn run(updater: &mut ViewUpdater, now: Monotonic) -> Vec<i64> {
        let mut saved = Vec::new();
        while let Some(mut work) = updater.next_work(now) {
            work.run();
            for done in updater.on_work(work) {
                if let ViewUpdateResult::Encoded { metadata_offset, .. } = done {
                    saved.push(metadata_offset);
                }
            }
        }
        saved
    }

    #[test]
    fn a_view_that_keeps_changing_is_saved_every_ten_seconds() {
        let mut updater = updater_with_image();
        let mut saved = Vec::new();
        for offset in 1..=250 {
            updater.push(part(offset, false, 1));
            saved.extend(run(&mut updater, at(100 * offset as u64)));
        }
        assert_eq!(saved, [100, 200]);
        assert_eq!(updater.next_deadline(), Some(at(30_000)));
        assert_eq!(run(&mut updater, at(30_000)), [250], "the last change needs no further one to be saved");
        updater.push(ViewUpdate::Place(AssignmentSetId { number: 0, metadata_offset: 250 }, Vec::new()));
        assert!(run(&mut updater, at(90_000)).is_empty());
        assert_eq!(updater.next_deadline(), None);
    }

    #[test]
    fn the_steps_of_a_failover_put_a_save_off_for_five_minutes_at_most() {
        let topic = TopicId(Uuid(1));
        let partitions = Vec::from_iter((0..128).map(|index| ViewPartition {
            index: PartitionIndex(index),
            leader: None,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas: vec![NodeId(1)],
            isr: vec![NodeId(1)],
            eligible_leader_replicas: Vec::new(),
            last_known_elr: Vec::new(),
            offline: Vec::new(),
        }));
        let mut updater = updater_with_image();
        let mut saved_by = |second: i64, change: ViewChange| {
            let ViewUpdate::Part(mut delta) = part(second, false, 1) else { unreachable!() };
            delta.changes.push(change);
            updater.push(ViewUpdate::Part(delta));
            run(&mut updater, at(1000 * second as u64))
        };
        let creation = ViewTopic { id: topic, name: "t".into(), partitions: partitions.clone() };
        assert_eq!(saved_by(20, ViewChange::Topic(creation)), [20], "a new topic is no failover");
        let step = |second| saved_by(second, ViewChange::Partitions { topic, partitions: partitions.clone() });
        assert_eq!(Vec::from_iter((100..500).flat_map(step)), [409]);
        assert_eq!(run(&mut updater, at(509_000)), [499]);
    }

    #[test]
    fn an_urgent_save_includes_the_updates_that_a_helper_has_and_those_that_wait() {
        let mut updater = updater_with_image();
        updater.save_now();
        assert!(!updater.is_saving_now(), "nothing has changed");
        updater.push(part(1, false, 1));
        let mut running = updater.next_work(at(1)).expect("there is an update");
        updater.push(part(2, false, 1));
        updater.save_now();
        running.run();
        updater.on_work(running);
        assert!(updater.is_saving_now());
        assert_eq!(run(&mut updater, at(2)), [2]);
        assert!(!updater.is_saving_now());
        assert_eq!(updater.next_deadline(), None);
    }

    #[test]
    fn a_helper_frees_a_view_that_the_cores_have_dropped() {
        let mut updater = updater_with_image();
        let of_a_core = Arc::clone(updater.published());
        let old = Arc::downgrade(&of_a_core);
        updater.push(part(1, true, 2));
        run(&mut updater, at(1));
        drop(of_a_core);
        assert!(old.upgrade().is_some(), "the core has not freed it");
        run(&mut updater, at(10_000));
        assert!(old.upgrade().is_none());
    }
}
