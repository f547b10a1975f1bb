//! Reads ShareFetch and ShareAcknowledge, and makes the checks that need no session, in Kafka's order.

use crate::context::NodeContext;
use crate::guard::requester::Requester;
use crate::limits::{ACKNOWLEDGED_RANGES_A_REQUEST, ACKNOWLEDGED_RANGES_MAX, WINDOW_BYTES};
use crate::request::{RequestInfo, open_frame};
use crate::share::notes::SessionKey;
use access::{AclOperation, AclResource};
use base::{PartitionId, PartitionIndex, SortedMap, TopicId, Uuid};
use handoff::{AcknowledgeKind, AcknowledgedRange, AcquireLimits};
use std::time::Duration;
use view::View;
use wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use wire::{ApiKey, DecodeError, ErrorCode, KafkaString, Message};

/// A request with this epoch opens a session.
pub(super) const OPENING_EPOCH: i32 = 0;
pub(super) const CLOSING_EPOCH: i32 = -1;
/// Kafka's limit, in UTF-16 code units.
const MEMBER_ID_LENGTH_MAX: usize = 36;

#[derive(Debug)]
pub(super) struct ShareRequest {
    pub requester: Requester,
    pub key: SessionKey,
    pub epoch: i32,
    /// The partitions that the request names, with their acknowledgements. These are `None` if they are invalid.
    pub named: SortedMap<PartitionId, Option<Vec<AcknowledgedRange>>>,
    pub has_acknowledgements: bool,
    /// `None` for ShareAcknowledge.
    pub fetch: Option<ShareFetchPart>,
}

#[derive(Debug)]
pub(super) struct ShareFetchPart {
    pub forgotten: Vec<PartitionId>,
    /// The request renews locks, and fetches nothing.
    pub only_renews: bool,
    pub max_wait: Duration,
    pub bytes_min: u32,
    pub limits: AcquireLimits,
}

#[derive(Debug)]
pub(super) enum Unreadable {
    Malformed(DecodeError),
    Refused(ErrorCode),
}

impl ShareRequest {
    pub(super) fn read(
        node: &NodeContext,
        requester: Requester,
        info: RequestInfo,
        frame: &[u8],
    ) -> Result<ShareRequest, Unreadable> {
        let (_, mut decoder) = open_frame(frame);
        let checked = if info.api == ApiKey::ShareFetch {
            ShareFetchRequest::decode(&mut decoder, info.version).map(|body| of_fetch(node, requester, body))
        } else {
            ShareAcknowledgeRequest::decode(&mut decoder, info.version)
                .map(|body| of_acknowledge(node, requester, body))
        };
        checked.map_err(Unreadable::Malformed)?.map_err(Unreadable::Refused)
    }

    /// Whether the request reads or changes the partitions of its session.
    pub(super) fn borrows_partitions(&self) -> bool {
        self.fetch.is_some() && self.epoch != CLOSING_EPOCH
    }

    pub(super) fn item_count(&self) -> usize {
        self.named.len() + self.fetch.as_ref().map_or(0, |fetch| fetch.forgotten.len())
    }
}

/// The level of the feature `share.version`.
pub(super) fn share_version(view: &View) -> i16 {
    view.features().1.iter().find(|(name, _)| name == "share.version").map_or(0, |(_, level)| *level)
}

/// Clients give up when they learn this, so a view that may be out of date does not count.
pub(super) fn is_switched_off(view: &View) -> bool {
    view.knows_security() && share_version(view) == 0
}

/// The two requests have the same fields for their partitions, in structs of different types.
macro_rules! named_partitions {
    ($body:expr) => {{
        let mut named = SortedMap::new();
        let mut room = ACKNOWLEDGED_RANGES_A_REQUEST;
        for topic in &$body.topics {
            for partition in &topic.partitions {
                let batches = partition.acknowledgement_batches.iter().map(|batch| AcknowledgementBatch {
                    first: batch.first_offset,
                    last: batch.last_offset,
                    types: &batch.acknowledge_types,
                });
                let ranges = named.entry(id_of(topic.topic_id, partition.partition_index)).or_insert(Some(Vec::new()));
                *ranges = ranges.take().and_then(|earlier| add_ranges(earlier, batches, $body.is_renew_ack, &mut room));
            }
        }
        named
    }};
}

fn of_fetch(node: &NodeContext, requester: Requester, body: ShareFetchRequest) -> Result<ShareRequest, ErrorCode> {
    let key = check_sender(node, &requester, body.group_id, body.member_id)?;
    let named = named_partitions!(body);
    let has_acknowledgements = named.values().any(|ranges| ranges.as_ref().is_none_or(|ranges| !ranges.is_empty()));
    let wants_records = [body.max_bytes, body.min_bytes, body.max_records, body.max_wait_ms] != [0; 4];
    if body.is_renew_ack && wants_records || body.share_session_epoch == OPENING_EPOCH && has_acknowledgements {
        return Err(ErrorCode::InvalidRequest);
    }
    let is_exact = match body.share_acquire_mode {
        0 => false,
        1 => true,
        _ => return Err(ErrorCode::UnknownServerError),
    };
    let unsigned = |number: i32| number.max(0).unsigned_abs();
    let forgotten = body.forgotten_topics_data.iter();
    let fetch = ShareFetchPart {
        forgotten: forgotten
            .flat_map(|topic| topic.partitions.iter().map(|index| id_of(topic.topic_id, *index)))
            .collect(),
        only_renews: body.is_renew_ack,
        max_wait: Duration::from_millis(unsigned(body.max_wait_ms).into()),
        bytes_min: unsigned(body.min_bytes),
        limits: AcquireLimits {
            records_max: unsigned(body.max_records),
            is_exact,
            batch_size: unsigned(body.batch_size),
            bytes_max: unsigned(body.max_bytes.min(node.settings.typed().fetch_max_bytes)),
            is_first: true,
            ready_max: WINDOW_BYTES,
        },
    };
    Ok(ShareRequest {
        requester,
        key,
        epoch: body.share_session_epoch,
        named,
        has_acknowledgements,
        fetch: Some(fetch),
    })
}

fn of_acknowledge(
    node: &NodeContext,
    requester: Requester,
    body: ShareAcknowledgeRequest,
) -> Result<ShareRequest, ErrorCode> {
    let key = check_sender(node, &requester, body.group_id, body.member_id)?;
    if body.share_session_epoch == OPENING_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    let named = named_partitions!(body);
    Ok(ShareRequest { requester, key, epoch: body.share_session_epoch, named, has_acknowledgements: true, fetch: None })
}

fn check_sender(
    node: &NodeContext,
    requester: &Requester,
    group: Option<KafkaString>,
    member: Option<KafkaString>,
) -> Result<SessionKey, ErrorCode> {
    if is_switched_off(&node.view) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group = group.as_deref().ok_or(ErrorCode::InvalidRequest)?;
    if !requester.rights.allows(AclOperation::Read, AclResource::Group(group)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let member = member.as_deref().filter(|id| (1..=MEMBER_ID_LENGTH_MAX).contains(&id.encode_utf16().count()));
    Ok(SessionKey { group: group.into(), member: member.ok_or(ErrorCode::InvalidRequest)?.into() })
}

fn id_of(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
}

struct AcknowledgementBatch<'a> {
    first: i64,
    last: i64,
    /// One for all offsets, or one for each.
    types: &'a [i8],
}

/// Joins consecutive offsets of the same kind. `None` if a batch is invalid, or if the batches do not ascend.
/// `ranges` are those of an earlier entry for the partition. `room` counts the ranges that the request may still have.
fn add_ranges<'a>(
    mut ranges: Vec<AcknowledgedRange>,
    batches: impl Iterator<Item = AcknowledgementBatch<'a>>,
    may_renew: bool,
    room: &mut usize,
) -> Option<Vec<AcknowledgedRange>> {
    let mut last_before = -1;
    for AcknowledgementBatch { first, last, types } in batches {
        let has_types = types.len() == 1 || !types.is_empty() && last.abs_diff(first) == types.len() as u64 - 1;
        if first > last || first < last_before || !has_types {
            return None;
        }
        last_before = last;
        for (number, start) in types.iter().zip(first..=last) {
            let kind = kind_of(*number).filter(|kind| may_renew || *kind != AcknowledgeKind::Renew)?;
            let end = if types.len() == 1 { last } else { start }.saturating_add(1);
            match ranges.last_mut().filter(|before| before.kind == kind && before.offsets.end == start) {
                Some(before) => before.offsets.end = end,
                None => {
                    *room = room.checked_sub(1)?;
                    ranges.push(AcknowledgedRange { offsets: start..end, kind });
                }
            }
            if ranges.len() > ACKNOWLEDGED_RANGES_MAX {
                return None;
            }
        }
    }
    Some(ranges)
}

fn kind_of(number: i8) -> Option<AcknowledgeKind> {
    match number {
        0 => Some(AcknowledgeKind::Gap),
        1 => Some(AcknowledgeKind::Accept),
        2 => Some(AcknowledgeKind::Release),
        3 => Some(AcknowledgeKind::Reject),
        4 => Some(AcknowledgeKind::Renew),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::share_acknowledge_request::{self as schema, AcknowledgePartition, AcknowledgeTopic};

    /// Each entry has a partition, its first offset, and a number of records that are accepted and rejected in turn.
    fn ranges_per_partition(entries: impl IntoIterator<Item = (i32, i64, i64)>) -> Vec<Option<usize>> {
        let partitions = entries.into_iter().map(|(partition_index, first_offset, count)| {
            let acknowledge_types = [1, 3].into_iter().cycle().take(count as usize).collect();
            let batch = schema::AcknowledgementBatch {
                first_offset,
                last_offset: first_offset + count - 1,
                acknowledge_types,
                ..Default::default()
            };
            AcknowledgePartition { partition_index, acknowledgement_batches: vec![batch], ..Default::default() }
        });
        let topics = vec![AcknowledgeTopic { partitions: partitions.collect(), ..Default::default() }];
        let body = ShareAcknowledgeRequest { topics, ..Default::default() };
        named_partitions!(body).into_values().map(|ranges| Some(ranges?.len())).collect()
    }

    #[test]
    fn a_partition_that_is_named_twice_keeps_all_its_acknowledgements() {
        assert_eq!(ranges_per_partition([(0, 0, 2), (1, 0, 1), (0, 5, 3)]), [Some(5), Some(1)]);
    }

    #[test]
    fn the_ranges_of_a_partition_and_of_a_request_are_limited() {
        assert_eq!(ranges_per_partition([(0, 0, 50_001)]), [None]);
        assert_eq!(ranges_per_partition((0..21).map(|index| (index, 0, 50_000)))[19..], [Some(50_000), None]);
    }
}
