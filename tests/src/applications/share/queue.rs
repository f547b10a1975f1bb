//! A topic, its share group and its dead-letter topic, as a producer and an operator see them.

use super::delivery::{ensure_equal, value_at};
use super::letters::DeadLetter;
use super::place::Place;
use crate::applications::records::now;
use crate::raw::RawConnection;
use crate::transactional::insist;
use crate::{Result, topics, wait};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer, Batches, RecordView};
use bytes::Bytes;
use harness::{NODE_PATIENCE, succeeded};
use perf::client::{fetch_request, produce_request};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest};

pub(crate) const LOCK_DURATION: &str = "share.record.lock.duration.ms";
pub(crate) const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
pub(crate) const LETTERS_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(super) const LETTERS_COPY: &str = "errors.deadletterqueue.copy.record.enable";

const GROUP_RESOURCE: i8 = 32;
const PRODUCER: ProducerId = ProducerId(7001);
const FETCH_BYTES: i32 = 1 << 14;
const SEGMENT_MS: i64 = 60_000;
/// The records are old, so that their time can move on by some segments and still lie in the past.
const AGE_MS: i64 = 10 * SEGMENT_MS;

pub(crate) struct Queue {
    place: Place,
    end: i64,
    sequence: i32,
    time: WallMillis,
    /// The next offset to read in the dead-letter topic.
    next_letter: i64,
}

impl Queue {
    /// The group begins at offset 0. Its dead letters are copies of the records. `policy` is the `cleanup.policy`.
    pub(crate) fn create(bootstrap: &[SocketAddr], name: &str, policy: &str) -> Result<Queue> {
        Queue::with_partitions(bootstrap, name, policy, 1)
    }

    /// The queue itself writes and reads only partition 0.
    pub(super) fn with_partitions(
        bootstrap: &[SocketAddr],
        name: &str,
        policy: &str,
        partitions: i32,
    ) -> Result<Queue> {
        let mut raw = RawConnection::new(bootstrap[0]);
        let segment_ms = SEGMENT_MS.to_string();
        let settings = [("cleanup.policy", policy), ("segment.ms", &segment_ms), ("min.cleanable.dirty.ratio", "0")];
        let place = Place {
            bootstrap: bootstrap.to_vec(),
            group: format!("{name}-workers"),
            topic: name.to_owned(),
            topic_id: topics::create(&mut raw, name, partitions, &settings)?,
            letters_topic: format!("dlq.{name}"),
        };
        topics::create(&mut raw, &place.letters_topic, 1, &[("errors.deadletterqueue.group.enable", "true")])?;
        let queue = Queue { place, end: 0, sequence: 0, time: WallMillis(now()?.0 - AGE_MS), next_letter: 0 };
        let letters = &queue.place.letters_topic;
        queue.configure(&[
            ("share.auto.offset.reset", "earliest"),
            (LETTERS_TOPIC, letters),
            (LETTERS_COPY, "true"),
        ])?;
        Ok(queue)
    }

    pub(crate) fn place(&self) -> &Place {
        &self.place
    }

    /// Goes on in a restored cluster, whose log ends at `end`, and knows no producer.
    pub(super) fn move_to(&mut self, bootstrap: &[SocketAddr], end: i64) -> Result<()> {
        self.place.bootstrap = bootstrap.to_vec();
        self.place.topic_id = harness::topics::topic_id(bootstrap[0], &self.place.topic)?;
        self.end = end;
        self.sequence = 0;
        Ok(())
    }

    /// Changes settings of the group, and waits until each broker knows them.
    pub(crate) fn configure(&self, settings: &[(&str, &str)]) -> Result<()> {
        let configs = settings.iter().map(|&(name, value)| AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let changed = AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: self.place.group.as_str().into(),
            configs: configs.collect(),
            ..Default::default()
        };
        let described = DescribeConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: changed.resource_name.clone(),
            configuration_keys: None,
            ..Default::default()
        };
        let change = IncrementalAlterConfigsRequest { resources: vec![changed], ..Default::default() };
        insist(&mut RawConnection::new(self.place.bootstrap[0]), 1, change)?;
        let describe = DescribeConfigsRequest { resources: vec![described], ..Default::default() };
        self.place.bootstrap.iter().try_for_each(|address| {
            let mut raw = RawConnection::new(*address);
            wait::until("the settings of the group", NODE_PATIENCE, || {
                let response = raw.connection()?.call(4, &describe)?;
                let configs = response.results.iter().flat_map(|result| &result.configs);
                let known = configs.filter(|one| settings.contains(&(&*one.name, one.value.as_deref().unwrap_or(""))));
                Ok((known.count() == settings.len()).then_some(()))
            })
        })
    }

    /// Writes a batch with these keys, and returns its offsets. The write is idempotent, so it survives an election.
    pub(crate) fn write(&mut self, keys: &[&str]) -> Result<Range<i64>> {
        let offsets = self.end..self.end + keys.len() as i64;
        let mut batch = BatchBuilder::new();
        let base_sequence = Some(Sequence(self.sequence));
        batch.producer(BatchProducer { id: PRODUCER, epoch: ProducerEpoch(0), base_sequence });
        for (offset, key) in offsets.clone().zip(keys) {
            batch.append(self.time, Some(key.as_bytes()), Some(value_at(offset).as_bytes()), &[]);
        }
        self.append(batch.build().into(), keys.len() as i64)?;
        self.sequence += keys.len() as i32;
        Ok(offsets)
    }

    /// Writes many records with one key and an empty value, for the cleaner to remove.
    pub(super) fn fill(&mut self, key: &str, batches: i64, records_per_batch: i64) -> Result<()> {
        let mut batch = BatchBuilder::new();
        for _ in 0..records_per_batch {
            batch.append(self.time, Some(key.as_bytes()), Some(b""), &[]);
        }
        let batch: Bytes = batch.build().into();
        (0..batches).try_for_each(|_| self.append(batch.clone(), records_per_batch))
    }

    fn append(&mut self, batch: Bytes, records: i64) -> Result<()> {
        let request = produce_request(&self.place.topic, 0, batch, -1, NODE_PATIENCE);
        let first = wait::until_success("a write to the queue", NODE_PATIENCE, || {
            let response = self.place.leader_of(&self.place.topic)?.call(12, &request)?;
            let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
            succeeded("Produce", result.map(|result| result.error_code))?;
            Ok(result.map(|result| result.base_offset))
        })?;
        ensure_equal("the offset of a new batch", first, Some(self.end))?;
        self.end += records;
        Ok(())
    }

    /// Begins a new segment with one more record. Waits until the cleaner has left only these offsets.
    pub(super) fn clean(&mut self, left: &[i64]) -> Result<()> {
        self.time.0 += 2 * SEGMENT_MS;
        self.write(&["in the active segment"])?;
        wait::until_success("the cleaner", 2 * NODE_PATIENCE, || {
            self.read(&self.place.topic, 0, |offset, _| match left.contains(&offset) {
                true => Ok(()),
                false => Err(format!("offset {offset} is still there").into()),
            })
        })
        .map(drop)
    }

    /// Reads up to the high watermark, and returns it.
    fn read(&self, topic: &str, from: i64, mut take: impl FnMut(i64, &RecordView<'_>) -> Result<()>) -> Result<i64> {
        let mut connection = self.place.leader_of(topic)?;
        let mut next = from;
        loop {
            let response = connection.call(12, &fetch_request(topic, 0, next, FETCH_BYTES, Duration::ZERO))?;
            let found = response.responses.first().and_then(|topic| topic.partitions.first());
            let found = found.ok_or("Fetch answered without the partition")?;
            succeeded("Fetch", Some(found.error_code))?;
            if next >= found.high_watermark {
                return Ok(next);
            }
            let mut after = None;
            // The response may end in the middle of a batch.
            for batch in Batches::new(found.records.as_deref().unwrap_or_default()).map_while(|batch| batch.ok()) {
                for record in batch.records().ok_or("a batch is compressed")? {
                    let record = record?;
                    take(batch.header().offset_at(record.offset_delta).0, &record)?;
                }
                after = Some(batch.next_offset().0);
            }
            next = after.ok_or("Fetch returned no batch")?;
        }
    }

    /// The dead letters since the last call that succeeded.
    pub(crate) fn new_letters(&mut self) -> Result<Vec<DeadLetter>> {
        let mut letters = Vec::new();
        self.next_letter = self.read(&self.place.letters_topic, self.next_letter, |_, record| {
            letters.push(DeadLetter::decode(record, &self.place.topic, &self.place.group)?);
            Ok(())
        })?;
        Ok(letters)
    }

    /// The next dead letters must be these. `expected` is sorted by offset.
    pub(crate) fn expect_letters(&mut self, expected: &[DeadLetter]) -> Result<()> {
        let mut found = Vec::new();
        wait::until_success("dead letters", NODE_PATIENCE, || {
            found.extend(self.new_letters()?);
            if found.len() < expected.len() { Err(format!("there are only {found:?}").into()) } else { Ok(()) }
        })?;
        found.sort_by_key(|letter| letter.offset);
        ensure_equal("the dead letters", found.as_slice(), expected)
    }

    /// The stored start offset and the lag of the group.
    pub(crate) fn progress(&self) -> Result<DescribeShareGroupOffsetsResponsePartition> {
        Ok(self.progress_of_all()?.remove(0))
    }

    /// The same for each partition without an error. There is at least one.
    pub(super) fn progress_of_all(&self) -> Result<Vec<DescribeShareGroupOffsetsResponsePartition>> {
        let group_id = self.place.group.as_str().into();
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id, topics: None, ..Default::default() }];
        let request = DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
        let response = self.place.group_coordinator()?.call(1, &request)?;
        let topics = response.groups.iter().flat_map(|group| &group.topics);
        let partitions = topics.flat_map(|topic| &topic.partitions);
        let found: Vec<_> = partitions.filter(|partition| partition.error_code == 0).cloned().collect();
        if found.is_empty() {
            Err(format!("DescribeShareGroupOffsets answered {response:?}").into())
        } else {
            Ok(found)
        }
    }

    pub(crate) fn expect_lag(&self, lag: i64) -> Result<()> {
        wait::until_success("the group", NODE_PATIENCE, || ensure_equal("its lag", self.progress()?.lag, lag))
    }
}
