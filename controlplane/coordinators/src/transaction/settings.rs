//! The settings of the transaction coordinator.

use crate::runtime::{ShardSettings, millis, read_bytes};
use crate::transaction_terms::TRANSACTION_VERSION_2;
use base::Monotonic;
use batch::Compression;
use settings::BrokerSettings;
use std::time::Duration;

/// How long a request waits for its record. Then the client is told to repeat it.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransactionSettings {
    /// The finalised level of the feature `transaction.version`.
    pub level: i16,
    pub timeout_max_ms: i32,
    /// The time between two checks for transactions whose timeout has passed. It is not zero.
    pub timeout_check_interval: Duration,
    pub id_expiration: Duration,
    pub id_expiration_check_interval: Duration,
    /// Whether offsets of old clients need the coordinator's confirmation.
    pub verifies: bool,
    /// The longest pause before a partition's call is repeated after CONCURRENT_TRANSACTIONS, and the time after which
    /// that error is passed on.
    pub add_retry_backoff: Duration,
    pub add_retry_time_max: Duration,
    /// The number of partitions with which `__consumer_offsets` is created.
    pub offsets_partitions: u32,
    pub load_bytes_max: u32,
}

impl TransactionSettings {
    pub fn from_broker(broker: &BrokerSettings, level: i16) -> TransactionSettings {
        let number = |name| broker.value(name).and_then(settings::Value::as_integer).expect("the setting is a number");
        let values = broker.typed();
        TransactionSettings {
            level,
            timeout_max_ms: values.transaction_max_timeout_ms,
            timeout_check_interval: millis(number("transaction.abort.timed.out.transaction.cleanup.interval.ms")),
            id_expiration: millis(number("transactional.id.expiration.ms")),
            id_expiration_check_interval: millis(number("transaction.remove.expired.transaction.cleanup.interval.ms")),
            verifies: values.transaction_partition_verification_enable,
            add_retry_backoff: millis(number("add.partitions.to.txn.retry.backoff.ms")),
            add_retry_time_max: millis(number("add.partitions.to.txn.retry.backoff.max.ms")),
            offsets_partitions: u32::try_from(values.offsets_topic_num_partitions).unwrap_or(1),
            load_bytes_max: read_bytes(broker, "transaction.state.log.load.buffer.size"),
        }
    }

    /// When a transaction with this timeout is aborted: at the first check that is not earlier. As in Kafka, the checks
    /// follow each other in a fixed rhythm from the start of the process, so a commit that is slightly late succeeds.
    pub fn timeout_check_at(&self, timeout_at: Monotonic) -> Monotonic {
        let interval = u64::try_from(self.timeout_check_interval.as_nanos()).unwrap_or(u64::MAX);
        Monotonic(timeout_at.0.div_ceil(interval).saturating_mul(interval))
    }

    /// Whether the coordinator aborts on its own as a producer under transaction version 2 would.
    pub fn aborts_as_version_2(&self) -> bool {
        self.level >= TRANSACTION_VERSION_2
    }
}

impl ShardSettings for TransactionSettings {
    fn compression(&self) -> Compression {
        Compression::NONE
    }

    fn reply_timeout(&self) -> Duration {
        STORE_TIMEOUT
    }

    fn read_bytes_max(&self) -> u32 {
        self.load_bytes_max
    }
}
