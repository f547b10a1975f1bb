//! Reads the messages that the control plane sends and receives, and checks the order of a transaction's writes:
//!
//! 1. No marker leaves before the PREPARE record of its transaction is durable.
//! 2. No COMPLETE record leaves before all markers are written.
//! 3. OffsetFetch returns no offset of a transaction before its marker in `__consumer_offsets` is durable.
//!
//! A record counts as durable once the data plane has confirmed its append, or has returned it to a load.

use crate::processes::LinkWatcher;
use base::{GROUP_TOPIC, Offset, PartitionId, ProducerId, SortedMap, SortedSet, TRANSACTION_TOPIC, TopicId};
use batch::{BatchView, Batches, EndTransaction};
use link::{InternalAppendRefusal, ToControlPlane, ToDataplane};
use wire::messages::{OffsetCommitValue, OffsetFetchResponse};
use wire::{ApiKey, Decoder, ErrorCode, Message};
use workloads::{Checked, Situations, StateRecord, StoredState, Violation};

/// A request on the link that has no answer yet.
#[derive(Debug)]
enum Pending {
    Append { partition: PartitionId, batches: Vec<u8>, has_prepare: bool },
    Read { partition: PartitionId, from: Offset, batches: Vec<u8> },
}

/// The last durable record of a transactional id.
#[derive(Debug)]
struct DurableState {
    record: StateRecord,
    /// After PREPARE: the partitions whose markers are not known to be written.
    unmarked: SortedSet<(String, i32)>,
}

/// A durable batch in `__consumer_offsets`.
#[derive(Clone, Copy, Debug)]
enum GroupBatch {
    /// All offsets of a transaction have the same value, which no other transaction has.
    Offsets(i64),
    Marker {
        commits: bool,
    },
}

#[derive(Debug, Default)]
pub struct LinkObserver {
    topics: SortedMap<TopicId, String>,
    /// By id. Reads have `true` in their key, because their ids may be those of appends, too.
    pending: SortedMap<(bool, u64), Pending>,
    markers: SortedMap<u64, ProducerId>,
    verifications: SortedSet<u64>,
    /// The versions of the OffsetFetch requests.
    offset_fetches: SortedMap<u64, i16>,
    states: SortedMap<String, DurableState>,
    group_batches: SortedMap<(PartitionId, ProducerId, Offset), GroupBatch>,
    /// Where each offset value is in `group_batches`.
    offset_values: SortedMap<i64, (PartitionId, ProducerId, Offset)>,
    situations: Situations,
}

impl LinkWatcher for LinkObserver {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        match message {
            ToControlPlane::Hello(_) => self.on_link_ended(),
            ToControlPlane::Forward(request) if request.api_key == ApiKey::OffsetFetch.code() => {
                self.offset_fetches.insert(request.id, request.api_version);
            }
            ToControlPlane::VerifyTransaction(verification) => {
                self.verifications.insert(verification.id);
            }
            ToControlPlane::InternalAppended { id, result } => self.on_appended(*id, result)?,
            ToControlPlane::InternalReadPart { id, bytes } => {
                if let Some(Pending::Read { batches, .. }) = self.pending.get_mut(&(true, *id)) {
                    batches.extend_from_slice(bytes);
                }
            }
            ToControlPlane::InternalRead { id, result } => {
                let pending = self.pending.remove(&(true, *id));
                if let (Some(Pending::Read { partition, from, batches }), Ok(slice)) = (pending, result) {
                    self.on_loaded(partition, from, &[&batches, &slice.batches[..]].concat())?;
                }
            }
            ToControlPlane::MarkersWritten { id, error_codes } => {
                let Some(producer) = self.markers.get(id).copied() else { return Ok(()) };
                for (partition, code) in error_codes {
                    match *code == ErrorCode::None.code() {
                        true => self.on_marker_written(producer, *partition),
                        false => self.situations.count(&format!("markers refused with {}", ErrorCode::name_of(*code))),
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        match message {
            ToDataplane::Assignments(part) => {
                self.topics.extend(part.assignments.iter().map(|one| (one.partition.topic, one.topic_name.clone())));
            }
            ToDataplane::InternalAppend(append) => self.on_append(append.id, append.partition, &append.batches)?,
            ToDataplane::InternalRead(read) => {
                let pending = Pending::Read { partition: read.partition, from: read.offset, batches: Vec::new() };
                self.pending.insert((true, read.id), pending);
            }
            ToDataplane::WriteMarkers(markers) => {
                self.markers.insert(markers.id, markers.marker.producer_id);
                self.on_marker_sent(markers.marker.producer_id, markers.marker.commits)?;
            }
            ToDataplane::TransactionVerified { id, .. } => drop(self.verifications.remove(id)),
            ToDataplane::Answer { id, response } => {
                if let Some((version, response)) = self.offset_fetches.remove(id).zip(response.as_ref()) {
                    self.on_offsets_fetched(version, response)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// No request on the link will be answered.
    fn on_link_ended(&mut self) {
        self.pending.clear();
        self.markers.clear();
        self.verifications.clear();
        self.offset_fetches.clear();
    }
}

impl LinkObserver {
    pub fn situations(&self) -> &Situations {
        &self.situations
    }

    /// What a fault would interrupt now.
    pub fn work_under_way(&self) -> impl Iterator<Item = &'static str> {
        let prepared = || self.states.values().filter(|one| matches!(one.record.state, StoredState::Prepare { .. }));
        let is_half_marked = |one: &DurableState| (1..one.record.partitions.len()).contains(&one.unmarked.len());
        let is_prepare = |pending: &Pending| matches!(pending, Pending::Append { has_prepare: true, .. });
        let work = [
            (!self.verifications.is_empty(), "during a verification"),
            (self.pending.values().any(is_prepare), "while PREPARE is written"),
            (prepared().next().is_some(), "between PREPARE and COMPLETE"),
            (prepared().any(is_half_marked), "between two markers"),
            (self.pending.keys().any(|(is_read, _)| *is_read), "during a load"),
        ];
        work.into_iter().filter(|(is_under_way, _)| *is_under_way).map(|(_, name)| name)
    }

    fn topic_of(&self, partition: PartitionId) -> &str {
        &self.topics[&partition.topic]
    }

    fn on_append(&mut self, id: u64, partition: PartitionId, batches: &[u8]) -> Checked<()> {
        let mut has_prepare = false;
        for batch in views(batches) {
            if self.topic_of(partition) == TRANSACTION_TOPIC {
                for record in StateRecord::all_of(&batch)? {
                    has_prepare |= matches!(record.state, StoredState::Prepare { .. });
                    self.on_state_sent(&record)?;
                }
            } else if let Some(marker) = marker_of(&batch) {
                self.on_marker_sent(batch.producer_id(), marker.committed)?;
            }
        }
        self.pending.insert((false, id), Pending::Append { partition, batches: batches.to_vec(), has_prepare });
        Ok(())
    }

    fn on_state_sent(&mut self, record: &StateRecord) -> Checked<()> {
        let (id, known) = (&record.transactional_id, self.states.get(&record.transactional_id));
        if let Some(known) = known.filter(|known| !known.unmarked.is_empty()) {
            return Err(Violation(format!(
                "{id} stores {:?} before its markers in {:?}",
                record.state, known.unmarked
            )));
        }
        let has_expired = matches!(record.state, StoredState::Idle) && record.producer.is_none();
        self.situations.count_if(has_expired, "transactional ids expired");
        Ok(())
    }

    fn on_marker_sent(&mut self, producer: ProducerId, commits: bool) -> Checked<()> {
        let durable = self.states.values().map(|one| &one.record).find(|record| record.producer == Some(producer));
        match durable.map(|record| record.state) {
            Some(StoredState::Prepare { commits: decided }) if decided == commits => Ok(()),
            state => Err(Violation(format!("a marker leaves before PREPARE is durable: {producer:?} has {state:?}"))),
        }
    }

    fn on_marker_written(&mut self, producer: ProducerId, partition: PartitionId) {
        let name = (self.topic_of(partition).to_owned(), partition.index.0);
        for state in self.states.values_mut().filter(|state| state.record.producer == Some(producer)) {
            let is_first = state.unmarked.remove(&name);
            self.situations.count_if(!is_first, "markers written again");
        }
    }

    fn on_appended(&mut self, id: u64, result: &Result<Offset, InternalAppendRefusal>) -> Checked<()> {
        let Some(Pending::Append { partition, batches, .. }) = self.pending.remove(&(false, id)) else { return Ok(()) };
        let mut base = match result {
            Ok(base) => *base,
            Err(refusal) => {
                let end = match refusal {
                    InternalAppendRefusal::Unknown => "with an unknown end".to_owned(),
                    InternalAppendRefusal::OtherEpoch { .. } => "refused for their leader epoch".to_owned(),
                    InternalAppendRefusal::Refused { error_code, .. } => {
                        format!("refused with {}", ErrorCode::name_of(*error_code))
                    }
                };
                self.situations.count(&format!("appends of coordinators {end}"));
                return Ok(());
            }
        };
        for batch in views(&batches) {
            self.on_durable(partition, &batch, base)?;
            if batch.is_control() {
                self.on_marker_written(batch.producer_id(), partition);
            }
            base.0 += i64::from(batch.last_offset_delta()) + 1;
        }
        Ok(())
    }

    fn on_loaded(&mut self, partition: PartitionId, mut next: Offset, batches: &[u8]) -> Checked<()> {
        let mut has_gap = false;
        for batch in views(batches) {
            has_gap |= batch.base_offset() > next;
            next = batch.next_offset();
            self.on_durable(partition, &batch, batch.base_offset())?;
        }
        self.situations.count_if(has_gap, &format!("reads of a cleaned {}", self.topics[&partition.topic]));
        Ok(())
    }

    fn on_durable(&mut self, partition: PartitionId, batch: &BatchView<'_>, base: Offset) -> Checked<()> {
        if self.topic_of(partition) == GROUP_TOPIC {
            let key = (partition, batch.producer_id(), base);
            if let Some(marker) = marker_of(batch) {
                self.group_batches.insert(key, GroupBatch::Marker { commits: marker.committed });
            } else if let Some(value) = offset_value_of(batch) {
                self.group_batches.insert(key, GroupBatch::Offsets(value));
                self.offset_values.entry(value).or_insert(key);
            }
            return Ok(());
        }
        for mut record in StateRecord::all_of(batch)? {
            record.offset.0 += base.0 - batch.base_offset().0;
            if self.states.get(&record.transactional_id).is_none_or(|known| known.record.offset < record.offset) {
                let is_prepare = matches!(record.state, StoredState::Prepare { .. });
                let unmarked = record.partitions.iter().filter(|_| is_prepare).cloned().collect();
                self.states.insert(record.transactional_id.clone(), DurableState { record, unmarked });
            }
        }
        Ok(())
    }

    fn on_offsets_fetched(&mut self, version: i16, response: &[u8]) -> Checked<()> {
        let mut decoder = Decoder::new(response);
        let response = wire::read_response_header(&mut decoder, ApiKey::OffsetFetch, version)
            .and_then(|_| OffsetFetchResponse::decode(&mut decoder, version))
            .map_err(|error| Violation(format!("an OffsetFetch response cannot be decoded: {error}")))?;
        let partitions = response.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| &topic.partitions);
        for value in partitions.map(|partition| partition.committed_offset).filter(|value| *value >= 0) {
            if !self.has_durable_commit_marker(value) {
                return Err(Violation(format!("OffsetFetch returns the offset {value} before its marker is durable")));
            }
        }
        Ok(())
    }

    fn has_durable_commit_marker(&self, value: i64) -> bool {
        let Some(key @ (partition, producer, _)) = self.offset_values.get(&value).copied() else { return false };
        let mut later = self.group_batches.range(key..=(partition, producer, Offset(i64::MAX)));
        // A producer that retries may have stored its offsets more than once.
        let next = later.find(|(_, batch)| !matches!(batch, GroupBatch::Offsets(same) if *same == value));
        matches!(next, Some((_, GroupBatch::Marker { commits: true })))
    }
}

fn views(batches: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(batches).map(|batch| batch.expect("the link carries whole batches"))
}

fn marker_of(batch: &BatchView<'_>) -> Option<EndTransaction> {
    EndTransaction::from_batch(batch).ok().flatten()
}

/// The committed offset in the first record of a transactional batch.
fn offset_value_of(batch: &BatchView<'_>) -> Option<i64> {
    let record = batch.records().filter(|_| batch.is_transactional())?.next()?.ok()?;
    let mut decoder = Decoder::new(record.value?);
    let version = decoder.i16().ok()?;
    Some(OffsetCommitValue::decode(&mut decoder, version).ok()?.offset)
}
