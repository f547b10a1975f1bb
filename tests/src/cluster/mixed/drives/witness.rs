//! Watches the partitions that a fault must not touch: their leader epochs, their connections and their latency.

use super::placement::Partition;
use crate::Result;
use base::{SortedMap, SortedSet};
use bytes::Bytes;
use client::connection::Connection;
use harness::cluster::Cluster;
use harness::{NODE_PATIENCE, produce};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use wire::messages::MetadataRequest;
use wire::messages::metadata_response::MetadataResponsePartition;

pub(super) const TOPIC: &str = "witness";
/// Each node leads some on each of its drives.
pub(super) const PARTITIONS: i32 = 18;
const BETWEEN_WRITES: Duration = Duration::from_millis(20);

/// All partitions of the cluster.
pub(super) fn partitions(cluster: &Cluster) -> Result<SortedMap<Partition, MetadataResponsePartition>> {
    let topics = cluster.connect()?.call(12, &MetadataRequest { topics: None, ..Default::default() })?.topics;
    let named = topics.into_iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default().to_owned();
        topic.partitions.into_iter().map(move |partition| ((name.clone(), partition.partition_index), partition))
    });
    Ok(named.collect())
}

pub(super) struct Witness {
    epochs: SortedMap<Partition, i32>,
    /// One for each leader. A writer ends with its sender.
    writers: Vec<(Sender<()>, JoinHandle<Result<Duration>>)>,
}

impl Witness {
    /// Writes to the watched partitions of `TOPIC` with acks=all, over one connection to each leader, without retries.
    pub fn start(cluster: &Cluster, is_watched: impl Fn(&Partition) -> bool) -> Result<Witness> {
        let mut watched = partitions(cluster)?;
        watched.retain(|partition, _| is_watched(partition));
        let mut writers = Vec::new();
        for member in cluster.brokers() {
            let led = watched.iter().filter(|((topic, _), state)| topic == TOPIC && state.leader_id == member.id);
            let led: SortedSet<i32> = led.map(|((_, index), _)| *index).collect();
            if led.is_empty() {
                continue;
            }
            let mut connection = Connection::open(member.address, NODE_PATIENCE)?;
            let (running, end) = channel();
            let writer = std::thread::spawn(move || {
                let batch = Bytes::from(produce::one_record(b"witness"));
                let request = produce::request(TOPIC, led.iter().map(|index| (*index, batch.clone())), NODE_PATIENCE);
                let mut longest = Duration::ZERO;
                while end.recv_timeout(BETWEEN_WRITES) == Err(RecvTimeoutError::Timeout) {
                    let began = Instant::now();
                    produce::check_produced(&connection.call(12, &request)?)?;
                    longest = longest.max(began.elapsed());
                }
                Ok(longest)
            });
            writers.push((running, writer));
        }
        let epochs = watched.into_iter().map(|(partition, state)| (partition, state.leader_epoch)).collect();
        Ok(Witness { epochs, writers })
    }

    /// Returns the longest wait for a write. Fails after a failed write, and if a partition has a new leader epoch.
    pub fn finish(self, cluster: &Cluster) -> Result<Duration> {
        let (senders, writers): (Vec<_>, Vec<_>) = self.writers.into_iter().unzip();
        drop(senders);
        let waits = Vec::from_iter(writers.into_iter().map(|writer| writer.join().expect("no writer panics")));
        let mut changed = partitions(cluster)?;
        changed.retain(|partition, state| self.epochs.get(partition).is_some_and(|old| *old != state.leader_epoch));
        if !changed.is_empty() {
            let (count, all) = (changed.len(), self.epochs.len());
            let names = Vec::from_iter(changed.keys());
            return Err(
                format!("{count} of {all} partitions on healthy drives have new leader epochs: {names:?}").into()
            );
        }
        let waits = waits.into_iter().collect::<Result<Vec<_>>>();
        let waits = waits.map_err(|fault| format!("a write to healthy drives has failed: {fault}"))?;
        Ok(waits.into_iter().max().ok_or("no partition of the witness is on healthy drives only")?)
    }
}
