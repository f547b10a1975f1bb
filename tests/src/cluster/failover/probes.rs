//! Writes to all partitions and coordinators. A probe returns when it has succeeded, and fails only at the cap.

use super::routes::{LOOK, REQUEST_TIMEOUT, Routes};
use crate::Result;
use crate::transactional::RawProducer;
use base::SortedSet;
use bytes::Bytes;
use harness::cluster::{Cluster, VOTERS, eventually};
use harness::{produce, succeeded, topics};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{DescribeTransactionsRequest, FindCoordinatorRequest, OffsetCommitRequest};

pub(super) const TOPIC: &str = "failover";
/// Apache Kafka too flushes each record of this topic. Each node leads one partition.
const FLUSHED: &str = "flushed";
const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

pub(super) fn create_topics(cluster: &mut Cluster, partitions: i32) -> Result<()> {
    for (key_type, topic) in [(0, OFFSETS), (1, TRANSACTIONS)] {
        let request = FindCoordinatorRequest { key: "any".into(), key_type, ..Default::default() };
        eventually(|| succeeded(topic, Some(cluster.connect()?.call(3, &request)?.error_code)))?;
    }
    let flushed = topics::creation(FLUSHED, VOTERS, &[("flush.messages", "1")]);
    topics::create(&mut cluster.connect()?, &topics::replicated(flushed, 3))?;
    cluster.create_topic(TOPIC, partitions, &[])
}

/// Calls `act` for all items at once.
fn at_once<I: Send, T: Send>(items: impl Iterator<Item = I>, act: impl Fn(I) -> Result<T> + Sync) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.map(|item| scope.spawn(|| act(item))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no probe panics")).collect()
    })
}

/// Writes a record with acks=all to each of some partitions of `TOPIC`.
pub(super) struct RecordProbe {
    waiting: Mutex<SortedSet<i32>>,
    first: OnceLock<Duration>,
    last: OnceLock<Duration>,
}

impl RecordProbe {
    pub fn new(partitions: impl IntoIterator<Item = i32>) -> RecordProbe {
        RecordProbe {
            waiting: Mutex::new(partitions.into_iter().collect()),
            first: OnceLock::new(),
            last: OnceLock::new(),
        }
    }

    /// Returns the time of the last acknowledgement.
    pub fn run(&self, routes: &Routes) -> Result<Duration> {
        at_once(1..=VOTERS, |node| self.write_to(routes, node))?;
        Ok(*self.last.get().ok_or("a partition has no leader")?)
    }

    /// The time of the first acknowledgement.
    pub fn first(&self) -> Option<Duration> {
        self.first.get().copied()
    }

    fn waiting_for(&self, node: i32, leaders: &[i32]) -> Vec<i32> {
        let waiting = self.waiting.lock().expect("no holder panics");
        waiting.iter().copied().filter(|index| leaders.get(*index as usize) == Some(&node)).collect()
    }

    fn write_to(&self, routes: &Routes, node: i32) -> Result<()> {
        let batch = Bytes::from(produce::one_record(b"probe"));
        let goes_on = || self.last.get().is_none() && !routes.is_over();
        while goes_on() {
            let mut leaders = routes.leaders(TOPIC);
            let partitions = self.waiting_for(node, &leaders);
            let mut is_current = || {
                let before = std::mem::replace(&mut leaders, routes.leaders(TOPIC));
                goes_on() && (before == leaders || self.waiting_for(node, &leaders) == partitions)
            };
            if partitions.is_empty() {
                while is_current() {
                    std::thread::sleep(LOOK);
                }
                continue;
            }
            let request =
                produce::request(TOPIC, partitions.iter().map(|index| (*index, batch.clone())), REQUEST_TIMEOUT);
            let outcome = routes.call(node, 12, &request, is_current).and_then(|response| {
                let answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
                let time = routes.elapsed();
                answers.filter(|answer| answer.error_code == 0).for_each(|answer| self.on_success(answer.index, time));
                produce::check_produced(&response)
            });
            if let Err(fault) = outcome {
                routes.pause();
                if routes.is_over() && self.last.get().is_none() {
                    return Err(fault);
                }
            }
        }
        Ok(())
    }

    fn on_success(&self, partition: i32, time: Duration) {
        let mut waiting = self.waiting.lock().expect("no holder panics");
        waiting.remove(&partition);
        self.first.get_or_init(|| time);
        if waiting.is_empty() {
            self.last.get_or_init(|| time);
        }
    }
}

/// The milliseconds until each partition of `FLUSHED` has acknowledged one record.
pub(super) fn latency(routes: &Routes) -> Result<f64> {
    let began = routes.elapsed();
    at_once(0..VOTERS, |index| {
        let request = produce::request(FLUSHED, [(index, produce::one_record(b"probe").into())], REQUEST_TIMEOUT);
        routes.insist(FLUSHED, index as usize, 12, &request, produce::check_produced)
    })?;
    Ok((routes.elapsed() - began).as_secs_f64() * 1e3)
}

/// A group id or transactional id for each partition of an internal topic. The hash of one character is its code.
fn keys(routes: &Routes, topic: &str) -> impl Iterator<Item = (usize, String)> {
    let count = routes.leaders(topic).len();
    (0..count).map(move |index| (index, ('a'..).filter(|key| *key as usize % count == index).take(1).collect()))
}

/// Commits an offset in each partition of the offsets topic. Returns the time of the last success.
pub(super) fn commit_offsets(routes: &Routes) -> Result<Duration> {
    at_once(keys(routes, OFFSETS), |(index, group)| {
        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics = vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: group.as_str().into(), topics, ..Default::default() };
        routes.insist(OFFSETS, index, 8, &request, |response| {
            let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            succeeded("OffsetCommit", answers.next().map(|answer| answer.error_code))
        })
    })?;
    Ok(routes.elapsed())
}

/// A producer for each partition of the transaction log, which is good for one call of `transact`.
pub(super) fn start_producers(routes: &Routes) -> Result<Vec<RawProducer>> {
    at_once(keys(routes, TRANSACTIONS), |(index, name)| {
        let request = RawProducer::unnumbered(&name).init(TRANSACTION_TIMEOUT_MS);
        let told =
            routes.insist(TRANSACTIONS, index, 4, &request, |it| succeeded("InitProducerId", Some(it.error_code)))?;
        Ok(RawProducer::claiming(&name, told.producer_id, told.producer_epoch))
    })
}

/// Each producer writes a record, commits, and waits for its transaction marker. Returns the time of the last success.
pub(super) fn transact(routes: &Routes, producers: &[RawProducer]) -> Result<Duration> {
    at_once(producers.iter().enumerate(), |(index, producer)| {
        let partition = index % routes.leaders(TOPIC).len();
        let mut write =
            produce::request(TOPIC, [(partition as i32, producer.batch(0).build().into())], REQUEST_TIMEOUT);
        write.transactional_id = Some(producer.name().into());
        routes.insist(TOPIC, partition, 12, &write, produce::check_produced)?;
        routes.insist(TRANSACTIONS, index, 5, &producer.end(true), |it| succeeded("EndTxn", Some(it.error_code)))?;
        let describe =
            DescribeTransactionsRequest { transactional_ids: vec![producer.name().into()], ..Default::default() };
        routes.insist(TRANSACTIONS, index, 0, &describe, |response| {
            match response.transaction_states.first().map(|it| &*it.transaction_state) {
                Some("CompleteCommit") => Ok(()),
                state => Err(format!("the state is {state:?}").into()),
            }
        })
    })?;
    Ok(routes.elapsed())
}
