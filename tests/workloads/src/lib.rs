//! Transactional clients without I/O, and the history against which they check every response.
//!
//! The simulator and the program `crash` carry the requests of these clients. `crash` also runs against Apache Kafka,
//! which shows that the clients follow the protocol and that the checks ask for no more than Kafka does.
//!
//! What is checked: a transaction has one result, in all its partitions and offsets. A consumer with `read_committed`
//! sees no record of an open or aborted transaction. No acknowledged batch and no committed offset is lost. Every
//! transaction ends. A producer gets an error that it cannot retry only if it has given a cause.
//!
//! Tests: beside the code. They feed the checks with wrong responses.
#![forbid(unsafe_code)]

mod audit;
mod client;
mod consumer;
mod history;
mod layout;
mod offset_reader;
mod producer;
mod producer_requests;
mod setup;
mod state_records;
mod straggler;
mod transaction_plan;
mod vocabulary;

pub use audit::Audit;
pub use client::{ClientAction, ClientProgress, ModelClient};
pub use history::History;
pub use layout::{
    COMPACTED_TOPIC, PLAIN_TOPIC, TransactionProtocol, TransactionalIdOptions, WorkloadOptions, transactional_id,
};
pub use producer::error_codes;
pub use setup::Setup;
pub use state_records::{StateRecord, StoredState};
pub use vocabulary::{Checked, Situations, VersionedRequest, Violation, all_succeed, some_time};

use base::Random;
use std::time::Duration;

/// The clients that run side by side once `Setup` is done. Each needs a connection of its own.
pub fn workload_clients(options: &WorkloadOptions, random: &mut Random) -> Vec<Box<dyn ModelClient>> {
    let mut seed = || Random::from_seed(random.next_u64());
    let mut clients: Vec<Box<dyn ModelClient>> = Vec::new();
    for id in 0..options.ids.len() {
        for instance in 0..2 {
            clients.push(Box::new(producer::Producer::new(options, id, instance, seed())));
        }
    }
    for reads_committed in [true, false] {
        clients.push(Box::new(consumer::Consumer::new(reads_committed, options.pause_max, seed())));
    }
    clients.push(Box::new(offset_reader::OffsetReader::new(options.pause_max, seed())));
    clients.push(Box::new(straggler::Straggler::new(options.pause_max, seed())));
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
    let instance = history.ownership(id).instance;
    Box::new(producer::Producer::new(&options, id, instance, random).impatient(patience, open_time))
}
