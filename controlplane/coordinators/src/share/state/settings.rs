//! The settings of the share coordinator.

use crate::runtime::{ShardSettings, millis, read_bytes};
use batch::{Codec, Compression};
use settings::{BrokerSettings, Value};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareSettings {
    pub updates_per_snapshot: u32,
    pub cold_snapshot_interval: Duration,
    pub prune_interval: Duration,
    pub write_timeout: Duration,
    pub compression: Compression,
    pub load_bytes_max: u32,
}

impl ShareSettings {
    pub fn from_broker(broker: &BrokerSettings) -> ShareSettings {
        let number = |name| broker.value(name).and_then(Value::as_integer).expect("the setting has a default");
        let codec = u8::try_from(number("share.coordinator.state.topic.compression.codec")).map(Codec::from_id);
        ShareSettings {
            updates_per_snapshot: number("share.coordinator.snapshot.update.records.per.snapshot") as u32,
            cold_snapshot_interval: millis(number("share.coordinator.cold.partition.snapshot.interval.ms")),
            prune_interval: millis(number("share.coordinator.state.topic.prune.interval.ms")),
            write_timeout: millis(number("share.coordinator.write.timeout.ms")),
            compression: codec.ok().and_then(Result::ok).unwrap_or(Codec::None).into(),
            load_bytes_max: read_bytes(broker, "share.coordinator.load.buffer.size"),
        }
    }
}

impl ShardSettings for ShareSettings {
    fn compression(&self) -> Compression {
        self.compression
    }

    fn reply_timeout(&self) -> Duration {
        self.write_timeout
    }

    fn read_bytes_max(&self) -> u32 {
        self.load_bytes_max
    }
}
