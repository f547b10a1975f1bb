//! The workloads of the system tests, without I/O: their setup, their clients, and the checks of every response.
//!
//! The simulator and the campaigns with real nodes both run them. A `Carrier` brings the requests of one client to its
//! brokers, over the `ClientTransport` of the driver. tests/workloads/README.md lists the workloads and their checks.
//!
//! Tests: beside the code. They feed the checks with wrong responses.
#![forbid(unsafe_code)]

mod carrier;
mod client;
pub mod compaction;
mod dialect;
mod excuses;
pub mod groups;
mod history;
pub mod pattern;
pub mod records;
pub mod requests;
pub mod share;
pub mod tier;
mod tools;
mod transactions;
mod vocabulary;
mod workload;

pub use carrier::{Carrier, CarrierOptions, ClientTransport, Conversation};
pub use client::{ClientAction, ClientProgress, ModelClient};
pub use compaction::CompactionWorkload;
pub use dialect::DIALECT_SITUATIONS;
pub use excuses::Excuse;
pub use groups::GroupWorkload;
pub use history::History;
pub use records::RecordWorkload;
pub use share::ShareWorkload;
pub use tier::TierWorkload;
pub use tools::{Errand, Operator, Pace, Shared, compare_replicas};
pub use transactions::{
    COMPACTED_TOPIC, PLAIN_TOPIC, StateRecord, StoredState, TransactionProtocol, TransactionWorkload,
    TransactionalIdOptions, WorkloadOptions, error_codes, impatient_producer, transactional_id,
};
pub use vocabulary::{Checked, Situations, VersionedRequest, Violation, all_succeed, pick, some_time};
pub use workload::{Participant, Workload, WorkloadSite};
