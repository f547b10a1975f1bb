//! One round: a kill during moves, and then the failure and the return of a drive.

use super::placement::{Partition, Placement, Places, request_moves};
use super::witness::{self, Witness};
use crate::Result;
use crate::cluster::mixed::faults::MixedRun;
use base::{Random, SortedMap};
use harness::ProcessesToKill;
use harness::cluster::{DriveFault, DriveKind, KILLED, VOTERS, eventually};
use std::time::Duration;
use workloads::{pick, some_time};

/// So many replicas of a node move at once.
const MOVES: usize = 12;
/// A kill follows the request for the moves within this time.
const KILL_DELAY_MAX: Duration = Duration::from_millis(200);

/// What happens to a drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Story {
    /// It dies, and returns as soon as the clients have advanced without it.
    Death,
    /// The same while replicas move to it and from it.
    DeathDuringMoves,
    /// It returns with old copies, after its replicas were filled again on the other drives.
    DeathAndRefill,
    /// The node restarts once without it.
    StartWithoutIt,
    /// It answers again when its replicas have left the ISRs.
    Hang,
}

const STORIES: [Story; 5] =
    [Story::Death, Story::DeathDuringMoves, Story::DeathAndRefill, Story::StartWithoutIt, Story::Hang];

pub(super) struct DriveRounds<'a> {
    run: MixedRun<'a>,
    random: Random,
    /// The stories that have not been drawn since all of them were.
    deck: Vec<Story>,
    false_alarms_left: u32,
    kills: u32,
    /// The kills before which a move had not ended.
    kills_in_moves: u32,
    /// For each kind of fault, the longest wait of the witness in each failure.
    waits: SortedMap<DriveFault, Vec<Duration>>,
}

impl<'a> DriveRounds<'a> {
    pub fn new(mut run: MixedRun<'a>, seed: u64, false_alarms_left: u32) -> Result<DriveRounds<'a>> {
        let witness = Witness::start(run.cluster(), |_| true)?;
        run.serve_without_a_node()?;
        match witness.finish(run.cluster()) {
            Ok(wait) => println!("without a fault, the longest wait for a write is {wait:.1?}"),
            Err(fault) => println!("the cluster is not calm without a fault: {fault}"),
        }
        let random = Random::from_seed(seed);
        Ok(DriveRounds {
            run,
            random,
            deck: Vec::new(),
            false_alarms_left,
            kills: 0,
            kills_in_moves: 0,
            waits: SortedMap::new(),
        })
    }

    /// Takes a random voter, unless `victim` names one.
    pub fn play(&mut self, victim: Option<i32>) -> Result<()> {
        let mut draw = || victim.unwrap_or_else(|| 1 + self.random.below(VOTERS as u64) as i32);
        let (killed, failing) = (draw(), draw());
        self.kill_during_moves(killed)?;
        match self.run.cluster().member(failing).drives.kind() {
            DriveKind::Folder => Ok(()),
            kind => {
                let story = self.draw_story(kind);
                self.fail_drive(failing, story)
            }
        }
    }

    fn draw_story(&mut self, kind: DriveKind) -> Story {
        if self.deck.is_empty() {
            self.deck.extend(STORIES.into_iter().filter(|story| *story != Story::Hang || kind != DriveKind::Guest));
        }
        self.deck.swap_remove(self.random.below(self.deck.len() as u64) as usize)
    }

    fn placement(&mut self, id: i32) -> Result<Placement> {
        let member = self.run.cluster().member(id);
        eventually(|| Placement::of(member))
    }

    /// Draws replicas, and another drive for each. So a drive that has returned empty gets replicas again.
    fn draw_wishes(&mut self, id: i32, placement: &Placement) -> Places {
        let drives = self.run.cluster().member(id).log_dirs.len();
        // The replicas depend on the moment, and the later faults of the seed must not.
        let mut random = Random::from_seed(self.random.next_u64());
        let replicas = Vec::from_iter(&placement.current);
        let wish = |_| {
            let (partition, drive) = pick(&mut random, &replicas);
            (partition.clone(), (drive + 1 + random.below(drives as u64 - 1) as usize) % drives)
        };
        (0..MOVES).map(wish).collect()
    }

    /// Asks again for the moves that a restart has cancelled, and waits until all have ended.
    fn complete_moves(&mut self, id: i32, wishes: &Places) -> Result<()> {
        let member = self.run.cluster().member(id);
        eventually(|| {
            let placement = Placement::of(member)?;
            let mut open = placement.open_wishes(wishes);
            if open.is_empty() && placement.future.is_empty() {
                return Ok(());
            }
            let fault = format!("node {id} has not moved {open:?}, and has the future replicas {:?}", placement.future);
            open.retain(|partition, _| !placement.future.contains_key(partition));
            if !open.is_empty() {
                request_moves(member, &open)?;
            }
            Err(fault.into())
        })
    }

    fn kill_during_moves(&mut self, id: i32) -> Result<()> {
        let placement = self.placement(id)?;
        let wishes = self.draw_wishes(id, &placement);
        let is_guest = self.run.cluster().member(id).drives.kind() == DriveKind::Guest;
        let killed = if is_guest { ProcessesToKill::Everything } else { pick(&mut self.random, &KILLED) };
        // Many moves are short, so short delays are more likely.
        let longest = some_time(&mut self.random, KILL_DELAY_MAX);
        let delay = some_time(&mut self.random, longest);
        self.run.begin_fault(&format!(
            "a kill of {killed:?} on node {id}, {delay:.0?} after {} moves began",
            wishes.len()
        ))?;
        let member = self.run.cluster().member(id);
        request_moves(member, &wishes)?;
        std::thread::sleep(delay);
        // In the middle of a move, the two drives may describe different moments.
        let open = Placement::of(member).map_or(1, |placement| placement.open_wishes(&wishes).len());
        member.kill_processes(killed)?;
        println!("  {open} moves had not ended");
        self.kills += 1;
        self.kills_in_moves += u32::from(open > 0);
        self.run.recover()?;
        self.complete_moves(id, &wishes)
    }

    fn fail_drive(&mut self, id: i32, story: Story) -> Result<()> {
        let placement = self.placement(id)?;
        if !placement.failed.is_empty() {
            return Err(format!("the drives {:?} of node {id} have failed without a cause", placement.failed).into());
        }
        // Nobody notices the failure of a drive that gets no writes.
        let busy = placement.current.iter().filter(|((topic, _), _)| topic == crate::cluster::load::TOPIC);
        let drive =
            pick(&mut Random::from_seed(self.random.next_u64()), &Vec::from_iter(busy.map(|(_, drive)| *drive)));
        let mut lost = placement.current.clone();
        lost.retain(|_, place| *place == drive);
        let wishes = if story == Story::DeathDuringMoves { self.draw_wishes(id, &placement) } else { Places::new() };
        lost.retain(|partition, _| !wishes.contains_key(partition));
        let fault = if story == Story::Hang { DriveFault::Hang } else { DriveFault::Death };
        self.run.begin_fault(&format!(
            "{story:?} of drive {} of node {id}, with {} replicas",
            drive + 1,
            lost.len()
        ))?;

        let is_healthy = |partition: &Partition| {
            placement.current.contains_key(partition)
                && !lost.contains_key(partition)
                && !wishes.contains_key(partition)
        };
        let witness = Witness::start(self.run.cluster(), is_healthy)?;
        self.run.take_longest_wait()?;
        let member = self.run.cluster().member(id);
        if !wishes.is_empty() {
            request_moves(member, &wishes)?;
        }
        member.drives.begin(drive, fault)?;
        self.wait_for_loss(id, drive, fault, &lost)?;
        self.run.serve_without_a_node()?;
        if story == Story::DeathAndRefill {
            self.wait_for_refill(id, &lost)?;
        }
        self.judge(witness, fault)?;
        self.bring_back(id, drive, story)?;
        self.complete_moves(id, &wishes)
    }

    /// A dead drive must be described as failed. The replicas of a hung one must leave the ISRs of the load.
    fn wait_for_loss(&mut self, id: i32, drive: usize, fault: DriveFault, lost: &Places) -> Result<()> {
        let cluster = self.run.cluster();
        eventually(|| {
            if fault == DriveFault::Death {
                let failed = Placement::of(cluster.member(id))?.failed;
                let is_right = failed.iter().eq([&drive]);
                return if is_right {
                    Ok(())
                } else {
                    Err(format!("node {id} has the failed drives {failed:?}").into())
                };
            }
            let mut members = witness::partitions(cluster)?;
            members.retain(|partition, state| lost.contains_key(partition) && state.isr_nodes.contains(&id));
            match members.keys().find(|(topic, _)| topic == crate::cluster::load::TOPIC) {
                Some(partition) => Err(format!("the hung replica of {partition:?} is still in the ISR").into()),
                None => Ok(()),
            }
        })
    }

    fn wait_for_refill(&mut self, id: i32, lost: &Places) -> Result<()> {
        let cluster = self.run.cluster();
        eventually(|| {
            let placed = Placement::of(cluster.member(id))?.current;
            let mut missing = witness::partitions(cluster)?;
            missing.retain(|partition, state| {
                lost.contains_key(partition) && !(placed.contains_key(partition) && state.isr_nodes.contains(&id))
            });
            match missing.keys().next() {
                Some(partition) => {
                    Err(format!("{} replicas are not filled again, such as {partition:?}", missing.len()).into())
                }
                None => Ok(()),
            }
        })
    }

    fn judge(&mut self, witness: Witness, fault: DriveFault) -> Result<()> {
        let of_load = self.run.take_longest_wait()?;
        match witness.finish(self.run.cluster()) {
            Ok(wait) => {
                println!("  the longest wait was {wait:.1?} on the healthy drives, and {of_load:.1?} in the Java load");
                self.waits.entry(fault).or_default().push(wait);
            }
            Err(violation) if self.false_alarms_left == 0 => return Err(violation),
            Err(violation) => {
                println!("  this counts as a false alarm: {violation}");
                self.false_alarms_left -= 1;
            }
        }
        Ok(())
    }

    fn bring_back(&mut self, id: i32, drive: usize, story: Story) -> Result<()> {
        if story == Story::Hang {
            self.run.cluster().member(id).drives.mend()?;
            self.run.recover()?;
            // A hang that outlasts the deadline of a write is a failure.
            if self.placement(id)?.failed.is_empty() {
                return Ok(());
            }
        }
        if story == Story::StartWithoutIt {
            self.end_node(id)?;
            let member = self.run.cluster().member(id);
            member.launch()?;
            member.wait_until_ready()?;
            self.wait_for_loss(id, drive, DriveFault::Death, &Places::new())?;
            self.run.serve_without_a_node()?;
        }
        self.end_node(id)?;
        self.run.cluster().member(id).drives.mend()?;
        self.run.recover()?;
        match self.placement(id)?.failed.first() {
            Some(failed) => Err(format!("drive {} of node {id} is still failed after its return", failed + 1).into()),
            None => Ok(()),
        }
    }

    fn end_node(&mut self, id: i32) -> Result<()> {
        let kills = self.random.chance(1, 2);
        let member = self.run.cluster().member(id);
        if kills { member.kill() } else { member.stop() }
    }

    pub fn finish(mut self) -> Result<()> {
        println!("{} of {} kills came before their moves had ended", self.kills_in_moves, self.kills);
        for (fault, waits) in &mut self.waits {
            waits.sort();
            let (count, median, longest) = (waits.len(), waits[waits.len() / 2], waits[waits.len() - 1]);
            println!(
                "{count} times {fault:?}: the healthy drives kept their leader epochs; their longest wait was \
                 {longest:.1?}, and {median:.1?} in the median failure"
            );
        }
        self.run.finish()
    }
}
