//! Transactions, as their coordinators and their partitions see them.

mod coordinators;
mod hanging;
mod producers;

pub use coordinators::{
    OPEN_TRANSACTION_STATES, Transaction, describe_transaction, fence_producer, list_transactions, open_transactions,
    transactional_producers,
};
pub use hanging::{PartitionTransaction, abort_in_partition, match_with_coordinators};
pub use producers::{PartitionProducer, describe_producers};
