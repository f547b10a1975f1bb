//! What a seed decides before it runs: the coordinators' settings and the habits of the members.

use super::topics::{ORDERS, RETURNS};
use super::topology::Application;
use crate::pick;
use base::Random;
use std::time::Duration;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// What all members of a run have in common.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub life_max: Duration,
    /// One answer in so many is lost.
    pub loss_interval: u64,
    /// Consumers choose their subscriptions and change them. Otherwise all have the same.
    pub varies_subscriptions: bool,
    /// Classic members keep their partitions while they rejoin (KIP-429).
    pub is_cooperative: bool,
    pub application: Application,
    /// Streams members list their tasks in each heartbeat, and not only after a change.
    pub repeats_tasks: bool,
    /// A coordinator may be Apache Kafka.
    pub meets_kafka: bool,
}

impl Habits {
    pub fn some(random: &mut Random) -> Habits {
        Habits {
            session_timeout: Duration::from_secs(pick(random, &[2, 4, 8])),
            rebalance_timeout: Duration::from_secs(pick(random, &[3, 6])),
            life_max: Duration::from_secs(pick(random, &[6, 12, 24])),
            loss_interval: pick(random, &[6, 20, 100]),
            varies_subscriptions: random.chance(3, 4),
            is_cooperative: random.chance(1, 2),
            application: Application { source: pick(random, &[ORDERS, ORDERS, RETURNS]) },
            repeats_tasks: false,
            meets_kafka: false,
        }
    }
}

pub fn some_settings(habits: &Habits, random: &mut Random) -> Vec<String> {
    let mut settings = vec![
        format!("offsets.load.buffer.size={}", pick(random, &[2000, 1 << 20])),
        "offsets.retention.check.interval.ms=2000".to_owned(),
        "log.cleaner.backoff.ms=1000".to_owned(),
        "group.min.session.timeout.ms=1000".to_owned(),
        format!("group.initial.rebalance.delay.ms={}", pick(random, &[0, 300])),
        format!("group.streams.initial.rebalance.delay.ms={}", pick(random, &[0, 1000])),
    ];
    for protocol in ["consumer", "streams"] {
        settings.extend([
            format!("group.{protocol}.min.heartbeat.interval.ms=100"),
            format!("group.{protocol}.heartbeat.interval.ms={}", HEARTBEAT_INTERVAL.as_millis()),
            format!("group.{protocol}.min.session.timeout.ms=1000"),
            format!("group.{protocol}.session.timeout.ms={}", habits.session_timeout.as_millis()),
            format!("group.{protocol}.assignment.interval.ms={}", pick(random, &[0, 0, 1000])),
            format!("group.{protocol}.assignor.offload.enable={}", random.chance(7, 8)),
        ]);
    }
    settings
}
