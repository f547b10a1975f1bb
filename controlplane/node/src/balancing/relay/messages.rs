//! What a controller and its relays say to each other, in a tagged field that Apache Kafka and older releases ignore.
//!
//! | message | content of the field |
//! |---|---|
//! | BrokerHeartbeat request | nothing. The broker offers to relay |
//! | BrokerHeartbeat response | the new `Order`s |
//! | ApiVersions request | a `PartHead`, and then the bytes of that part of an answer |
//! | ApiVersions response | nothing. The controller has taken the part |

use crate::balancing::inquiry::{HasInquiry, Inquiry, Subject};
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use wire::{Decoder, ResponseKind, UnknownTags};

/// A release that changes the encoding of these messages takes another tag.
const TAG: u32 = 20_002;
/// The versions in which an answer travels, whichever version the asked broker has used.
const SIZES_VERSION: i16 = 5;
const SETTINGS_VERSION: i16 = 4;
/// Orders in one response. The others wait for the next heartbeat.
pub(super) const ORDERS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct OrderId {
    /// So no controller takes the answer to an order of an earlier one.
    pub quorum_epoch: i32,
    pub number: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(super) id: OrderId,
    pub(super) inquiry: Inquiry,
}

impl HasInquiry for Order {
    fn inquiry(&self) -> &Inquiry {
        &self.inquiry
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartHead {
    pub cluster_id: String,
    pub order: OrderId,
    /// Of the part's first byte in the answer.
    pub position: usize,
    /// Zero if the relay has got no answer.
    pub answer_bytes: usize,
}

pub(crate) struct Part {
    pub(super) head: PartHead,
    pub(super) bytes: Bytes,
}

impl Part {
    pub(super) fn to_tags(&self) -> UnknownTags {
        let mut content = postcard::to_stdvec(&self.head).expect("the head has only plain data");
        content.extend_from_slice(&self.bytes);
        tagged(content.into())
    }

    /// `None` if the field is missing or malformed.
    pub fn from_tags(tags: &UnknownTags) -> Option<Part> {
        let content = content_of(tags)?;
        let (head, bytes) = postcard::take_from_bytes(content).ok()?;
        Some(Part { head, bytes: content.slice_ref(bytes) })
    }

    pub fn cluster_id(&self) -> &str {
        &self.head.cluster_id
    }
}

/// The field without content.
pub(crate) fn mark() -> UnknownTags {
    tagged(Bytes::new())
}

pub(super) fn has_mark(tags: &UnknownTags) -> bool {
    content_of(tags).is_some()
}

pub(super) fn orders_to_tags(orders: &[Order]) -> UnknownTags {
    tagged(postcard::to_stdvec(orders).expect("an order has only plain data").into())
}

/// Empty if the field is missing or malformed.
pub(crate) fn orders_from_tags(tags: &UnknownTags) -> Vec<Order> {
    let orders = content_of(tags).and_then(|content| postcard::from_bytes::<Vec<Order>>(content).ok());
    orders.filter(|orders| orders.len() <= ORDERS_MAX).unwrap_or_default()
}

pub(super) fn encode_answer(subject: &Subject, response: &ResponseKind) -> Option<Bytes> {
    let mut out = BytesMut::new();
    response.encode(&mut out, version_of(subject)).ok()?;
    Some(out.freeze())
}

pub(super) fn decode_answer(subject: &Subject, answer: &Bytes) -> Option<ResponseKind> {
    ResponseKind::decode(subject.api(), version_of(subject), &mut Decoder::shared(answer)).ok()
}

fn version_of(subject: &Subject) -> i16 {
    match subject {
        Subject::Sizes => SIZES_VERSION,
        Subject::Settings(_) => SETTINGS_VERSION,
    }
}

fn tagged(content: Bytes) -> UnknownTags {
    let mut tags = UnknownTags::NONE;
    tags.push(TAG, content);
    tags
}

fn content_of(tags: &UnknownTags) -> Option<&Bytes> {
    tags.iter().find(|(tag, _)| *tag == TAG).map(|(_, content)| content)
}
