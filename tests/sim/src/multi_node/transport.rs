//! The fabric as the network of one client.

use super::checks::CommittedMetadata;
use super::fabric::{End, Fabric, Host, Packet};
use base::{NodeId, PartitionIndex};
use bytes::Bytes;
use std::time::Duration;
use workloads::ClientTransport;

/// A cut or a paused node can delay a held request by so much more.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(10);

pub struct FabricTransport<'a> {
    pub host: Host,
    pub fabric: &'a mut Fabric,
    /// Only to know who is deposed. Routes come from the brokers.
    pub metadata: &'a CommittedMetadata,
}

impl ClientTransport for FabricTransport<'_> {
    fn connect(&mut self, host: &str, port: u16) -> u64 {
        self.fabric.dial(self.host, host, port).0
    }

    fn send(&mut self, connection: u64, frame: Bytes, may_be_late: bool) {
        if may_be_late {
            self.fabric.may_hold(End(connection));
        }
        self.fabric.send(End(connection), Packet::Data(frame));
    }

    fn close(&mut self, connection: u64) {
        self.fabric.abort(End(connection));
    }

    fn lateness(&self, connection: u64) -> Option<Duration> {
        self.fabric.held_for(End(connection)).map(|time| time + DELIVERY_TIME_MAX)
    }

    fn deposed_leaders(&self, topic: &str, partition: i32) -> Vec<NodeId> {
        self.metadata
            .find(topic, PartitionIndex(partition))
            .map(|id| self.metadata.deposed_leaders(id))
            .unwrap_or_default()
    }

    fn peer(&self, connection: u64) -> Option<NodeId> {
        let Host::Node(node) = self.fabric.peer_of(End(connection))? else { return None };
        Some(node)
    }
}
