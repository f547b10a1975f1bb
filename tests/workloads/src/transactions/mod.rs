//! Transactions of both protocols. A transaction has one result, in all its partitions and offsets. A consumer with
//! `read_committed` sees no record of an open or aborted transaction. No acknowledged batch and no committed offset is
//! lost. Every transaction ends. A producer gets an error that it cannot retry only if it has given a cause.

mod audit;
mod consumer;
pub(crate) mod layout;
pub(crate) mod ledger;
mod offset_reader;
mod producer;
mod producer_requests;
mod setup;
mod state_records;
mod straggler;
mod transaction_plan;

pub use layout::{
    COMPACTED_TOPIC, PLAIN_TOPIC, TransactionProtocol, TransactionalIdOptions, WorkloadOptions, transactional_id,
};
pub use producer::error_codes;
pub(crate) use producer::reports_gap;
pub use state_records::{StateRecord, StoredState};

use crate::dialect::Dialect;
use crate::vocabulary::fork;
use crate::{History, ModelClient, Participant, Workload, WorkloadSite};
use audit::Audit;
use base::Random;
use setup::Setup;
use std::time::Duration;

pub struct TransactionWorkload {
    options: WorkloadOptions,
    group_partitions: i32,
    random: Random,
    /// The commits of each transactional id when the faults ended.
    commits: Vec<u64>,
}

impl TransactionWorkload {
    pub fn new(site: &WorkloadSite, options: WorkloadOptions, random: Random) -> TransactionWorkload {
        let commits = vec![0; options.ids.len()];
        TransactionWorkload { options, group_partitions: site.coordinator_partitions as i32, random, commits }
    }
}

impl Workload for TransactionWorkload {
    fn name(&self) -> &'static str {
        "transactions"
    }

    fn broker_settings(&self) -> Vec<String> {
        vec!["transaction.abort.timed.out.transaction.cleanup.interval.ms=1000".to_owned()]
    }

    fn setup(&mut self) -> Vec<Participant> {
        vec![Participant::new("the setup of transactions", Setup::new(&self.options))]
    }

    fn clients(&mut self) -> Vec<Participant> {
        participants(&self.options, &mut self.random)
    }

    fn calm(&mut self, history: &History) {
        self.commits = history.commits().to_vec();
    }

    fn has_recovered(&self, history: &History) -> bool {
        (0..self.commits.len()).all(|id| history.has_committed_since(id, &self.commits))
    }

    fn audit(&mut self) -> Vec<Participant> {
        vec![Participant::new("the audit of transactions", Audit::new(self.group_partitions, fork(&mut self.random)))]
    }
}

fn participants(options: &WorkloadOptions, random: &mut Random) -> Vec<Participant> {
    let mut clients = Vec::new();
    for (id, one) in options.ids.iter().enumerate() {
        for instance in 0..2 {
            let dialect = match one.protocol {
                TransactionProtocol::Old => Dialect::some(random),
                TransactionProtocol::New => Dialect::with_new_transactions(random),
            };
            let producer = producer::Producer::new(options, id, instance, fork(random));
            // One of the two stands by. `has_recovered` asks for the progress of the id.
            clients.push(
                Participant::new(format!("producer {instance} of id-{id}"), producer).speaking(dialect).occasional(),
            );
        }
    }
    for (name, reads_committed) in [("the read_committed consumer", true), ("the read_uncommitted consumer", false)] {
        let consumer = consumer::Consumer::new(reads_committed, options.pause_max, fork(random));
        clients.push(Participant::new(name, consumer).speaking(Dialect::some(random)));
    }
    let reader = offset_reader::OffsetReader::new(options.pause_max, fork(random));
    clients.push(Participant::new("the reader of transactional offsets", reader).speaking(Dialect::some(random)));
    clients.push(
        Participant::new("the straggler", straggler::Straggler::new(options.pause_max, fork(random))).occasional(),
    );
    clients
}

/// A producer of the old protocol for the time after the workload. It leaves its writes in `History::take_delayed`, aborts
/// after `patience`, and keeps the next transaction open for `open_time`.
///
/// The caller must bring the writes to their brokers within `patience`. No broker could tell a later one from a write of
/// the next transaction.
pub fn impatient_producer(
    options: &WorkloadOptions,
    history: &mut History,
    patience: Duration,
    open_time: Duration,
    random: Random,
) -> Box<dyn ModelClient> {
    let id = options.ids.iter().position(|one| one.protocol == TransactionProtocol::Old);
    let id = id.expect("the workload has an id with the old protocol");
    let mut options = options.clone();
    options.ids[id].timeout = 10 * (patience + open_time);
    let instance = history.transactions.ownership(id).instance;
    Box::new(producer::Producer::new(&options, id, instance, random).impatient(patience, open_time))
}
