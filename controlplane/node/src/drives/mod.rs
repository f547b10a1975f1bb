//! The drives of this node's data plane, and the drive of each replica (dataplane/DRIVES.md). All of it begins anew with
//! each connection of the link. A node with one drive keeps nothing for each replica.

pub(crate) mod alter_request;
mod finding;
mod moves;
mod state;

use base::health::Illness;
use base::{CoreId, Monotonic, NodeId, PartitionId, SortedMap, SortedSet, TopicId, Uuid};
use finding::{Evidence, Finding};
use image::MetadataImage;
use link::{AssignmentsPart, DataplaneHello, DriveState, DriveVitals, MoveOrder, MoveReport, StoredPartition};
use moves::Moves;
use settings::BrokerSettings;
use state::KnownDrive;

/// With this setting, a replica obeys the throttle of followers.
const THROTTLED: (&str, &str) = ("follower.replication.throttled.replicas", "*");

/// For the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveStatus {
    pub name: String,
    pub id: Uuid,
    pub cores: Vec<CoreId>,
    pub has_failed: bool,
    /// Only one of several drives can be ill by itself.
    pub illness: Option<Illness>,
    pub is_cordoned: bool,
    pub replicas: usize,
    pub future_replicas: usize,
}

/// The drive of a replica on a node with several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Home {
    pub id: Uuid,
    pub has_failed: bool,
    pub illness: Option<Illness>,
    /// The drive may have lost records in the last run.
    pub is_damaged: bool,
    /// The copy that was found may not be the whole replica.
    pub is_doubtful: bool,
    /// The metadata names one of the node's drives for the replica.
    pub is_named_here: bool,
    /// A refill writes a new copy to this drive. The metadata still names the failed drive.
    pub is_beside_old_copy: bool,
}

#[derive(Clone, Copy, Debug)]
struct Replica {
    drive: usize,
    is_doubtful: bool,
    /// Names a failed drive during a refill, and turns the throttle on. If the node gives the refill up, the replica
    /// belongs to that drive again. After the link has reconnected, this is simply the first failed drive.
    refilled_from: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Drives {
    node: NodeId,
    all: Vec<KnownDrive>,
    /// What the data plane has reported of the replicas that have no entry in `replicas` yet.
    copies: SortedMap<PartitionId, Vec<StoredPartition>>,
    replicas: SortedMap<PartitionId, Replica>,
    /// The number of replicas of each topic on each drive.
    spread: SortedMap<(TopicId, usize), u32>,
    moves: Moves,
    /// No drive has a replica that was created after this metadata offset, unless the data plane has reported it.
    known_until: Option<i64>,
    /// Replicas whose drive or whose move has changed.
    changed: SortedSet<PartitionId>,
}

/// The drives.
impl Drives {
    pub fn new(hello: &DataplaneHello, now: Monotonic) -> Drives {
        let all = hello.drives.iter().map(|drive| KnownDrive::new(drive.clone(), now)).collect();
        Drives { node: hello.node_id, all, known_until: hello.assignments_offset, ..Drives::default() }
    }

    pub fn has_several(&self) -> bool {
        self.all.len() > 1
    }

    /// Whether some drive may have lost whole logs since the last run.
    pub fn any_is_new_or_damaged(&self) -> bool {
        self.all.iter().any(|known| known.drive.is_new || known.drive.is_damaged)
    }

    fn index_of(&self, id: Uuid) -> Option<usize> {
        self.all.iter().position(|known| known.drive.id == id)
    }

    pub fn set_cordons(&mut self, settings: &BrokerSettings) {
        self.all.iter_mut().for_each(|known| known.is_cordoned = settings.is_drive_cordoned(&known.drive.name));
    }

    /// Returns the name of the drive, unless its failure is known.
    pub fn on_failed(&mut self, id: Uuid, now: Monotonic) -> Option<&str> {
        let drive = self.index_of(id).filter(|drive| self.all[*drive].works())?;
        self.all[drive].drive.state = DriveState::Failed;
        self.all[drive].failed_at = Some(now);
        self.note_change_of(drive);
        Some(&self.all[drive].drive.name)
    }

    /// When the first of these drives failed.
    pub fn first_failure_among(&self, ids: &[Uuid]) -> Option<Monotonic> {
        self.all.iter().filter(|known| ids.contains(&known.drive.id)).filter_map(|known| known.failed_at).min()
    }

    pub fn on_vitals(&mut self, vitals: &[DriveVitals]) {
        for (drive, vitals) in vitals.iter().enumerate().take(self.all.len()) {
            let was_short = self.all[drive].is_short();
            self.all[drive].drive.space = vitals.space;
            if self.all[drive].works() && self.all[drive].is_short() && !was_short {
                self.note_change_of(drive);
            }
        }
    }

    pub fn set_illness(&mut self, drive: usize, illness: Option<Illness>) {
        let Some(known) = self.all.get_mut(drive).filter(|known| known.illness != illness) else { return };
        let name = &known.drive.name;
        match illness {
            _ if !known.works() => {}
            Some(illness) => tracing::warn!(
                drive = name,
                cause = illness.name(),
                "a drive is ill; its replicas leave their ISRs where enough others are in sync"
            ),
            None => tracing::info!(drive = name, "a drive is healthy again, and its replicas return"),
        }
        known.illness = illness;
        self.note_change_of(drive);
    }

    fn note_change_of(&mut self, drive: usize) {
        self.changed.extend(self.replicas.iter().filter(|(_, replica)| replica.drive == drive).map(|(id, _)| *id));
    }

    pub fn take_changed(&mut self) -> SortedSet<PartitionId> {
        std::mem::take(&mut self.changed)
    }

    /// `replicas` are those of the whole node.
    pub fn status(&self, replicas: usize) -> Vec<DriveStatus> {
        let status = |(index, known): (usize, &KnownDrive)| DriveStatus {
            name: known.drive.name.clone(),
            id: known.drive.id,
            cores: known.drive.cores.clone(),
            has_failed: !known.works(),
            illness: known.illness.filter(|_| known.works()),
            is_cordoned: known.is_cordoned,
            replicas: if self.has_several() { known.replicas } else { replicas },
            future_replicas: self.moves.count_to(index),
        };
        self.all.iter().enumerate().map(status).collect()
    }
}

/// The replicas.
impl Drives {
    pub fn on_stored(&mut self, partitions: &[StoredPartition]) {
        for stored in partitions.iter().filter(|_| self.all.len() > 1) {
            self.copies.entry(stored.partition).or_default().push(stored.clone());
        }
    }

    /// The data plane has got all assignments up to this metadata offset.
    pub fn on_first_image(&mut self, offset: i64) {
        self.known_until = Some(offset);
        self.copies.clear();
        self.replicas.values_mut().for_each(|replica| replica.is_doubtful = false);
    }

    /// `None` on a node with one drive, and before `settle`.
    pub fn home(&self, id: PartitionId, image: &MetadataImage) -> Option<Home> {
        let replica = self.replicas.get(&id)?;
        let known = &self.all[replica.drive];
        let named = image.topics.partition(id).and_then(|partition| self.index_of(partition.directory(self.node)?));
        let names_failed_drive = named.is_some_and(|named| named != replica.drive && !self.all[named].works());
        Some(Home {
            id: known.drive.id,
            has_failed: !known.works(),
            illness: known.illness,
            is_damaged: known.drive.is_damaged,
            is_doubtful: replica.is_doubtful,
            is_named_here: named.is_some(),
            is_beside_old_copy: names_failed_drive && replica.refilled_from.is_some(),
        })
    }

    /// Whether the replica may need a decision although the metadata names its drive.
    pub fn needs_attention(&self, id: PartitionId) -> bool {
        let is_troubled =
            |replica: &Replica| !self.all[replica.drive].works() || self.all[replica.drive].illness.is_some();
        self.has_several() && (self.replicas.get(&id).is_none_or(is_troubled) || self.moves.is_pending(id))
    }

    /// Finds or chooses the drive of a replica that has none yet. `is_new` says that no drive can have the replica.
    pub fn settle(&mut self, id: PartitionId, image: &MetadataImage, is_new: bool) {
        if !self.has_several() || self.replicas.contains_key(&id) {
            return;
        }
        let Some(topic) = image.topics.get(id.topic) else { return };
        let Some(partition) = topic.partition(id.index).filter(|it| it.replicas.contains(&self.node)) else { return };
        let copies = self.copies.remove(&id).unwrap_or_default();
        let is_new = is_new || self.known_until.is_some_and(|until| partition.created_at.0 > until);
        let evidence = Evidence { node: self.node, drives: &self.all, partition, copies: &copies, is_new };
        let Finding { drive, is_doubtful, future } = evidence.find();
        let has_directories = image.features.metadata_version.is_some_and(|level| level.has_directories());
        let wish = self.moves.take_wish(&topic.name, id.index).filter(|drive| self.all[*drive].takes_replicas());
        let drive = match drive {
            Some(drive) => drive,
            // The controller could not be told that another drive has failed.
            None if !has_directories => 0,
            None => wish.unwrap_or_else(|| self.choose(id.topic)),
        };
        let refilled_from = self.all.iter().position(|known| !known.works()).filter(|_| evidence.is_refilling());
        self.insert(id, Replica { drive, is_doubtful, refilled_from });
        if copies.iter().any(|copy| copy.directory != self.all[drive].drive.id) {
            self.moves.on_spare_copies(id, future);
        }
    }

    /// Spreads each topic, and then shares the new replicas out by free space. So an empty drive does not get them all.
    fn choose(&self, topic: TopicId) -> usize {
        let rank = |(drive, known): &(usize, &KnownDrive)| {
            let of_topic = self.spread.get(&(topic, *drive)).copied().unwrap_or(0);
            (!known.works(), known.is_cordoned, known.illness.is_some() || known.is_short(), of_topic, known.crowding())
        };
        self.all.iter().enumerate().min_by_key(rank).map_or(0, |(drive, _)| drive)
    }

    fn insert(&mut self, id: PartitionId, replica: Replica) {
        self.take(id);
        self.all[replica.drive].replicas += 1;
        *self.spread.entry((id.topic, replica.drive)).or_default() += 1;
        self.replicas.insert(id, replica);
    }

    fn take(&mut self, id: PartitionId) -> Option<Replica> {
        let replica = self.replicas.remove(&id)?;
        self.all[replica.drive].replicas -= 1;
        let of_topic = self.spread.get_mut(&(id.topic, replica.drive)).expect("the replica was counted");
        *of_topic -= 1;
        if *of_topic == 0 {
            self.spread.remove(&(id.topic, replica.drive));
        }
        Some(replica)
    }

    /// Names the drive in each assignment, and forgets the replicas that are removed.
    pub fn fill(&mut self, part: &mut AssignmentsPart, image: &MetadataImage) {
        if !self.has_several() {
            return;
        }
        for removal in &part.removals {
            self.take(removal.partition);
            self.moves.forget(removal.partition);
        }
        for assignment in &mut part.assignments {
            self.settle(assignment.partition, image, !part.is_whole);
            let replica = self.replicas[&assignment.partition];
            assignment.directory = Some(self.all[replica.drive].drive.id);
            assignment.created_at = part.provenance.metadata_offset;
            if replica.refilled_from.is_some() {
                assignment.config.retain(|(name, _)| name != THROTTLED.0);
                assignment.config.push((THROTTLED.0.to_owned(), THROTTLED.1.to_owned()));
            }
        }
    }
}

/// The replicas of a failed drive fill again on the others.
impl Drives {
    /// When the drive of the replica failed.
    pub fn failed_at(&self, id: PartitionId) -> Option<Monotonic> {
        self.all[self.replicas.get(&id)?.drive].failed_at
    }

    pub fn has_room_for_refill(&self) -> bool {
        self.all.iter().any(KnownDrive::takes_refills)
    }

    /// The caller has to send the assignment again.
    pub fn begin_refill(&mut self, id: PartitionId) {
        let roomy = self.all.iter().enumerate().filter(|(_, known)| known.takes_refills());
        let rank = |(drive, known): &(usize, &KnownDrive)| (self.spread.get(&(id.topic, *drive)), known.crowding());
        let (drive, _) = roomy.min_by_key(rank).expect("the caller has asked for room");
        let refilled_from = self.replicas.get(&id).map(|replica| replica.drive);
        self.insert(id, Replica { drive, is_doubtful: false, refilled_from });
        // The replica may have had a future one.
        self.moves.on_spare_copies(id, None);
    }

    /// Whether the refill of this replica leaves its drive too little room.
    pub fn is_refill_cramped(&self, id: PartitionId) -> bool {
        self.replicas.get(&id).is_some_and(|it| it.refilled_from.is_some() && self.all[it.drive].is_short())
    }

    /// The replica counts as one of its failed drive again. The caller has to remove its new log.
    pub fn give_up_refill(&mut self, id: PartitionId) {
        if let Some(drive) = self.replicas.get(&id).and_then(|replica| replica.refilled_from) {
            self.insert(id, Replica { drive, is_doubtful: false, refilled_from: None });
        }
    }

    /// Returns true if the caller has to send the assignment again, which ends the throttle.
    pub fn end_refill(&mut self, id: PartitionId) -> bool {
        self.replicas.get_mut(&id).is_some_and(|replica| replica.refilled_from.take().is_some())
    }
}

/// Moves between drives.
impl Drives {
    pub fn is_moving(&self, id: PartitionId) -> bool {
        self.moves.is_wanted(id)
    }

    /// The order that the data plane lacks. A replica `may_move` while it is whole, and the metadata names its drive.
    pub fn next_order(&mut self, partition: PartitionId, may_move: bool, metadata_offset: i64) -> Option<MoveOrder> {
        let to = self.moves.next_order(partition, may_move)?;
        Some(MoveOrder { partition, to: to.map(|drive| self.all[drive].drive.id), metadata_offset })
    }

    pub fn on_move_ended(&mut self, MoveReport { partition, to, failure }: MoveReport, image: &MetadataImage) {
        let Some(drive) = self.index_of(to) else { return };
        if let Some(reason) = failure {
            let drive_name = &self.all[drive].drive.name;
            tracing::warn!(
                topic = image.topics.get(partition.topic).map(|topic| topic.name.as_str()),
                partition = partition.index.0,
                drive = drive_name,
                reason,
                "a replica stays on its drive, because its move has failed"
            );
            self.moves.on_failed(partition, drive);
        } else if let Some(replica) = self.replicas.get(&partition).copied() {
            self.insert(partition, Replica { drive, ..replica });
            self.moves.on_moved(partition, replica.drive, drive);
        }
        self.changed.extend(self.replicas.contains_key(&partition).then_some(partition));
    }
}
