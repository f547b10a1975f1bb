//! What the runtime needs from the settings of a coordinator.

use batch::Compression;
use settings::BrokerSettings;
use std::time::Duration;

/// The largest read while loading. All partitions share the memory for reads. A larger batch is read alone.
const READ_BYTES_MAX: i64 = 16 << 20;

pub(crate) trait ShardSettings: Clone {
    fn compression(&self) -> Compression;
    /// How long a reply waits for its append.
    fn reply_timeout(&self) -> Duration;
    fn read_bytes_max(&self) -> u32;
}

/// The size of a read while loading, from the setting with this name.
pub(crate) fn read_bytes(broker: &BrokerSettings, name: &str) -> u32 {
    let bytes = broker.value(name).and_then(settings::Value::as_integer);
    bytes.unwrap_or(READ_BYTES_MAX).clamp(1, READ_BYTES_MAX) as u32
}

/// Zero for a negative number.
pub(crate) fn millis(value: i64) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}
