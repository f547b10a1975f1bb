//! What a broker's settings say about the delivery of records to share groups, and the effective settings of one group.

use crate::broker::BrokerSettings;
use crate::groups::group_number::{GroupNumber, broker_number};
use crate::offset_reset::ShareOffsetReset;
use std::time::Duration;

/// The effective settings of the share partitions of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliverySettings {
    pub lock_duration: Duration,
    pub delivery_limit: i16,
    /// The most records from the start offset on that a share partition delivers. Only whole batches exceed it.
    pub record_locks_max: u32,
    pub reads_committed: bool,
    pub allows_renew: bool,
    pub offset_reset: ShareOffsetReset,
    /// The group names a topic for dead letters.
    pub has_dead_letters: bool,
}

/// A broker's defaults and bounds for share partitions and share sessions.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareDelivery {
    lock_duration: GroupNumber,
    delivery_limit: GroupNumber,
    record_locks_max: GroupNumber,
    sessions_max: usize,
}

impl ShareDelivery {
    pub fn from_broker(broker: &BrokerSettings) -> ShareDelivery {
        ShareDelivery {
            lock_duration: GroupNumber::of(broker, "share.record.lock.duration.ms"),
            delivery_limit: GroupNumber::of(broker, "share.delivery.count.limit"),
            record_locks_max: GroupNumber::of(broker, "share.partition.max.record.locks"),
            sessions_max: broker_number(broker, "group.share.max.share.sessions") as usize,
        }
    }

    /// `own` looks up a stored setting of the group, such as `share.isolation.level`.
    pub fn of_group(&self, own: &dyn Fn(&str) -> Option<String>) -> DeliverySettings {
        let is = |name: &str, value: &str| own(name).is_some_and(|text| text.trim().eq_ignore_ascii_case(value));
        let offset_reset = own("share.auto.offset.reset").and_then(|text| ShareOffsetReset::parse(text.trim()));
        DeliverySettings {
            lock_duration: self.lock_duration.duration(own),
            delivery_limit: i16::try_from(self.delivery_limit.count(own)).expect("the highest bound is 25"),
            record_locks_max: self.record_locks_max.count(own),
            reads_committed: is("share.isolation.level", "read_committed"),
            allows_renew: !is("share.renew.acknowledge.enable", "false"),
            offset_reset: offset_reset.unwrap_or(ShareOffsetReset::Latest),
            has_dead_letters: own("errors.deadletterqueue.topic.name").is_some_and(|name| !name.trim().is_empty()),
        }
    }

    /// The most share sessions of the node.
    pub fn sessions_max(&self) -> usize {
        self.sessions_max
    }
}
