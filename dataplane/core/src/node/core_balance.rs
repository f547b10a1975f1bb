//! Chooses the partition that moves to another core, from the loads that the cores report
//! (dataplane/DRIVES.md#moves-between-cores).

use crate::mesh::message::CoreLoad;
use crate::node::placements::Placements;
use base::{CoreId, CoreSet, IdMap, Monotonic, PartitionId, Random};
use std::time::Duration;

/// When partitions move between the cores of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MovePolicy {
    Never,
    /// From a core with much work to one with little.
    ByLoad,
    /// For the simulator: after each such time, some busy partition moves to some other core.
    Restless(Duration),
}

const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// A core has too much work from so many units a second on, which is about a twentieth of its time. The units leave out
/// the work for connections, which is several times as much.
const BUSY_UNITS: u64 = 25_000;
/// A core has to be overloaded in so many surveys in a row. So a burst moves nothing.
const SURVEYS_IN_A_ROW: u32 = 3;
/// A partition stays for so long after it has moved, or has refused to.
const REST: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) struct CoreBalance {
    policy: MovePolicy,
    /// By core: in how many of the last surveys it was overloaded.
    overloaded: Vec<u32>,
    /// Until when each of these partitions stays.
    resting: IdMap<PartitionId, Monotonic>,
    /// The cores that a partition was chosen to leave for its load. They may stay without a leader.
    relieved: CoreSet,
}

impl CoreBalance {
    pub(crate) fn new(policy: MovePolicy, cores: u16) -> CoreBalance {
        let policy = if cores > 1 { policy } else { MovePolicy::Never };
        CoreBalance {
            policy,
            overloaded: vec![0; cores.into()],
            resting: IdMap::default(),
            relieved: CoreSet::default(),
        }
    }

    pub(crate) fn interval(&self) -> Option<Duration> {
        match self.policy {
            MovePolicy::Never => None,
            MovePolicy::ByLoad => Some(SURVEY_INTERVAL),
            MovePolicy::Restless(interval) => Some(interval),
        }
    }

    /// Returns a partition and its new core, which is on the same drive. `loads` has the work of each core in the time `over`.
    pub(crate) fn choose(
        &mut self,
        now: Monotonic,
        random: &mut Random,
        placements: &Placements,
        (loads, over): (&[CoreLoad], Duration),
    ) -> Option<(PartitionId, CoreId)> {
        if let MovePolicy::Restless(_) = self.policy {
            let busy: Vec<PartitionId> = loads.iter().flat_map(|load| &load.hottest).map(|(id, _)| *id).collect();
            let partition = *busy.get(random.below(busy.len().max(1) as u64) as usize)?;
            let layout = placements.layout();
            let cores = layout.cores_of(layout.drive_of(placements.core_of(partition)?));
            return Some((partition, cores[random.below(cores.len() as u64) as usize]));
        }
        self.resting.retain(|_, until| now < *until);
        let by_load = self.by_load(placements, loads, BUSY_UNITS * over.as_millis() as u64 / 1000);
        if let Some(from) = by_load.and_then(|(partition, _)| placements.core_of(partition)) {
            self.relieved.insert(from);
        }
        let may_move = |partition| !self.resting.contains_key(&partition);
        let misplaced = |drive| placements.misplaced(drive, may_move, &self.relieved);
        let (partition, to) = by_load.or_else(|| placements.layout().drives().find_map(misplaced))?;
        self.resting.insert(partition, now + REST);
        Some((partition, to))
    }

    /// A move has to lower the higher load of its two cores by an eighth. So the way back is never a gain.
    fn by_load(&mut self, placements: &Placements, loads: &[CoreLoad], busy: u64) -> Option<(PartitionId, CoreId)> {
        let total = |core: &CoreId| loads[usize::from(core.0)].total;
        let mut best = None;
        for (from, (load, in_a_row)) in (0..).map(CoreId).zip(loads.iter().zip(&mut self.overloaded)) {
            let to = placements.owners(placements.layout().drive_of(from)).min_by_key(total)?;
            let after = |units: u64| (load.total - units).max(total(&to) + units);
            let movable = load.hottest.iter().filter(|(partition, _)| !self.resting.contains_key(partition));
            let choice = movable.map(|(partition, units)| (after(*units), *partition)).min();
            let choice = choice.filter(|(after, _)| load.total >= busy && *after <= load.total / 8 * 7);
            *in_a_row = if choice.is_some() { *in_a_row + 1 } else { 0 };
            best = best.max(choice.filter(|_| *in_a_row >= SURVEYS_IN_A_ROW).map(|(_, id)| (load.total, id, to)));
        }
        best.map(|(_, partition, to)| (partition, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drives::layout::DriveLayout;
    use crate::node::assignment_distributor::tests::id;
    use base::{DriveIndex, SortedSet};

    /// Runs surveys of three cores. `units` has the work of each partition in each survey, in a second. All begin on
    /// core 0. Returns the surveys after which one has moved, and the cores at the end.
    fn run(surveys: u32, units: impl Fn(u32) -> Vec<u64>) -> (Vec<u32>, Vec<u16>) {
        let mut placements = Placements::new(DriveLayout::even(3, 1));
        (0..units(0).len() as i32).for_each(|index| placements.set(id(index), CoreId(0), false));
        run_from(placements, surveys, units)
    }

    fn run_from(mut placements: Placements, surveys: u32, units: impl Fn(u32) -> Vec<u64>) -> (Vec<u32>, Vec<u16>) {
        let cores = placements.owners(DriveIndex(0)).count();
        let mut balance = CoreBalance::new(MovePolicy::ByLoad, cores as u16);
        let count = units(0).len() as i32;
        let mut moves = Vec::new();
        for survey in 0..surveys {
            let mut loads = vec![CoreLoad::default(); cores];
            for (index, units) in (0..).zip(units(survey)) {
                let load = &mut loads[usize::from(placements.core_of(id(index)).unwrap().0)];
                load.total += 5 * units;
                load.hottest.push((id(index), 5 * units));
            }
            let (now, random) = (Monotonic::ZERO + SURVEY_INTERVAL * survey, &mut Random::from_seed(1));
            if let Some((partition, to)) = balance.choose(now, random, &placements, (&loads, SURVEY_INTERVAL)) {
                placements.move_to(partition, to);
                moves.push(survey);
            }
        }
        (moves, (0..count).map(|index| placements.core_of(id(index)).unwrap().0).collect())
    }

    #[test]
    fn hot_partitions_spread_and_then_stay_for_hours() {
        let noisy = |survey: u32| (0..3).map(|index| 40_000 + u64::from((survey + index) % 3) * 4_000).collect();
        let (moves, mut cores) = run(5000, noisy);
        cores.sort_unstable();
        assert_eq!((moves, cores), (vec![2, 3], vec![0, 1, 2]));
    }

    #[test]
    fn cores_get_their_first_leader_also_after_a_move_for_load() {
        let mut placements = Placements::new(DriveLayout::even(7, 1));
        // Core 0 has all 6 leaders, which are idle. Core 1 has two busy followers.
        (0..8).for_each(|index| placements.set(id(index), CoreId(u16::from(index >= 6)), index < 6));
        let (moves, cores) = run_from(placements, 5000, |_| vec![0, 0, 0, 0, 0, 0, 40_000, 40_000]);
        assert_eq!((moves.len(), SortedSet::from_iter(&cores[..6]).len()), (6, 6));
    }

    #[test]
    fn a_core_that_gives_its_leader_away_for_its_load_gets_none_back() {
        let mut placements = Placements::new(DriveLayout::even(2, 1));
        // Core 0 has two leaders. Core 1 has a very busy follower.
        (0..3).for_each(|index| placements.set(id(index), CoreId(u16::from(index == 2)), index < 2));
        let (moves, cores) = run_from(placements, 5000, |_| vec![40_000, 40_000, 160_000]);
        assert_eq!((moves.len(), cores), (2, vec![0, 0, 1]));
    }

    #[test]
    fn nothing_moves_without_a_gain() {
        let stays = |units: &dyn Fn(u32) -> Vec<u64>| run(1000, units).0.is_empty();
        assert!(stays(&|_| vec![900_000]), "its new core would have the same load");
        assert!(stays(&|_| vec![900_000, 1000]), "the gain is small");
        assert!(stays(&|_| vec![10_000, 10_000]), "the core has time for both");
        assert!(stays(&|survey| vec![if survey % 3 < 2 { 90_000 } else { 0 }; 2]), "the bursts are short");
    }
}
