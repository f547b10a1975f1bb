//! One thread of the run: a producer and the consumers of one topic.

use super::options::Clients;
use super::report::Verification;
use super::schedule::{Load, Schedule};
use super::tally::Tally;
use super::values::Values;
use super::verifier::Verifier;
use crate::brokers::admin::{Admin, END_OFFSET};
use crate::brokers::links::{LinkEvent, Links};
use crate::clock::Clock;
use crate::error::{PerfError, refused};
use crate::fetcher::RecordSink;
use crate::fetchers::Fetchers;
use crate::producer::{DeliverySink, NewRecord, RecordMark};
use crate::producers::Producers;
use base::{Monotonic, SortedSet};
use batch::RecordView;
use rustix::time::{ClockId, clock_gettime};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Records that are made before the sockets are looked at again.
const BURST_MAX: usize = 256;
/// Late records are still sent for so long after the end of a step.
const OVERTIME: Duration = Duration::from_secs(1);
/// After Ctrl-C, the records on their way get so long.
const PATIENCE_AFTER_STOP: Duration = Duration::from_secs(2);
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);

/// What became of the records of one step, and of the run.
struct Books {
    clock: Clock,
    schedule: Schedule,
    tally: Tally,
    values: Values,
    /// One for each consumer.
    verifiers: Vec<Verifier>,
    first_failure: Option<String>,
    /// When a record was last acknowledged or read.
    last_progress: Monotonic,
}

impl Books {
    /// Without the records that still wait, a step that ends early would look fast.
    fn count_waiting_records(&mut self) {
        let now = self.clock.now().monotonic;
        for due in self.verifiers[0].unanswered().filter_map(|number| self.schedule.due(number)) {
            self.tally.unanswered(due, now);
        }
        for due in self.verifiers.iter().flat_map(Verifier::unread).filter_map(|number| self.schedule.due(number)) {
            self.tally.read(due, now);
        }
    }
}

impl DeliverySink for Books {
    fn delivered(&mut self, records: &[RecordMark], now: Monotonic) {
        self.last_progress = now;
        for record in records {
            self.tally.acknowledged(record.due, now);
            self.verifiers.iter_mut().for_each(|verifier| verifier.acknowledged(record.number));
        }
    }

    fn failed(&mut self, records: &[RecordMark], reason: &str) {
        self.first_failure.get_or_insert_with(|| reason.to_owned());
        let now = self.clock.now().monotonic;
        for record in records {
            self.tally.failed(record.due, now);
            self.verifiers.iter_mut().for_each(|verifier| verifier.failed(record.number));
        }
    }
}

struct Reading<'a> {
    books: &'a mut Books,
    consumer: usize,
}

impl RecordSink for Reading<'_> {
    fn fetched(&mut self, partition: i32, record: &RecordView<'_>, now: Monotonic) {
        let books = &mut *self.books;
        let value = record.value.filter(|_| record.key.is_none() && record.headers().next().is_none());
        let number = books.verifiers[self.consumer].read(partition as usize, value, &books.values);
        if let Some(due) = number.and_then(|number| books.schedule.due(number)) {
            books.last_progress = now;
            books.tally.read(due, now);
        }
    }
}

pub(super) struct Worker<'a> {
    clients: &'a Clients,
    stop: &'a AtomicBool,
    clock: Clock,
    topic: String,
    admin: Admin,
    links: Links,
    events: Vec<LinkEvent>,
    producers: Producers,
    consumers: Vec<Fetchers>,
    books: Books,
    /// The number of the next record.
    next: u64,
    value: Vec<u8>,
    /// The producer's memory was full, and the thread has not caught up with the schedule since.
    is_held_back: bool,
}

impl<'a> Worker<'a> {
    /// `topic` is new and empty. `thread` counts from zero.
    pub fn connect(
        clients: &'a Clients,
        topic: &str,
        thread: u64,
        clock: Clock,
        stop: &'a AtomicBool,
    ) -> Result<Worker<'a>, PerfError> {
        let mut links =
            Links::new(clients.buffers, clients.security.clone(), clients.spins).map_err(refused("epoll"))?;
        let mut admin = clients.admin()?;
        let offsets = vec![0; admin.led_cluster(topic)?.leaders.len()];
        let consumer = |_| Fetchers::new(clients.fetch.clone(), topic, &offsets, 1, clients.admin()?, &links);
        let consumers = (0..clients.consumers).map(consumer).collect::<Result<Vec<_>, _>>()?;
        let mut producers = Producers::new(&clients.producer, topic, 1, thread, clients.admin()?, &links)?;
        let load = Load { start: Monotonic::ZERO, length: Duration::ZERO, rate: 1, threads: 1 };
        let mut books = Books {
            clock,
            schedule: Schedule { load, thread, first: 0 },
            tally: Tally::new(load),
            values: Values::new(clients.record_size, thread),
            verifiers: consumers.iter().map(|_| Verifier::new(offsets.len())).collect(),
            first_failure: None,
            last_progress: Monotonic::ZERO,
        };
        producers.connect_all(&mut links, &mut books)?;
        Ok(Worker {
            clients,
            stop,
            clock,
            topic: topic.to_owned(),
            admin,
            links,
            events: Vec::new(),
            producers,
            consumers,
            books,
            next: 0,
            value: Vec::new(),
            is_held_back: false,
        })
    }

    /// Sends the records of a step, and reads the topic to its end. After an error, the run cannot go on.
    pub fn run(&mut self, load: Load) -> Result<(), PerfError> {
        self.books.schedule = Schedule { load, first: self.next, ..self.books.schedule };
        self.books.tally = Tally::new(load);
        self.is_held_back = false;
        let ended = self.send().and_then(|()| self.settle());
        self.books.count_waiting_records();
        ended?;
        match &self.books.first_failure {
            Some(reason) => Err(PerfError::Cluster(format!("records were not acknowledged: {reason}"))),
            None => Ok(()),
        }
    }

    /// Of the last step.
    pub fn tally(&self) -> &Tally {
        &self.books.tally
    }

    /// Of all steps.
    pub fn verification(&self) -> Verification {
        let verifiers = &self.books.verifiers;
        let mut sum = verifiers.iter().map(Verifier::found).fold(Verification::default(), Verification::plus);
        sum.acknowledged /= verifiers.len() as u64;
        sum
    }

    fn now(&self) -> Monotonic {
        self.clock.now().monotonic
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn send(&mut self) -> Result<(), PerfError> {
        let schedule = self.books.schedule;
        let end = schedule.end();
        let deadline = schedule.load.start + schedule.load.length + OVERTIME;
        let began = self.now();
        let cpu_before = thread_cpu_time();
        let mut working = Duration::ZERO;
        while self.next < end && !self.is_stopped() && self.books.first_failure.is_none() {
            let now = self.now();
            if now > deadline {
                self.books.tally.give_up(&schedule, self.next, now);
                break;
            }
            let before = self.next;
            let wake_at = self.make_records(end);
            if self.exchange(wake_at)? || self.next > before {
                working += self.now().since(now);
            }
        }
        // A thread that spins takes all CPU time. So only the turns count in which it had something to do.
        let busy = if self.clients.spins { working } else { thread_cpu_time().saturating_sub(cpu_before) };
        self.books.tally.set_busy(busy.as_secs_f64() / self.now().since(began).as_secs_f64().max(1e-9));
        Ok(())
    }

    /// Gives the producer the records that are due. Returns when to call this again.
    fn make_records(&mut self, end: u64) -> Monotonic {
        let now = self.clock.now();
        for number in (self.next..end).take(BURST_MAX) {
            let due = self.books.schedule.due(number).expect("the record belongs to this step");
            if due > now.monotonic {
                self.is_held_back = false;
                return due;
            }
            self.books.values.write(number, &mut self.value);
            if !self.producers.append(now, &NewRecord { number, due, key: None, value: &self.value, headers: &[] }) {
                self.is_held_back = true;
                return now.monotonic + BETWEEN_LOOKS;
            }
            self.books.verifiers.iter_mut().for_each(|verifier| verifier.sent(number));
            self.books.tally.sent(due, now.monotonic, self.is_held_back);
            self.next += 1;
        }
        now.monotonic
    }

    /// Sends requests, waits for responses until `until` at the latest, and reads them. Returns whether any came.
    fn exchange(&mut self, until: Monotonic) -> Result<bool, PerfError> {
        let now = self.now();
        let mut until = until.min(self.producers.advance(&mut self.links, now, &mut self.books)?);
        for consumer in &mut self.consumers {
            until = until.min(consumer.advance(&mut self.links, now));
        }
        self.links.wait(self.clock.now().monotonic, until, &mut self.events).map_err(refused("waiting for answers"))?;
        // Acknowledgements come first, so that their latencies do not contain the verification of other records.
        for event in &self.events {
            self.producers.handle(*event, &mut self.links, self.clock.now().monotonic, &mut self.books);
        }
        let has_events = !self.events.is_empty();
        for event in self.events.drain(..) {
            for (consumer, fetchers) in self.consumers.iter_mut().enumerate() {
                let mut reading = Reading { books: &mut self.books, consumer };
                fetchers.handle(event, &mut self.links, self.clock.now().monotonic, &mut reading);
            }
        }
        Ok(has_events)
    }

    /// Goes on until `is_done`. Returns false if no record has moved for the timeout, or soon after Ctrl-C.
    fn exchange_until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) -> Result<bool, PerfError> {
        self.books.last_progress = self.now();
        let mut stop_at = None;
        while !is_done(self) {
            let now = self.now();
            let is_cut_short = self.is_stopped() && now > *stop_at.get_or_insert(now + PATIENCE_AFTER_STOP);
            if is_cut_short || now > self.books.last_progress + self.clients.timeout {
                return Ok(false);
            }
            self.exchange(now + BETWEEN_LOOKS)?;
        }
        Ok(true)
    }

    /// Waits for all acknowledgements, and until the consumers are at the end of the topic.
    fn settle(&mut self) -> Result<(), PerfError> {
        let waited = format!("for {} s (--timeout)", self.clients.timeout.as_secs_f64());
        let is_answered = self.exchange_until(|worker| worker.producers.are_idle())?;
        if !is_answered && !self.is_stopped() {
            let advice = "check that its brokers run, and that their drives have room for the records of a step";
            let silence = self.silence();
            let text = format!("the cluster has acknowledged no record {waited}{silence}: {advice}");
            return Err(PerfError::Cluster(text));
        }
        self.exchange_until(|worker| worker.books.verifiers.iter().all(|verifier| verifier.awaited() == 0))?;
        if self.is_stopped() {
            return Ok(());
        }
        // A second copy may follow the last record. And only at the end of the topic is a missing record lost.
        let mut ends = Err(PerfError::Cluster(String::new()));
        let mut ask_at = Monotonic::ZERO;
        let is_at_end = self.exchange_until(|worker| {
            if ends.is_err() && worker.now() >= ask_at {
                ends = worker.end_offsets();
                ask_at = worker.now() + BETWEEN_LOOKS;
            }
            let mut offsets = worker.consumers.iter().flat_map(Fetchers::offsets);
            let has_reached =
                |ends: &[i64], (partition, offset): (i32, i64)| ends.get(partition as usize) <= Some(&offset);
            ends.as_ref().is_ok_and(|ends| offsets.all(|position| has_reached(ends, position)))
        })?;
        if is_at_end {
            self.books.verifiers.iter_mut().for_each(Verifier::reached_end);
        } else if !self.is_stopped() {
            let reason = ends.err().map(|error| format!(": {error}")).unwrap_or_default();
            let silence = self.silence();
            let text = format!("the consumers could not read to the end {waited}{silence}{reason}");
            return Err(PerfError::Cluster(text));
        }
        Ok(())
    }

    /// Names the brokers that owe an answer, as a part of a sentence. It is empty if there are none.
    fn silence(&self) -> String {
        let now = self.now();
        let of_consumers = self.consumers.iter().flat_map(|consumer| consumer.silent_brokers(now));
        let brokers: SortedSet<i32> = self.producers.silent_brokers(now).chain(of_consumers).collect();
        brokers.iter().map(|broker| format!(", and broker {broker} does not answer")).collect()
    }

    fn end_offsets(&mut self) -> Result<Vec<i64>, PerfError> {
        let cluster = self.admin.cluster(&self.topic)?;
        if cluster.leaders.iter().any(|leader| leader.and_then(|id| cluster.broker(id)).is_none()) {
            return Err(PerfError::Cluster(format!("a partition of {} has no leader", self.topic)));
        }
        self.admin.offsets(&self.topic, &cluster, END_OFFSET)
    }
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
