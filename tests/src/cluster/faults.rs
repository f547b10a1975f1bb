//! Kills, restarts, new addresses and cut links, under load or beneath an application with transactions.

use super::load::{Load, TOPIC};
use crate::Result;
use crate::applications::{self, ExactlyOnce};
use crate::cases::case::CaseContext;
use crate::jvm::{Classes, Runner};
use base::Random;
use harness::cluster::{Cluster, Link, Member, Product, VOTERS, all_cuts, eventually};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Timeouts that let many faults fit into a run.
pub const SHORT_TIMEOUTS: [&str; 4] = [
    "broker.heartbeat.interval.ms=500",
    "broker.session.timeout.ms=3000",
    "replica.lag.time.max.ms=4000",
    "replica.socket.timeout.ms=5000",
];
/// A cut outlasts an election and each of these timeouts.
const CUT_TIME: Duration = Duration::from_secs(10);
/// While nodes restart under new addresses, no record and no transaction may take longer.
const WRITE_TIME_MAX: Duration = Duration::from_secs(5);

/// Chooses the nodes to kill.
pub struct Victims {
    random: Random,
    kills: u32,
    controller_kills: u32,
    kafka_kills: u32,
    target_kills: u32,
}

impl Victims {
    pub fn new(seed: u64) -> Victims {
        Victims { random: Random::from_seed(seed), kills: 0, controller_kills: 0, kafka_kills: 0, target_kills: 0 }
    }

    /// Kills a random node, but the active controller first. A broker that is no voter takes every second kill.
    /// If a node has an NVMe target, that takes a third of its kills.
    fn kill_next(&mut self, cluster: &mut Cluster) -> Result<i32> {
        let active = cluster.active_controller()?;
        let last = cluster.members.len() as i32;
        let id = match self.kills {
            0 => active,
            kills if last > VOTERS && kills % 2 == 1 => last,
            _ => 1 + self.random.below(VOTERS as u64) as i32,
        };
        self.kills += 1;
        if self.kills > 1 && cluster.member(id).has_target() && self.random.chance(1, 3) {
            cluster.member(id).kill_target()?;
            self.target_kills += 1;
            println!("kill {}: the target of node {id}", self.kills);
            return Ok(id);
        }
        cluster.member(id).kill()?;
        self.controller_kills += u32::from(id == active);
        self.kafka_kills += u32::from(cluster.member(id).product == Product::Kafka);
        println!("kill {}: node {id}{}", self.kills, if id == active { ", the active controller" } else { "" });
        Ok(id)
    }

    /// Half of the nodes are back before their session has ended.
    fn stays_down(&mut self) -> bool {
        self.random.below(2) == 0
    }

    fn print(&self) {
        let Victims { kills, controller_kills, kafka_kills, target_kills, .. } = self;
        let others = format!("{kafka_kills} of Apache Kafka, {target_kills} of NVMe targets");
        println!("{kills} kills: {controller_kills} of the active controller, {others}");
    }
}

/// A cluster under the load of the Java client.
pub struct LoadedCluster<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) load: &'a mut Load,
}

impl LoadedCluster<'_> {
    /// Fails unless a fault of any node hits leaders and followers of the load and of its coordinators.
    pub fn with_all_roles(self) -> Result<Self> {
        ensure_all_lead_and_follow(self.cluster, &[TOPIC, "__consumer_offsets"]).map(|()| self)
    }

    pub(super) fn recover(&mut self) -> Result<()> {
        let began = Instant::now();
        self.cluster.recover()?;
        self.load.wait_for_progress()?;
        println!("  whole again after {:.1?}", began.elapsed());
        self.cluster.ensure_no_crash()
    }

    pub fn kill_nodes(&mut self, count: u32, mut victims: Victims) -> Result<()> {
        for _ in 0..count {
            victims.kill_next(self.cluster)?;
            if victims.stays_down() {
                self.load.wait_for_progress()?;
            }
            self.recover()?;
        }
        victims.print();
        Ok(())
    }

    pub fn kill_all(&mut self) -> Result<()> {
        println!("killing all nodes at once");
        self.cluster.kill_all()?;
        self.recover()
    }

    pub fn restart_in_turn(&mut self) -> Result<()> {
        for id in 1..=self.cluster.members.len() as i32 {
            let began = Instant::now();
            self.cluster.member(id).stop()?;
            println!("node {id} has stopped after {:.1?}", began.elapsed());
            self.load.wait_for_progress()?;
            self.recover()?;
        }
        Ok(())
    }

    /// Each node restarts once in a round. One of four restarts gets a new address. The others get the address that the
    /// node before them has left.
    pub fn restart_at_other_addresses(&mut self, rounds: u8) -> Result<()> {
        let nodes = self.cluster.members.len() as u16;
        let mut free = 0;
        let mut longest = Duration::ZERO;
        self.load.wait_for_progress()?;
        self.load.take_longest_wait()?;
        for restart in 0..u16::from(rounds) * nodes {
            let id = i32::from(1 + restart % nodes);
            self.cluster.member(id).stop()?;
            let network = self.cluster.network.as_mut().ok_or("the nodes have no network namespaces")?;
            free = network.move_node(id, if restart % 4 == 0 { nodes + 1 + restart } else { free })?;
            let address = network.address(id);
            self.cluster.member(id).address.set_ip(address);
            println!("restart {}: node {id} at {address}", restart + 1);
            self.recover()?;
            let waited = self.load.take_longest_wait()?;
            println!("  the slowest write took {waited:.1?}");
            if waited > WRITE_TIME_MAX {
                return Err(format!("a write has waited {waited:.1?}, and the limit is {WRITE_TIME_MAX:?}").into());
            }
            longest = longest.max(waited);
        }
        println!("the slowest write of all restarts took {longest:.1?}");
        Ok(())
    }

    pub fn cut_links(&mut self, one_way: bool) -> Result<()> {
        self.load.add_impatient_copier(self.cluster)?;
        for links in all_cuts(one_way) {
            let names: Vec<String> = links.iter().map(|Link { from, to }| format!("{from}>{to}")).collect();
            println!("cutting {}; the active controller is {}", names.join(" "), self.cluster.active_controller()?);
            let network = self.cluster.network.as_ref().ok_or("the nodes have no network namespaces")?;
            network.cut(&links)?;
            std::thread::sleep(CUT_TIME);
            // If one node is cut off and the others reach each other, they have to serve all partitions.
            let is_cut_off = |id| links.len() == 4 && links.iter().all(|link| link.from == id || link.to == id);
            if (1..=VOTERS).any(is_cut_off) {
                self.load.wait_for_progress()?;
            }
            network.mend(&links)?;
            self.recover()?;
        }
        Ok(())
    }
}

/// Runs an application with transactions through kills of nodes, and checks that its output is exact.
pub fn application(cluster: &mut Cluster, which: ExactlyOnce, kills: u32, mut victims: Victims) -> Result<()> {
    let java = RefCell::new(Runner::start(&Arc::new(Classes::compile()?), &cluster.scratch.path().join("java.log"))?);
    let context = CaseContext { broker: cluster, java: &java, prefix: String::new(), served: &[], long: false };
    let mut running = applications::start(&context, which)?;
    for turn in 0..kills as usize {
        running.work()?;
        if which == ExactlyOnce::StreamsProtocol {
            running.kill_instance(turn)?;
        }
        let id = victims.kill_next(cluster)?;
        if victims.stays_down() {
            eventually(|| match cluster.partitions("__transaction_state")?.iter().any(|one| one.leader_id == id) {
                true => Err(format!("node {id} is dead, and still a coordinator").into()),
                false => Ok(()),
            })?;
        }
        cluster.recover()?;
        eventually(|| running.reconnect())?;
    }
    println!("the output is exact: {}", running.finish()?);
    victims.print();
    ensure_all_lead_and_follow(cluster, &["__consumer_offsets", "__transaction_state"])?;
    cluster.ensure_no_crash()
}

/// Shows that a run tests each node in both roles.
pub(super) fn ensure_all_lead_and_follow(cluster: &mut Cluster, topics: &[&str]) -> Result<()> {
    for topic in topics {
        eventually(|| cluster.partitions(topic))?;
        cluster.recover()?;
        let partitions = cluster.partitions(topic)?;
        for Member { id, .. } in &cluster.members {
            let leads = partitions.iter().any(|one| one.leader_id == *id);
            let follows = partitions.iter().any(|one| one.leader_id != *id && one.isr_nodes.contains(id));
            if !leads || !follows {
                return Err(format!("node {id} does not both lead and follow in {topic}: {partitions:?}").into());
            }
        }
    }
    Ok(())
}
