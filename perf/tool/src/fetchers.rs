//! The consumers of a run and their connections. Each reads some of the partitions.

use crate::brokers::admin::Admin;
use crate::brokers::background::{Answer, Background, Question};
use crate::brokers::cluster::Cluster;
use crate::brokers::links::{LinkEvent, Links};
use crate::brokers::routes::{Owner, Routes, SILENCE};
use crate::error::{PerfError, refused};
use crate::fetcher::{FetchOptions, FetchedTopic, Fetcher, NEWEST, RecordSink};
use base::Monotonic;
use client::Properties;
use std::fmt::Display;
use std::time::Duration;
use wire::ApiKey;

/// How often timeouts are looked at.
const TIMEOUTS_EVERY: Duration = Duration::from_millis(100);

/// The settings of a consumer. Names and defaults are those of Kafka 4.4, except that CRCs are checked only if asked
/// for, as in `kafka-consumer-perf-test`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchSettings {
    pub options: FetchOptions,
    checks_crcs: bool,
    request_timeout: Duration,
}

impl FetchSettings {
    pub fn from_properties(properties: &mut Properties) -> Result<FetchSettings, PerfError> {
        let isolation = properties.take_word("isolation.level").unwrap_or_else(|| "read_uncommitted".to_owned());
        let options = FetchOptions {
            client_id: properties.take("client.id").unwrap_or_else(|| "perf-consumer-client".to_owned()),
            wait_max_ms: properties.take_parsed("fetch.max.wait.ms")?.unwrap_or(500),
            bytes_min: properties.take_parsed("fetch.min.bytes")?.unwrap_or(1),
            bytes_max: properties.take_parsed("fetch.max.bytes")?.unwrap_or(50 << 20),
            partition_bytes_max: properties.take_parsed("max.partition.fetch.bytes")?.unwrap_or(1 << 20),
            read_committed: isolation == "read_committed",
        };
        Ok(FetchSettings {
            options,
            checks_crcs: properties.take_boolean("check.crcs")?.unwrap_or(false),
            request_timeout: properties.take_millis("request.timeout.ms", Duration::from_secs(30))?,
        })
    }
}

pub(crate) struct Fetchers {
    cluster: Cluster,
    fetchers: Vec<Fetcher>,
    routes: Routes,
    background: Background,
    request_timeout: Duration,
    next_check: Monotonic,
}

impl Fetchers {
    /// Makes `count` consumers. `offsets` has the first offset to read in each partition.
    pub fn new(
        settings: FetchSettings,
        topic: &str,
        offsets: &[i64],
        count: usize,
        mut admin: Admin,
        links: &Links,
    ) -> Result<Fetchers, PerfError> {
        let cluster = admin.led_cluster(topic)?;
        let newest = if cluster.topic_id.is_zero() { NEWEST - 1 } else { NEWEST };
        let version = admin.version(ApiKey::Fetch, newest)?;
        let fetched = FetchedTopic { version, name: topic.to_owned(), id: cluster.topic_id };
        let count = count.min(offsets.len());
        let fetcher = |number| {
            let offsets = offsets.iter().enumerate().skip(number).step_by(count);
            let offsets = offsets.map(|(partition, offset)| (partition as i32, *offset));
            Fetcher::new(settings.options.clone(), fetched.clone(), settings.checks_crcs, offsets, &cluster)
        };
        let fetchers = (0..count).map(fetcher).collect();
        let background = Background::start(admin, topic.to_owned(), links.waker()).map_err(refused("a thread"))?;
        Ok(Fetchers {
            cluster,
            fetchers,
            routes: Routes::new(count),
            background,
            request_timeout: settings.request_timeout,
            next_check: Monotonic::ZERO,
        })
    }

    /// The next offset of each partition.
    pub fn offsets(&self) -> Vec<(i32, i64)> {
        self.fetchers.iter().flat_map(Fetcher::offsets).collect()
    }

    pub fn are_connected(&self, links: &mut Links) -> bool {
        self.routes.are_open(links)
    }

    pub fn fetchers(&self) -> &[Fetcher] {
        &self.fetchers
    }

    /// The ids of the brokers whose answers are late.
    pub fn silent_brokers(&self, now: Monotonic) -> impl Iterator<Item = i32> {
        self.fetchers.iter().flat_map(move |fetcher| {
            let lanes = (0..fetcher.lanes()).filter(move |lane| fetcher.is_late(*lane, SILENCE, now));
            lanes.map(move |lane| fetcher.broker(lane))
        })
    }

    /// Sends what can be sent. Returns when this function has to be called again, if nothing happens before.
    pub fn advance(&mut self, links: &mut Links, now: Monotonic) -> Monotonic {
        while let Some(answer) = self.background.answer() {
            self.learn(answer);
        }
        if now >= self.next_check {
            self.next_check = now + TIMEOUTS_EVERY;
            self.check_timeouts(links, now);
        }
        let mut next = self.next_check;
        for client in 0..self.fetchers.len() {
            for lane in 0..self.fetchers[client].lanes() {
                next = next.min(self.send(Owner { client, lane }, links, now));
            }
            if self.fetchers[client].asks_for_metadata() {
                self.background.ask(Question::Cluster);
            }
            if self.fetchers[client].asks_for_offsets() {
                self.background.ask(Question::FirstOffsets);
            }
        }
        next
    }

    fn learn(&mut self, answer: Answer) {
        match answer {
            Answer::Cluster(cluster) => {
                self.fetchers.iter_mut().for_each(|fetcher| fetcher.set_cluster(&cluster));
                self.cluster = cluster;
            }
            Answer::FirstOffsets(offsets) => {
                self.fetchers.iter_mut().for_each(|fetcher| fetcher.set_first_offsets(&offsets));
            }
            Answer::ProducerId(..) => {}
        }
    }

    fn check_timeouts(&mut self, links: &mut Links, now: Monotonic) {
        if self.routes.asks_for_addresses(links, now) {
            self.background.ask(Question::Cluster);
        }
        for client in 0..self.fetchers.len() {
            for lane in 0..self.fetchers[client].lanes() {
                let owner = Owner { client, lane };
                if self.routes.has_moved(owner, self.cluster.broker(self.fetchers[client].broker(lane))) {
                    self.disconnected(owner, &"the broker has another address", links, now);
                } else if self.fetchers[client].is_overdue(lane, self.request_timeout, now) {
                    let reason = "no answer within request.timeout.ms";
                    self.disconnected(owner, &reason, links, now);
                } else if self.fetchers[client].is_late(lane, SILENCE, now) {
                    if self.fetchers[client].is_superseded(lane) {
                        self.disconnected(owner, &"it is silent, and leads its partitions no more", links, now);
                    } else if self.routes.asks_for_leaders(now) {
                        self.background.ask(Question::Cluster);
                    }
                }
            }
        }
    }

    /// Sends the next request of a lane if it is due. Returns when to try again.
    fn send(&mut self, owner: Owner, links: &mut Links, now: Monotonic) -> Monotonic {
        const LATER: Monotonic = Monotonic(u64::MAX);
        let fetcher = &mut self.fetchers[owner.client];
        let Some(due) = fetcher.due(owner.lane) else { return LATER };
        if due > now {
            return due;
        }
        let broker = self.cluster.broker(fetcher.broker(owner.lane));
        let number = match self.routes.connect(owner, broker, links, now) {
            Ok(number) => number,
            Err(retry_at) => return retry_at,
        };
        let Some(link) = links.get(number) else { return now };
        link.out().extend_from_slice(fetcher.request(owner.lane, now));
        if let Err(error) = link.flush() {
            self.disconnected(owner, &error, links, now);
        }
        LATER
    }

    /// Handles an event of a connection. Events of the producers' connections have no effect here.
    pub fn handle(&mut self, event: LinkEvent, links: &mut Links, now: Monotonic, sink: &mut impl RecordSink) {
        let Some(owner) = self.routes.owner(event.link) else { return };
        let Some(link) = links.get(event.link) else { return };
        if event.is_writable
            && let Err(error) = link.opened()
        {
            return self.disconnected(owner, &error, links, now);
        }
        let fetcher = &mut self.fetchers[owner.client];
        let mut has_response = false;
        let received = link.receive(event, |frame, next| {
            has_response = true;
            fetcher.answered(owner.lane, frame, now, |request| next.send(request), sink)
        });
        match received {
            Ok(_) if has_response => self.routes.works(owner),
            Ok(_) => {}
            Err(error) => self.disconnected(owner, &error, links, now),
        }
    }

    fn disconnected(&mut self, owner: Owner, reason: &dyn Display, links: &mut Links, now: Monotonic) {
        let fetcher = &mut self.fetchers[owner.client];
        self.routes.fail(owner, fetcher.broker(owner.lane), reason, links, now);
        fetcher.disconnected(owner.lane);
    }
}
