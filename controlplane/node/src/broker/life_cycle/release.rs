//! Keeps a broker that stops in the metadata until its transactional producers have learned of their new coordinators.
//!
//! The first heartbeat of a controlled shutdown moves the leaderships. Any later one may release the broker, and that
//! fences it. So the broker sends none while it waits, which works under a controller of Apache Kafka too.

use crate::broker::heartbeats::Heartbeats;
use crate::coordination::transactional_clients::TransactionalClients;
use base::{Monotonic, NodeId};
use controller::Controller;

pub(super) fn postpone(
    node: NodeId,
    heartbeats: &mut Heartbeats,
    producers: &TransactionalClients,
    controller: &Controller,
) {
    let state = controller.state();
    let cluster = &state.image().cluster;
    let has_to_hand_over = heartbeats.is_hastened() && state.leads_any_partition(node);
    let is_listed = cluster.broker(node).is_some_and(|own| !own.fenced);
    let has_successor = cluster.brokers.values().any(|other| other.id != node && other.is_active());
    let until = producers.expected_until().filter(|_| !has_to_hand_over && is_listed && has_successor);
    heartbeats.pause_until(until.unwrap_or(Monotonic::ZERO));
}
