//! The settings of the group coordinator.

use crate::runtime::{ShardSettings, millis, read_bytes};
use batch::{Codec, Compression};
use settings::{BrokerSettings, GroupProtocols};
use std::ops::RangeInclusive;
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct GroupSettings {
    pub session_timeout_min: Duration,
    pub session_timeout_max: Duration,
    pub initial_rebalance_delay: Duration,
    pub members_max: usize,
    pub offset_metadata_units_max: usize,
    pub offsets_retention: Duration,
    pub offsets_retention_check_interval: Duration,
    pub commit_timeout: Duration,
    pub compression: Compression,
    pub load_bytes_max: u32,
    /// For consumer, streams and share groups.
    pub protocols: GroupProtocols,
}

impl GroupSettings {
    pub fn from_broker(broker: &BrokerSettings) -> GroupSettings {
        let values = broker.typed();
        let codec = u8::try_from(values.offsets_topic_compression_codec).map(Codec::from_id);
        GroupSettings {
            session_timeout_min: millis(values.group_min_session_timeout_ms.into()),
            session_timeout_max: millis(values.group_max_session_timeout_ms.into()),
            initial_rebalance_delay: millis(values.group_initial_rebalance_delay_ms.into()),
            members_max: usize::try_from(values.group_max_size).unwrap_or(1),
            offset_metadata_units_max: usize::try_from(values.offset_metadata_max_bytes).unwrap_or(0),
            offsets_retention: millis(i64::from(values.offsets_retention_minutes) * 60_000),
            offsets_retention_check_interval: millis(values.offsets_retention_check_interval_ms.max(1)),
            commit_timeout: millis(values.offsets_commit_timeout_ms.into()),
            // The settings are validated, so an unknown codec does not occur.
            compression: codec.ok().and_then(Result::ok).unwrap_or(Codec::None).into(),
            load_bytes_max: read_bytes(broker, "offsets.load.buffer.size"),
            protocols: GroupProtocols::from_broker(broker),
        }
    }

    /// The session timeouts that members may request, in milliseconds.
    pub fn session_timeouts_ms(&self) -> RangeInclusive<i32> {
        wire_millis(self.session_timeout_min)..=wire_millis(self.session_timeout_max)
    }
}

/// A time as messages have it.
pub(super) fn wire_millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

impl ShardSettings for GroupSettings {
    fn compression(&self) -> Compression {
        self.compression
    }

    fn reply_timeout(&self) -> Duration {
        self.commit_timeout
    }

    fn read_bytes_max(&self) -> u32 {
        self.load_bytes_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_bytes(set: Option<&str>) -> u32 {
        let minimal = [("node.id", "1"), ("process.roles", "broker,controller"), ("controller.listener.names", "C")];
        let set = set.map(|value| ("offsets.load.buffer.size", value));
        let texts = minimal.into_iter().chain(set).map(|(name, value)| (name.to_owned(), value.to_owned()));
        GroupSettings::from_broker(&BrokerSettings::from_file(&texts.collect()).expect("good settings")).load_bytes_max
    }

    #[test]
    fn offsets_load_buffer_size_limits_reads() {
        assert_eq!(load_bytes(None), 5 << 20, "Kafka's default");
        assert_eq!(load_bytes(Some("70000")), 70_000);
        assert_eq!(load_bytes(Some("2000000000")), 16 << 20);
    }
}
