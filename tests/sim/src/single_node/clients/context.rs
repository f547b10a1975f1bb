//! What a simulated client may use in its turn.

use crate::cluster::Cluster;
use crate::single_node::clients::client_network::ClientNetwork;
use crate::single_node::model::Model;
use crate::trace::Trace;
use base::{Monotonic, Now, PartitionId, Random};
use std::time::Duration;

pub struct Context<'a> {
    pub now: Now,
    pub random: &'a mut Random,
    pub network: ClientNetwork<'a>,
    pub model: &'a mut Model,
    pub cluster: &'a Cluster,
    pub trace: &'a mut Trace,
    /// Clients finish their work and begin nothing new.
    pub quiet: bool,
    /// The time since when no fault has occurred.
    pub calm_since: Option<Monotonic>,
    /// How many bytes the clients may store.
    pub bytes_max: usize,
    /// The device fails or is full, so storage errors are allowed.
    pub storage_errors: bool,
}

impl Context<'_> {
    /// Returns whether no fault has occurred for this long.
    pub fn calm_for(&self, time: Duration) -> bool {
        self.calm_since.is_some_and(|since| self.now.monotonic.since(since) > time)
    }

    /// Picks a partition. Returns it with the name of its topic.
    pub fn some_partition(&mut self) -> Option<(PartitionId, String)> {
        let all = self.cluster.partitions();
        if all.is_empty() {
            return None;
        }
        Some(all[self.random.below(all.len() as u64) as usize].clone())
    }
}
