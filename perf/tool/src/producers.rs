//! The producers of a run and their connections. Each producer has a connection of its own to each broker.

use crate::brokers::admin::Admin;
use crate::brokers::background::{Answer, Background, Question};
use crate::brokers::cluster::Cluster;
use crate::brokers::links::{LinkEvent, Links};
use crate::brokers::routes::{Owner, Routes, SILENCE};
use crate::error::{PerfError, refused};
use crate::producer::{
    DeliverySink, NewRecord, ProduceFormat, Producer, ProducerCounts, ProducerSettings, RequestOptions,
};
use base::{Monotonic, Now, Random};
use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wire::ApiKey;

/// Records are sent after this time, even if not all connections are open.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// How often timeouts are looked at.
const TIMEOUTS_EVERY: Duration = Duration::from_millis(100);

pub(crate) struct Producers {
    topic: String,
    version: i16,
    settings: Arc<ProducerSettings>,
    cluster: Cluster,
    producers: Vec<Producer>,
    routes: Routes,
    background: Background,
    next_check: Monotonic,
    /// The producers that may have memory for a record. The first gets the next one.
    turns: VecDeque<usize>,
    /// The producers that had no memory for a record. They get none until the next `advance`.
    full: Vec<usize>,
}

fn format(
    version: i16,
    settings: &ProducerSettings,
    topic: &str,
    cluster: &Cluster,
) -> Result<ProduceFormat, PerfError> {
    let options =
        RequestOptions { client_id: &settings.client_id, acks: settings.acks, timeout: settings.request_timeout };
    ProduceFormat::new(version, &options, topic, cluster.topic_id).map_err(|error| PerfError::Usage(error.to_string()))
}

impl Producers {
    /// Makes `count` producers, which share the memory for records.
    pub fn new(
        settings: &ProducerSettings,
        topic: &str,
        count: usize,
        seed: u64,
        mut admin: Admin,
        links: &Links,
    ) -> Result<Producers, PerfError> {
        let cluster = admin.led_cluster(topic)?;
        let newest = if cluster.topic_id.is_zero() { 12 } else { 13 };
        let version = admin.version(ApiKey::Produce, newest)?;
        // Each producer can fill two batches for each request in flight.
        let least = settings.batch_size * settings.in_flight_max.min(5) * 2;
        let buffer_memory = (settings.buffer_memory / count).max(least).min(settings.buffer_memory);
        let settings = Arc::new(ProducerSettings { buffer_memory, ..settings.clone() });
        let format = format(version, &settings, topic, &cluster)?;
        let mut random = Random::from_seed(seed);
        let mut producers = Vec::with_capacity(count);
        for _ in 0..count {
            let random = Random::from_seed(random.next_u64());
            let mut producer = Producer::new(settings.clone(), format.clone(), &cluster, random);
            if producer.asks_for_identity() {
                let (id, epoch) = admin.producer_id()?;
                producer.set_identity(id, epoch, Monotonic::ZERO);
            }
            producers.push(producer);
        }
        let background = Background::start(admin, topic.to_owned(), links.waker()).map_err(refused("a thread"))?;
        Ok(Producers {
            topic: topic.to_owned(),
            version,
            settings,
            cluster,
            producers,
            routes: Routes::new(count),
            background,
            next_check: Monotonic::ZERO,
            turns: (0..count).collect(),
            full: Vec::new(),
        })
    }

    /// Opens all connections, so that the first records do not wait for them.
    pub fn connect_all(&mut self, links: &mut Links, sink: &mut impl DeliverySink) -> Result<(), PerfError> {
        let (until, mut events) = (Instant::now() + CONNECT_TIME_MAX, Vec::new());
        loop {
            let mut are_open = true;
            for producer in 0..self.producers.len() {
                for lane in 0..self.producers[producer].lanes() {
                    let link = self.connect(Owner { client: producer, lane }, links, Monotonic::ZERO);
                    are_open &= link.is_ok_and(|link| links.get(link).is_some_and(|link| link.is_open()));
                }
            }
            // What cannot be reached now is tried again when records are sent.
            if are_open || Instant::now() > until || self.routes.any_has_failed() {
                return Ok(());
            }
            let wait = Monotonic::ZERO + TIMEOUTS_EVERY;
            links.wait(Monotonic::ZERO, wait, &mut events).map_err(refused("waiting for connections"))?;
            for event in events.drain(..) {
                self.handle(event, links, Monotonic::ZERO, sink);
            }
        }
    }

    /// Gives a record to the next producer that has memory for it. Returns false if none has.
    pub fn append(&mut self, now: Now, record: &NewRecord<'_>) -> bool {
        while let Some(turn) = self.turns.pop_front() {
            if self.producers[turn].append(now, record) {
                self.turns.push_back(turn);
                return true;
            }
            self.full.push(turn);
        }
        false
    }

    pub fn flush(&mut self, now: Monotonic) {
        self.producers.iter_mut().for_each(|producer| producer.flush(now));
    }

    pub fn are_idle(&self) -> bool {
        self.producers.iter().all(Producer::is_idle)
    }

    pub fn counts(&self) -> ProducerCounts {
        let sum = |sum: ProducerCounts, producer: &Producer| sum + producer.counts();
        self.producers.iter().fold(ProducerCounts::default(), sum)
    }

    /// The ids of the brokers whose answers are late.
    pub fn silent_brokers(&self, now: Monotonic) -> impl Iterator<Item = i32> {
        self.producers.iter().flat_map(move |producer| {
            let lanes = (0..producer.lanes()).filter(move |lane| producer.has_waited(*lane, SILENCE, now));
            lanes.map(move |lane| producer.broker(lane))
        })
    }

    /// Sends what can be sent. Returns when this function has to be called again, if nothing happens before.
    pub fn advance(
        &mut self,
        links: &mut Links,
        now: Monotonic,
        sink: &mut impl DeliverySink,
    ) -> Result<Monotonic, PerfError> {
        self.turns.extend(self.full.drain(..));
        while let Some(answer) = self.background.answer() {
            self.learn(answer, now)?;
        }
        if now >= self.next_check {
            self.next_check = now + TIMEOUTS_EVERY;
            self.check_timeouts(links, now, sink);
        }
        let mut next = self.next_check;
        for producer in 0..self.producers.len() {
            next = self.producers[producer].advance(now).map_or(next, |at| at.min(next));
            for lane in 0..self.producers[producer].lanes() {
                if self.producers[producer].has_request(lane) {
                    next = next.min(self.send(Owner { client: producer, lane }, links, now, sink));
                }
            }
            if self.producers[producer].asks_for_identity() {
                self.background.ask(Question::ProducerId(producer));
            }
            if self.producers[producer].asks_for_metadata() {
                self.background.ask(Question::Cluster);
            }
        }
        Ok(next)
    }

    fn learn(&mut self, answer: Answer, now: Monotonic) -> Result<(), PerfError> {
        match answer {
            Answer::ProducerId(number, id, epoch) => self.producers[number].set_identity(id, epoch, now),
            Answer::Cluster(cluster) => {
                let format = format(self.version, &self.settings, &self.topic, &cluster)?;
                self.producers.iter_mut().for_each(|producer| producer.set_cluster(&cluster, format.clone(), now));
                self.cluster = cluster;
            }
            Answer::FirstOffsets(_) => {}
        }
        Ok(())
    }

    fn check_timeouts(&mut self, links: &mut Links, now: Monotonic, sink: &mut impl DeliverySink) {
        if self.routes.asks_for_addresses(links, now) {
            self.background.ask(Question::Cluster);
        }
        for producer in 0..self.producers.len() {
            self.producers[producer].expire(now, sink);
            for lane in 0..self.producers[producer].lanes() {
                let owner = Owner { client: producer, lane };
                if self.routes.has_moved(owner, self.cluster.broker(self.producers[producer].broker(lane))) {
                    self.disconnected(owner, &"the broker has another address", links, now, sink);
                } else if self.producers[producer].is_overdue(lane, now) {
                    let reason = "no answer within request.timeout.ms";
                    self.disconnected(owner, &reason, links, now, sink);
                } else if self.producers[producer].has_waited(lane, SILENCE, now) {
                    if self.producers[producer].is_superseded(lane) {
                        self.disconnected(owner, &"it is silent, and leads its partitions no more", links, now, sink);
                    } else if self.routes.asks_for_leaders(now) {
                        self.background.ask(Question::Cluster);
                    }
                }
            }
        }
    }

    /// Sends the requests of one lane. Returns when to try again, if there is no connection.
    fn send(&mut self, owner: Owner, links: &mut Links, now: Monotonic, sink: &mut impl DeliverySink) -> Monotonic {
        let number = match self.connect(owner, links, now) {
            Ok(number) => number,
            Err(retry_at) => return retry_at,
        };
        let Some(link) = links.get(number) else { return now };
        let producer = &mut self.producers[owner.client];
        producer.write_requests(owner.lane, now, link.out());
        match link.flush() {
            Ok(true) => producer.written(owner.lane, now, sink),
            Ok(false) => {}
            Err(error) => self.disconnected(owner, &error, links, now, sink),
        }
        Monotonic(u64::MAX)
    }

    fn connect(&mut self, owner: Owner, links: &mut Links, now: Monotonic) -> Result<usize, Monotonic> {
        let broker = self.cluster.broker(self.producers[owner.client].broker(owner.lane));
        self.routes.connect(owner, broker, links, now)
    }

    /// Handles an event of a connection. Events of the consumers' connections have no effect here.
    pub fn handle(&mut self, event: LinkEvent, links: &mut Links, now: Monotonic, sink: &mut impl DeliverySink) {
        let Some(owner) = self.routes.owner(event.link) else { return };
        let Some(link) = links.get(event.link) else { return };
        let producer = &mut self.producers[owner.client];
        if event.is_writable {
            match link.opened() {
                Ok(true) => producer.written(owner.lane, now, sink),
                Ok(false) => {}
                Err(error) => return self.disconnected(owner, &error, links, now, sink),
            }
        }
        match link.receive(event, |frame, _| producer.answered(owner.lane, frame, now, sink)) {
            Ok(true) => producer.written(owner.lane, now, sink),
            Ok(false) if event.is_readable && link.is_open() => self.routes.works(owner),
            Ok(false) => {}
            Err(error) => self.disconnected(owner, &error, links, now, sink),
        }
    }

    fn disconnected(
        &mut self,
        owner: Owner,
        reason: &dyn Display,
        links: &mut Links,
        now: Monotonic,
        sink: &mut impl DeliverySink,
    ) {
        let broker = self.producers[owner.client].broker(owner.lane);
        self.routes.fail(owner, broker, reason, links, now);
        self.producers[owner.client].disconnected(owner.lane, now, sink);
    }
}
