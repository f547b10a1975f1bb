//! The names of a queue, and the way to the brokers that serve it.

use crate::Result;
use base::Uuid;
use harness::succeeded;
use perf::client::Connection;
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{FindCoordinatorRequest, MetadataRequest};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Place {
    /// The first broker that accepts a connection is asked for the way.
    pub bootstrap: Vec<SocketAddr>,
    pub group: String,
    pub topic: String,
    pub topic_id: Uuid,
    pub letters_topic: String,
}

impl Place {
    fn any_broker(&self) -> Result<Connection> {
        let open = |address: &SocketAddr| Connection::open(*address, CALL_TIMEOUT).ok();
        Ok(self.bootstrap.iter().find_map(open).ok_or("no broker accepts a connection")?)
    }

    /// Connects to the leader of partition 0.
    pub(crate) fn leader_of(&self, topic: &str) -> Result<Connection> {
        Ok(Connection::open(self.leader_address(topic)?, CALL_TIMEOUT)?)
    }

    pub(crate) fn leader_address(&self, topic: &str) -> Result<SocketAddr> {
        let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let known = self.any_broker()?.call(12, &request)?;
        let id = known.topics.first().and_then(|topic| topic.partitions.first()).map(|partition| partition.leader_id);
        let leader = known.brokers.iter().find(|broker| Some(broker.node_id) == id);
        let leader = leader.ok_or("the partition has no leader")?;
        address(&leader.host, leader.port)
    }

    pub(crate) fn group_coordinator(&self) -> Result<Connection> {
        let request = FindCoordinatorRequest { key: self.group.as_str().into(), ..Default::default() };
        let found = self.any_broker()?.call(3, &request)?;
        succeeded("FindCoordinator", Some(found.error_code))?;
        Ok(Connection::open(address(&found.host, found.port)?, CALL_TIMEOUT)?)
    }
}

fn address(host: &str, port: i32) -> Result<SocketAddr> {
    Ok(format!("{host}:{port}").parse()?)
}
