//! The relay's end: asks the brokers that the controller names, and sends their answers up in parts. Its connections
//! carry nothing else, so no pulse or heartbeat waits behind an answer.

use super::messages::{Order, OrderId, Part, PartHead, encode_answer, has_mark};
use crate::balancing::inquiry::{InquiryCall, new_client};
use crate::network::peer_client::{PeerClient, PeerRequest, versions_request};
use crate::network::sockets::PeerAddress;
use crate::surroundings::Surroundings;
use base::Monotonic;
use bytes::Bytes;
use wire::messages::ApiVersionsRequest;
use wire::{ApiKey, RequestKind, ResponseKind};

/// Far below any usual `socket.request.max.bytes`.
const PART_BYTES_MAX: usize = 128 << 10;

/// An answer on its way. As a request, it carries the part that begins at `head.position`.
struct Delivery {
    head: PartHead,
    answer: Bytes,
}

impl Delivery {
    fn part_end(&self) -> usize {
        self.answer.len().min(self.head.position + PART_BYTES_MAX)
    }
}

impl PeerRequest for Delivery {
    fn api(&self) -> ApiKey {
        ApiKey::ApiVersions
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        let part = Part { head: self.head.clone(), bytes: self.answer.slice(self.head.position..self.part_end()) };
        Ok(ApiVersionsRequest { unknown_tags: part.to_tags(), ..versions_request() }.into())
    }
}

/// It repeats nothing. The controller asks again when it misses an answer.
pub(crate) struct Courier {
    new_orders: Vec<Order>,
    brokers: PeerClient<InquiryCall<Order>>,
    controller: PeerClient<Delivery>,
}

impl Default for Courier {
    fn default() -> Courier {
        Courier { new_orders: Vec::new(), brokers: new_client(), controller: new_client() }
    }
}

impl Courier {
    pub fn on_orders(&mut self, orders: Vec<Order>) {
        self.new_orders.extend(orders);
    }

    pub fn advance(&mut self, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        for order in std::mem::take(&mut self.new_orders) {
            let listener = node.settings.cluster().inter_broker_listener;
            let broker = node.metadata.image().cluster.broker(order.inquiry.broker);
            match broker.and_then(|broker| PeerAddress::of_broker(broker, &listener)) {
                Some(address) => self.brokers.send(address, InquiryCall(order), now),
                None => self.deliver(order.id, Bytes::new(), node),
            }
        }
        for (InquiryCall(order), response) in self.brokers.advance(node.sockets, now) {
            let answer = response.and_then(|response| encode_answer(&order.inquiry.subject, &response));
            self.deliver(order.id, answer.unwrap_or_default(), node);
        }
        loop {
            let results = self.controller.advance(node.sockets, now);
            if results.is_empty() {
                return;
            }
            for (mut delivery, response) in results {
                let is_taken = matches!(response, Some(ResponseKind::ApiVersions(it)) if has_mark(&it.unknown_tags));
                delivery.head.position = delivery.part_end();
                if is_taken && delivery.head.position < delivery.answer.len() {
                    self.send_part(delivery, node);
                }
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.brokers.next_deadline(), self.controller.next_deadline()])
    }

    /// An empty answer tells the controller that the inquiry has failed.
    fn deliver(&mut self, order: OrderId, answer: Bytes, node: &Surroundings<'_>) {
        let cluster_id = node.metadata.cluster_id().to_owned();
        let head = PartHead { cluster_id, order, position: 0, answer_bytes: answer.len() };
        self.send_part(Delivery { head, answer }, node);
    }

    fn send_part(&mut self, delivery: Delivery, node: &Surroundings<'_>) {
        if let Some(leader) = node.metadata.quorum().leader_endpoint() {
            self.controller.send(leader.into(), delivery, node.now.monotonic);
        }
    }
}
