//! Writes a compacted topic, and remembers the records that the cleaner removes.

use crate::Result;
use crate::cluster::backup::logs::{self, Offsets, Records};
use crate::cluster::tier::setup::wall_millis;
use base::{Random, SortedMap};
use client::records::{Header, NewRecord, Producer, ProducerOptions, Record, SendOutcome};
use client::{Cluster as Client, OffsetSpec, Properties, TopicPartition};
use harness::cluster::Cluster;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) const TOPIC: &str = "profiles";
const PARTITIONS: i32 = 3;
/// The lag outlasts a round of the backup. Otherwise the cleaner may remove a record that a restore point needs.
const SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "1000"),
    ("min.cleanable.dirty.ratio", "0"),
    ("min.compaction.lag.ms", "5000"),
];
const KEYS: u64 = 300;
const RECORDS_A_WRITE: usize = 60;
const BETWEEN_WRITES: Duration = Duration::from_millis(250);

pub(super) struct Profiles {
    written: SortedMap<TopicPartition, Records>,
    random: Random,
}

impl Profiles {
    pub(super) fn create(cluster: &mut Cluster) -> Result<Profiles> {
        cluster.create_topic(TOPIC, PARTITIONS, &SETTINGS)?;
        Ok(Profiles { written: SortedMap::new(), random: Random::from_seed(23) })
    }

    pub(super) fn written(&self) -> SortedMap<TopicPartition, Records> {
        self.written.clone()
    }

    pub(super) fn write_until(&mut self, broker: SocketAddr, stop: &AtomicBool) -> Result<()> {
        let client = &mut logs::connect(broker)?;
        let options = ProducerOptions::from_properties(Properties::read(None, &["compression.type=lz4".to_owned()])?)?;
        let mut producer = Producer::new(client, TOPIC, options)?;
        while !stop.load(Ordering::Relaxed) {
            let timestamp = wall_millis();
            let records = [(); RECORDS_A_WRITE].map(|()| self.draw(timestamp));
            records.iter().try_for_each(|record| producer.push(record.clone()))?;
            for (NewRecord { key, value, headers, .. }, outcome) in records.into_iter().zip(producer.flush(client)) {
                let SendOutcome::Stored(stored) = outcome else { return Err(format!("{TOPIC}: {outcome:?}").into()) };
                let partition = stored.partition;
                let offset = stored.offset;
                let record = Record { topic: TOPIC.into(), partition, offset, timestamp, key, value, headers };
                self.written.entry(TopicPartition::new(TOPIC, partition)).or_default().insert(offset, record);
            }
            std::thread::sleep(BETWEEN_WRITES);
        }
        Ok(())
    }

    /// Small keys are frequent, so the others stay for many passes of the cleaner. Every tenth record is a tombstone.
    fn draw(&mut self, timestamp: i64) -> NewRecord {
        let key = self.random.below(KEYS).min(self.random.below(KEYS));
        let revision = self.random.below(u64::MAX).to_string();
        NewRecord {
            partition: None,
            timestamp: Some(timestamp),
            key: Some(key.to_string().into()),
            value: (!self.random.chance(1, 10)).then(|| revision.repeat(5).into()),
            headers: vec![Header { key: "revision".into(), value: Some(revision.into()) }],
        }
    }
}

pub(super) fn ends(client: &mut Client) -> Result<Offsets> {
    let partitions = client.topic(TOPIC)?.topic_partitions();
    Ok(client::partition_offsets(client, &partitions, OffsetSpec::End)?)
}

/// Returns whether the cleaner has removed records from each partition.
pub(super) fn has_gaps(client: &mut Client) -> Result<bool> {
    let ends = ends(client)?;
    Ok(logs::read_committed(client, &ends)?.iter().all(|(partition, log)| (log.len() as i64) < ends[partition]))
}
