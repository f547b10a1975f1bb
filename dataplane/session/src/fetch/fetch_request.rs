//! Reads the body of a Fetch request.

use crate::fetch::fetch_session::{PartitionFetch, PartitionFetches, PartitionKey, TopicKey};
use crate::fetch::fetch_session_cache::{FINAL_EPOCH, FetchMetadata, NO_SESSION};
use crate::limits::{FETCHED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX};
use base::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, Uuid};
use handoff::{FollowerFetch, Isolation, ReaderKind, SpareLists};
use std::time::Duration;
use wire::messages::fetch_request::FetchRequestView;
use wire::{DecodeError, Decoder, MessageView};

/// From this version on, topics are named by id.
pub const TOPIC_IDS_SINCE: i16 = 13;
/// From this version on, requests use sessions (KIP-227).
const SESSIONS_SINCE: i16 = 7;
/// From this version on, the id of a follower is in a tagged field.
const REPLICA_STATE_SINCE: i16 = 15;
/// From this version on, a follower may answer a consumer (KIP-392).
const RACK_SINCE: i16 = 11;
const READ_COMMITTED: i8 = 1;
const DEBUGGING_REPLICA: i32 = -2;

#[derive(Debug)]
pub struct DecodedFetch {
    pub metadata: FetchMetadata,
    pub fetches: PartitionFetches,
    /// The number of topics in `fetches`.
    pub topic_count: usize,
    /// Partitions that the session drops.
    pub forgotten: Vec<PartitionKey>,
    pub reader: ReaderKind,
    pub accepts_followers: bool,
    /// The `client.rack` of a consumer.
    pub rack: Option<Box<str>>,
    pub follower: Option<FollowerFetch>,
    pub is_isolation_level_valid: bool,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_wait_ms: i32,
}

impl DecodedFetch {
    /// Whether a helper thread has to find the cores of its partitions, and of the `in_session` ones of its session.
    pub fn is_long(&self, in_session: usize, topics_in_view: usize, has_all_rights: bool) -> bool {
        // A decision about a topic takes as long as the look at many partitions.
        let topics = self.topic_count + in_session.min(topics_in_view);
        self.fetches.len().max(in_session) > FETCHED_ON_THE_LOOP_MAX
            || (in_session > 0 && self.fetches.len() + self.forgotten.len() > ITEMS_ON_THE_LOOP_MAX)
            || (topics > ITEMS_ON_THE_LOOP_MAX && !has_all_rights)
    }

    /// The list of a follower's partitions comes from `spare`.
    pub fn read(
        version: i16,
        decoder: &mut Decoder<'_>,
        spare: &mut SpareLists<(PartitionKey, PartitionFetch)>,
    ) -> Result<DecodedFetch, DecodeError> {
        let request = FetchRequestView::decode_view(decoder, version)?;
        let replica = match version >= REPLICA_STATE_SINCE {
            true => request.replica_state.replica_id,
            false => request.replica_id,
        };
        let (session_id, epoch) = match version >= SESSIONS_SINCE {
            true => (request.session_id, request.session_epoch),
            false => (NO_SESSION, FINAL_EPOCH),
        };
        let uses_topic_ids = version >= TOPIC_IDS_SINCE;
        Ok(DecodedFetch {
            metadata: FetchMetadata { session_id, epoch, privileged: replica >= 0, uses_topic_ids },
            fetches: fetches(&request, uses_topic_ids, if replica >= 0 { spare.take() } else { Vec::new() }),
            topic_count: request.topics.len(),
            forgotten: forgotten(&request, uses_topic_ids),
            reader: match replica {
                DEBUGGING_REPLICA => ReaderKind::Debugging,
                node if node >= 0 => ReaderKind::Follower(NodeId(node)),
                _ if request.isolation_level == READ_COMMITTED => ReaderKind::Consumer(Isolation::ReadCommitted),
                _ => ReaderKind::Consumer(Isolation::ReadUncommitted),
            },
            accepts_followers: replica < 0 && version >= RACK_SINCE,
            rack: (replica < 0).then(|| request.rack_id.lossy()).filter(|rack| !rack.is_empty()).map(Box::from),
            follower: (replica >= 0).then(|| FollowerFetch {
                broker_epoch: Some(BrokerEpoch(request.replica_state.replica_epoch)).filter(|epoch| epoch.0 >= 0),
                max_wait: Duration::from_millis(request.max_wait_ms.max(0) as u64),
                round: None,
            }),
            is_isolation_level_valid: (0..=READ_COMMITTED).contains(&request.isolation_level),
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            max_wait_ms: request.max_wait_ms,
        })
    }
}

fn fetches(request: &FetchRequestView<'_>, by_id: bool, mut fetches: PartitionFetches) -> PartitionFetches {
    let epoch = |epoch: i32| (epoch >= 0).then_some(LeaderEpoch(epoch));
    for topic in request.topics.iter() {
        let key = topic_key(&topic.topic.lossy(), topic.topic_id, by_id);
        fetches.reserve(topic.partitions.len());
        for partition in topic.partitions.iter() {
            fetches.push((
                PartitionKey { topic: key.clone(), index: PartitionIndex(partition.partition) },
                PartitionFetch {
                    offset: Offset(partition.fetch_offset),
                    bytes_max: u32::try_from(partition.partition_max_bytes).ok(),
                    current_epoch: epoch(partition.current_leader_epoch),
                    last_fetched_epoch: epoch(partition.last_fetched_epoch),
                    log_start: Offset(partition.log_start_offset),
                },
            ));
        }
    }
    fetches
}

fn forgotten(request: &FetchRequestView<'_>, by_id: bool) -> Vec<PartitionKey> {
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics_data.iter() {
        let key = topic_key(&topic.topic.lossy(), topic.topic_id, by_id);
        let indexes = topic.partitions.iter().map(PartitionIndex);
        forgotten.extend(indexes.map(|index| PartitionKey { topic: key.clone(), index }));
    }
    forgotten
}

fn topic_key(name: &str, id: Uuid, by_id: bool) -> TopicKey {
    if by_id { TopicKey::Id(TopicId(id)) } else { TopicKey::Name(name.into()) }
}
