//! A consumer without a group: it reads partitions from their leaders, and goes on when leaders move.
//!
//! It has no sockets and reads no clock. Its caller moves the bytes and tells it the time.

mod format;

pub(crate) use format::{FetchOptions, FetchedTopic, NEWEST};

use crate::brokers::cluster::Cluster;
use crate::results::latencies::Latencies;
use base::Monotonic;
use batch::{Batches, Codec, RecordView, Records, inflate};
use client::connection::CallError;
use format::{FetchTemplate, FetchedPart, read_response};
use std::io;
use std::time::Duration;
use wire::ErrorCode;

/// After an error that may pass.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// A compressed batch may inflate to so many bytes.
const INFLATED_MAX: usize = 256 << 20;

/// Gets the records, those of each partition in their order.
pub(crate) trait RecordSink {
    fn fetched(&mut self, partition: i32, record: &RecordView<'_>, now: Monotonic);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    partition: i32,
    /// The next offset to read. `None` if its record was deleted, until the first offset is known.
    offset: Option<i64>,
    /// The lane of the leader.
    lane: Option<usize>,
}

/// The requests to one broker, one at a time.
struct FetchLane {
    broker: i32,
    template: FetchTemplate,
    /// The partitions in the template, as indexes into the positions.
    members: Vec<usize>,
    /// The members have changed.
    is_stale: bool,
    /// Correlation id and time of the request that waits for its response.
    in_flight: Option<(i32, Monotonic)>,
    next_correlation: i32,
    /// The timeouts of requests count from here at the earliest.
    throttled_until: Monotonic,
    retry_at: Monotonic,
}

pub(crate) struct Fetcher {
    options: FetchOptions,
    topic: FetchedTopic,
    checks_crcs: bool,
    positions: Vec<Position>,
    lanes: Vec<FetchLane>,
    /// From a request to a response that has records.
    latencies: Latencies,
    requests: u64,
    wants_metadata: bool,
    wants_offsets: bool,
    parts: Vec<(FetchedPart, i64)>,
}

impl Fetcher {
    /// `offsets` are partitions and where to begin in each.
    pub fn new(
        options: FetchOptions,
        topic: FetchedTopic,
        checks_crcs: bool,
        offsets: impl Iterator<Item = (i32, i64)>,
        cluster: &Cluster,
    ) -> Fetcher {
        let positions = offsets.map(|(partition, offset)| Position { partition, offset: Some(offset), lane: None });
        let mut fetcher = Fetcher {
            options,
            topic,
            checks_crcs,
            positions: positions.collect(),
            lanes: Vec::new(),
            latencies: Latencies::new(),
            requests: 0,
            wants_metadata: false,
            wants_offsets: false,
            parts: Vec::new(),
        };
        fetcher.set_cluster(cluster);
        fetcher
    }

    /// New metadata. Partitions whose leader has moved continue there.
    pub fn set_cluster(&mut self, cluster: &Cluster) {
        self.topic.id = cluster.topic_id;
        for position in &mut self.positions {
            let leader = cluster.leaders.get(position.partition as usize).copied().flatten();
            position.lane = leader.map(|broker| lane_of(&mut self.lanes, broker));
        }
        self.lanes.iter_mut().for_each(|lane| lane.is_stale = true);
    }

    /// The first offset of each partition, for those whose next record was deleted.
    pub fn set_first_offsets(&mut self, offsets: &[i64]) {
        for position in self.positions.iter_mut().filter(|position| position.offset.is_none()) {
            position.offset = offsets.get(position.partition as usize).copied();
        }
        self.lanes.iter_mut().for_each(|lane| lane.is_stale = true);
    }

    pub fn lanes(&self) -> usize {
        self.lanes.len()
    }

    pub fn broker(&self, lane: usize) -> i32 {
        self.lanes[lane].broker
    }

    /// The next offset of each partition.
    pub fn offsets(&self) -> impl Iterator<Item = (i32, i64)> {
        self.positions.iter().filter_map(|position| Some((position.partition, position.offset?)))
    }

    /// From a request to a response that has records.
    pub fn latencies(&self) -> &Latencies {
        &self.latencies
    }

    pub fn requests(&self) -> u64 {
        self.requests
    }

    /// True once, if the leaders may have changed.
    pub fn asks_for_metadata(&mut self) -> bool {
        std::mem::take(&mut self.wants_metadata)
    }

    /// True once, if the first offsets are needed.
    pub fn asks_for_offsets(&mut self) -> bool {
        std::mem::take(&mut self.wants_offsets)
    }

    /// When the next request to this broker can be sent. `None` while one is in flight, or if there is nothing to read.
    pub fn due(&mut self, lane: usize) -> Option<Monotonic> {
        if self.lanes[lane].in_flight.is_some() {
            return None;
        }
        self.refresh(lane);
        (!self.lanes[lane].members.is_empty()).then_some(self.lanes[lane].retry_at)
    }

    fn refresh(&mut self, number: usize) {
        let lane = &mut self.lanes[number];
        if !std::mem::take(&mut lane.is_stale) {
            return;
        }
        let is_member = |(_, position): &(usize, &Position)| position.lane == Some(number) && position.offset.is_some();
        lane.members = self.positions.iter().enumerate().filter(is_member).map(|(index, _)| index).collect();
        let partitions: Vec<i32> = lane.members.iter().map(|index| self.positions[*index].partition).collect();
        let template = FetchTemplate::new(&self.options, &self.topic, &partitions);
        lane.template = template.expect("the version was chosen for these fields");
    }

    /// The next request to this broker. The caller has seen that it is due.
    pub fn request(&mut self, lane: usize, now: Monotonic) -> &[u8] {
        self.refresh(lane);
        let lane = &mut self.lanes[lane];
        let correlation = lane.next_correlation;
        lane.next_correlation = correlation.wrapping_add(1);
        lane.in_flight = Some((correlation, now));
        self.requests += 1;
        let offsets = lane.members.iter().map(|index| self.positions[*index].offset.unwrap_or(0));
        lane.template.fill(correlation, offsets)
    }

    /// A response has arrived. The next request goes to `send` before the records are read. After an error, the
    /// connection cannot be used any more.
    pub fn answered(
        &mut self,
        lane: usize,
        frame: &[u8],
        now: Monotonic,
        send: impl FnOnce(&[u8]) -> io::Result<()>,
        sink: &mut impl RecordSink,
    ) -> Result<(), CallError> {
        let Some((correlation, sent_at)) = self.lanes[lane].in_flight.take() else {
            return Err(CallError::Malformed("an answer that nobody asked for".to_owned()));
        };
        let mut found = Vec::with_capacity(self.lanes[lane].members.len());
        self.lanes[lane].throttled_until = now + read_response(frame, self.topic.version, correlation, &mut found)?;
        let mut parts = std::mem::take(&mut self.parts);
        parts.clear();
        for part in found {
            if let Some(start) = self.advance(lane, &part, frame, now)? {
                parts.push((part, start));
            }
        }
        if !parts.is_empty() {
            self.latencies.record(sent_at, now);
        }
        if self.due(lane).is_some_and(|at| at <= now) {
            send(self.request(lane, now))?;
        }
        let read = parts.iter().try_for_each(|(part, start)| self.read(part, *start, frame, now, sink));
        self.parts = parts;
        read
    }

    /// Sets the next offset of a partition. Returns the offset that was asked for, if there are batches.
    fn advance(
        &mut self,
        lane: usize,
        part: &FetchedPart,
        frame: &[u8],
        now: Monotonic,
    ) -> Result<Option<i64>, CallError> {
        let Some(position) = self.positions.iter_mut().find(|position| position.partition == part.partition) else {
            return Err(CallError::Malformed(format!("partition {} was not asked for", part.partition)));
        };
        // The new leader may have handed out these records already.
        if position.lane.is_some_and(|leader| leader != lane) {
            return Ok(None);
        }
        let error = ErrorCode::from_code(part.code);
        match error {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::OffsetOutOfRange) => {
                tracing::warn!("partition {}: the next records were deleted before they were read", part.partition);
                (position.offset, self.wants_offsets, self.lanes[lane].is_stale) = (None, true, true);
                return Ok(None);
            }
            Some(error) if error.is_retriable() => {
                (position.lane, self.wants_metadata) = (None, true);
                (self.lanes[lane].is_stale, self.lanes[lane].retry_at) = (true, now + RETRY_AFTER);
                return Ok(None);
            }
            _ => {
                let name = ErrorCode::name_of(part.code);
                return Err(CallError::Malformed(format!("partition {}: Fetch answered {name}", part.partition)));
            }
        }
        let last = Batches::new(&frame[part.batches.clone()]).map_while(Result::ok).last();
        let (Some(last), Some(start)) = (last, position.offset) else { return Ok(None) };
        position.offset = Some(last.next_offset().0.max(start));
        Ok(Some(start))
    }

    fn read(
        &self,
        part: &FetchedPart,
        start: i64,
        frame: &[u8],
        now: Monotonic,
        sink: &mut impl RecordSink,
    ) -> Result<(), CallError> {
        let wrong = |reason: &dyn std::fmt::Display| {
            CallError::Malformed(format!("partition {}, after offset {start}: {reason}", part.partition))
        };
        for batch in Batches::new(&frame[part.batches.clone()]) {
            let batch = batch.map_err(|error| wrong(&error))?;
            if self.checks_crcs {
                batch.check_crc().map_err(|error| wrong(&error))?;
            }
            if batch.is_control() {
                continue;
            }
            let inflated;
            let codec = batch.codec().map_err(|error| wrong(&error))?;
            let body = if codec == Codec::None {
                batch.body()
            } else {
                inflated = inflate(codec, batch.body(), INFLATED_MAX).map_err(|error| wrong(&error))?;
                &inflated
            };
            // The first batch may begin before the offset that was asked for.
            let skipped = start - batch.base_offset().0;
            for record in Records::new(body, batch.records_count()) {
                let record = record.map_err(|error| wrong(&error))?;
                if i64::from(record.offset_delta) >= skipped {
                    sink.fetched(part.partition, &record, now);
                }
            }
        }
        Ok(())
    }

    /// The connection has ended. What was asked for is asked for again.
    pub fn disconnected(&mut self, lane: usize) {
        (self.lanes[lane].in_flight, self.wants_metadata) = (None, true);
    }

    /// Whether a response is late by `time`, after the wait for records that the request allows.
    pub fn is_late(&self, lane: usize, time: Duration, now: Monotonic) -> bool {
        let allowed = Duration::from_millis(self.options.wait_max_ms.try_into().unwrap_or(0));
        self.is_overdue(lane, allowed + time, now)
    }

    /// Whether this broker leads none of the partitions that it was asked for.
    pub fn is_superseded(&self, lane: usize) -> bool {
        self.lanes[lane].members.iter().all(|index| self.positions[*index].lane != Some(lane))
    }

    /// Whether a response is overdue, so that the connection has to be closed.
    pub fn is_overdue(&self, lane: usize, timeout: Duration, now: Monotonic) -> bool {
        let FetchLane { in_flight, throttled_until, .. } = self.lanes[lane];
        in_flight.is_some_and(|(_, sent_at)| sent_at.max(throttled_until) + timeout < now)
    }
}

fn lane_of(lanes: &mut Vec<FetchLane>, broker: i32) -> usize {
    lanes.iter().position(|lane| lane.broker == broker).unwrap_or_else(|| {
        lanes.push(FetchLane {
            broker,
            template: FetchTemplate::default(),
            members: Vec::new(),
            is_stale: true,
            in_flight: None,
            next_correlation: 1,
            throttled_until: Monotonic::ZERO,
            retry_at: Monotonic::ZERO,
        });
        lanes.len() - 1
    })
}

#[cfg(test)]
mod tests;
