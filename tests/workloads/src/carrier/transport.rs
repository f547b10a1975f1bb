//! What a carrier needs from its driver.

use crate::History;
use base::{Monotonic, NodeId, SortedMap};
use bytes::Bytes;
use sasl::SaslClient;
use std::time::Duration;

/// The network of one client. No call blocks or fails. The driver reports to `Carrier::receive` and `Carrier::on_closed`.
pub trait ClientTransport {
    /// Returns the number of a new connection. `send` may follow at once.
    fn connect(&mut self, host: &str, port: u16) -> u64;

    /// With `may_be_late`, the network may hold the frame back and deliver it after `close`. `lateness` must then say so.
    fn send(&mut self, connection: u64, frame: Bytes, may_be_late: bool);

    /// The carrier also calls this after `Carrier::on_closed`.
    fn close(&mut self, connection: u64);

    /// For how long the unanswered requests of a connection may still reach the broker, if the client closes it now.
    fn lateness(&self, _connection: u64) -> Option<Duration> {
        None
    }

    /// The nodes that may not have learned yet that they no longer lead a partition.
    fn deposed_leaders(&self, _topic: &str, _partition: i32) -> Vec<NodeId> {
        Vec::new()
    }

    /// Whether a deposed transaction coordinator may refuse a valid request, as that of Apache Kafka 4.4 does.
    fn may_misjudge_transactions(&self) -> bool {
        false
    }

    /// The node that a connection reaches, if addresses can pass from one node to another.
    fn peer(&self, _connection: u64) -> Option<NodeId> {
        None
    }
}

/// A host and a TCP port.
pub(super) type Address = (String, u16);

#[derive(Clone, Debug)]
pub struct CarrierOptions {
    /// All brokers. A client uses such an address while it knows no advertised one that works.
    pub bootstrap: SortedMap<NodeId, Address>,
    pub coordinator_partitions: u32,
    pub login: Option<SaslClient>,
    /// Replaces the client id of the dialect.
    pub client_id: Option<&'static str>,
    /// The only broker gets each request as it is, without a lookup.
    pub is_direct: bool,
    pub request_timeout: Duration,
    pub lookup_timeout: Duration,
    /// The longest pause before a retry doubles from the first to the second of these.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// How often a client acts that waits for another one.
    pub idle_interval: Duration,
}

impl CarrierOptions {
    pub fn new(bootstrap: SortedMap<NodeId, Address>, coordinator_partitions: u32) -> CarrierOptions {
        CarrierOptions {
            bootstrap,
            coordinator_partitions,
            login: None,
            client_id: None,
            is_direct: false,
            request_timeout: Duration::from_secs(4),
            lookup_timeout: Duration::from_secs(1),
            backoff_min: Duration::from_millis(40),
            backoff_max: Duration::from_secs(1),
            idle_interval: Duration::from_millis(50),
        }
    }
}

/// What a carrier works with during one turn.
pub(super) struct Surroundings<'a> {
    pub time: Monotonic,
    pub history: &'a mut History,
    pub transport: &'a mut dyn ClientTransport,
}
