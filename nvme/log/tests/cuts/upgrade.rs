//! Cuts the power in the opening that raises the media format, and again in the openings after it. Each of them has a
//! random number of cores.
//!
//! An opening first runs on a copy of the namespace, which shows its requests. Then the seed chooses a phase and a request
//! in that phase, and the same opening runs again up to that request.

use super::golden::{FORMATS, Golden};
use super::{Counts, some_device};
use crate::common::*;
use base::*;
use nvme_device::Medium;
use nvme_device::sim::{SimDisk, SimOptions};
use nvme_format::region::RegionMap;
use nvme_plan::{Namespace, Operation, Plan};
use pollux_nvme_log::*;

const CORES: [u16; 8] = [1, 1, 2, 2, 3, 4, 7, 16];
const TURNS_MAX: usize = 100_000;

/// What the last write before a cut was for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Nothing was written yet.
    Reads,
    ExtentsAndCheckpoints,
    Roots,
    Superblock,
    RingZeroes,
}

const PHASES: [Phase; 5] =
    [Phase::Reads, Phase::ExtentsAndCheckpoints, Phase::Roots, Phase::Superblock, Phase::RingZeroes];

fn name_of(format: u32, phase: Phase) -> String {
    format!("first cuts of format {format} in {phase:?}")
}

pub fn kinds() -> Vec<String> {
    let first = FORMATS.into_iter().flat_map(|format| PHASES.map(|phase| name_of(format, phase)));
    let others = ["cuts in a later opening", "cuts in the first run", "upgrades that began again"];
    first.chain(others.map(str::to_owned)).collect()
}

/// One opening. It makes the same requests whenever it runs.
struct Attempt {
    medium: Medium,
    device: SimOptions,
    options: OpenOptions,
    seed: u64,
}

/// An opening as far as it has come.
struct Trace {
    disk: SimDisk,
    /// For each request, its first block if it is a write.
    requests: Vec<Option<Block>>,
    /// The regions of the new run, if the opening has ended.
    map: Option<RegionMap>,
}

impl Attempt {
    fn new(medium: Medium, random: &mut Random) -> Attempt {
        let device = some_device(medium.blocks() * BLOCK_SIZE as u64, random);
        let mut options = options(CORES[random.below(CORES.len() as u64) as usize]);
        options.store.zero_ahead = random.chance(3, 4);
        options.store.durable_writes = random.chance(1, 2);
        options.store.tail_cache = 1 << 20;
        Attempt { medium, device, options, seed: random.next_u64() }
    }

    fn disk(&self) -> SimDisk {
        SimDisk::from_medium(self.device.clone(), self.medium.clone(), Random::from_seed(self.seed))
    }

    /// The device gets at most so many requests, and works for `further_turns` after the last one.
    fn run(&self, requests_max: usize, mut further_turns: u64) -> Result<Trace, String> {
        let mut trace = Trace { disk: self.disk(), requests: Vec::new(), map: None };
        let mut queue = trace.disk.open();
        let arena = arena(&queue, CoreId(0), 20 << 20);
        let mut opening = Opening::new(self.options.clone(), queue.geometry(), arena, Random::from_seed(self.seed));
        let (mut plan, mut completions) = (Plan::new(), Vec::new());
        let mut now = START;
        for _ in 0..TURNS_MAX {
            if let Some(result) = opening.poll(now, &mut plan) {
                trace.map = Some(result.map_err(|error| error.to_string())?.superblock.map);
                return Ok(trace);
            }
            while let Some(request) = plan.pop_front_if(|_| trace.requests.len() < requests_max) {
                let written = match request.operation {
                    Operation::Write { range, .. } | Operation::WriteZeroes { range } => Some(range.start),
                    _ => None,
                };
                if let Err(request) = queue.submit(now, request) {
                    plan.push_front(request);
                    break;
                }
                trace.requests.push(written);
            }
            if trace.requests.len() == requests_max {
                let Some(left) = further_turns.checked_sub(1) else { return Ok(trace) };
                further_turns = left;
            }
            tick(&mut now, &trace.disk);
            queue.poll(now, usize::MAX, &mut completions);
            completions.drain(..).for_each(|completion| opening.on_completion(now, completion));
        }
        Err("the opening does not end".to_owned())
    }

    /// The phase after each request.
    fn phases(&self) -> Result<Vec<Phase>, String> {
        let Trace { requests, map, .. } = self.run(usize::MAX, 0)?;
        let map = map.expect("the opening has ended");
        let roots = map.roots.0..map.roots.0 + 2 * u64::from(map.shards);
        let mut phase = Phase::Reads;
        let after = |written: Option<Block>| {
            phase = match written {
                None => phase,
                Some(block) if map.superblock_copies().contains(&block) => Phase::Superblock,
                Some(block) if roots.contains(&block.0) => Phase::Roots,
                Some(block) if (map.ring(LaneId(0)).0..map.rings_end().0).contains(&block.0) => Phase::RingZeroes,
                Some(_) => Phase::ExtentsAndCheckpoints,
            };
            phase
        };
        Ok(requests.into_iter().map(after).collect())
    }

    /// Cuts the power in this phase, or anywhere if the opening has no such phase. Returns what is left, and the phase.
    fn cut(&self, wanted: Phase, random: &mut Random) -> Result<(Medium, Phase), String> {
        let phases = self.phases()?;
        let is_chosen = |index: &usize| phases[*index] == wanted || !phases.contains(&wanted);
        let chosen: Vec<usize> = (0..phases.len()).filter(is_chosen).collect();
        let last = chosen[random.below(chosen.len() as u64) as usize];
        let disk = self.run(last + 1, random.below(4))?.disk;
        disk.power_loss(random);
        Ok((disk.seen(), phases[last]))
    }

    fn open(&self, random: &mut Random) -> Result<Node, String> {
        let mut now = START;
        let node =
            try_open(&self.disk(), &self.options, random, &mut now, TURNS_MAX).ok_or("the opening does not end")?;
        let node = node.map_err(|error| error.to_string())?;
        let RecoveryReport { damages, suspects, older_checkpoints, unreadable_shards, .. } = &node.report;
        let is_whole = [damages.len(), suspects.len(), older_checkpoints.len(), unreadable_shards.len()] == [0; 4];
        if is_whole { Ok(node) } else { Err(format!("damage without a fault: {:?}", node.report)) }
    }
}

pub fn run(seed: u64, golden: &Golden, counts: &mut Counts) -> Result<(), String> {
    let mut random = Random::from_seed(seed);
    // The format changes with each seed, so any 25 seeds in a row have each pair of format and phase.
    let wanted = PHASES[seed as usize / FORMATS.len() % PHASES.len()];
    let mut cut_first = || Attempt::new(golden.medium.clone(), &mut random).cut(wanted, &mut random);
    let (mut medium, mut phase) = cut_first()?;
    // Not every opening has each phase.
    for _ in 0..20 {
        if phase != wanted {
            (medium, phase) = cut_first()?;
        }
    }
    counts.add(name_of(golden.format, phase));
    for _ in 0..random.below(3) {
        let phase = PHASES[random.below(PHASES.len() as u64) as usize];
        medium = Attempt::new(medium, &mut random).cut(phase, &mut random)?.0;
        counts.add("cuts in a later opening");
    }
    let mut node = Attempt::new(medium, &mut random).open(&mut random)?;
    if node.report.raised_from.is_some() {
        counts.add("upgrades that began again");
    }
    // The first checkpoint of the run replaces the last root of the older format, and may reuse its blocks.
    if random.chance(1, 2) {
        node.turns(random.below(30) as usize);
        let (disk, _) = node.kill();
        disk.power_loss(&mut random);
        counts.add("cuts in the first run");
        node = Attempt::new(disk.seen(), &mut random).open(&mut random)?;
    }
    golden.compare(&mut node)
}
