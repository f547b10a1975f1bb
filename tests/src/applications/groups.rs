//! The settings of brokers for applications with consumer, streams and share groups, and the check of a group's type.

use super::share;
use crate::Result;
use crate::raw::RawConnection;
use crate::topics::brokers;
use crate::transactional::insist;
use base::SortedMap;
use std::net::SocketAddr;
use wire::messages::ListGroupsRequest;

/// With Kafka's defaults, each step of a rebalance waits 5 s for a heartbeat.
pub(crate) fn quick_rebalances() -> SortedMap<String, String> {
    let settings = [
        ("group.consumer.heartbeat.interval.ms", "100"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.assignment.interval.ms", "0"),
        ("group.streams.heartbeat.interval.ms", "100"),
        ("group.streams.min.heartbeat.interval.ms", "100"),
        ("group.streams.assignment.interval.ms", "0"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.num.standby.replicas", "1"),
    ];
    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// What the applications need in addition to the common settings.
pub fn broker_settings() -> SortedMap<String, String> {
    let own = [
        // The tasks of a killed instance wait for the end of its session.
        ("group.streams.session.timeout.ms", "6000"),
        ("group.streams.min.session.timeout.ms", "6000"),
        // A crowd of consumers would keep a small machine busy with faster heartbeats.
        ("group.consumer.heartbeat.interval.ms", "500"),
    ];
    let mut settings = quick_rebalances();
    settings
        .extend(own.into_iter().chain(share::BROKER_SETTINGS).map(|(name, value)| (name.to_owned(), value.to_owned())));
    settings
}

/// A client may fall back to the classic protocol without a word.
pub(super) fn ensure_type(bootstrap: SocketAddr, group: &str, expected: &str) -> Result<()> {
    let mut types = Vec::new();
    for broker in brokers(&mut RawConnection::new(bootstrap))? {
        let mut raw = RawConnection::new(format!("{}:{}", &*broker.host, broker.port).parse()?);
        let answer = insist(&mut raw, 5, ListGroupsRequest::default())?;
        let listed = answer["Groups"].as_array().into_iter().flatten();
        types.extend(listed.filter(|one| one["GroupId"] == group).map(|one| one["GroupType"].clone()));
    }
    if types != [expected] {
        return Err(format!("the group {group} is listed as {types:?} instead of {expected}").into());
    }
    Ok(())
}
