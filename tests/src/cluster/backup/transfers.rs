//! A load of transactions. Each handles one input record, writes to several partitions, and commits its offset.

use super::ledger::{INPUT, Ledger, Transaction, name_of};
use super::logs;
use crate::cluster::tier::setup::wall_millis;
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, TransactionProtocol};
use crate::{Result, wait};
use base::{ProducerEpoch, ProducerId, Random, Sequence, SortedMap, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use client::records::{NewRecord, Producer, ProducerOptions, Record};
use client::{Cluster as Client, CoordinatorType, Subject, Target, check};
use harness::cluster::{Cluster, RECOVERY};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use wire::Request;

const PRODUCERS: i32 = 4;
const OUTPUTS: [&str; 2] = ["debits", "credits"];
const PARTITIONS: i32 = 3;
const VALUE_BYTES: usize = 600;
/// The longest pause after a write. So the transactions of the producers overlap.
const PAUSE_MS_MAX: u64 = 60;
/// One transaction in so many stays open for `LONG_PAUSE`, which outlasts some restore points.
const LONG_INTERVAL: u64 = 25;
const LONG_PAUSE: Duration = Duration::from_millis(1200);

pub(super) struct Transfers {
    ledger: Arc<Mutex<Ledger>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Transfers {
    /// Half of the producers use the protocol of transaction version 2, and the others the older one.
    pub(super) fn start(cluster: &mut Cluster, seed: u64) -> Result<Transfers> {
        cluster.create_topic(INPUT, PRODUCERS, &[])?;
        OUTPUTS.iter().try_for_each(|topic| cluster.create_topic(topic, PARTITIONS, &[]))?;
        let mut transfers = Transfers { ledger: Arc::default(), stop: Arc::default(), threads: Vec::new() };
        for number in 0..PRODUCERS {
            let mut teller = Teller::start(cluster.addresses()[0], number, seed, transfers.ledger.clone())?;
            let stop = transfers.stop.clone();
            transfers.threads.push(thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    teller.transfer()?;
                }
                Ok(())
            }));
        }
        Ok(transfers)
    }

    /// The producers wait while the caller holds it.
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Waits until so many further transactions have ended. Fails if a producer has failed.
    pub(super) fn wait_for(&mut self, more: usize) -> Result<()> {
        let due = self.ledger().ended() + more;
        wait::until("more transactions", RECOVERY, || {
            if self.threads.iter().any(JoinHandle::is_finished) {
                self.finish()?;
            }
            Ok((self.ledger().ended() >= due).then_some(()))
        })
    }

    /// Each producer ends its transaction, and begins no other.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).try_for_each(|thread| thread.join().map_err(|_| "a producer has panicked")?)
    }
}

impl Drop for Transfers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().expect("no holder panics")
}

struct Teller {
    number: i32,
    client: Client,
    input: Producer,
    raw: RawProducer,
    protocol: TransactionProtocol,
    sequences: SortedMap<(&'static str, i32), i32>,
    random: Random,
    ledger: Arc<Mutex<Ledger>>,
}

/// Repeats a request after a retriable error.
fn ask<R: Request>(
    client: &mut Client,
    target: Target<'_>,
    version: i16,
    request: &R,
    error_of: fn(&R::Response) -> i16,
) -> Result<R::Response> {
    let answered = client.retry(|client| {
        let response = client.call(target, version, request)?;
        check(error_of(&response), None, Subject::Cluster).map(|()| response)
    });
    answered.map_err(|error| format!("{}: {error}", R::API.name()).into())
}

impl Teller {
    fn start(broker: SocketAddr, number: i32, seed: u64, ledger: Arc<Mutex<Ledger>>) -> Result<Teller> {
        let mut client = logs::connect(broker)?;
        let name = name_of(number);
        let coordinator = Target::Coordinator(CoordinatorType::Transaction, &name);
        let init = RawProducer::unnumbered(&name).init(LONGEST_TIMEOUT_MS);
        let told = ask(&mut client, coordinator, 4, &init, |it| it.error_code)?;
        Ok(Teller {
            number,
            input: Producer::new(&mut client, INPUT, ProducerOptions::default())?,
            client,
            raw: RawProducer::claiming(&name, told.producer_id, told.producer_epoch),
            protocol: TransactionProtocol::BOTH[number as usize % 2],
            sequences: SortedMap::new(),
            random: Random::from_seed(seed * PRODUCERS as u64 + number as u64),
            ledger,
        })
    }

    fn transfer(&mut self) -> Result<()> {
        let began_ms = wall_millis();
        let input = self.write_input(began_ms)?;
        let next_offset = input.offset + 1;
        let commits = !self.random.chance(1, 5);
        lock(&self.ledger).of(self.number).push(Transaction {
            input,
            records: Vec::new(),
            commits,
            began_ms,
            ended_ms: None,
        });
        let writes = 2 + self.random.below(3);
        let offset_after = self.random.below(writes);
        for write in 0..writes {
            let record = self.write_output()?;
            self.note(|transaction| transaction.records.push(record));
            if write == offset_after {
                self.stage_offset(next_offset)?;
            }
            thread::sleep(Duration::from_millis(self.random.below(PAUSE_MS_MAX)));
        }
        if self.random.chance(1, LONG_INTERVAL) {
            thread::sleep(LONG_PAUSE);
        }
        let coordinator = Target::Coordinator(CoordinatorType::Transaction, self.raw.name());
        let told =
            ask(&mut self.client, coordinator, self.protocol.version(), &self.raw.end(commits), |it| it.error_code)?;
        if self.protocol == TransactionProtocol::Implicit {
            self.raw = RawProducer::claiming(self.raw.name(), told.producer_id, told.producer_epoch);
            self.sequences.clear();
        }
        self.note(|transaction| transaction.ended_ms = Some(wall_millis()));
        Ok(())
    }

    fn note(&self, change: impl FnOnce(&mut Transaction)) {
        change(lock(&self.ledger).of(self.number).last_mut().expect("a transaction has begun"));
    }

    fn write_input(&mut self, timestamp: i64) -> Result<Record> {
        let partition = self.number;
        let value = Some(format!("request of {timestamp}").into());
        let new = NewRecord { partition: Some(partition), timestamp: Some(timestamp), value, ..Default::default() };
        let offset = self.input.send_one(&mut self.client, new.clone())?.offset;
        Ok(Record {
            topic: INPUT.into(),
            partition,
            offset,
            timestamp,
            key: None,
            value: new.value,
            headers: Vec::new(),
        })
    }

    fn write_output(&mut self) -> Result<Record> {
        let topic = OUTPUTS[self.random.below(OUTPUTS.len() as u64) as usize];
        let partition = self.random.below(PARTITIONS as u64) as i32;
        if self.protocol == TransactionProtocol::Explicit {
            let coordinator = Target::Coordinator(CoordinatorType::Transaction, self.raw.name());
            let request = self.raw.add_partitions(3, &[(topic, &[partition])]);
            ask(&mut self.client, coordinator, 3, &request, |it| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            })?;
        }
        let mut value = vec![0; VALUE_BYTES];
        self.random.fill(&mut value);
        let timestamp = wall_millis();
        let sequence = self.sequences.entry((topic, partition)).or_default();
        let producer = BatchProducer {
            id: ProducerId(self.raw.id()),
            epoch: ProducerEpoch(self.raw.epoch()),
            base_sequence: Some(Sequence(*sequence)),
        };
        *sequence += 1;
        let mut batch = BatchBuilder::new();
        batch.transactional(true).producer(producer).append(WallMillis(timestamp), None, Some(&value), &[]);
        let request = self.raw.produce_batch(&NamedTopic::new(topic, base::Uuid(0)), partition, &batch);
        let version = self.protocol.produce_version();
        let offset = self.client.retry(|client| {
            let leader = client.topic(topic)?.leader(partition)?;
            let response = client.call(Target::Node(leader), version, &request)?;
            let result = &response.responses[0].partition_responses[0];
            check(result.error_code, None, Subject::Partition(topic, partition)).map(|()| result.base_offset)
        })?;
        let value = Some(value.into());
        Ok(Record { topic: topic.into(), partition, offset, timestamp, key: None, value, headers: Vec::new() })
    }

    fn stage_offset(&mut self, offset: i64) -> Result<()> {
        let name = self.raw.name();
        let group = Target::Coordinator(CoordinatorType::Group, name);
        // The first search for a group's coordinator creates the topic to which the transaction is about to write.
        self.client.retry(|client| client.coordinator(CoordinatorType::Group, name))?;
        if self.protocol == TransactionProtocol::Explicit {
            let coordinator = Target::Coordinator(CoordinatorType::Transaction, name);
            ask(&mut self.client, coordinator, 3, &self.raw.add_offsets(name), |it| it.error_code)?;
        }
        let request = self.raw.commit_offset(name, &NamedTopic::new(INPUT, base::Uuid(0)), self.number, offset);
        ask(&mut self.client, group, self.protocol.version(), &request, |it| it.topics[0].partitions[0].error_code)
            .map(drop)
    }
}
