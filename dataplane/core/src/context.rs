//! What every component of a core works with. The loop passes the context to each component that it calls.

use crate::driver::watchdog::Watchdog;
use crate::mesh::Mesh;
use crate::mesh::jobs::Jobs;
use crate::mesh::message::{CoreMessage, NodeMessage};
use arena::Arena;
use base::{CoreId, Now, Random};
use counters::{CoreCounters, Counter};
use link::ToControlPlane;
use net::Streams;

pub(crate) struct CoreContext<S: Streams, O> {
    pub(crate) id: CoreId,
    /// The time of the turn.
    pub(crate) now: Now,
    pub(crate) random: Random,
    pub(crate) net: S,
    /// Receive memory.
    pub(crate) arena: Arena,
    pub(crate) mesh: Mesh<S::Detached>,
    pub(crate) jobs: Jobs<O>,
    pub(crate) counters: CoreCounters,
    pub(crate) watchdog: Watchdog,
}

impl<S: Streams, O> CoreContext<S, O> {
    /// The part of the context that the sessions know.
    pub(crate) fn turn(&mut self) -> session::Turn<'_, S> {
        session::Turn { now: self.now, random: &mut self.random, net: &mut self.net, arena: &self.arena }
    }

    /// Adds what the network and the rings have counted in this turn.
    pub(crate) fn count_traffic(&mut self) {
        let traffic = self.net.take_traffic();
        let mesh = self.mesh.take_counts();
        let page = self.counters.page();
        for (counter, count) in [
            (Counter::BytesReceived, traffic.received),
            (Counter::BytesSent, traffic.sent),
            (Counter::HandoffSent, mesh.sent),
            (Counter::HandoffWakes, mesh.wakes),
            (Counter::HandoffNoCredit, mesh.congested),
        ] {
            if count > 0 {
                page.add(counter, count);
            }
        }
    }

    pub(crate) fn send_to_node(&mut self, message: NodeMessage) {
        self.mesh.send(CoreId(0), CoreMessage::Node(message));
    }

    pub(crate) fn send_to_control_plane(&mut self, message: ToControlPlane) {
        self.send_to_node(NodeMessage::ToControlPlane(Box::new(message)));
    }
}
