//! The transaction coordinator (KIP-98, KIP-360, KIP-890). `controlplane/TRANSACTIONS.md` describes it.
//!
//! `table.rs` says what follows from each event in each state. `metadata.rs` tells which event a request is, and builds
//! the next record. `transactional_ids.rs` is the state machine of one partition of `__transaction_state`.

mod call;
mod describe;
mod endings;
mod id_search;
mod metadata;
mod operation;
mod records;
mod settings;
mod table;
mod transactional_ids;

pub(crate) use call::TransactionCall;
pub(crate) use describe::describe_transactions;
pub(crate) use id_search::{IdSearch, unknown_states};
pub(crate) use operation::{TransactionContext, TransactionOutcome};
pub(crate) use settings::TransactionSettings;
pub(crate) use transactional_ids::TransactionalIds;
