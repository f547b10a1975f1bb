//! Kills processes while consumers acknowledge. The clients and their checks are those of the exact share workload.

use super::state;
use crate::Result;
use crate::applications::share::delivery::ensure_equal;
use crate::applications::share::place::Place;
use crate::applications::share::queue::LETTERS_TOPIC;
use crate::cluster::leaders;
use crate::driver::{Driver, carrier_options};
use base::{NodeId, Random, SHARE_TOPIC};
use harness::cluster::{Cluster, KILLED, Product, RECOVERY};
use harness::{ProcessesToKill, topics};
use std::time::Duration;
use workloads::share::{DEAD_LETTER_TOPIC, ExactQueues, GROUPS, TOPIC};
use workloads::{CarrierOptions, Participant, ShareWorkload, WorkloadSite};

/// A kill follows at most so many confirmations. Most of the round's acknowledgements are then still to come.
const CONFIRMATIONS_BEFORE_KILL: u64 = 25;
/// The checks of a round repeat at this interval until all records are finished.
const BACKOFF_MAX: Duration = Duration::from_millis(200);
const SITUATIONS: [&str; 5] = [
    "records rejected",
    "records that reached their limit",
    "confirmed in ShareAcknowledge: Release",
    "deliveries in the mode batch_optimized",
    "deliveries in the mode record_limit",
];

pub(super) struct Kills<'a> {
    cluster: &'a mut Cluster,
    driver: Driver,
    queues: ExactQueues,
    random: Random,
    /// The rounds in which an acknowledgement got no confirmation.
    disturbed_rounds: usize,
}

impl<'a> Kills<'a> {
    pub(super) fn begin(cluster: &'a mut Cluster, seed: u64) -> Result<Kills<'a>> {
        let mut random = Random::from_seed(seed);
        let site = WorkloadSite {
            brokers: cluster.brokers().map(|broker| NodeId(broker.id)).collect(),
            coordinator_partitions: 1,
            time_with_faults: Duration::ZERO,
            pause_max: Duration::ZERO,
            moves_replicas: false,
        };
        let (workload, queues) = ShareWorkload::exact(&site, Random::from_seed(random.next_u64()));
        let kafka_brokers = cluster.brokers().filter(|broker| broker.product == Product::Kafka);
        let workload = workload.with_kafka(kafka_brokers.map(|broker| NodeId(broker.id)).collect());
        let options = CarrierOptions {
            request_timeout: RECOVERY / 3,
            backoff_max: BACKOFF_MAX,
            ..carrier_options(&cluster.addresses(), 1)
        };
        let driver = Driver::start(vec![Box::new(workload)], options, RECOVERY, Random::from_seed(random.next_u64()))?;
        let mut kills = Kills { cluster, driver, queues, random, disturbed_rounds: 0 };
        // A broker of Apache Kafka is the last node. It leads a partition from the first kill on.
        kills.give_roles_to(site.brokers.len() as i32 + 1 - workloads::share::PARTITIONS)?;
        // After this, all members have joined.
        kills.write_backlog()?;
        kills.work_until(kills.queues.settlement())?;
        Ok(kills)
    }

    /// The node becomes the share coordinator. It and its successors lead a partition each.
    fn give_roles_to(&mut self, id: i32) -> Result<()> {
        [SHARE_TOPIC, TOPIC].into_iter().try_for_each(|topic| leaders::move_to(self.cluster, topic, id))
    }

    /// Leaves the consumers held.
    fn write_backlog(&mut self) -> Result<()> {
        self.queues.hold_consumers(true);
        self.driver.run_to_its_end(self.queues.backlog(Random::from_seed(self.random.next_u64())))
    }

    fn work_until(&mut self, checks: [Participant; 2]) -> Result<()> {
        self.queues.hold_consumers(false);
        checks.into_iter().try_for_each(|check| self.driver.run_to_its_end(check))
    }

    /// Every second kill hits the share coordinator. Returns the kind of the round.
    pub(super) fn kill_next(&mut self, number: usize) -> Result<String> {
        let coordinator = leaders::current(self.cluster, SHARE_TOPIC)?;
        let id = if number.is_multiple_of(2) { coordinator } else { leaders::successor(self.cluster, coordinator) };
        self.write_backlog()?;
        let goal = self.queues.confirmations(NodeId(id)) + self.random.below(CONFIRMATIONS_BEFORE_KILL);
        self.queues.hold_consumers(false);
        self.driver.wait_until("confirmations", |_| self.queues.confirmations(NodeId(id)) > goal)?;
        let failed_before = self.queues.failed_acknowledgements();
        let victim = self.cluster.member(id);
        let processes = match victim.product {
            Product::Pollux => KILLED[number % KILLED.len()],
            Product::Kafka => ProcessesToKill::Everything,
        };
        victim.kill_processes(processes)?;
        let role = if id == coordinator { "a leader and the share coordinator" } else { "a leader" };
        let kind = format!("kill of {processes:?} of {:?}, {role}", victim.product);
        // Half of the nodes stay down until all records are settled. The supervisor restarts a single process.
        if self.random.below(2) == 0 {
            victim.launch()?;
        }
        self.work_until(self.queues.settlement()).map_err(|fault| format!("after a {kind}: {fault}"))?;
        self.disturbed_rounds += usize::from(self.queues.failed_acknowledgements() > failed_before);
        // The coordinator moves on when both roles have had each kind of kill.
        let is_turn_over = (number + 1).is_multiple_of(2 * KILLED.len());
        self.give_roles_to(if is_turn_over { id } else { coordinator })?;
        self.cluster.ensure_no_crash()?;
        Ok(kind)
    }

    /// Holds the consumers, and elects other leaders. These load the state when the consumers go on.
    fn change_leaders(&mut self) -> Result<()> {
        self.queues.hold_consumers(true);
        leaders::move_on(self.cluster, TOPIC)
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.change_leaders()?;
        // Kafka stores a start offset only with a later write.
        self.write_backlog()?;
        self.work_until(self.queues.settlement())?;
        self.driver.audit()?;
        self.driver.wait_for_progress(&[])?;
        self.driver.report(&SITUATIONS)?;
        ensure_equal("the members that their group has lost", self.driver.situations().get("members fenced"), 0)?;
        println!("{} x round in which an acknowledgement got no confirmation", self.disturbed_rounds);
        if self.disturbed_rounds == 0 {
            return Err("no kill has hit an acknowledgement".into());
        }
        self.prove_checks()
    }

    /// Sets the stored start offset of the first group in partition 0.
    fn reset(&mut self, start_offset: i64) -> Result<()> {
        let place = Place {
            bootstrap: self.cluster.addresses(),
            group: GROUPS[0].to_owned(),
            topic: TOPIC.to_owned(),
            topic_id: topics::topic_id(self.cluster.addresses()[0], TOPIC)?,
            letters_topic: DEAD_LETTER_TOPIC.to_owned(),
        };
        state::reset(&place, self.cluster.partitions(TOPIC)?[0].leader_epoch, start_offset)
    }

    /// Shows that the checks can fail: skips records, turns dead letters off, and rewinds the group.
    fn prove_checks(&mut self) -> Result<()> {
        topics::change_group_setting(self.cluster.addresses()[0], GROUPS[0], LETTERS_TOPIC, "")?;
        self.change_leaders()?;
        let first_skipped = self.queues.ends()[0];
        self.write_backlog()?;
        self.reset(self.queues.ends()[0])?;
        self.work_until(self.queues.objection("is skipped without cause"))?;

        self.change_leaders()?;
        self.reset(first_skipped)?;
        self.work_until(self.queues.objection("has no dead letter"))?;

        self.change_leaders()?;
        self.reset(0)?;
        self.queues.hold_consumers(false);
        match self.driver.wait_until("a finished record to come again", |_| false) {
            Err(fault) if fault.to_string().contains("is delivered again after") => Ok(()),
            other => other,
        }
    }
}
