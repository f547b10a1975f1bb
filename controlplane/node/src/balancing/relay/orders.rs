//! The controller's end: which brokers relay, what they have to ask, and the parts of their answers.

use super::messages::{ORDERS_MAX, Order, OrderId, Part, decode_answer, has_mark, orders_to_tags};
use crate::balancing::inquiry::Inquiry;
use base::{BrokerEpoch, LeaderEpoch, NodeId, SortedMap};
use bytes::{Bytes, BytesMut};
use image::MetadataImage;
use wire::ResponseKind;
use wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// As for any response of another node.
const ANSWER_BYTES_MAX: usize = 448 << 20;

#[derive(Debug)]
enum Stage {
    /// The order waits for the next heartbeat of its relay.
    Unsent,
    Arriving(BytesMut),
    /// Empty if the relay has no answer.
    Ended(Bytes),
}

#[derive(Debug)]
struct OpenOrder {
    relay: NodeId,
    relay_epoch: BrokerEpoch,
    inquiry: Inquiry,
    stage: Stage,
}

#[derive(Debug, Default)]
pub(crate) struct RelayOrders {
    /// The brokers whose last heartbeat has offered to relay.
    offers: SortedMap<NodeId, BrokerEpoch>,
    open: SortedMap<OrderId, OpenOrder>,
    placed: u64,
}

impl RelayOrders {
    /// Notes the broker's offer, and adds its new orders to the response. A refused heartbeat does not count.
    pub fn on_heartbeat(&mut self, request: &BrokerHeartbeatRequest, response: &mut BrokerHeartbeatResponse) {
        let broker = NodeId(request.broker_id);
        if response.error_code != 0 {
            return;
        }
        if !has_mark(&request.unknown_tags) {
            self.offers.remove(&broker);
            return;
        }
        self.offers.insert(broker, BrokerEpoch(request.broker_epoch));
        let unsent =
            self.open.iter_mut().filter(|(_, open)| open.relay == broker && matches!(open.stage, Stage::Unsent));
        let mut orders = Vec::new();
        for (id, open) in unsent.take(ORDERS_MAX) {
            open.stage = Stage::Arriving(BytesMut::new());
            orders.push(Order { id: *id, inquiry: open.inquiry.clone() });
        }
        if !orders.is_empty() {
            response.unknown_tags = orders_to_tags(&orders);
        }
    }

    /// Returns false if nobody waits for this part. The relay then drops the rest.
    pub fn on_part(&mut self, Part { head, bytes }: Part) -> bool {
        let Some(open) = self.open.get_mut(&head.order) else { return false };
        let Stage::Arriving(answer) = &mut open.stage else { return false };
        let end = answer.len() + bytes.len();
        if head.position != answer.len() || end > head.answer_bytes || head.answer_bytes > ANSWER_BYTES_MAX {
            open.stage = Stage::Ended(Bytes::new());
            return false;
        }
        answer.extend_from_slice(&bytes);
        if end == head.answer_bytes {
            open.stage = Stage::Ended(answer.split().freeze());
        }
        true
    }

    pub fn is_relay(&self, broker: NodeId, image: &MetadataImage) -> bool {
        self.offers.get(&broker).is_some_and(|epoch| is_running(broker, *epoch, image))
    }

    /// A relay that can ask this other broker: the one with the next higher id, or else the one with the lowest. So
    /// brokers with no relay between their ids share one.
    pub fn relay_for(&self, broker: NodeId, image: &MetadataImage) -> Option<NodeId> {
        let ring = self.offers.range(broker..).chain(self.offers.range(..broker));
        ring.map(|(id, _)| *id).find(|id| *id != broker && self.is_relay(*id, image))
    }

    /// The caller has to `take_answer` or to `cancel`.
    pub fn place(&mut self, relay: NodeId, inquiry: Inquiry, epoch: LeaderEpoch) -> OrderId {
        self.placed += 1;
        let id = OrderId { quorum_epoch: epoch.0, number: self.placed };
        self.open.insert(id, OpenOrder { relay, relay_epoch: self.offers[&relay], inquiry, stage: Stage::Unsent });
        id
    }

    /// Whether the answer is complete, or will never be.
    pub fn has_ended(&self, id: OrderId, image: &MetadataImage) -> bool {
        let open = &self.open[&id];
        matches!(open.stage, Stage::Ended(_)) || !is_running(open.relay, open.relay_epoch, image)
    }

    /// Closes the order, whether it has ended or not.
    pub fn take_answer(&mut self, id: OrderId) -> Option<ResponseKind> {
        let open = self.open.remove(&id).expect("an order is closed once");
        match open.stage {
            Stage::Ended(answer) => decode_answer(&open.inquiry.subject, &answer),
            Stage::Unsent | Stage::Arriving(_) => None,
        }
    }

    pub fn cancel(&mut self, id: OrderId) {
        self.open.remove(&id);
    }
}

fn is_running(broker: NodeId, epoch: BrokerEpoch, image: &MetadataImage) -> bool {
    image.cluster.broker(broker).is_some_and(|it| it.epoch == epoch && it.is_active())
}

#[cfg(test)]
mod tests {
    use super::super::messages::{PartHead, encode_answer, mark, orders_from_tags};
    use super::*;
    use crate::balancing::inquiry::Subject;
    use wire::messages::DescribeLogDirsResponse;

    fn heartbeat(orders: &mut RelayOrders, error_code: i16) -> Vec<Order> {
        let request = BrokerHeartbeatRequest { broker_id: 1, unknown_tags: mark(), ..Default::default() };
        let mut response = BrokerHeartbeatResponse { error_code, ..Default::default() };
        orders.on_heartbeat(&request, &mut response);
        orders_from_tags(&response.unknown_tags)
    }

    fn place(orders: &mut RelayOrders) -> OrderId {
        orders.place(NodeId(1), Inquiry { broker: NodeId(1), subject: Subject::Sizes }, LeaderEpoch(7))
    }

    fn part(order: OrderId, position: usize, answer_bytes: usize, bytes: Bytes) -> Part {
        Part { head: PartHead { cluster_id: String::new(), order, position, answer_bytes }, bytes }
    }

    #[test]
    fn an_order_leaves_once_and_only_with_an_accepted_heartbeat() {
        let orders = &mut RelayOrders::default();
        heartbeat(orders, 0);
        (0..=ORDERS_MAX).for_each(|_| _ = place(orders));
        assert_eq!([31, 0, 0, 0].map(|code| heartbeat(orders, code).len()), [0, ORDERS_MAX, 1, 0]);
    }

    #[test]
    fn only_the_parts_of_an_open_order_in_their_sequence_make_an_answer() {
        let response = ResponseKind::from(DescribeLogDirsResponse { throttle_time_ms: 5, ..Default::default() });
        let answer = encode_answer(&Subject::Sizes, &response).unwrap();
        let size = answer.len();
        let orders = &mut RelayOrders::default();
        heartbeat(orders, 0);
        for (position, total, is_whole) in
            [(3, size, true), (4, size, false), (0, size, false), (3, size - 1, false), (3, usize::MAX, false)]
        {
            let id = place(orders);
            heartbeat(orders, 0);
            assert!(!orders.on_part(part(OrderId { quorum_epoch: 6, ..id }, 0, size, answer.clone())));
            assert!(orders.on_part(part(id, 0, size, answer.slice(..3))));
            assert_eq!(orders.on_part(part(id, position, total, answer.slice(3..))), is_whole);
            assert_eq!(orders.take_answer(id), is_whole.then(|| response.clone()));
        }
    }
}
