//! Share groups. Two groups read one topic as a queue, while their consumers come and go.

mod checks;
mod clients;
mod exact;
mod scenario;
mod terms;

pub use checks::{ARCHIVING, SharedLedger};
pub use exact::ExactQueues;
pub use terms::{DEAD_LETTER_TOPIC, GROUPS, PARTITIONS, QueueId, TOPIC, Tick};

use crate::dialect::Dialect;
use crate::tools::LogAudit;
use crate::vocabulary::fork;
use crate::{Checked, Operator, Participant, Situations, Workload, WorkloadSite, pick};
use base::{GROUP_TOPIC, NodeId, Random, SHARE_TOPIC};
use checks::{Drain, Ledger, NO_DEAD_LETTER, audit_leaders, audit_replicas};
use clients::{Consumer, Producer, Transactor};
use scenario::ShareScenario;
use terms::DEAD_LETTER_PATIENCE;

pub struct ShareWorkload {
    site: WorkloadSite,
    scenario: ShareScenario,
    ledger: SharedLedger,
    consumers: Vec<Consumer>,
    random: Random,
}

impl ShareWorkload {
    /// A few consecutive seeds cover the main variants.
    pub fn new(site: &WorkloadSite, seed: u64, mut random: Random) -> ShareWorkload {
        ShareWorkload::of(site, ShareScenario::of(seed, &mut random), random)
    }

    /// The variant that `exact.rs` describes. It has no producer of its own.
    pub fn exact(site: &WorkloadSite, random: Random) -> (ShareWorkload, ExactQueues) {
        let workload = ShareWorkload::of(site, ShareScenario::exact(), random);
        let ledger = workload.ledger.clone();
        (workload, ExactQueues { ledger })
    }

    fn of(site: &WorkloadSite, scenario: ShareScenario, random: Random) -> ShareWorkload {
        tracing::info!(?scenario);
        let ledger = SharedLedger::new(Ledger::new(&scenario.groups));
        ShareWorkload { site: site.clone(), scenario, ledger, consumers: Vec::new(), random }
    }

    /// These brokers run Apache Kafka.
    pub fn with_kafka(self, brokers: Vec<NodeId>) -> ShareWorkload {
        self.ledger.lock().kafka_brokers = brokers;
        self
    }

    pub fn compacts_topic(&self) -> bool {
        self.scenario.removal == scenario::Removal::Compaction
    }

    /// The caller promises to tell the ledger of each load and write of a share partition. The checks are stricter then.
    pub fn watched_ledger(&self) -> SharedLedger {
        QueueId::all().for_each(|id| self.ledger.lock().queue(id).watch());
        self.ledger.clone()
    }

    /// Audits the batches of each replica of each partition, and those of the dead-letter topic. The ledger must be
    /// watched, and each share partition must have loaded its final state.
    pub fn audit_logs(&self, logs: &[Vec<&[u8]>], letters: &[u8]) -> Checked<()> {
        audit_replicas(&mut self.ledger.lock(), self.scenario.removal, logs, letters)
    }
}

impl Workload for ShareWorkload {
    fn name(&self) -> &'static str {
        "share groups"
    }

    fn broker_settings(&self) -> Vec<String> {
        self.scenario.settings.clone()
    }

    fn setup(&mut self) -> Vec<Participant> {
        vec![Participant::new("the setup of share groups", Operator::without_pauses(self.scenario.setup()))]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let ShareWorkload { site, scenario, ledger, consumers, random } = self;
        let mut clients = Vec::new();
        if !scenario.groups[0].is_exact {
            let producer = Producer::new(scenario.removal, ledger.clone(), fork(random));
            clients.push(Participant::new("the producer of jobs", producer).speaking(Dialect::some(random)));
        }
        if scenario.has_transactions {
            let transactor =
                Participant::new("the transactional producer of jobs", Transactor::new(ledger.clone(), fork(random)));
            clients.push(transactor.speaking(Dialect::with_new_transactions(random)));
        }
        for rules in scenario.groups {
            // With more members than partitions, they compete for records.
            let members = if rules.is_exact { PARTITIONS as u32 + 1 } else { pick(random, &[1, 2, 2, 4]) };
            for index in 0..members {
                let mut consumer = Consumer::new(rules, index, random);
                clients.extend(consumer.start(&site.brokers, scenario.has_second_connections, ledger, random));
                consumers.push(consumer);
            }
        }
        let mut moves = Vec::new();
        for topic in [TOPIC, TOPIC, SHARE_TOPIC, SHARE_TOPIC, GROUP_TOPIC] {
            let partitions = if topic == TOPIC { PARTITIONS as u32 } else { site.coordinator_partitions };
            moves.extend(site.some_move(topic, partitions, random));
        }
        clients.push(Participant::new(
            "the operator of share groups",
            Operator::spreading(moves, site.time_with_faults, random),
        ));
        clients
    }

    fn disturb(&mut self) {
        self.consumers[self.random.below(self.consumers.len() as u64) as usize].restart(&mut self.random);
        self.consumers.iter().for_each(Consumer::cut_second_connections);
    }

    fn audit(&mut self) -> Vec<Participant> {
        let ledger = self.ledger.clone();
        let removal = self.scenario.removal;
        let audit = LogAudit::new(vec![TOPIC], move |logs, _| audit_leaders(&mut ledger.lock(), removal, logs));
        let audit = audit.with_optional(DEAD_LETTER_TOPIC).with_patience(DEAD_LETTER_PATIENCE, NO_DEAD_LETTER);
        vec![
            Participant::new("the delivery of all jobs", Drain::new(self.ledger.clone())),
            Participant::new("the audit of share groups", audit),
        ]
    }

    fn situations(&self) -> Situations {
        self.ledger.lock().situations.clone()
    }
}
