//! What operations of the transaction coordinator get and return.

use super::metadata::TransactionMetadata;
use super::settings::TransactionSettings;
use crate::runtime::{OperationContext, OperationOutcome};
use base::Monotonic;
use std::time::Duration;
use wire::KafkaString;

pub(crate) type TransactionContext<'a> = OperationContext<'a, TransactionTimer, TransactionSettings>;
pub(crate) type TransactionOutcome = OperationOutcome<TransactionRecord, TransactionEffect>;

/// All but the last name a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TransactionTimer {
    /// The open transaction is aborted.
    Timeout(KafkaString),
    /// The answer to EndTxn waits no longer.
    Answer(KafkaString),
    /// The markers that failed, or the record that completes the transaction, are written again.
    Retry(KafkaString),
    /// Ids that were not used for a long time are deleted.
    Expiry,
}

/// Work that follows when a record of this transactional id is appended or refused.
#[derive(Debug)]
pub(crate) enum TransactionEffect {
    Prepared(KafkaString),
    Completed(KafkaString),
}

/// The metadata of an id, with its times on the clock that nobody can set.
#[derive(Clone, Debug)]
pub(crate) struct IdEntry {
    pub(super) metadata: TransactionMetadata,
    /// When an open transaction times out. It may still commit until the next check.
    pub(super) timeout_at: Monotonic,
    /// When the metadata was last changed or loaded.
    pub(super) idle_since: Monotonic,
    /// How old the metadata was by the wall clock when it was loaded.
    pub(super) idle_before: Duration,
    /// The event `HastyCommit` has happened since the last record.
    pub(super) had_hasty_commit: bool,
}

#[derive(Debug)]
pub(crate) struct TransactionRecord {
    pub(super) id: KafkaString,
    /// `None` in a tombstone.
    pub(super) entry: Option<IdEntry>,
    /// The level of `transaction.version`, which decides the format.
    pub(super) level: i16,
}
