//! What a client knows about the cluster: addresses of brokers, and the leaders of one topic's partitions.

use base::Uuid;
use std::net::SocketAddr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Broker {
    pub id: i32,
    /// What the broker advertises, and its certificate has to name.
    pub host: String,
    pub address: SocketAddr,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    pub brokers: Vec<Broker>,
    /// Zero if the broker is too old for topic ids.
    pub topic_id: Uuid,
    /// The broker id of each partition's leader.
    pub leaders: Vec<Option<i32>>,
}

impl Cluster {
    pub fn broker(&self, id: i32) -> Option<&Broker> {
        self.brokers.iter().find(|known| known.id == id)
    }
}
