//! A client's connections, one for each broker, and the responses to its current requests.

use crate::conversation::Conversation;
use crate::multi_node::fabric::{BROKER_PORT, End, Fabric, Host, Packet};
use base::{Monotonic, NodeId};
use std::collections::{BTreeMap, VecDeque};
use wire::ResponseKind;
use workloads::VersionedRequest;

const CLIENT_ID: &str = "simulated";

#[derive(Debug)]
struct Connection {
    end: End,
    conversation: Conversation,
    /// Where the next responses belong in `Connections::responses`.
    places: VecDeque<usize>,
}

#[derive(Debug)]
pub struct Connections {
    host: Host,
    open: BTreeMap<NodeId, Connection>,
    responses: Vec<Option<ResponseKind>>,
}

impl Connections {
    pub fn new(host: Host) -> Connections {
        Connections { host, open: BTreeMap::new(), responses: Vec::new() }
    }

    /// A request without a broker gets no response.
    pub fn send(&mut self, broker: Option<NodeId>, request: &VersionedRequest, time: Monotonic, fabric: &mut Fabric) {
        let VersionedRequest { version, body } = request;
        tracing::trace!(?broker, version, ?body, "a client sends");
        self.responses.push(None);
        let Some(broker) = broker else { return };
        let connection = self.open.entry(broker).or_insert_with(|| Connection {
            end: fabric.connect(self.host, Host::Node(broker), BROKER_PORT),
            conversation: Conversation::new(CLIENT_ID),
            places: VecDeque::new(),
        });
        let (_, frame) =
            connection.conversation.request(body.api(), *version, Some(time), |out| body.encode(out, *version));
        connection.places.push_back(self.responses.len() - 1);
        fabric.send(connection.end, Packet::Data(frame.freeze()));
    }

    pub fn receive(&mut self, end: End, packet: &Packet) {
        let Packet::Data(bytes) = packet else { return self.open.retain(|_, connection| connection.end != end) };
        let Some(connection) = self.open.values_mut().find(|connection| connection.end == end) else { return };
        connection.conversation.receive(bytes);
        while let Some((_, response)) = connection.conversation.next_response("a client of the cluster") {
            self.responses[connection.places.pop_front().expect("each request has a place")] = Some(response);
        }
    }

    pub fn is_waiting(&self) -> bool {
        self.open.values().any(|connection| !connection.places.is_empty())
    }

    /// Gives up the connections that still owe a response. Returns an entry for each request since the last call.
    pub fn take_responses(&mut self, fabric: &mut Fabric) -> Vec<Option<ResponseKind>> {
        for (_, connection) in self.open.extract_if(.., |_, connection| !connection.places.is_empty()) {
            fabric.abort(connection.end);
        }
        tracing::trace!(responses = ?self.responses, "a client receives");
        std::mem::take(&mut self.responses)
    }
}
