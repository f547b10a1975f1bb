//! Several replicas with simulated time, network and disks. The network fails, and replicas lose their power. An epoch
//! has at most one leader, all replicas deliver the same records, no acknowledged record is lost, and the cluster works
//! again when the faults end.

use crate::common;

use base::{LeaderEpoch, Now, Random, SortedMap, SortedSet};
use bytes::Bytes;
use common::disk::SimDisk;
use common::{Replica, at, config, endpoint, formatted, key};
use mistakes::Mistake;
use pollux_quorum::{
    Config, DiskFailed, DiskLane, IncomingRequestId, QuorumEvent, QuorumRequest, Reply, RequestId, StateName,
    VoterChange,
};

/// A replica that may be down. Then only its disk is left.
struct Member {
    id: i32,
    replica: Option<Replica>,
    disk: Option<SimDisk>,
    /// Number of starts. Messages for an earlier run are dropped.
    run: u64,
    disk_busy_until: [u64; 2],
    back_at: u64,
    /// How many of the replica's records were compared with the cluster's history.
    compared: usize,
    snapshots_seen: usize,
    written: u64,
}

#[derive(Clone)]
enum Packet {
    Request { to: i32, from: i32, run: u64, id: RequestId, request: QuorumRequest },
    Reply { to: i32, run: u64, id: RequestId, reply: Reply },
    Lost { to: i32, run: u64, id: RequestId },
}

struct Cluster {
    random: Random,
    /// The members that may vote.
    voters: Vec<i32>,
    members: Vec<Member>,
    packets: SortedMap<(u64, u64), Packet>,
    sequence: u64,
    requests: SortedMap<(i32, IncomingRequestId), (i32, u64, RequestId)>,
    next_request: u64,
    clock: u64,
    /// Connections that are cut: sender and receiver.
    cut: SortedSet<(i32, i32)>,
    leaders: SortedMap<LeaderEpoch, i32>,
    /// All records that any replica has delivered.
    history: Vec<Bytes>,
    /// Number of records that a leader has delivered. Their clients have got a response.
    acknowledged: usize,
    faults: bool,
    crashes: u32,
    drop_in_100: u64,
    /// How many changes of the voters were appended. `None` if leaders make none.
    voter_changes: Option<u32>,
}

fn small(id: i32, voters: &[i32]) -> Config {
    let mut config = config(id);
    config.can_vote = voters.contains(&id);
    config.bootstrap_servers = voters.iter().map(|id| endpoint(*id)).collect();
    config.log.segment_bytes = 3000;
    config.log.segment_bytes_at_snapshot = 1000;
    config.log.tail_bytes = 600;
    config.snapshots.bytes_between = 4000;
    config.snapshots.retention_bytes = 7000;
    config
}

fn addition(id: i32) -> VoterChange {
    VoterChange::Add(common::voters(&[id]).iter().next().unwrap().clone())
}

impl Cluster {
    fn new(seed: u64, voters: &[i32], observers: &[i32]) -> Cluster {
        let mut cluster = Cluster {
            random: Random::from_seed(seed),
            voters: voters.to_vec(),
            members: Vec::new(),
            packets: SortedMap::new(),
            sequence: 0,
            requests: SortedMap::new(),
            next_request: 0,
            clock: 0,
            cut: SortedSet::new(),
            leaders: SortedMap::new(),
            history: Vec::new(),
            acknowledged: 0,
            faults: true,
            crashes: 0,
            drop_in_100: 2,
            voter_changes: None,
        };
        for id in voters.iter().chain(observers) {
            let disk = formatted(*id, if voters.contains(id) { voters } else { &[] });
            cluster.members.push(Member {
                id: *id,
                replica: None,
                disk: Some(disk),
                run: 0,
                disk_busy_until: [0, 0],
                back_at: 0,
                compared: 0,
                snapshots_seen: 0,
                written: 0,
            });
        }
        cluster
    }

    fn now(&self) -> Now {
        at(self.clock)
    }

    fn place(&self, id: i32) -> usize {
        self.members.iter().position(|m| m.id == id).expect("a member")
    }

    fn send(&mut self, packet: Packet) {
        self.sequence += 1;
        let slowest = if self.random.chance(1, 20) { 200 } else { 8 };
        let delay = 1 + self.random.below(slowest);
        self.packets.insert((self.clock + delay, self.sequence), packet);
    }

    fn reaches(&mut self, from: i32, to: i32) -> bool {
        let lost = self.faults && self.random.chance(self.drop_in_100, 100);
        !self.cut.contains(&(from, to)) && !lost
    }

    fn start_members(&mut self) {
        let now = self.now();
        for i in 0..self.members.len() {
            if self.members[i].replica.is_some() || self.clock < self.members[i].back_at {
                continue;
            }
            let seed = self.random.next_u64();
            let member = &mut self.members[i];
            let disk = member.disk.take().expect("a member is up or has a disk");
            let config = small(member.id, &self.voters);
            let replica =
                Replica::load(config, disk, now, seed).unwrap_or_else(|e| panic!("member {}: {e}", member.id));
            member.replica = Some(replica);
            member.run += 1;
            member.compared = 0;
            member.snapshots_seen = 0;
            self.collect(i);
        }
    }

    fn crash(&mut self, i: usize) {
        let member = &mut self.members[i];
        let Some(mut replica) = member.replica.take() else { return };
        self.crashes += 1;
        if let Some(job) = replica.next_job() {
            let done = self.random.below(job.steps.len() as u64 + 1) as usize;
            job.steps[..done].iter().for_each(|step| replica.disk.step(step));
        }
        let mut disk = replica.disk;
        if self.random.chance(3, 4) {
            disk.cut_power(&mut self.random);
        }
        member.disk = Some(disk);
        // Few voters would rarely have a leader if members stayed away for long.
        let longest = if self.voter_changes.is_some() { 1500 } else { 6000 };
        member.back_at = self.clock + 200 + self.random.below(longest);
    }

    /// Sends the messages of a member, and checks its state.
    fn collect(&mut self, i: usize) {
        let (id, run) = (self.members[i].id, self.members[i].run);
        let replica = self.members[i].replica.as_mut().expect("the member is up");
        assert_eq!(replica.fault, None, "member {id}");
        let (sent, replies) = (std::mem::take(&mut replica.sent), std::mem::take(&mut replica.replies));
        if replica.quorum.state() == StateName::Leader {
            let epoch = replica.quorum.epoch();
            let leader = *self.leaders.entry(epoch).or_insert(id);
            assert_eq!(leader, id, "two leaders in epoch {epoch}");
        }
        for request in sent {
            let to = request.to.node.map_or(i32::from(request.to.endpoint.port) - 9000, |n| n.0);
            let packet = if self.reaches(id, to) {
                Packet::Request { to, from: id, run, id: request.id, request: request.request }
            } else {
                Packet::Lost { to: id, run, id: request.id }
            };
            self.send(packet);
        }
        for (call, reply) in replies {
            let Some((to, to_run, request)) = self.requests.remove(&(id, call)) else { continue };
            let packet = if self.reaches(id, to) {
                Packet::Reply { to, run: to_run, id: request, reply }
            } else {
                Packet::Lost { to, run: to_run, id: request }
            };
            self.send(packet);
        }
        self.compare(i);
    }

    /// Checks that a member has delivered the same records as the others.
    fn compare(&mut self, i: usize) {
        let member = &mut self.members[i];
        let model = &member.replica.as_ref().expect("the member is up").model;
        if model.snapshots_loaded.len() != member.snapshots_seen {
            member.snapshots_seen = model.snapshots_loaded.len();
            member.compared = 0;
        }
        let records = &model.records;
        for (n, record) in records.iter().enumerate().skip(member.compared) {
            match self.history.get(n) {
                Some(known) => assert_eq!(record, known, "member {} record {n}", member.id),
                None => self.history.push(record.clone()),
            }
        }
        member.compared = records.len();
        // A leader that is cut off may not know the leader of a later epoch, and lacks the records of that one.
        let latest = self.leaders.last_key_value().map(|(epoch, _)| *epoch);
        match model.leads {
            Some((epoch, _)) if Some(epoch) == latest => {
                assert!(records.len() >= self.acknowledged, "the leader of epoch {epoch} lacks acknowledged records");
                self.acknowledged = records.len();
            }
            _ => (),
        }
    }

    fn deliver(&mut self, packet: Packet) {
        let now = self.now();
        match packet {
            Packet::Request { to, from, run, id, request } => {
                let i = self.place(to);
                let Some(replica) = &mut self.members[i].replica else {
                    return self.send(Packet::Lost { to: from, run, id });
                };
                self.next_request += 1;
                let call = IncomingRequestId(self.next_request);
                self.requests.insert((to, call), (from, run, id));
                replica.handle(QuorumEvent::IncomingRequest { id: call, request }, now);
                self.collect(i);
            }
            Packet::Reply { to, run, id, reply } => self.event(to, run, QuorumEvent::Reply { id, reply }),
            Packet::Lost { to, run, id } => {
                // Most lost messages are noticed only by the timeout.
                if self.random.chance(1, 3) {
                    self.event(to, run, QuorumEvent::NoReply { id });
                }
            }
        }
    }

    fn event(&mut self, to: i32, run: u64, event: QuorumEvent) {
        let (i, now) = (self.place(to), self.now());
        if self.members[i].run != run {
            return;
        }
        if let Some(replica) = &mut self.members[i].replica {
            replica.handle(event, now);
            self.collect(i);
        }
    }

    fn disks(&mut self) {
        let now = self.now();
        for i in 0..self.members.len() {
            let slowest = if self.random.chance(1, 50) { 150 } else { 6 };
            let slow = self.random.below(slowest);
            let member = &mut self.members[i];
            let Some(replica) = &mut member.replica else { continue };
            while let Some(read) = replica.reads.pop_front() {
                let result = replica.disk.read_now(&read).map_err(DiskFailed);
                replica.handle(QuorumEvent::ReadDone { ticket: read.ticket, result }, now);
            }
            for (lane, busy_until) in [DiskLane::Log, DiskLane::Snapshots].into_iter().zip(&mut member.disk_busy_until)
            {
                let first = replica.jobs.iter().position(|job| job.lane == lane);
                if let Some(job) = first.filter(|_| self.clock >= *busy_until).and_then(|at| replica.jobs.remove(at)) {
                    *busy_until = self.clock + slow;
                    job.steps.iter().for_each(|step| replica.disk.step(step));
                    replica.handle(QuorumEvent::DiskDone { ticket: job.ticket, result: Ok(()) }, now);
                }
            }
            self.collect(i);
        }
    }

    fn timers(&mut self) {
        let now = self.now();
        for i in 0..self.members.len() {
            let id = self.members[i].id;
            let Some(replica) = &mut self.members[i].replica else { continue };
            if replica.quorum.next_deadline().is_some_and(|deadline| deadline <= now.monotonic) {
                replica.poll(now);
                let next = replica.quorum.next_deadline();
                let stuck = next.is_some_and(|deadline| deadline < now.monotonic);
                assert!(!stuck, "member {id} has a deadline in the past: {:?} {next:?}", replica.quorum.state());
                self.collect(i);
            }
        }
    }

    /// Lets the leader append records, and all members write snapshots.
    fn work(&mut self) {
        let now = self.now();
        for i in 0..self.members.len() {
            let member = &mut self.members[i];
            let Some(replica) = &mut member.replica else { continue };
            if replica.model.leads.is_some() && self.random.chance(1, 15) {
                for _ in 0..=self.random.below(3) {
                    member.written += 1;
                    let text = format!("{} {} {}", member.id, member.run, member.written);
                    let filler = "y".repeat(self.random.below(60) as usize);
                    let _ = replica.append(&[Bytes::from(text + &filler)], now);
                }
            }
            if replica.quorum.is_snapshot_due(now) && replica.model.last.is_some() {
                // The snapshot is refused if a later one has come from the leader.
                let _ = replica.snapshot(now);
            }
            self.collect(i);
        }
    }

    /// Asks a random member to add or remove another one, or itself. Sometimes it then crashes or is cut off.
    fn change_voters(&mut self) {
        let now = self.now();
        let [i, other] = [(); 2].map(|()| self.random.below(self.members.len() as u64) as usize);
        let id = self.members[other].id;
        let Some(replica) = &mut self.members[i].replica else { return };
        let change = match replica.quorum.voters().contains(&key(id)) {
            true if !self.random.chance(1, if i == other { 6 } else { 2 }) => return,
            true => VoterChange::Remove(key(id)),
            false => addition(id),
        };
        if replica.quorum.change_voters(&change, now).is_ok() {
            replica.poll(now);
            self.voter_changes = self.voter_changes.map(|count| count + 1);
            let leader = self.members[i].id;
            match self.random.below(25) {
                0 => return self.crash(i),
                1 => self.cut.extend(self.voters.iter().flat_map(|other| [(leader, *other), (*other, leader)])),
                _ => (),
            }
            self.collect(i);
        }
    }

    fn faults(&mut self) {
        if self.voter_changes.is_some() && self.random.chance(1, 10) {
            self.change_voters();
        }
        if self.random.chance(1, 2500) {
            let i = self.random.below(self.members.len() as u64) as usize;
            self.crash(i);
        }
        if self.random.chance(1, 4000) {
            let ids: Vec<i32> = self.members.iter().map(|m| m.id).collect();
            let alone = ids[self.random.below(ids.len() as u64) as usize];
            let one_way = self.random.chance(1, 4);
            for id in ids.into_iter().filter(|id| *id != alone) {
                self.cut.insert((alone, id));
                if !one_way {
                    self.cut.insert((id, alone));
                }
            }
        }
        if self.random.chance(1, 3000) {
            self.cut.clear();
        }
    }

    fn tick(&mut self) {
        self.clock += 1;
        self.start_members();
        while let Some(entry) = self.packets.first_entry().filter(|e| e.key().0 <= self.clock) {
            let packet = entry.remove();
            self.deliver(packet);
        }
        self.disks();
        self.timers();
        self.work();
        if self.faults {
            self.faults();
        }
    }

    fn heal(&mut self) {
        self.faults = false;
        self.cut.clear();
        for member in &mut self.members {
            member.back_at = 0;
        }
    }

    fn leader(&self) -> Option<usize> {
        let leads = |m: &Member| m.replica.as_ref().is_some_and(|r| r.model.leads.is_some());
        let leaders: Vec<usize> = (0..self.members.len()).filter(|i| leads(&self.members[*i])).collect();
        if let [leader] = leaders[..] { Some(leader) } else { None }
    }

    fn run_until(&mut self, limit: u64, done: impl Fn(&Cluster) -> bool) {
        let end = self.clock + limit;
        while !done(self) {
            assert!(self.clock < end, "not within {limit} ms: {:?}", self.describe());
            self.tick();
        }
    }

    fn describe(&self) -> Vec<String> {
        let member = |m: &Member| match &m.replica {
            Some(r) => format!(
                "{} {:?} epoch {} leader {:?} end {} watermark {:?} records {}",
                m.id,
                r.quorum.state(),
                r.quorum.epoch(),
                r.quorum.leader(),
                r.quorum.log_end(),
                r.quorum.high_watermark(),
                r.model.records.len()
            ),
            None => format!("{} down", m.id),
        };
        self.members.iter().map(member).collect()
    }
}

fn all_have(cluster: &Cluster, count: usize) -> bool {
    cluster.members.iter().all(|m| m.replica.as_ref().is_some_and(|r| r.model.records.len() >= count))
}

fn suffer_and_recover(cluster: &mut Cluster, millis: u64) {
    while cluster.clock < millis {
        cluster.tick();
    }
    cluster.heal();
    cluster.run_until(20_000, |c| c.leader().is_some());
    let before = cluster.acknowledged;
    cluster.run_until(20_000, |c| c.acknowledged > before + 10 && all_have(c, before + 10));
}

/// Returns the number of changes.
fn change_voters_under_faults(seed: u64) -> u32 {
    println!("seed {seed}");
    let members: Vec<i32> = (1..=5 - (seed % 4) as i32).collect();
    let (voters, observers) = members.split_at(1 + seed as usize / 4 % members.len());
    let mut cluster =
        Cluster { voters: members.clone(), voter_changes: Some(0), ..Cluster::new(seed, voters, observers) };
    suffer_and_recover(&mut cluster, 30_000);
    cluster.voter_changes.unwrap()
}

#[test]
fn changes_of_the_voters_lose_no_acknowledged_record() {
    let seeds = std::env::var("VOTER_SEEDS").map_or(16, |text| text.parse().expect("VOTER_SEEDS is a number"));
    let changes: u32 = (0..seeds).map(change_voters_under_faults).sum();
    println!("{changes} changes");
    assert!(changes > 200, "{changes}");
}

#[test]
fn overlapping_changes_of_the_voters_are_found() {
    let signs = ["two leaders", " record ", "CutBelowWatermark", "lacks acknowledged"];
    // The mistake also leaves some clusters without a leader. That alone does not count.
    let loses_records = |seed| {
        let mistaken = std::thread::spawn(move || {
            Mistake::OverlappingVoterChanges.make_on_this_thread();
            change_voters_under_faults(seed)
        });
        let failure = mistaken.join().err().and_then(|failure| failure.downcast::<String>().ok());
        failure.is_some_and(|text| signs.iter().any(|sign| text.contains(sign)))
    };
    assert!((0..40).any(loses_records));
}

/// The leader makes a change that some members do not get, and crashes. Returns its place.
fn change_unheard(cluster: &mut Cluster, unaware: &[i32], change: impl Fn(i32) -> VoterChange) -> usize {
    cluster.faults = false;
    cluster.run_until(10_000, |c| all_have(c, 20));
    let leader = cluster.leader().expect("there is a leader");
    let id = cluster.members[leader].id;
    cluster.cut.extend(unaware.iter().map(|other| (id, *other)));
    let now = cluster.now();
    cluster.members[leader].replica.as_mut().unwrap().quorum.change_voters(&change(id), now).unwrap();
    (0..700).for_each(|_| cluster.tick());
    cluster.crash(leader);
    leader
}

#[test]
fn a_leader_whose_removal_is_only_in_its_own_log_is_elected_to_finish_it() {
    let mut cluster = Cluster::new(1, &[1, 2], &[]);
    let old = change_unheard(&mut cluster, &[1, 2], |id| VoterChange::Remove(key(id)));
    suffer_and_recover(&mut cluster, 0);
    assert_eq!(cluster.members[old].replica.as_ref().unwrap().quorum.state(), StateName::Observer);
}

#[test]
fn a_voter_that_has_not_heard_of_its_addition_helps_to_elect_a_leader() {
    let mut cluster = Cluster { voters: vec![1, 2, 3, 4], ..Cluster::new(1, &[1, 2, 3], &[4]) };
    let old = change_unheard(&mut cluster, &[4], |_| addition(4));
    cluster.members[old].back_at = u64::MAX;
    cluster.run_until(20_000, |c| c.leader().is_some());
    assert_eq!(cluster.members[3].replica.as_ref().unwrap().quorum.state(), StateName::Follower);
}

#[test]
fn faults_lose_no_acknowledged_record() {
    let (mut crashes, mut epochs, mut records, mut fetched_snapshots) = (0, 0, 0, 0);
    for seed in 0..10 {
        println!("seed {seed}");
        let voters: &[i32] = if seed % 3 == 0 { &[1, 2, 3, 4, 5] } else { &[1, 2, 3] };
        let mut cluster = Cluster::new(seed, voters, if seed % 2 == 0 { &[9] } else { &[] });
        suffer_and_recover(&mut cluster, 60_000);
        crashes += cluster.crashes;
        epochs += cluster.leaders.len();
        records += cluster.history.len();
        fetched_snapshots += cluster.members.iter().map(|m| m.snapshots_seen.saturating_sub(1)).sum::<usize>();
    }
    println!("{crashes} crashes, {epochs} epochs led, {records} records, {fetched_snapshots} snapshots fetched");
    assert!(crashes > 100 && epochs > 40 && records > 10_000, "{crashes} {epochs} {records}");
}

#[test]
fn a_quiet_cluster_keeps_its_leader() {
    let mut cluster = Cluster::new(100, &[1, 2, 3], &[9]);
    cluster.faults = false;
    cluster.run_until(10_000, |c| c.leader().is_some());
    let epochs = cluster.leaders.len();
    for _ in 0..30_000 {
        cluster.tick();
    }
    assert_eq!(cluster.leaders.len(), epochs, "there is no election while the leader answers");
    assert!(cluster.acknowledged > 1000);
    let leader = cluster.leader().expect("there is still a leader");
    let described = cluster.members[leader].replica.as_ref().unwrap().quorum.describe(cluster.now()).unwrap();
    assert_eq!((described.voters.len(), described.observers.len()), (3, 1));
    assert!(described.voters.iter().all(|v| v.last_caught_up.is_some()));
}

#[test]
fn a_leader_that_shuts_down_is_replaced_at_once() {
    let mut cluster = Cluster::new(7, &[1, 2, 3], &[]);
    cluster.faults = false;
    cluster.run_until(10_000, |c| c.acknowledged > 20);
    let leader = cluster.leader().expect("there is a leader");
    let epoch = cluster.members[leader].replica.as_ref().unwrap().quorum.epoch();
    let (now, id) = (cluster.now(), cluster.members[leader].id);
    cluster.members[leader].replica.as_mut().unwrap().handle(QuorumEvent::Stop, now);
    cluster.collect(leader);
    // Without EndQuorumEpoch, the voters would wait for the fetch timeout of two seconds.
    cluster.run_until(1000, |c| c.leader().is_some_and(|l| c.members[l].id != id));
    assert!(*cluster.leaders.last_key_value().unwrap().0 > epoch);
    let now = cluster.now();
    assert!(cluster.members[leader].replica.as_ref().unwrap().quorum.is_stopped(now));
}

#[test]
fn a_leader_that_shuts_down_sleeps_while_its_disk_hangs() {
    let mut cluster = Cluster::new(7, &[1, 2, 3], &[]);
    cluster.faults = false;
    cluster.run_until(10_000, |c| c.acknowledged > 20);
    let leader = cluster.leader().expect("there is a leader");
    let mut now = cluster.now();
    let replica = cluster.members[leader].replica.as_mut().unwrap();
    replica.append(&[Bytes::from("never written")], now).unwrap();
    replica.handle(QuorumEvent::Stop, now);
    now.monotonic = now.monotonic + std::time::Duration::from_secs(5);
    replica.quorum.poll(now);
    assert!(replica.quorum.next_deadline().is_none_or(|at| at > now.monotonic));
}

#[test]
fn a_leader_that_is_cut_off_resigns() {
    let mut cluster = Cluster::new(8, &[1, 2, 3], &[]);
    cluster.faults = false;
    cluster.run_until(10_000, |c| c.acknowledged > 20);
    let old = cluster.leader().expect("there is a leader");
    let old_id = cluster.members[old].id;
    for id in [1, 2, 3] {
        cluster.cut.extend([(old_id, id), (id, old_id)]);
    }
    cluster.run_until(4000, |c| c.members[old].replica.as_ref().unwrap().model.leads.is_none());
    cluster.run_until(8000, |c| c.leader().is_some_and(|l| l != old));
    let before = cluster.acknowledged;
    cluster.run_until(4000, |c| c.acknowledged > before + 20);
    cluster.cut.clear();
    let count = cluster.acknowledged;
    cluster.run_until(10_000, |c| all_have(c, count));
}
