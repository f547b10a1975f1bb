//! What a broker's settings say about consumer, streams and share groups, and the effective settings of one group.

use crate::broker::BrokerSettings;
use crate::groups::assignors::CONSUMER_ASSIGNORS;
use crate::groups::group_number::{GroupNumber, broker_number};
use crate::java::split_list;
use std::time::Duration;

/// The effective settings of one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerGroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// Regular expressions are resolved again after this time, even if no topic has changed.
    pub regex_refresh_interval: Duration,
    pub members_max: usize,
}

/// The effective settings of one streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// How long a new group waits for more members before its first assignment.
    pub initial_rebalance_delay: Duration,
    /// How often members report the offsets of their tasks.
    pub task_offset_interval: Duration,
    pub members_max: usize,
    pub standby_replicas: u32,
    pub acceptable_recovery_lag: i64,
    pub rack_aware_tags: Vec<String>,
}

/// The effective settings for the members of one share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// After this time, the group asks again for the state of share partitions that are still not initialized.
    pub initialize_retry_interval: Duration,
    pub members_max: usize,
}

/// The settings that all protocols have.
#[derive(Clone, Debug, PartialEq)]
struct Protocol {
    is_served: bool,
    session_timeout: GroupNumber,
    heartbeat_interval: GroupNumber,
    assignment_interval: GroupNumber,
    members_max: usize,
}

impl Protocol {
    fn of(broker: &BrokerSettings, protocol: &str) -> Protocol {
        let number = |what: &str| GroupNumber::of(broker, &format!("{protocol}.{what}"));
        Protocol {
            is_served: broker.list("group.coordinator.rebalance.protocols").iter().any(|served| served == protocol),
            session_timeout: number("session.timeout.ms"),
            heartbeat_interval: number("heartbeat.interval.ms"),
            assignment_interval: number("assignment.interval.ms"),
            members_max: broker_number(broker, &format!("group.{protocol}.max.size")) as usize,
        }
    }
}

/// A broker's defaults, bounds and policies for consumer, streams and share groups.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupProtocols {
    consumer: Protocol,
    consumer_assignors: Vec<&'static str>,
    regex_refresh_interval: Duration,
    allows_upgrade: bool,
    allows_downgrade: bool,
    share: Protocol,
    initialize_retry_interval: Duration,
    streams: Protocol,
    initial_rebalance_delay: GroupNumber,
    task_offset_interval: GroupNumber,
    standby_replicas: GroupNumber,
    acceptable_recovery_lag: GroupNumber,
    rack_aware_tags: Vec<String>,
}

impl GroupProtocols {
    pub fn from_broker(broker: &BrokerSettings) -> GroupProtocols {
        let policy = broker.text("group.consumer.migration.policy").unwrap_or_default().to_uppercase();
        let regex_refresh_ms = broker_number(broker, "group.consumer.regex.refresh.interval.ms");
        let initialize_retry_ms = broker_number(broker, "group.share.initialize.retry.interval.ms");
        GroupProtocols {
            consumer: Protocol::of(broker, "consumer"),
            consumer_assignors: CONSUMER_ASSIGNORS.in_effect(broker),
            regex_refresh_interval: Duration::from_millis(regex_refresh_ms.unsigned_abs()),
            allows_upgrade: matches!(policy.as_str(), "BIDIRECTIONAL" | "UPGRADE"),
            allows_downgrade: matches!(policy.as_str(), "BIDIRECTIONAL" | "DOWNGRADE"),
            share: Protocol::of(broker, "share"),
            initialize_retry_interval: Duration::from_millis(initialize_retry_ms.unsigned_abs()),
            streams: Protocol::of(broker, "streams"),
            initial_rebalance_delay: GroupNumber::of(broker, "streams.initial.rebalance.delay.ms"),
            task_offset_interval: GroupNumber::of(broker, "streams.task.offset.interval.ms"),
            standby_replicas: GroupNumber::of(broker, "streams.num.standby.replicas"),
            acceptable_recovery_lag: GroupNumber::of(broker, "streams.acceptable.recovery.lag"),
            rack_aware_tags: broker.list("group.streams.rack.aware.assignment.tags").to_vec(),
        }
    }

    /// `own` looks up a stored setting of the group, such as `consumer.session.timeout.ms`.
    pub fn consumer(&self, own: &dyn Fn(&str) -> Option<String>) -> ConsumerGroupSettings {
        ConsumerGroupSettings {
            session_timeout: self.consumer.session_timeout.duration(own),
            heartbeat_interval: self.consumer.heartbeat_interval.duration(own),
            assignment_interval: self.consumer.assignment_interval.duration(own),
            regex_refresh_interval: self.regex_refresh_interval,
            members_max: self.consumer.members_max,
        }
    }

    /// `own` looks up a stored setting of the group, such as `streams.session.timeout.ms`.
    pub fn streams(&self, own: &dyn Fn(&str) -> Option<String>) -> StreamsGroupSettings {
        let own_tags = own("streams.rack.aware.assignment.tags");
        StreamsGroupSettings {
            session_timeout: self.streams.session_timeout.duration(own),
            heartbeat_interval: self.streams.heartbeat_interval.duration(own),
            assignment_interval: self.streams.assignment_interval.duration(own),
            initial_rebalance_delay: self.initial_rebalance_delay.duration(own),
            task_offset_interval: self.task_offset_interval.duration(own),
            members_max: self.streams.members_max,
            standby_replicas: self.standby_replicas.count(own),
            acceptable_recovery_lag: self.acceptable_recovery_lag.integer(own),
            rack_aware_tags: own_tags.map_or_else(|| self.rack_aware_tags.clone(), |text| split_list(&text)),
        }
    }

    /// `own` looks up a stored setting of the group, such as `share.session.timeout.ms`.
    pub fn share(&self, own: &dyn Fn(&str) -> Option<String>) -> ShareGroupSettings {
        ShareGroupSettings {
            session_timeout: self.share.session_timeout.duration(own),
            heartbeat_interval: self.share.heartbeat_interval.duration(own),
            assignment_interval: self.share.assignment_interval.duration(own),
            initialize_retry_interval: self.initialize_retry_interval,
            members_max: self.share.members_max,
        }
    }

    /// The names that members may ask for. The first one is the default, and the list is never empty.
    pub fn consumer_assignors(&self) -> &[&'static str] {
        &self.consumer_assignors
    }

    pub fn serves_consumer(&self) -> bool {
        self.consumer.is_served
    }

    pub fn serves_streams(&self) -> bool {
        self.streams.is_served
    }

    /// Whether a classic group with members may become a consumer group.
    pub fn allows_upgrade(&self) -> bool {
        self.allows_upgrade
    }

    /// Whether a consumer group with members may become a classic group.
    pub fn allows_downgrade(&self) -> bool {
        self.allows_downgrade
    }
}
