//! Draws faults, and checks after each that every client advances.

use super::mixture::{COORDINATOR_PARTITIONS, Mixture, WorkloadKind};
use crate::Result;
use crate::cluster::faults::LoadedCluster;
use crate::cluster::tier::client::{END, LOCAL_START, TopicClient};
use crate::cluster::{SharedCluster, replicas};
use crate::driver::{Driver, STALE_TIME_MAX, carrier_options};
use base::{NodeId, Random};
use harness::cluster::{Cluster, Product, RECOVERY, eventually};
use std::time::Duration;
use wire::messages::MetadataRequest;
use workloads::records::RecordTopic;
use workloads::requests::move_leaders;
use workloads::{Operator, Participant, pick, some_time, tier};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultKind {
    KillNode,
    /// The process with this subcommand. The supervisor restarts it.
    KillProcess(&'static str),
    KillAllNodes,
    Pause,
    Restart,
    /// Each partition gets its replicas in another order. With a fourth broker, it may get other replicas.
    MoveLeaders,
    KillTarget,
    /// The node gets an empty NVMe target, and has to fill it again.
    ReplaceDevice,
}

const TIER_KILL: FaultKind = FaultKind::KillProcess("tier-process");
const KINDS: [FaultKind; 8] = [
    FaultKind::KillNode,
    FaultKind::KillProcess("dataplane"),
    FaultKind::KillProcess("controlplane"),
    TIER_KILL,
    FaultKind::KillAllNodes,
    FaultKind::Pause,
    FaultKind::Restart,
    FaultKind::MoveLeaders,
];
/// These join the others if the nodes have NVMe targets.
const TARGET_KINDS: [FaultKind; 2] = [FaultKind::KillTarget, FaultKind::ReplaceDevice];
/// Most pauses outlast the node's session, and some the timeouts of the clients.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = STALE_TIME_MAX;

pub(super) struct MixedRun<'a> {
    loaded: LoadedCluster<'a>,
    driver: Driver,
    mixture: Mixture,
    /// The kinds that have not been drawn since all of them were.
    deck: Vec<FaultKind>,
    faults: u32,
}

impl<'a> MixedRun<'a> {
    /// Returns when all clients advance.
    pub fn start(shared: &'a mut SharedCluster, mut mixture: Mixture) -> Result<MixedRun<'a>> {
        shared.check_at_the_end(replicas::ensure_equal);
        shared.store = mixture.store.take();
        let loaded = shared.under_load()?;
        let options = carrier_options(&loaded.cluster.addresses(), COORDINATOR_PARTITIONS);
        let random = Random::from_seed(mixture.random.next_u64());
        let driver = Driver::start(std::mem::take(&mut mixture.workloads), options, RECOVERY, random)?;
        let mut run = MixedRun { loaded, driver, mixture, deck: Vec::new(), faults: 0 };
        if run.has_kafka() && run.has(WorkloadKind::Compaction) {
            // Kafka removes a tombstone also while a follower that lacks it is away.
            let topic = workloads::compaction::FLEETING;
            harness::topics::change_setting(run.cluster().addresses()[0], topic, "delete.retention.ms", "86400000")?;
        }
        println!("these workloads run beside the Java load: {:?}", run.mixture.kinds);
        run.recover()?;
        Ok(run)
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        self.loaded.cluster
    }

    fn has(&self, kind: WorkloadKind) -> bool {
        self.mixture.kinds.contains(&kind)
    }

    fn has_kafka(&self) -> bool {
        self.loaded.cluster.members.iter().any(|member| member.product == Product::Kafka)
    }

    /// Starts the nodes that are down. Waits until all replicas are in sync, and all clients advance.
    pub fn recover(&mut self) -> Result<()> {
        self.loaded.recover()?;
        self.driver.set_stale_node(None);
        self.wait_for_workloads()
    }

    fn wait_for_workloads(&mut self) -> Result<()> {
        let before = self.driver.situations();
        self.driver.wait_for_progress(&self.mixture.transactional_ids())?;
        let mut signs = self.mixture.kinds.iter().flat_map(|kind| kind.signs_of_progress());
        signs.try_for_each(|sign| self.driver.wait_for_more(sign, &before))
    }

    /// The other nodes have to serve all clients.
    pub fn serve_without_a_node(&mut self) -> Result<()> {
        self.loaded.load.wait_for_progress()?;
        self.wait_for_workloads()
    }

    /// Waits until the records that a tiered partition has now are only in the store.
    pub fn wait_for_tiering(&mut self) -> Result<()> {
        if !self.has(WorkloadKind::Tier) {
            return Ok(());
        }
        let topic = if self.has(WorkloadKind::Records) { RecordTopic::Kept.name() } else { tier::AGED };
        let mut client = TopicClient::new(&self.cluster().addresses(), topic);
        let end = client.offset(END)?;
        client.wait_for(LOCAL_START, end.max(1))
    }

    fn draw_kind(&mut self, victim: i32) -> FaultKind {
        if self.deck.is_empty() {
            self.deck.extend(KINDS);
            self.deck.extend(TARGET_KINDS.into_iter().filter(|_| self.loaded.cluster.members[0].has_target()));
        }
        match self.deck.swap_remove(self.mixture.random.below(self.deck.len() as u64) as usize) {
            FaultKind::KillProcess(_) if self.cluster().member(victim).product == Product::Kafka => FaultKind::KillNode,
            kind if TARGET_KINDS.contains(&kind) && !self.cluster().member(victim).has_target() => FaultKind::KillNode,
            TIER_KILL if !self.has(WorkloadKind::Tier) => FaultKind::KillNode,
            // Kafka 4.4 drops the transaction markers for a partition without a leader.
            FaultKind::KillAllNodes if self.has_kafka() => FaultKind::KillNode,
            kind => kind,
        }
    }

    /// Counts and announces a fault that the caller is about to cause.
    pub fn begin_fault(&mut self, description: &str) -> Result<()> {
        self.faults += 1;
        println!("fault {}: {description}", self.faults);
        self.driver.disturb()
    }

    /// As `Load::take_longest_wait`.
    pub fn take_longest_wait(&mut self) -> Result<Duration> {
        self.loaded.load.take_longest_wait()
    }

    /// Causes a fault of one of these nodes or of the whole cluster, and recovers from it.
    pub fn cause_fault(&mut self, victims: &[i32]) -> Result<()> {
        let id = pick(&mut self.mixture.random, victims);
        let kind = self.draw_kind(id);
        let stays_down = self.mixture.random.chance(1, 2);
        let victim = match kind {
            FaultKind::KillAllNodes | FaultKind::MoveLeaders => String::new(),
            _ if id == self.cluster().active_controller()? => format!(" of node {id}, the active controller"),
            _ => format!(" of node {id}"),
        };
        self.begin_fault(&format!("{kind:?}{victim}"))?;
        match kind {
            FaultKind::KillNode => self.cluster().member(id).kill()?,
            FaultKind::KillProcess(subcommand) => self.cluster().member(id).kill_child(subcommand)?,
            FaultKind::KillAllNodes => self.cluster().kill_all()?,
            FaultKind::Restart => self.cluster().member(id).stop()?,
            FaultKind::KillTarget => self.cluster().member(id).kill_target()?,
            FaultKind::ReplaceDevice => self.cluster().member(id).replace_target()?,
            FaultKind::MoveLeaders => self.move_leaders()?,
            FaultKind::Pause => {
                self.driver.set_stale_node(Some(id));
                let _paused = self.cluster().member(id).pause()?;
                std::thread::sleep(PAUSE_MIN + some_time(&mut self.mixture.random, PAUSE_MAX - PAUSE_MIN));
            }
        }
        if stays_down && matches!(kind, FaultKind::KillNode | FaultKind::Restart | FaultKind::KillTarget) {
            self.serve_without_a_node()?;
        }
        self.recover()
    }

    fn move_leaders(&mut self) -> Result<()> {
        let cluster = &*self.loaded.cluster;
        let brokers = Vec::from_iter(cluster.brokers().map(|broker| NodeId(broker.id)));
        let all = MetadataRequest { topics: None, ..Default::default() };
        // The topics depend on the moment, and the later faults of the seed must not.
        let mut random = Random::from_seed(self.mixture.random.next_u64());
        let mut moves = Vec::new();
        for topic in eventually(|| Ok(cluster.connect()?.call(12, &all)?))?.topics {
            let name = topic.name.as_deref().ok_or("a topic has no name")?;
            moves.push(move_leaders(name, topic.partitions.len() as u32, &brokers, &mut random));
        }
        let operator = Operator::spreading(moves, Duration::ZERO, &mut random);
        self.driver.run_to_its_end(Participant::new("the mover of leaders", operator))
    }

    /// Ends the workloads, and runs their audits.
    pub fn finish(mut self) -> Result<()> {
        self.wait_for_tiering()?;
        self.driver.calm()?;
        self.driver.end_clients()?;
        self.driver.expect_answers();
        self.driver.audit()?;
        let required = self.mixture.kinds.iter().flat_map(|kind| kind.required_situations());
        self.driver.report(&Vec::from_iter(required.copied()))?;
        println!("all clients have advanced after each of {} faults, and all audits have passed", self.faults);
        Ok(())
    }
}
