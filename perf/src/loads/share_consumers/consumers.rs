//! The event loop that runs the consumers of one share group and their producer on one thread.

use super::consumer::Consumer;
use super::ledger::Ledger;
use super::queue::{BATCH_RECORDS_MAX, Queue};
use super::traffic::ShareTraffic;
use crate::client::Connection;
use crate::loads::connections::Connections;
use crate::loads::produce::{PRODUCE_VERSION, check_produced};
use base::{Random, Uuid};
use harness::{NODE_PATIENCE, Result, wait};
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::{Duration, Instant};
use wire::messages::{ProduceRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};

const HEARTBEAT_VERSION: i16 = 1;
/// The version of ShareFetch and of ShareAcknowledge.
const SESSION_VERSION: i16 = 2;
/// The Java client's default of `max.poll.records`.
const DEFAULT_FETCH_RECORDS: i32 = 500;

/// A request in flight.
#[derive(Clone, Copy)]
enum Call {
    Fetch,
    Acknowledge { sent: Instant },
    Heartbeat { consumer: usize },
    Produce,
}

/// When the records of a fixed rate are due at the producer.
#[derive(Clone, Copy)]
struct Schedule {
    began: Instant,
    first_offset: i64,
    rate: f64,
}

impl Schedule {
    fn due(self, offset: i64) -> Instant {
        self.began + Duration::from_secs_f64((offset - self.first_offset).max(0) as f64 / self.rate)
    }
}

/// The consumers fetch from `start` or `drain` until `stop`. Otherwise no request is in flight, so the broker may be
/// stopped.
pub struct ShareConsumers {
    queue: Queue,
    consumers: Vec<Consumer>,
    /// One for each share session, then one for the heartbeats of each consumer, and last that of the producer.
    connections: Connections,
    /// By connection.
    calls: Vec<Option<Call>>,
    is_fetching: bool,
    fetch_records: i32,
    fetch_wait: Duration,
    /// The consumers take turns in sending a heartbeat, at this distance.
    heartbeat_distance: Duration,
    heartbeat_due: Instant,
    heartbeats: usize,
    schedule: Option<Schedule>,
    ledger: Ledger,
    traffic: ShareTraffic,
}

impl ShareConsumers {
    /// Creates a topic and a group with this name. Returns when each consumer is assigned the topic's partition.
    pub fn join(
        broker: SocketAddr,
        name: &str,
        count: NonZeroUsize,
        heartbeat_interval: Duration,
        fetch_wait: Duration,
    ) -> Result<ShareConsumers> {
        let queue = Queue::create(broker, name)?;
        let mut random = Random::from_seed(0);
        let mut consumers: Vec<_> =
            (0..count.get()).map(|_| Consumer::new(&queue, Uuid::random(&mut random))).collect();
        let mut coordinator = Connection::open(broker, NODE_PATIENCE)?;
        wait::until("the assignments of the share consumers", NODE_PATIENCE, || {
            for consumer in &mut consumers {
                consumer.on_heartbeat(&coordinator.call(HEARTBEAT_VERSION, &consumer.heartbeat())?)?;
            }
            Ok(consumers.iter().all(Consumer::is_assigned).then_some(()))
        })?;
        let calls = vec![None; 2 * consumers.len() + 1];
        Ok(ShareConsumers {
            queue,
            consumers,
            connections: Connections::open(broker, calls.len())?,
            calls,
            is_fetching: false,
            fetch_records: DEFAULT_FETCH_RECORDS,
            fetch_wait,
            heartbeat_distance: heartbeat_interval.div_f64(count.get() as f64),
            heartbeat_due: Instant::now(),
            heartbeats: 0,
            schedule: None,
            ledger: Ledger::default(),
            traffic: ShareTraffic::begin(),
        })
    }

    /// Writes a backlog of at least `records`, in batches that do not exceed a fetch of `fetch_records`.
    pub fn fill(&mut self, records: i64, fetch_records: i32) -> Result<()> {
        assert!(!self.is_fetching && fetch_records > 0);
        let batch_records = BATCH_RECORDS_MAX.min(fetch_records.into());
        self.queue.fill((records + batch_records - 1) / batch_records, batch_records)
    }

    /// Starts all consumers at once, and runs until they have acknowledged the backlog.
    pub fn drain(&mut self, fetch_records: i32) -> Result<ShareTraffic> {
        self.begin_fetching(fetch_records);
        self.window(|this| (0..this.consumers.len()).try_for_each(|consumer| this.fetch(consumer)))
    }

    /// Starts the consumers at even distances, so that their waits do not end together.
    pub fn start(&mut self) -> Result<()> {
        self.begin_fetching(DEFAULT_FETCH_RECORDS);
        let began = Instant::now();
        for consumer in 0..self.consumers.len() {
            self.run_until(began + self.fetch_wait.mul_f64(consumer as f64 / self.consumers.len() as f64))?;
            self.fetch(consumer)?;
        }
        Ok(())
    }

    /// Runs for this long without any record.
    pub fn idle(&mut self, time: Duration) -> Result<ShareTraffic> {
        self.window(|this| this.run_until(Instant::now() + time))
    }

    /// Starts the consumers, lets them send `speed` times as many empty fetches and heartbeats, and stops them.
    pub fn idle_faster(&mut self, speed: u32, time: Duration) -> Result<()> {
        let fetch_wait = self.fetch_wait;
        let heartbeat_distance = self.heartbeat_distance;
        self.fetch_wait /= speed;
        self.heartbeat_distance /= speed;
        let result = self.start().and_then(|()| self.idle(time)).and_then(|_| self.stop());
        self.fetch_wait = fetch_wait;
        self.heartbeat_distance = heartbeat_distance;
        result
    }

    /// Produces `rate` records a second for this long, and runs until all are acknowledged. The records that become due
    /// during a produce request share the next one.
    pub fn deliver(&mut self, rate: NonZeroU32, time: Duration) -> Result<ShareTraffic> {
        let schedule = Schedule { began: Instant::now(), first_offset: self.queue.end(), rate: rate.get().into() };
        let end = schedule.first_offset + (time.as_secs_f64() * schedule.rate).ceil() as i64;
        let producer = self.calls.len() - 1;
        self.schedule = Some(schedule);
        self.window(|this| {
            while this.queue.end() < end {
                this.run_while("a produce request has no response", |this| this.calls[producer].is_some())?;
                let first = this.queue.end();
                this.run_until(schedule.due(first))?;
                let now = Instant::now();
                let due = (first..end.min(first + BATCH_RECORDS_MAX)).take_while(|offset| schedule.due(*offset) <= now);
                this.connections.send(producer, PRODUCE_VERSION, &this.queue.next_batch(due.count() as i64)?)?;
                this.calls[producer] = Some(Call::Produce);
            }
            Ok(())
        })
    }

    /// Waits for the last fetches, which must be empty, and checks that the log has no further records.
    pub fn stop(&mut self) -> Result<()> {
        self.is_fetching = false;
        self.run_while("a request has no response", |this| this.calls.iter().any(Option::is_some))?;
        self.queue.check_log()
    }

    fn begin_fetching(&mut self, fetch_records: i32) {
        assert!(!self.is_fetching);
        self.is_fetching = true;
        self.fetch_records = fetch_records;
        self.heartbeat_due = self.heartbeat_due.max(Instant::now());
    }

    /// Measures from the start of `work` until all records are acknowledged.
    fn window(&mut self, work: impl FnOnce(&mut ShareConsumers) -> Result<()>) -> Result<ShareTraffic> {
        assert!(self.is_fetching);
        self.traffic = ShareTraffic::begin();
        work(self)?;
        self.run_while("a record is not acknowledged", |this| this.ledger.first_missing() < this.queue.end())?;
        self.schedule = None;
        Ok(std::mem::replace(&mut self.traffic, ShareTraffic::begin()))
    }

    fn run_until(&mut self, end: Instant) -> Result<()> {
        while Instant::now() < end {
            self.turn(end)?;
        }
        Ok(())
    }

    /// `state` says in words what `holds` tests.
    fn run_while(&mut self, state: &str, holds: impl Fn(&ShareConsumers) -> bool) -> Result<()> {
        let deadline = Instant::now() + NODE_PATIENCE;
        while holds(self) {
            if Instant::now() >= deadline {
                let progress = format!("offset {} of {}", self.ledger.first_missing(), self.queue.end());
                return Err(format!("{state} after {NODE_PATIENCE:?}, at {progress}").into());
            }
            self.turn(deadline)?;
        }
        Ok(())
    }

    /// Sends a heartbeat if one is due, and waits for responses until `deadline` at most.
    fn turn(&mut self, mut deadline: Instant) -> Result<()> {
        if self.is_fetching {
            if self.heartbeat_due <= Instant::now() {
                self.send_heartbeat()?;
            }
            deadline = deadline.min(self.heartbeat_due);
        }
        for connection in self.connections.wait(deadline.saturating_duration_since(Instant::now()))? {
            match self.calls[connection].take().ok_or("a response has come without a request")? {
                Call::Fetch => self.on_fetch(connection)?,
                Call::Acknowledge { sent } => self.on_acknowledgement(connection, sent.elapsed())?,
                Call::Heartbeat { consumer } => {
                    let response =
                        self.connections.take::<ShareGroupHeartbeatRequest>(connection, HEARTBEAT_VERSION)?;
                    self.consumers[consumer].on_heartbeat(&response)?;
                }
                Call::Produce => {
                    check_produced(&self.connections.take::<ProduceRequest>(connection, PRODUCE_VERSION)?)?
                }
            }
        }
        Ok(())
    }

    /// A consumer skips its turn if its last heartbeat has no response yet.
    fn send_heartbeat(&mut self) -> Result<()> {
        let consumer = self.heartbeats % self.consumers.len();
        let connection = self.consumers.len() + consumer;
        self.heartbeats += 1;
        self.heartbeat_due += self.heartbeat_distance;
        if self.calls[connection].is_some() {
            return Ok(());
        }
        self.calls[connection] = Some(Call::Heartbeat { consumer });
        self.connections.send(connection, HEARTBEAT_VERSION, &self.consumers[consumer].heartbeat())
    }

    fn fetch(&mut self, consumer: usize) -> Result<()> {
        debug_assert!(self.calls[consumer].is_none());
        if !self.is_fetching {
            return Ok(());
        }
        self.calls[consumer] = Some(Call::Fetch);
        let request = self.consumers[consumer].next_fetch(self.fetch_records, self.fetch_wait);
        self.connections.send(consumer, SESSION_VERSION, &request)
    }

    fn on_fetch(&mut self, consumer: usize) -> Result<()> {
        let arrived = Instant::now();
        let response = self.connections.take::<ShareFetchRequest>(consumer, SESSION_VERSION)?;
        let acquired = self.consumers[consumer].on_fetch(&response)?;
        self.traffic.add_fetch();
        if acquired.is_empty() {
            return self.fetch(consumer);
        }
        if let Some(offsets) = acquired.iter().find(|offsets| offsets.end > self.queue.end()) {
            return Err(format!("ShareFetch has acquired {offsets:?} of {} records", self.queue.end()).into());
        }
        if let Some(schedule) = self.schedule {
            for offset in acquired.iter().cloned().flatten() {
                self.traffic.add_delivery(arrived - schedule.due(offset));
            }
        }
        let request = self.consumers[consumer].next_acknowledgement();
        self.calls[consumer] = Some(Call::Acknowledge { sent: Instant::now() });
        self.connections.send(consumer, SESSION_VERSION, &request)
    }

    fn on_acknowledgement(&mut self, consumer: usize, latency: Duration) -> Result<()> {
        let response = self.connections.take::<ShareAcknowledgeRequest>(consumer, SESSION_VERSION)?;
        let confirmed = self.consumers[consumer].on_acknowledgement(&response)?;
        // The broker serves the next fetch while this thread does its accounts.
        self.fetch(consumer)?;
        self.traffic.add_acknowledgement(confirmed.iter().map(|offsets| offsets.end - offsets.start).sum(), latency);
        confirmed.into_iter().try_for_each(|offsets| self.ledger.acknowledge(offsets))
    }
}
