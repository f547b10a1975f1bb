//! Sends stored records again. The console reads them itself, so their bytes never pass through a page.

use super::walk::Walk;
use crate::api::call::{Answer, Call, parse_json};
use crate::api::place::PartitionOffset;
use crate::failure::Failure;
use base::SortedSet;
use bytes::Bytes;
use client::records::{Header, NewRecord, Producer, ProducerOptions, Record, RecordDelivery, SendOutcome};
use client::{Cluster, OffsetSpec, SeekPosition, TopicPartition};
use serde::Deserialize;
use serde_json::json;
use std::ops::Range;

/// As many as a page lists.
const RECORDS_MAX: usize = 500;
/// It costs less to read past so many offsets than to ask the leader anew.
const GAP_MAX: i64 = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Resending {
    topic: String,
    records: Vec<PartitionOffset>,
    to: String,
    #[serde(default)]
    keep_partition: bool,
    #[serde(default)]
    keep_timestamp: bool,
}

/// Partitions and offsets.
type Wanted = SortedSet<(i32, i64)>;

struct Sender {
    producer: Producer,
    stored: Vec<RecordDelivery>,
}

pub(in crate::api) fn resend(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let asked: Resending = parse_json(call.body)?;
    if !(1..=RECORDS_MAX).contains(&asked.records.len()) {
        return Err(Failure::Invalid(format!("Name 1 to {RECORDS_MAX} records.")));
    }
    let named = asked.records.iter().map(|record| Ok((record.partition, record.offset()?)));
    let named = named.collect::<Result<Wanted, Failure>>()?;
    let wanted = asked.existing(cluster, &named)?;
    let producer = Producer::new(cluster, &asked.to, ProducerOptions::default())?;
    let mut sender = Sender { producer, stored: Vec::new() };
    asked.copy_all(cluster, &wanted, &mut sender).map_err(|failure| match sender.stored.len() {
        0 => failure,
        sent => failure.followed_by(&format!("{sent} of {} records were sent.", named.len())),
    })?;
    let last = sender.stored.last().ok_or_else(|| Failure::NotFound("The topic has none of these records.".into()))?;
    Ok(json!({
        "sent": sender.stored.len(),
        "missing": named.len() - sender.stored.len(),
        "partition": last.partition,
        "offset": last.offset.to_string(),
    }))
}

impl Resending {
    /// Leaves out the offsets beyond the ends of their partitions. Fails if a partition cannot be kept.
    fn existing(&self, cluster: &mut Cluster, named: &Wanted) -> Result<Wanted, Failure> {
        let source = cluster.topic(&self.topic)?;
        let target_partitions = cluster.topic(&self.to)?.partitions.len() as i32;
        let mut partitions = Vec::new();
        for index in named.iter().map(|(index, _)| *index).collect::<SortedSet<_>>() {
            source.leader(index)?;
            if self.keep_partition && index >= target_partitions {
                let text = format!("The topic {} has no partition {index}. Do not keep the partition.", self.to);
                return Err(Failure::Invalid(text));
            }
            partitions.push(TopicPartition::new(&self.topic, index));
        }
        let places = client::locate_position(cluster, &partitions, SeekPosition::Start, OffsetSpec::End)?;
        let exists = |(index, offset): &(i32, i64)| {
            let place = places[&TopicPartition::new(&self.topic, *index)];
            (place.start..place.end).contains(offset)
        };
        Ok(named.iter().copied().filter(exists).collect())
    }

    /// The records of a partition keep their order.
    fn copy_all(&self, cluster: &mut Cluster, wanted: &Wanted, sender: &mut Sender) -> Result<(), Failure> {
        for run in runs(wanted) {
            let mut walk = Walk::new(&self.topic, &[run], false);
            while !walk.is_done() {
                if let Some(record) = walk.step(cluster)?.filter(|it| wanted.contains(&(it.partition, it.offset))) {
                    sender.push(cluster, self.copy_of(&record))?;
                }
            }
        }
        sender.flush(cluster)
    }

    /// It has its own bytes, because those of `record` keep a whole batch in memory.
    fn copy_of(&self, record: &Record) -> NewRecord {
        let own = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
        let header = |header: &Header| Header { key: Bytes::copy_from_slice(&header.key), value: own(&header.value) };
        NewRecord {
            partition: self.keep_partition.then_some(record.partition),
            timestamp: self.keep_timestamp.then_some(record.timestamp),
            key: own(&record.key),
            value: own(&record.value),
            headers: record.headers.iter().map(header).collect(),
        }
    }
}

/// Ranges that cover all wanted offsets, and few others.
fn runs(wanted: &Wanted) -> Vec<(i32, Range<i64>)> {
    let mut runs: Vec<(i32, Range<i64>)> = Vec::new();
    for &(partition, offset) in wanted {
        match runs.last_mut() {
            Some((last, run)) if *last == partition && offset - run.end <= GAP_MAX => run.end = offset + 1,
            _ => runs.push((partition, offset..offset + 1)),
        }
    }
    runs
}

impl Sender {
    fn push(&mut self, cluster: &mut Cluster, record: NewRecord) -> Result<(), Failure> {
        if !self.producer.has_room_for(&record) {
            self.flush(cluster)?;
        }
        Ok(self.producer.push(record)?)
    }

    fn flush(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let mut first_error = None;
        for outcome in self.producer.flush(cluster) {
            match outcome {
                SendOutcome::Stored(delivery) => self.stored.push(delivery),
                SendOutcome::NotStored(error) => first_error = first_error.or(error),
                SendOutcome::Unknown(error) => {
                    let doubt = error.map(|error| error.with_advice("unconfirmed records may be stored all the same"));
                    first_error = doubt.or(first_error);
                }
            }
        }
        first_error.map_or(Ok(()), |error| Err(error.into()))
    }
}
