//! Plays the partitions and the control plane. It answers every command at random: with success, with each possible
//! error, late, or in several outcomes. It answers a forwarded request with a response, in parts, or not at all.

use arena::{Arena, BufferRef, Parcel};
use base::{LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, Random, Sequence};
use bytes::{BufMut, Bytes, BytesMut};
use handoff::*;
use link::ForwardedRequest;
use session::SessionOutputs;
use std::collections::HashMap;
use wire::{ApiKey, ResponseKind};

/// Of all clients, only the well-behaved one sends a single batch in this version of Produce.
const GOOD_PRODUCE_VERSION: i16 = 9;
/// An unusual size, by which the commands of the client that behaves well are recognised.
pub const GOOD_FETCH_BYTES: i32 = (1 << 20) + 7;

/// Remembers which fetches wait for records.
#[derive(Default)]
pub struct Owner {
    waiting: HashMap<PendingRequestId, Vec<EntryIndex>>,
    /// Batches that came without a command.
    appends: Vec<DirectAppend>,
}

impl Owner {
    pub fn take_appends(&mut self, outputs: &mut SessionOutputs) {
        self.appends.append(&mut outputs.appends);
    }

    /// Answers one of the batches that came without a command.
    pub fn next_append(&mut self, random: &mut Random) -> Option<DirectAnswer> {
        let count = self.appends.len();
        let append = (count > 0).then(|| self.appends.swap_remove(random.below(count as u64) as usize))?;
        Some(DirectAnswer { request_id: append.request_id, produced: produced_entry(append.index, random) })
    }

    /// Answers the batch of the well-behaved client, if it came without a command.
    pub fn good_append(&mut self, number: i64) -> Option<DirectAnswer> {
        let at = self.appends.iter().position(|append| append.version == GOOD_PRODUCE_VERSION)?;
        let DirectAppend { request_id, index, .. } = self.appends.remove(at);
        Some(DirectAnswer { request_id, produced: good_batch(index, number) })
    }

    pub fn answer(&mut self, command: Command, arena: &Arena, random: &mut Random) -> Vec<Outcome> {
        match command {
            Command::Produce(produce) => produced(produce, random),
            Command::NoteRefusals(refusals) => {
                vec![Outcome::Produced {
                    request_id: refusals.request_id,
                    last: true,
                    entries: Vec::new(),
                    spent: Vec::new(),
                }]
            }
            Command::Fetch(fetch) => self.fetched(fetch, arena, random),
            Command::ReadWindow(window) => vec![read_window(window, arena, random)],
            Command::FollowerAlive { .. } => Vec::new(),
            Command::Cancel(request_id) => {
                self.waiting.remove(&request_id);
                Vec::new()
            }
            Command::ListOffsets(list) => {
                let entries = list.entries.iter().map(|entry| (entry.index, listed(random))).collect();
                vec![Outcome::OffsetsListed { request_id: list.request_id, entries }]
            }
            Command::EpochEnds(ends) => {
                let end = |random: &mut Random| match random.below(4) {
                    0 => Err(partition_error(random)),
                    1 => Ok(EpochEnd { epoch: None, end: None }),
                    _ => Ok(EpochEnd { epoch: Some(LeaderEpoch(1)), end: Some(Offset(9)) }),
                };
                let entries = ends.entries.iter().map(|entry| (entry.index, end(random))).collect();
                vec![Outcome::EpochEnds { request_id: ends.request_id, entries }]
            }
            Command::DeleteRecords(delete) => {
                let entries = delete.entries.iter().map(|entry| (entry.index, deleted(random))).collect();
                vec![Outcome::RecordsDeleted { request_id: delete.request_id, entries }]
            }
            Command::DescribeProducers(describe) => {
                let entries = describe.entries.iter().map(|entry| (entry.index, producers(random))).collect();
                vec![Outcome::ProducersDescribed { request_id: describe.request_id, entries }]
            }
            Command::DescribeLogs(describe) => vec![logs(describe, random)],
            Command::Share(_) | Command::ShareAcquire(_) => unreachable!("`ShareOwner` takes these"),
            Command::Internal(_) => panic!("nobody asked for an internal append or read"),
        }
    }

    fn fetched(&mut self, fetch: Fetch, arena: &Arena, random: &mut Random) -> Vec<Outcome> {
        let silent = fetch.wait && random.chance(1, 2);
        let mut bytes = 0u32;
        let mut refused = false;
        let entries: Vec<FetchedPartition> = fetch
            .entries
            .iter()
            .map(|entry| {
                let result = match random.below(6) {
                    _ if silent => Ok(FetchedRecords::default()),
                    0 => Err(fetch_error(random)),
                    _ => Ok(found(entry, arena, random)),
                };
                match &result {
                    Ok(records) => {
                        bytes = bytes.saturating_add(records.bytes);
                        refused |= records.diverging.is_some();
                    }
                    Err(_) => refused = true,
                }
                FetchedPartition { index: entry.index, result }
            })
            .collect();
        let waits = fetch.wait && !refused && bytes < fetch.bytes_min;
        let indexes: Vec<EntryIndex> = fetch.entries.iter().map(|entry| entry.index).collect();
        if waits && !indexes.is_empty() {
            self.waiting.insert(fetch.request_id, indexes);
        } else {
            self.waiting.remove(&fetch.request_id);
        }
        vec![Outcome::Fetched { request_id: fetch.request_id, spent: None, entries }]
    }

    /// Returns news for one waiting fetch. Each fetch gets news once.
    pub fn news(&mut self, random: &mut Random) -> Option<Outcome> {
        let mut waiting: Vec<PendingRequestId> = self.waiting.keys().copied().collect();
        waiting.sort_by_key(|request_id| (request_id.slot, request_id.generation));
        let request_id = *waiting.get(random.below(waiting.len().max(1) as u64) as usize)?;
        let indexes = self.waiting.remove(&request_id)?;
        let news = |index| FetchProgress { index, readable: random.below(1 << 20) as u32, urgent: random.chance(1, 3) };
        Some(Outcome::FetchProgress { request_id, entries: indexes.into_iter().map(news).collect() })
    }

    pub fn waiters(&self) -> usize {
        self.waiting.len()
    }
}

fn partition_error(random: &mut Random) -> PartitionError {
    use PartitionError::*;
    [Unknown, NotLeader, FencedEpoch, UnknownEpoch, Storage, Busy][random.below(6) as usize]
}

pub fn fetch_error(random: &mut Random) -> FetchError {
    match random.below(4) {
        0 => FetchError::OutOfRange,
        1 => FetchError::NegativeSize,
        2 => FetchError::Corrupt,
        _ => FetchError::Partition(partition_error(random)),
    }
}

fn unfit(random: &mut Random) -> MalformedRecords {
    let made: [fn(String) -> MalformedRecords; 4] = [
        MalformedRecords::NotOneBatch,
        MalformedRecords::Framing,
        MalformedRecords::Zstd,
        MalformedRecords::UnknownCodec,
    ];
    made[random.below(4) as usize]("why".to_owned())
}

fn produce_error(random: &mut Random) -> ProduceError {
    let message = || "why".to_owned();
    let records =
        || vec![InvalidRecord { index: 0, message: None }, InvalidRecord { index: 3, message: Some(message()) }];
    match random.below(17) {
        0 => ProduceError::Corrupt(message()),
        1 => ProduceError::InvalidRecord { message: message(), records: records() },
        2 => ProduceError::InvalidTimestamp { message: message(), records: records() },
        3 => ProduceError::TooLarge(message()),
        4 => ProduceError::BatchTooLarge(message()),
        5 => ProduceError::Malformed(unfit(random)),
        6 => ProduceError::UnsupportedForMessageFormat(message()),
        7 => ProduceError::Undecodable(message()),
        8 => ProduceError::NotEnoughReplicas,
        9 => ProduceError::NotEnoughReplicasAfterAppend,
        10 => ProduceError::TimedOut,
        11 => ProduceError::OutOfOrderSequence(message()),
        12 => ProduceError::InvalidProducerEpoch(message()),
        13 => ProduceError::InvalidTransactionState(message()),
        14 => ProduceError::UnknownProducer(message()),
        15 => ProduceError::Full,
        _ => ProduceError::Partition(partition_error(random)),
    }
}

fn produced_entry(index: EntryIndex, random: &mut Random) -> Produced {
    let appended = AppendedBatch {
        base_offset: Offset(random.below(1000) as i64),
        append_time: random.chance(1, 2).then_some(5),
        log_start: Offset(0),
    };
    let result = if random.chance(1, 4) { Err(produce_error(random)) } else { Ok(appended) };
    Produced { index, result, log_start: Offset(0), times: Default::default() }
}

/// Acknowledges a batch of the well-behaved client.
fn good_batch(index: EntryIndex, number: i64) -> Produced {
    let appended = AppendedBatch { base_offset: Offset(number), append_time: None, log_start: Offset(0) };
    Produced { index, result: Ok(appended), log_start: Offset(0), times: Default::default() }
}

/// Returns the entries in one outcome or one by one, in any order.
fn produced(produce: Produce, random: &mut Random) -> Vec<Outcome> {
    let request_id = produce.request_id;
    let mut entries: Vec<Produced> = produce.entries.iter().map(|entry| produced_entry(entry.index, random)).collect();
    if random.chance(1, 2) {
        return vec![Outcome::Produced { request_id, last: true, entries, spent: Vec::new() }];
    }
    let mut outcomes = Vec::new();
    while !entries.is_empty() {
        let entry = entries.swap_remove(random.below(entries.len() as u64) as usize);
        outcomes.push(Outcome::Produced {
            request_id,
            last: entries.is_empty(),
            entries: vec![entry],
            spent: Vec::new(),
        });
    }
    outcomes
}

/// Returns some records in memory, and some that must be read later.
fn found(entry: &FetchEntry, arena: &Arena, random: &mut Random) -> FetchedRecords {
    let mut records = FetchedRecords {
        high_watermark: Offset(random.below(100) as i64),
        last_stable_offset: Offset(50),
        log_start: Offset(0),
        aborted: if random.chance(1, 3) { vec![(ProducerId(4), Offset(2))] } else { Vec::new() },
        ..FetchedRecords::default()
    };
    if entry.last_fetched_epoch.is_some() && random.chance(1, 4) {
        records.diverging = Some((LeaderEpoch(0), Offset(3)));
        return records;
    }
    if let Some(piece) = random.chance(2, 3).then(|| piece(arena, 1 + random.below(5000) as usize)).flatten() {
        records.bytes += piece.len() as u32;
        records.again = Some(stretch(entry.partition, piece.len() as u32));
        records.ready.push(piece);
    }
    for _ in 0..random.below(3) {
        let length = 1 + random.below(400_000) as u32;
        records.rest.push(stretch(entry.partition, length));
        records.bytes += length;
    }
    records.first_batch = if records.bytes == 0 { 0 } else { 1 + random.below(u64::from(records.bytes)) as u32 };
    records
}

pub fn stretch(partition: PartitionId, length: u32) -> StoredRange {
    StoredRange { owner: base::CoreId(0), partition, length, location: [7; 6] }
}

pub fn piece(arena: &Arena, size: usize) -> Option<Parcel> {
    let mut buffer = arena.try_allocate(size)?;
    buffer.truncate(size);
    buffer.fill(0x77);
    Some(buffer.freeze().into_parcel())
}

/// Returns at most the requested bytes, and at least something while there is more.
fn read_window(window: ReadWindow, arena: &Arena, random: &mut Random) -> Outcome {
    let request_id = window.request_id;
    if random.chance(1, 20) {
        return Outcome::Window { request_id, result: Err(fetch_error(random)) };
    }
    let mut left = window.bytes_max;
    let mut pieces = Vec::new();
    let mut rest = Vec::new();
    for stretch in window.ranges {
        let take = stretch.length.min(left);
        let taken = if take > 0 { piece(arena, take as usize) } else { None };
        let got = taken.as_ref().map_or(0, |piece| piece.len() as u32);
        pieces.extend(taken.map(|piece| (piece, stretch.first(got))));
        left -= got;
        if got < stretch.length {
            left = 0;
            rest.push(stretch.after(got));
        }
    }
    if pieces.is_empty() {
        return Outcome::Window { request_id, result: Err(FetchError::Partition(PartitionError::Busy)) };
    }
    Outcome::Window { request_id, result: Ok(WindowRead { pieces, rest }) }
}

fn listed(random: &mut Random) -> Result<ListedOffset, ListOffsetsError> {
    match random.below(6) {
        0 => Err(ListOffsetsError::Partition(partition_error(random))),
        1 => Err(ListOffsetsError::OffsetNotAvailable),
        2 => Err(ListOffsetsError::UnsupportedVersion),
        3 => Err(ListOffsetsError::Corrupt),
        4 => Ok(ListedOffset { offset: None, timestamp: None, epoch: None }),
        _ => Ok(ListedOffset { offset: Some(Offset(7)), timestamp: Some(8), epoch: Some(LeaderEpoch(1)) }),
    }
}

fn deleted(random: &mut Random) -> Result<Offset, DeleteRecordsError> {
    match random.below(5) {
        0 => Err(DeleteRecordsError::Partition(partition_error(random))),
        1 => Err(DeleteRecordsError::OutOfRange),
        2 => Err(DeleteRecordsError::TimedOut),
        3 => Err(DeleteRecordsError::PolicyViolation),
        _ => Ok(Offset(3)),
    }
}

fn producers(random: &mut Random) -> Result<DescribedProducers, PartitionError> {
    if random.chance(1, 4) {
        return Err(partition_error(random));
    }
    let facts = ProducerFacts {
        id: ProducerId(4),
        epoch: ProducerEpoch(1),
        last_sequence: random.chance(1, 2).then_some(Sequence(3)),
        last_timestamp: 5,
        coordinator_epoch: random.chance(1, 2).then_some(6),
        transaction_start: random.chance(1, 2).then_some(Offset(2)),
    };
    let producers = vec![facts; random.below(3) as usize];
    Ok(DescribedProducers { producers, next: random.chance(1, 4).then_some(ProducerId(5)) })
}

fn logs(describe: DescribeLogs, random: &mut Random) -> Outcome {
    let facts = |partition| LogFacts {
        partition,
        size: random.below(1 << 30),
        evictable: 0,
        lag: 0,
        end: base::Offset::ZERO,
        future: false,
    };
    Outcome::LogsDescribed {
        request_id: describe.request_id,
        logs: describe.partitions.into_iter().map(facts).collect(),
        drive: handoff::DriveFacts { total: 1 << 40, usable: 1 << 39, ..Default::default() },
    }
}

/// The response of the control plane in parts. `None` for the last part closes the connection. The response is an
/// empty one of the right API and version.
pub fn forwarded(forward: &ForwardedRequest, random: &mut Random) -> (Vec<Bytes>, Option<Bytes>) {
    if random.chance(1, 6) {
        return (Vec::new(), None);
    }
    let api = ApiKey::from_code(forward.api_key).expect("only known requests are forwarded");
    let mut bytes = BytesMut::new();
    wire::put_response_header(&mut bytes, api, forward.api_version, forward.correlation_id).expect("no tags");
    match empty_response(api, forward.api_version) {
        Some(response) => response.encode(&mut bytes, forward.api_version).expect("it was read in this version"),
        None => bytes.put_slice(&[0; 40]),
    }
    let mut bytes = bytes.freeze();
    let mut parts = Vec::new();
    while random.chance(1, 4) && bytes.len() > 1 {
        parts.push(bytes.split_to(bytes.len() / 2));
    }
    (parts, Some(bytes))
}

/// For most APIs, zeros decode as an empty response.
fn empty_response(api: ApiKey, version: i16) -> Option<ResponseKind> {
    ResponseKind::decode(api, version, &mut wire::Decoder::new(&[0; 64])).ok()
}

/// Returns whether this command looks like one for a request of the well-behaved client.
pub fn is_good(command: &Command) -> bool {
    match command {
        Command::Produce(produce) => produce.version == GOOD_PRODUCE_VERSION && produce.entries.len() == 1,
        Command::Fetch(fetch) => fetch.bytes_max == GOOD_FETCH_BYTES as u32 && fetch.entries.len() == 1,
        _ => false,
    }
}

/// Answers a command for the well-behaved client. `number` is the offset or the record in the answer.
pub fn good_outcome(command: Command, number: i64) -> Outcome {
    match command {
        Command::Produce(produce) => {
            let entry = good_batch(produce.entries[0].index, number);
            Outcome::Produced { request_id: produce.request_id, last: true, entries: vec![entry], spent: Vec::new() }
        }
        Command::Fetch(fetch) => {
            let bytes = BufferRef::from_vec(number.to_be_bytes().to_vec());
            let records = FetchedRecords {
                high_watermark: Offset(number),
                bytes: 8,
                first_batch: 8,
                again: Some(stretch(fetch.entries[0].partition, 8)),
                ready: vec![bytes.into_parcel()],
                ..Default::default()
            };
            let entry = FetchedPartition { index: fetch.entries[0].index, result: Ok(records) };
            Outcome::Fetched { request_id: fetch.request_id, spent: None, entries: vec![entry] }
        }
        other => panic!("{other:?} is not asked for by the client that behaves"),
    }
}
