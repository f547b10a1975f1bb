//! The response to a Fetch. It has the records that `response_room.rs` has admitted, and leaves out partitions that
//! have not changed in the session (KIP-227). Records are not copied into the response but sent from where they are.
//!
//! Nothing here belongs to a core, so that a helper thread can make a long response.

use crate::cluster::client_view::{BrokerEndpoint, ClientView};
use crate::connection::response_part::{ResponsePart, SpareParts};
use crate::connection::response_queue::Reply;
use crate::context::Context;
use crate::fetch::fetch_request::TOPIC_IDS_SINCE;
use crate::fetch::fetch_session::{FetchSession, PartitionKey, TopicKey};
use crate::fetch::fetch_session_cache::{FetchContext, FetchSessionCache, NO_SESSION};
use crate::fetch::follower_response::FollowerResponse;
use crate::fetch::located_partition::{LocatedPartition, Source};
use crate::fetch::partition_response::{PartitionResponse, Records};
use crate::fetch::pending_fetch::PendingFetch;
use crate::guard::requester::ClientQuotas;
use crate::limits::{COPIED_RECORDS_MAX, ITEMS_ON_THE_LOOP_MAX};
use crate::outputs::SessionOutputs;
use crate::request::{RequestInfo, errors};
use arena::{Arena, BufferRef};
use base::limits::RESPONSE_WINDOW;
use base::{ColdSort, Monotonic, TopicId, Uuid};
use bytes::BytesMut;
use handoff::{FetchedPartition, Isolation, ReaderKind};
use std::collections::VecDeque;
use wire::messages::fetch_response::NodeEndpoint;
use wire::{ApiKey, ErrorCode, ErrorSet, FetchResponseHead, FetchResponseWriter};

/// From this version on, errors come with the current leader and its address (KIP-951). Older versions have a field for
/// the leader, but Kafka does not set it.
const CURRENT_LEADER_SINCE: i16 = 16;

/// The session that learns what the response says.
pub enum ResponseSession {
    /// The fetch has no session.
    None,
    /// A new session with a reserved id, or `NO_SESSION`.
    New { id: i32, privileged: bool, now: Monotonic },
    /// `session` is `None` if the session was evicted in the meantime. The response then includes every partition.
    Known { id: i32, session: Option<Box<FetchSession>> },
}

/// A response that is encoded but for its records, which belong at some positions in it.
#[derive(Debug, Default)]
pub struct FetchResponse {
    bytes: Vec<u8>,
    records: Vec<(usize, Vec<Records>)>,
    /// Bytes of all records.
    pub record_bytes: u64,
    /// The rest of the response to a consumer.
    pub other_bytes: usize,
    pub quotas: ClientQuotas,
    /// The response has an error for a partition.
    pub failed: bool,
    errors: ErrorSet,
    is_for_follower: bool,
    /// The bytes of records that were copied into `bytes`, by topic.
    copied: Vec<(TopicId, u64)>,
    /// The session to put back into its slot, with its id.
    pub session: Option<(i32, Box<FetchSession>)>,
}

/// Adds the bytes of one partition's records to a list by topic. Neighbours with the same topic share an entry.
fn add_topic_bytes(list: &mut Vec<(TopicId, u64)>, records: &[Records]) {
    for Records::Cached(_, range) | Records::Stored(range) in records {
        match list.last_mut() {
            Some((topic, sum)) if *topic == range.partition.topic => *sum += u64::from(range.length),
            _ => list.push((range.partition.topic, range.length.into())),
        }
    }
}

impl ResponseSession {
    /// Reserves a new session, or borrows the one of the request.
    pub fn take<S>(
        sessions: &mut FetchSessionCache,
        context: &mut Context<'_, S>,
        fetch: &PendingFetch,
    ) -> ResponseSession {
        let (owner, count) = (&fetch.client().principal, fetch.partition_count());
        match fetch.options().context {
            FetchContext::Sessionless => ResponseSession::None,
            FetchContext::Full { privileged } => {
                let id = sessions.reserve(context.now, context.random, owner, privileged, count);
                sessions.drop_ended(&mut context.effects.outputs);
                ResponseSession::New { id, privileged, now: context.now }
            }
            FetchContext::Incremental { session_id: id } => ResponseSession::Known { id, session: sessions.lend(id) },
        }
    }
}

impl FetchResponse {
    pub fn new(
        cluster: ClientView<'_>,
        info: RequestInfo,
        fetch: PendingFetch,
        session: ResponseSession,
    ) -> FetchResponse {
        let options = fetch.options();
        let quotas = fetch.client().quotas;
        let committed = options.reader == ReaderKind::Consumer(Isolation::ReadCommitted);
        // The saved view of an earlier run may name leaders of that time.
        let has_leaders = info.version >= CURRENT_LEADER_SINCE && cluster.view.is_confirmed();
        let (located, answers) = fetch.into_answers();
        let mut partitions = partition_responses(&located, answers, committed);
        let (mut record_bytes, mut errors) = (0, ErrorSet::default());
        for (located, partition) in &mut partitions {
            record_bytes += partition.record_bytes() as u64;
            if partition.error_code() != 0 {
                errors.insert(partition.error_code());
                has_leaders.then(|| partition.add_leader(cluster, &located.requested.key));
            }
        }
        // Followers take addresses from the metadata.
        let needs_endpoints = !errors.is_empty() && !matches!(options.reader, ReaderKind::Follower(_));
        let endpoints = if needs_endpoints { leader_endpoints(cluster, &partitions) } else { Vec::new() };
        let (session_id, session) = update_session(session, options.uses_topic_ids, &mut partitions);
        let head = Head { info, error_code: 0, session_id, committed };
        let (bytes, records) = encode(head, &mut partitions, |located| &located.requested.key.topic, &endpoints);
        let is_long = records.len() > ITEMS_ON_THE_LOOP_MAX;
        let response = FetchResponse {
            other_bytes: bytes.len(),
            bytes,
            records,
            record_bytes,
            quotas,
            failed: !errors.is_empty(),
            errors,
            is_for_follower: matches!(options.reader, ReaderKind::Follower(_)),
            copied: Vec::new(),
            session: session.map(|session| (session_id, session)),
        };
        if is_long { response.with_small_records_copied() } else { response }
    }

    /// A follower learns of new leaders from the metadata log, so its errors name none.
    pub fn for_follower(info: RequestInfo, response: FollowerResponse) -> FetchResponse {
        let FollowerResponse { session_id, answers, offsets } = response;
        let is_long = answers.len() > ITEMS_ON_THE_LOOP_MAX;
        let mut record_bytes = 0;
        let mut errors = ErrorSet::default();
        let answers = answers.into_iter().map(|(id, answer)| {
            let partition = match answer {
                Ok(records) => PartitionResponse::new(id.index.0, records, false),
                Err(error) => PartitionResponse::error(id.index.0, error),
            };
            record_bytes += partition.record_bytes() as u64;
            errors.insert(partition.error_code());
            (id, partition)
        });
        let quiet = offsets.into_iter().map(|(id, offsets)| (id, PartitionResponse::quiet(id.index.0, offsets)));
        let mut partitions: Vec<_> = answers.chain(quiet).map(|(id, it)| (TopicKey::Id(id.topic), it)).collect();
        let (bytes, records) = encode(Head::new(info, 0, session_id), &mut partitions, |topic| topic, &Vec::new());
        let response = FetchResponse {
            bytes,
            records,
            record_bytes,
            failed: !errors.is_empty(),
            errors,
            is_for_follower: true,
            ..FetchResponse::default()
        };
        if is_long { response.with_small_records_copied() } else { response }
    }

    /// A response that another API has encoded.
    pub fn of_parts(
        bytes: Vec<u8>,
        records: Vec<(usize, Vec<Records>)>,
        record_bytes: u64,
        failed: bool,
        errors: ErrorSet,
    ) -> FetchResponse {
        let is_long = records.len() > ITEMS_ON_THE_LOOP_MAX;
        let response = FetchResponse {
            other_bytes: bytes.len(),
            bytes,
            records,
            record_bytes,
            failed,
            errors,
            ..FetchResponse::default()
        };
        if is_long { response.with_small_records_copied() } else { response }
    }

    /// The response to a request that is refused as a whole. While topics have names, every partition has the error
    /// too.
    pub fn refusal(info: RequestInfo, error: ErrorCode, partitions: impl Iterator<Item = PartitionKey>) -> Vec<u8> {
        let mut partitions: Vec<_> = partitions
            .filter(|_| info.version < TOPIC_IDS_SINCE)
            .map(|key| (key.topic, PartitionResponse::unknown(key.index.0, error)))
            .collect();
        encode(Head::new(info, error.code(), NO_SESSION), &mut partitions, |topic| topic, &Vec::new()).0
    }

    /// The response to a client above its quota. It creates no session. An existing one goes on, and learns nothing.
    pub fn throttled(info: RequestInfo, context: FetchContext) -> Vec<u8> {
        let session_id = match context {
            FetchContext::Incremental { session_id } => session_id,
            FetchContext::Sessionless | FetchContext::Full { .. } => NO_SESSION,
        };
        encode(Head::new(info, 0, session_id), &mut [], |topic| topic, &Vec::new()).0
    }

    /// Counts the records and the errors for the metrics.
    pub fn count(&self, api: ApiKey, outputs: &mut SessionOutputs) {
        outputs.fetched += self.record_bytes;
        outputs.count_errors(api, self.errors);
        if !self.is_for_follower {
            outputs.consumed.extend_from_slice(&self.copied);
            self.records.iter().for_each(|(_, records)| add_topic_bytes(&mut outputs.consumed, records));
        }
    }

    /// Opens the records on this core.
    pub fn into_reply(self, arena: &Arena, spare: &mut SpareParts) -> Reply {
        let bytes = BufferRef::from_vec(self.bytes);
        let mut parts = VecDeque::from(spare.take());
        let mut from = 0;
        for (position, records) in self.records {
            parts.push_back(ResponsePart::Bytes(bytes.slice(from..position)));
            parts.extend(records.into_iter().map(|records| records.open(arena)));
            from = position;
        }
        if from < bytes.len() {
            parts.push_back(ResponsePart::Bytes(bytes.slice(from..bytes.len())));
        }
        Reply::Response(parts)
    }

    /// Copies the records of partitions that have few of them in memory. Otherwise a response about thousands of
    /// partitions would have thousands of parts, and sending them would hold the loop for milliseconds. At most
    /// `RESPONSE_WINDOW` bytes of each core are copied, since no core reads more for one response.
    fn with_small_records_copied(mut self) -> FetchResponse {
        let cached_bytes = |records: &Records| match records {
            Records::Cached(_, range) => Some(range.length as usize),
            Records::Stored(_) => None,
        };
        let is_small = |records: &[Records]| {
            records.iter().map(cached_bytes).sum::<Option<usize>>().is_some_and(|length| length <= COPIED_RECORDS_MAX)
        };
        let (mut bytes, mut kept, mut from) = (Vec::with_capacity(self.bytes.len() + RESPONSE_WINDOW), Vec::new(), 0);
        for (position, records) in self.records {
            bytes.extend_from_slice(&self.bytes[from..position]);
            from = position;
            if !is_small(&records) {
                kept.push((bytes.len(), records));
                continue;
            }
            add_topic_bytes(&mut self.copied, &records);
            for records in records {
                let Records::Cached(parcel, range) = records else { unreachable!("small records are in memory") };
                bytes.extend_from_slice(&parcel[..range.length as usize]);
            }
        }
        bytes.extend_from_slice(&self.bytes[from..]);
        (self.bytes, self.records) = (bytes, kept);
        self
    }
}

type Partitions<'a> = Vec<(&'a LocatedPartition, PartitionResponse)>;

/// Like Kafka, this puts unknown and denied partitions last, and unknown ids first among them. Other errors stay where
/// the request has their partition.
fn partition_responses(
    located: &[LocatedPartition],
    answers: impl Iterator<Item = FetchedPartition>,
    committed: bool,
) -> Partitions<'_> {
    let mut answers = answers.peekable();
    let (mut partitions, mut unknown) = (Vec::with_capacity(located.len()), Vec::new());
    for (number, located) in (0..).zip(located) {
        let index = located.requested.key.index.0;
        let partition = match (&located.source, located.location) {
            (Source::Quiet(offsets), _) => PartitionResponse::quiet(index, *offsets),
            (_, Err(error)) if located.is_unknown_or_denied() => {
                unknown.push((located, error));
                continue;
            }
            (_, Err(error)) => PartitionResponse::error(index, error),
            (_, Ok(_)) => match answers.next_if(|answer| answer.index.0 == number).map(|answer| answer.result) {
                Some(Ok(records)) => PartitionResponse::new(index, records, committed),
                Some(Err(error)) => PartitionResponse::error(index, errors::of_fetch(error)),
                None => PartitionResponse::unknown(index, ErrorCode::UnknownServerError),
            },
        };
        partitions.push((located, partition));
    }
    unknown.cold_sort_by_key(|(_, error)| *error != ErrorCode::UnknownTopicId);
    for (located, error) in unknown {
        partitions.push((located, PartitionResponse::unknown(located.requested.key.index.0, error)));
    }
    partitions
}

/// The addresses of the leaders that `add_leader` has named.
fn leader_endpoints(cluster: ClientView<'_>, partitions: &Partitions<'_>) -> Vec<NodeEndpoint> {
    let endpoints = cluster.endpoints_of(partitions.iter().filter_map(|(_, partition)| partition.leader()));
    let endpoint = |endpoint: BrokerEndpoint| NodeEndpoint {
        node_id: endpoint.node.0,
        host: endpoint.host,
        port: endpoint.port,
        rack: endpoint.rack,
        ..Default::default()
    };
    endpoints.into_iter().map(endpoint).collect()
}

/// Creates or updates the session, and removes partitions that an incremental response leaves out. Returns the session
/// with its id.
fn update_session(
    session: ResponseSession,
    uses_topic_ids: bool,
    partitions: &mut Partitions<'_>,
) -> (i32, Option<Box<FetchSession>>) {
    match session {
        ResponseSession::None | ResponseSession::New { id: NO_SESSION, .. } => (NO_SESSION, None),
        ResponseSession::New { id, privileged, now } => {
            let partitions = partitions.iter().map(|(located, partition)| {
                let summary = partition.summary();
                (located.requested.clone(), (!summary.has_error).then_some(summary.offsets))
            });
            (id, Some(Box::new(FetchSession::new(now, privileged, uses_topic_ids, partitions))))
        }
        ResponseSession::Known { id, mut session } => {
            if let Some(session) = &mut session {
                partitions.retain(|(located, partition)| {
                    let summary = partition.summary();
                    let is_known = matches!(located.source, Source::Quiet(..)) && located.sent == Some(summary.offsets);
                    !is_known && session.include_in_response(&located.requested.key, summary)
                });
            }
            (id, session)
        }
    }
}

/// What a response has apart from its partitions.
#[derive(Clone, Copy)]
struct Head {
    info: RequestInfo,
    error_code: i16,
    session_id: i32,
    /// The client reads with `read_committed`.
    committed: bool,
}

impl Head {
    fn new(info: RequestInfo, error_code: i16, session_id: i32) -> Head {
        Head { info, error_code, session_id, committed: false }
    }
}

/// Encodes a response without its records. Returns them with their positions. Partitions that follow one another and
/// have the same topic are joined.
fn encode<K>(
    Head { info, error_code, session_id, committed }: Head,
    partitions: &mut [(K, PartitionResponse)],
    topic_of: impl Fn(&K) -> &TopicKey,
    endpoints: &Vec<NodeEndpoint>,
) -> (Vec<u8>, Vec<(usize, Vec<Records>)>) {
    let valid = "a response has only fields that its version has";
    let head = FetchResponseHead { throttle_time_ms: info.throttle_ms as i32, error_code, session_id };
    let mut out = BytesMut::with_capacity(128 + 48 * partitions.len());
    let mut records = Vec::new();
    let is_same = |one: &(K, _), other: &(K, _)| topic_of(&one.0) == topic_of(&other.0);
    let topics = partitions.chunk_by(is_same).count();
    let mut writer =
        FetchResponseWriter::begin(&mut out, info.version, info.correlation_id, head, topics).expect(valid);
    for partitions in partitions.chunk_by_mut(is_same) {
        let (name, id) = match topic_of(&partitions[0].0) {
            TopicKey::Name(name) => (&**name, Uuid::ZERO),
            TopicKey::Id(id) => ("", id.0),
        };
        writer.topic(name, id, partitions.len()).expect(valid);
        for (_, partition) in partitions {
            if let Some(placed) = partition.write(&mut writer, committed).expect(valid) {
                records.push(placed);
            }
        }
    }
    writer.finish(endpoints).expect(valid);
    (out.into(), records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use handoff::StoredRange;
    use wire::{Decoder, Message, messages};

    fn cached(bytes: BufferRef, length: usize) -> Records {
        let range = StoredRange {
            owner: base::CoreId(0),
            partition: base::PartitionId::default(),
            length: length as u32,
            location: [0; 6],
        };
        Records::Cached(bytes.into_parcel(), range)
    }

    fn response(version: i16, mut partitions: Vec<(TopicKey, PartitionResponse)>) -> FetchResponse {
        let info = RequestInfo {
            sample_weight: 0,
            listener: base::ListenerId(0),
            api: ApiKey::Fetch,
            version,
            correlation_id: 42,
            throttle_ms: 0,
        };
        let (bytes, records) = encode(Head::new(info, 0, NO_SESSION), &mut partitions, |topic| topic, &Vec::new());
        FetchResponse { bytes, records, ..FetchResponse::default() }
    }

    /// The response as the client decodes it.
    fn received(response: FetchResponse, version: i16) -> messages::FetchResponse {
        let (mut bytes, mut from) = (Vec::new(), 0);
        for (position, records) in response.records {
            bytes.extend_from_slice(&response.bytes[from..position]);
            for records in records {
                let Records::Cached(parcel, range) = records else { panic!("all records are in memory") };
                bytes.extend_from_slice(&parcel[..range.length as usize]);
            }
            from = position;
        }
        bytes.extend_from_slice(&response.bytes[from..]);
        let mut d = Decoder::new(&bytes[4..]);
        assert_eq!(wire::read_response_header(&mut d, ApiKey::Fetch, version), Ok(42));
        let read = messages::FetchResponse::decode(&mut d, version).unwrap();
        d.finish().unwrap();
        read
    }

    #[test]
    fn a_response_about_thousands_of_partitions_has_few_parts() {
        const MANY: usize = 3000;
        let lengths: Vec<usize> =
            (0..MANY).map(|n| if n % 1000 == 7 { 2 * COPIED_RECORDS_MAX } else { n % 90 }).collect();
        // The parcel has more bytes than the response takes.
        let some = |length: usize| cached(BufferRef::from_vec(vec![length as u8; length + 5]), length);
        let partition = |length: &usize| {
            PartitionResponse::with_records(vec![some(length / 2), some(length - length / 2)], *length)
        };
        let topic = |(n, length)| (TopicKey::Id(base::TopicId(Uuid(n as u128))), partition(length));
        let response = response(18, lengths.iter().enumerate().map(topic).collect()).with_small_records_copied();
        assert_eq!(response.records.len(), 3, "only large records are parts of their own");
        let mut outputs = SessionOutputs::default();
        response.count(ApiKey::Fetch, &mut outputs);
        let counted: Vec<usize> = outputs.consumed.iter().map(|(_, bytes)| *bytes as usize).collect();
        assert_eq!(counted, [lengths.iter().sum::<usize>()], "all ranges name one topic, and share an entry");
        let read = received(response, 18);
        for (topic, length) in read.responses.iter().zip(&lengths) {
            let half = length / 2;
            let expected = [vec![half as u8; half], vec![(length - half) as u8; length - half]].concat();
            assert_eq!(topic.partitions[0].records.as_deref(), Some(&expected[..]));
        }
    }

    #[test]
    fn records_are_in_their_partition_in_every_version() {
        for version in [4, 12, 18] {
            let topic = |n: u128| match version >= TOPIC_IDS_SINCE {
                true => TopicKey::Id(base::TopicId(Uuid(n))),
                false => TopicKey::Name(format!("t{n}").into()),
            };
            let with = |text: &'static str| {
                PartitionResponse::with_records(
                    vec![cached(BufferRef::from_static(text.as_bytes()), text.len())],
                    text.len(),
                )
            };
            let without = PartitionResponse::unknown(1, ErrorCode::NotLeaderOrFollower);
            let topics = vec![(topic(1), with("first")), (topic(1), without), (topic(2), with("second"))];
            let read = received(response(version, topics), version);
            let records: Vec<_> =
                read.responses.iter().flat_map(|t| t.partitions.iter().map(|p| p.records.clone().unwrap())).collect();
            assert_eq!(records, vec!["first", "", "second"], "a partition without records has no null");
        }
    }
}
