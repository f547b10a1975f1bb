//! Decides which records of a compacted log remain, by the rules of Kafka's log cleaner (KIP-58, KIP-534).
//!
//! `nvme/log` feeds a `Compactor` the batches of a log on a helper thread, and stores what comes out. This crate knows
//! no extents and no devices, and reads no clock.
//!
//! Invariants: the newest record of a key remains, unless it is a tombstone whose delete horizon has passed. A
//! tombstone gets its delete horizon only when all older records of its key are removed. Offsets never change. The
//! memory for keys stays within the budget.
//!
//! Read first: `compactor.rs`, then `deduplication.rs`. Tests are beside the code. `nvme/log/tests` compares the result
//! with that of Kafka's cleaner.
#![forbid(unsafe_code)]

mod compactor;
mod deduplication;
mod key_map;
mod marks;
mod plan;
mod transactions;

pub use compactor::{CompactionCounts, CompactionError, Compactor, Scan};
pub use plan::{AbortedTransaction, CompactionPlan, KeyBudget, LastOfProducer};
