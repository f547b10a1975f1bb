//! Plans the moves between the drives of one broker.
//!
//! A drive's load is the weight of its replicas by its size. Its free space only limits what it takes, because
//! directories on one file system all report the same free space.

use super::facts::{DriveContents, DriveMove};
use crate::model::PartitionName;
use crate::planning::draft::{Measure, room_of};
use crate::planning::levelling::{AIM_PERCENT, COST_PER_GAIN_MAX, TOLERANCE_PERCENT};
use base::{ColdSort, SortedMap, SortedSet};
use std::cmp::Reverse;

#[derive(Clone, Copy)]
pub enum DriveGoal<'a> {
    /// Evens out the drives that take replicas. Only the replicas for which this is true may move.
    Even(&'a dyn Fn(&PartitionName) -> bool),
    /// Moves all replicas away from the drives with these names.
    Empty(&'a [String]),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriveShare {
    pub bytes: u64,
    pub replicas: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrivePlan {
    /// The largest comes first. They include the running moves away from an emptied drive.
    pub moves: Vec<DriveMove>,
    /// In the order of the drives.
    pub before: Vec<DriveShare>,
    pub after: Vec<DriveShare>,
    /// The replicas of an emptied drive for which no other drive has room.
    pub blocked: Vec<PartitionName>,
}

/// Drives are positions in the list of the broker.
struct Replica<'a> {
    name: &'a PartitionName,
    bytes: u64,
    /// The drive from which it serves.
    source: usize,
    /// Where it will be without the plan: at the target of its running move, or else at the source.
    bound_for: usize,
    planned: usize,
}

impl Replica<'_> {
    fn measure(&self) -> Measure {
        Measure::of(self.bytes)
    }

    fn weight(&self) -> u64 {
        if self.measure() == Measure::Bytes { self.bytes } else { 1 }
    }

    /// The room that the plan takes on this drive.
    fn needs(&self, drive: usize) -> u64 {
        if drive == self.source || drive == self.bound_for { 0 } else { self.bytes }
    }
}

struct Layout<'a> {
    replicas: Vec<Replica<'a>>,
    /// The drives that may gain replicas.
    open: Vec<usize>,
    /// All are equal unless each open drive tells its size.
    sizes: Vec<f64>,
    loads: Vec<[u64; 2]>,
    /// The bytes that each drive may still gain. Replicas that leave add nothing, because they may leave last.
    room: Vec<u64>,
}

pub fn plan_drive_moves(node: i32, drives: &[DriveContents], goal: DriveGoal<'_>) -> DrivePlan {
    let is_emptied = |drive: usize| matches!(goal, DriveGoal::Empty(names) if names.contains(&drives[drive].name));
    let open = (0..drives.len()).filter(|drive| drives[*drive].takes_replicas() && !is_emptied(*drive)).collect();
    let mut layout = Layout::new(drives, open, matches!(goal, DriveGoal::Empty(_)));
    let mut plan = DrivePlan { before: vec![DriveShare::default(); drives.len()], ..DrivePlan::default() };
    plan.after = plan.before.clone();
    match goal {
        DriveGoal::Even(may_move) => {
            layout.even_out(Measure::Bytes, may_move);
            layout.even_out(Measure::SmallReplicas, may_move);
        }
        DriveGoal::Empty(_) => plan.blocked = layout.empty(&is_emptied),
    }
    for replica in &layout.replicas {
        for share in [&mut plan.before[replica.source], &mut plan.after[replica.planned]] {
            share.bytes += replica.bytes;
            share.replicas += 1;
        }
        if replica.planned != replica.bound_for || (is_emptied(replica.source) && !is_emptied(replica.planned)) {
            plan.moves.push(DriveMove {
                node,
                name: replica.name.clone(),
                bytes: replica.bytes,
                from: drives[replica.source].name.clone(),
                to: drives[replica.planned].name.clone(),
            });
        }
    }
    plan
}

impl<'a> Layout<'a> {
    fn new(drives: &'a [DriveContents], open: Vec<usize>, uses_reserve: bool) -> Layout<'a> {
        let knows_sizes = open.iter().all(|drive| drives[*drive].space.is_some());
        let size = |drive: &DriveContents| drive.space.filter(|_| knows_sizes).map_or(1.0, |space| space.total as f64);
        let mut layout = Layout {
            replicas: Vec::new(),
            open,
            sizes: drives.iter().map(size).collect(),
            loads: vec![[0; 2]; drives.len()],
            room: drives.iter().map(|drive| room_of(drive.space, uses_reserve)).collect(),
        };
        let mut futures = SortedMap::new();
        for (target, drive) in drives.iter().enumerate() {
            futures.extend(drive.future_replicas.iter().map(|(name, copied)| (name, (target, *copied))));
        }
        for (source, drive) in drives.iter().enumerate() {
            for (name, &bytes) in &drive.replicas {
                let (bound_for, copied) = futures.get(name).copied().unwrap_or((source, bytes));
                let replica = Replica { name, bytes, source, bound_for, planned: bound_for };
                layout.room[bound_for] = layout.room[bound_for].saturating_sub(bytes.saturating_sub(copied));
                layout.loads[bound_for][replica.measure() as usize] += replica.weight();
                layout.replicas.push(replica);
            }
        }
        layout.replicas.cold_sort_by_key(|replica| Reverse(replica.bytes));
        layout
    }

    /// The used fraction of the drive, if it gained this weight.
    fn fraction(&self, drive: usize, measure: Measure, gained: u64) -> f64 {
        (self.loads[drive][measure as usize] + gained) as f64 / self.sizes[drive]
    }

    fn fits(&self, replica: usize, drive: usize) -> bool {
        let replica = &self.replicas[replica];
        replica.needs(drive) < self.room[drive] || drive == replica.source
    }

    fn place(&mut self, replica: usize, drive: usize) {
        debug_assert!(self.open.contains(&drive) && self.fits(replica, drive));
        let replica = &mut self.replicas[replica];
        self.loads[replica.planned][replica.measure() as usize] -= replica.weight();
        self.room[replica.planned] += replica.needs(replica.planned);
        replica.planned = drive;
        self.loads[drive][replica.measure() as usize] += replica.weight();
        self.room[drive] -= replica.needs(drive);
    }

    /// The largest replicas choose first. Returns those that stay.
    fn empty(&mut self, is_emptied: &dyn Fn(usize) -> bool) -> Vec<PartitionName> {
        let mut blocked = Vec::new();
        for index in 0..self.replicas.len() {
            let replica = &self.replicas[index];
            if !is_emptied(replica.planned) {
                continue;
            }
            let fraction = |drive: &usize| self.fraction(*drive, replica.measure(), replica.weight());
            let with_room = self.open.iter().copied().filter(|drive| self.fits(index, *drive));
            let emptiest = with_room.min_by(|one, other| fraction(one).total_cmp(&fraction(other)));
            // A replica that is on its way to an emptied drive stays where it is.
            match Some(replica.source).filter(|source| self.open.contains(source)).or(emptiest) {
                Some(drive) => self.place(index, drive),
                None => blocked.push(replica.name.clone()),
            }
        }
        blocked
    }

    /// Each move lowers the sum of load² / size over the drives, so this ends.
    fn even_out(&mut self, measure: Measure, may_move: &dyn Fn(&PartitionName) -> bool) {
        let mut movable: Vec<SortedSet<(u64, usize)>> = vec![SortedSet::new(); self.sizes.len()];
        for (index, replica) in self.replicas.iter().enumerate() {
            if replica.measure() == measure && replica.bound_for == replica.source && may_move(replica.name) {
                movable[replica.planned].insert((replica.weight(), index));
            }
        }
        let mut percent = TOLERANCE_PERCENT;
        while let Some((replica, target)) = self.best_move(measure, &movable, percent) {
            let entry = (self.replicas[replica].weight(), replica);
            movable[self.replicas[replica].planned].remove(&entry);
            movable[target].insert(entry);
            self.place(replica, target);
            percent = AIM_PERCENT;
        }
    }

    /// A replica and its target, for the most unequal two drives that differ by more than `percent` and can be helped.
    fn best_move(&self, measure: Measure, movable: &[SortedSet<(u64, usize)>], percent: i64) -> Option<(usize, usize)> {
        let fraction = |drive: usize| self.fraction(drive, measure, 0);
        let mut ranking = self.open.clone();
        ranking.cold_sort_by(|one, other| fraction(*one).total_cmp(&fraction(*other)));
        for &source in ranking.iter().rev() {
            for &target in &ranking {
                let gap = fraction(source) - fraction(target);
                if gap * 100.0 <= fraction(source) * percent as f64 {
                    break;
                }
                let ideal = gap / (1.0 / self.sizes[source] + 1.0 / self.sizes[target]);
                if let Some(replica) = self.nearest(&movable[source], ideal, target) {
                    return Some((replica, target));
                }
            }
        }
        None
    }

    /// The replica whose weight is nearest to the one that would make two drives equal, if it is worth its copy.
    fn nearest(&self, movable: &SortedSet<(u64, usize)>, ideal: f64, target: usize) -> Option<usize> {
        let split = ((ideal as u64).min(self.room[target].saturating_sub(1)), usize::MAX);
        let neighbours = movable.range(..split).next_back().into_iter().chain(movable.range(split..).next());
        let gain = |weight: u64| ideal - (ideal - weight as f64).abs();
        let worthwhile = neighbours.filter(|(weight, replica)| {
            self.fits(*replica, target) && *weight as f64 <= gain(*weight) * COST_PER_GAIN_MAX as f64
        });
        worthwhile.max_by(|one, other| gain(one.0).total_cmp(&gain(other.0))).map(|(_, replica)| *replica)
    }
}
