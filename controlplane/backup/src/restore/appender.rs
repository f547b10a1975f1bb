//! Sends restored batches to the leaders of their partitions, with several requests in flight.
//!
//! Each piece names the offset at which its log must end before it. So a piece that is sent twice or too early changes
//! nothing, and after any failure the ends of the logs tell what is left to send.

use base::{SortedMap, Uuid};
use batch::Batches;
use bytes::{Buf, Bytes};
use client::{
    ClientError, ClientResult, Cluster, ErrorKind, OffsetSpec, Sent, Session, Subject, Target, TopicPartition, check,
    partition_offsets,
};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, ProduceResponse};

/// The size of a piece and of a request, unless one batch is larger.
pub(super) const PIECE_BYTES: usize = 1 << 20;
const PIECES_PER_REQUEST_MAX: usize = 500;
/// The requests in flight to one leader, and to all of them.
const IN_FLIGHT_MAX: usize = 8;
const ALL_IN_FLIGHT_MAX: usize = 64;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const VERSION: i16 = 13;

pub(super) struct Piece {
    /// An index into the names.
    pub partition: usize,
    /// The end of the log before it and after it.
    pub offsets: Range<i64>,
    pub batches: Bytes,
}

pub(super) struct Appender<'a> {
    cluster: &'a mut Cluster,
    names: &'a [TopicPartition],
    /// A topic that is deleted and created again meanwhile has another id, and gets nothing.
    topic_ids: Vec<Uuid>,
    leaders: Vec<Option<i32>>,
    links: SortedMap<i32, Link>,
    failed: Vec<Piece>,
    /// Why the first of those has failed. An error that is final replaces any other.
    error: Option<ClientError>,
}

/// The connection to one leader.
#[derive(Default)]
struct Link {
    session: Option<Session>,
    /// The next request, by partition.
    next: SortedMap<usize, Vec<Piece>>,
    next_bytes: usize,
    in_flight: VecDeque<(Sent, Vec<Piece>)>,
}

impl<'a> Appender<'a> {
    pub fn new(cluster: &'a mut Cluster, names: &'a [TopicPartition]) -> ClientResult<Appender<'a>> {
        let metadata = cluster.metadata(None)?;
        let topic_ids = names.iter().map(|name| Ok(metadata.topic(&name.topic)?.id)).collect::<ClientResult<_>>()?;
        let leaders = names.iter().map(|name| metadata.topic(&name.topic).ok()?.leader(name.partition).ok()).collect();
        Ok(Appender { cluster, names, topic_ids, leaders, links: SortedMap::new(), failed: Vec::new(), error: None })
    }

    /// The pieces of a partition must come in their order.
    pub fn push(&mut self, piece: Piece) -> ClientResult<()> {
        self.queue(piece);
        if self.error.is_some() { self.finish() } else { Ok(()) }
    }

    /// Returns when all pieces so far are acknowledged.
    pub fn finish(&mut self) -> ClientResult<()> {
        let deadline = Instant::now() + self.cluster.config().timeout();
        loop {
            self.drain();
            let Some(error) = self.error.take() else { return Ok(()) };
            if !error.is_retriable() || Instant::now() >= deadline {
                return Err(error);
            }
            std::thread::sleep(RETRY_PAUSE);
            self.queue_failed_again()?;
        }
    }

    fn queue(&mut self, piece: Piece) {
        let Some(leader) = self.leaders[piece.partition] else {
            let error =
                ClientError::of_code(ErrorCode::LeaderNotAvailable, None, self.names[piece.partition].subject());
            return self.fail([piece], error);
        };
        let link = self.links.entry(leader).or_default();
        if link.next_bytes + piece.batches.len() > PIECE_BYTES || link.next.len() >= PIECES_PER_REQUEST_MAX {
            self.send(leader);
        }
        let link = self.links.entry(leader).or_default();
        let follows = |earlier: &Vec<Piece>| earlier.last().is_some_and(|last| last.offsets.end == piece.offsets.start);
        if !link.next.get(&piece.partition).is_none_or(follows) {
            // The piece between them has failed.
            return self.failed.push(piece);
        }
        link.next_bytes += piece.batches.len();
        link.next.entry(piece.partition).or_default().push(piece);
    }

    fn send(&mut self, leader: i32) {
        let in_flight_max = (ALL_IN_FLIGHT_MAX / self.links.len()).clamp(2, IN_FLIGHT_MAX);
        while self.links[&leader].in_flight.len() >= in_flight_max {
            self.receive(leader);
        }
        let link = self.links.get_mut(&leader).expect("the caller has the link");
        link.next_bytes = 0;
        let pieces: Vec<Piece> = std::mem::take(&mut link.next).into_values().map(joined).collect();
        if pieces.is_empty() {
            return;
        }
        let request = request(&pieces, self.names, &self.topic_ids, self.cluster.timeout_ms());
        let session = link.session.take().map_or_else(|| self.cluster.take_session(Target::Node(leader)), Ok);
        match session.and_then(|mut session| Ok((session.send(VERSION, &request)?, session))) {
            Ok((sent, session)) => {
                link.session = Some(session);
                link.in_flight.push_back((sent, pieces));
            }
            Err(error) => self.lose_link(leader, pieces, error),
        }
    }

    fn receive(&mut self, leader: i32) {
        let link = self.links.get_mut(&leader).expect("the caller has the link");
        let (sent, pieces) = link.in_flight.pop_front().expect("a request is in flight");
        let session = link.session.as_mut().expect("a link with requests has its session");
        match session.receive::<ProduceRequest>(sent) {
            Ok(response) => self.settle(pieces, &response),
            Err(error) => self.lose_link(leader, pieces, error),
        }
    }

    fn settle(&mut self, pieces: Vec<Piece>, response: &ProduceResponse) {
        let mut answers = SortedMap::new();
        for topic in &response.responses {
            answers.extend(topic.partition_responses.iter().map(|answer| ((topic.topic_id, answer.index), answer)));
        }
        for piece in pieces {
            let name = &self.names[piece.partition];
            let answer = answers.get(&(self.topic_ids[piece.partition], name.partition));
            let outcome = answer.ok_or_else(|| ClientError::unanswered(name.subject())).and_then(|answer| {
                match ErrorCode::from_code(answer.error_code) {
                    Some(ErrorCode::OffsetOutOfRange) => Err(unexpected_end(name.subject(), piece.offsets.start)),
                    Some(code @ ErrorCode::CorruptMessage) => {
                        Err(ClientError::of_code(code, answer.error_message.as_deref(), name.subject())
                            .retriable(false))
                    }
                    _ => check(answer.error_code, answer.error_message.as_deref(), name.subject()),
                }
            });
            if let Err(error) = outcome {
                self.fail([piece], error);
            }
        }
    }

    fn lose_link(&mut self, leader: i32, pieces: Vec<Piece>, error: ClientError) {
        let link = self.links.get_mut(&leader).expect("the caller has the link");
        link.session = None;
        let others = std::mem::take(&mut link.in_flight).into_iter().flat_map(|(_, pieces)| pieces);
        self.fail(pieces.into_iter().chain(others), error);
    }

    fn fail(&mut self, pieces: impl IntoIterator<Item = Piece>, error: ClientError) {
        self.failed.extend(pieces);
        if self.error.as_ref().is_none_or(|first| first.is_retriable() && !error.is_retriable()) {
            self.error = Some(error);
        }
    }

    fn drain(&mut self) {
        let leaders: Vec<i32> = self.links.keys().copied().collect();
        leaders.iter().for_each(|leader| self.send(*leader));
        for leader in leaders {
            while !self.links[&leader].in_flight.is_empty() {
                self.receive(leader);
            }
        }
    }

    /// Looks up the leaders and the ends again, and queues what the logs lack of the failed pieces.
    fn queue_failed_again(&mut self) -> ClientResult<()> {
        self.cluster.forget_routes();
        let mut failed = std::mem::take(&mut self.failed);
        failed.sort_unstable_by_key(|piece| (piece.partition, piece.offsets.start));
        let names: Vec<TopicPartition> = failed.iter().map(|piece| self.names[piece.partition].clone()).collect();
        let ends = partition_offsets(self.cluster, &names, OffsetSpec::End)?;
        let metadata = self.cluster.metadata(None)?;
        for (name, leader) in self.names.iter().zip(&mut self.leaders) {
            *leader = metadata.topic(&name.topic)?.leader(name.partition).ok();
        }
        for (mut piece, name) in failed.into_iter().zip(&names) {
            if ends[name] < piece.offsets.end {
                piece.skip_to(ends[name]);
                self.queue(piece);
            }
        }
        Ok(())
    }
}

impl Piece {
    fn skip_to(&mut self, end: i64) {
        let appended = Batches::new(&self.batches).flatten().take_while(|batch| batch.next_offset().0 <= end);
        let bytes = appended.map(|batch| batch.size()).sum();
        self.batches.advance(bytes);
        self.offsets.start = self.offsets.start.max(end);
    }
}

/// The pieces follow each other.
fn joined(mut pieces: Vec<Piece>) -> Piece {
    let last = pieces.pop().expect("a listed partition has a piece");
    let Some(first) = pieces.first() else { return last };
    let parts: Vec<&[u8]> = pieces.iter().chain([&last]).map(|piece| &piece.batches[..]).collect();
    Piece { partition: last.partition, offsets: first.offsets.start..last.offsets.end, batches: parts.concat().into() }
}

fn request(pieces: &[Piece], names: &[TopicPartition], topic_ids: &[Uuid], timeout_ms: i32) -> ProduceRequest {
    let topics = pieces.chunk_by(|a, b| topic_ids[a.partition] == topic_ids[b.partition]).map(|of_topic| {
        let partitions = of_topic.iter().map(|piece| PartitionProduceData {
            index: names[piece.partition].partition,
            records: Some(piece.batches.clone()),
            restore_at: piece.offsets.start,
            ..Default::default()
        });
        TopicProduceData {
            topic_id: topic_ids[of_topic[0].partition],
            partition_data: partitions.collect(),
            ..Default::default()
        }
    });
    ProduceRequest { acks: -1, timeout_ms, topic_data: topics.collect(), ..Default::default() }
}

fn unexpected_end(subject: Subject<'_>, offset: i64) -> ClientError {
    ClientError::new(ErrorKind::Refused, format!("{subject} does not end at offset {offset}, as it should"))
        .retriable(true)
}
