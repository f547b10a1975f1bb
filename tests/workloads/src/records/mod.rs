//! Records outside transactions: producers with each guarantee, consumers, offset commits, and an admin.

mod admin;
mod committer;
mod consumer;
mod ledger;
mod producer;
mod steady;

pub use ledger::{Ledger, Log, RecordTopic, SharedLedger};
pub use steady::{SizeRetention, SteadyOptions, SteadyRecords};

use crate::dialect::Dialect;
use crate::requests::{move_and_elect, produce_to, topic_creation_with};
use crate::tools::LogAudit;
use crate::vocabulary::fork;
use crate::{Errand, History, Operator, Pace, Participant, VersionedRequest, Workload, WorkloadSite};
use base::{NodeId, Random, WallMillis};
use batch::BatchBuilder;
use consumer::Consumer;
use producer::{Guarantee, Producer};
use std::time::Duration;

const REREADER_PAUSE_MAX: Duration = Duration::from_millis(700);
const ERRAND_PADDING_BYTES: usize = 100;

pub struct RecordWorkload {
    site: WorkloadSite,
    ledger: SharedLedger,
    random: Random,
    has_rereaders: bool,
}

impl RecordWorkload {
    pub fn new(site: &WorkloadSite, random: Random) -> RecordWorkload {
        RecordWorkload { site: site.clone(), ledger: SharedLedger::default(), random, has_rereaders: false }
    }

    /// Adds two consumers that often go back to old offsets. One of them also reads from followers.
    pub fn with_rereaders(self) -> RecordWorkload {
        RecordWorkload { has_rereaders: true, ..self }
    }

    pub fn ledger(&self) -> SharedLedger {
        self.ledger.clone()
    }

    fn pace(&mut self) -> Pace {
        Pace::new(self.site.pause_max, fork(&mut self.random))
    }

    fn rereader(&mut self) -> Consumer {
        Consumer::new(self.ledger(), Pace::new(REREADER_PAUSE_MAX, fork(&mut self.random))).rewinding()
    }
}

impl Workload for RecordWorkload {
    fn name(&self) -> &'static str {
        "records"
    }

    fn broker_settings(&self) -> Vec<String> {
        vec!["log.cleaner.backoff.ms=2000".to_owned()]
    }

    fn setup(&mut self) -> Vec<Participant> {
        vec![Participant::new("the setup of records", topic_setup())]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let mut clients = vec![
            Participant::new("the admin", admin::Admin::new(self.site.clone(), self.ledger(), self.pace())),
            Participant::new("the consumer of records", Consumer::new(self.ledger(), self.pace())),
            Participant::new("the committer", committer::Committer::new(self.pace())),
        ];
        if self.has_rereaders {
            clients.push(Participant::new("the rereader", self.rereader()));
            // It asks one broker for all partitions, and no broker may have them all.
            clients.push(Participant::new("the reader of followers", self.rereader().with_rack()).occasional());
        }
        clients.iter_mut().for_each(|client| client.dialect = Dialect::some(&mut self.random));
        for log in Log::all() {
            let guarantees: &[Guarantee] = match log.topic {
                RecordTopic::Kept => &[Guarantee::Idempotent, Guarantee::LeaderOnly],
                RecordTopic::Keyed => &[Guarantee::Idempotent],
                // A replica that never had a deleted batch cannot recognise its duplicate.
                RecordTopic::Trimmed => &[Guarantee::AllReplicas],
                RecordTopic::Staged | RecordTopic::Steady(_) => &[],
                RecordTopic::Unclean => &[Guarantee::LeaderOnly],
            };
            for guarantee in guarantees {
                let dialect = Dialect::some(&mut self.random);
                let producer = Producer::new(log, *guarantee, dialect, self.ledger(), self.pace());
                clients
                    .push(Participant::new(format!("the {guarantee:?} producer of {log}"), producer).speaking(dialect));
            }
        }
        clients
    }

    fn calm(&mut self, _: &History) {
        self.ledger.lock().end_administration();
    }

    fn audit(&mut self) -> Vec<Participant> {
        let ledger = self.ledger();
        let topics = RecordTopic::ALL.into_iter().filter(|topic| *topic != RecordTopic::Unclean).map(RecordTopic::name);
        let audit = LogAudit::new(topics.collect(), move |logs, history| {
            for read in logs {
                let log = Log::named(read.topic, read.index).expect("nobody adds partitions to these topics");
                if ledger.lock().audit(log, 0, &read.batches)? > 0 {
                    history.count("audited logs that the cleaner had compacted");
                }
                history.count("logs of records audited");
            }
            Ok(())
        });
        vec![Participant::new("the audit of records", audit)]
    }
}

/// Creates the topics of the ledger.
pub fn topic_setup() -> Operator {
    Operator::without_pauses(RecordTopic::ALL.map(creation).into())
}

fn creation(topic: RecordTopic) -> VersionedRequest {
    let settings: &[(&str, &str)] = match topic {
        RecordTopic::Kept | RecordTopic::Staged | RecordTopic::Steady(_) => &[],
        RecordTopic::Keyed => {
            &[("cleanup.policy", "compact"), ("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0.3")]
        }
        RecordTopic::Trimmed => &[("segment.ms", "2000")],
        RecordTopic::Unclean => &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
    };
    topic_creation_with(topic.name(), topic.partitions(), settings)
}

/// One batch with acks=1.
pub fn leader_append(log: Log, records: usize, wall: WallMillis, ledger: &SharedLedger) -> VersionedRequest {
    let mut builder = BatchBuilder::new();
    for _ in 0..records {
        let record = ledger.lock().new_record(log, ERRAND_PADDING_BYTES);
        builder.append(wall, Some(&record.key), Some(&record.value), &[]);
    }
    produce_to(log.topic.name(), log.index, 1, builder.build().into())
}

/// Sends such a batch.
pub fn append_errand(log: Log, records: usize, wall: WallMillis, ledger: &SharedLedger) -> Errand {
    Errand::send(leader_append(log, records, wall, ledger))
}

/// Makes the first of the replicas the leader of a topic's only partition.
pub fn elect_errand(log: Log, replicas: &[NodeId]) -> Errand {
    Errand::send_all(move_and_elect(log.topic.name(), &[replicas.to_vec()]))
}
