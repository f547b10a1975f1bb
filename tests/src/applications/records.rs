//! The input of an application, and the check of its output.

use crate::Result;
use crate::cases::case::CaseContext;
use crate::topics::create;
use base::{SortedMap, WallMillis};
use batch::BatchBuilder;
use harness::{NODE_PATIENCE, succeeded};
use perf::client::{Connection, produce_request};
use perf::committed::CommittedReader;
use std::net::SocketAddr;
use std::time::SystemTime;

/// The newest version that names topics.
const PRODUCE_VERSION: i16 = 12;

/// The values of each key.
pub(super) type Values = SortedMap<String, Vec<String>>;

pub(super) fn now() -> Result<WallMillis> {
    Ok(WallMillis(i64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?))
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

/// A topic that the test writes, without transactions.
pub(super) struct Input {
    broker: SocketAddr,
    topic: String,
    partitions: i32,
    written: Values,
}

impl Input {
    pub(super) fn create(context: &CaseContext<'_>, plain: &str, partitions: i32) -> Result<Input> {
        let topic = context.name(plain);
        create(&mut context.raw(), &topic, partitions, &[])?;
        Ok(Input::of(context.address(), topic, partitions))
    }

    /// The topic exists already.
    pub(super) fn of(broker: SocketAddr, topic: String, partitions: i32) -> Input {
        Input { broker, topic, partitions, written: Values::new() }
    }

    /// Writes records of key and value. The key decides the partition.
    pub(super) fn write(&mut self, records: impl Iterator<Item = (u64, String)>) -> Result<()> {
        let (mut batches, time) = (SortedMap::new(), now()?);
        for (key, value) in records {
            let batch = batches.entry((key % self.partitions as u64) as i32).or_insert_with(BatchBuilder::new);
            batch.append(time, Some(key.to_string().as_bytes()), Some(value.as_bytes()), &[]);
            self.written.entry(key.to_string()).or_default().push(value);
        }
        // The broker may have restarted since the last call.
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        for (partition, batch) in batches {
            let request = produce_request(&self.topic, partition, batch.build().into(), -1, NODE_PATIENCE);
            let response = connection.call(PRODUCE_VERSION, &request)?;
            let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
            succeeded("Produce", result.map(|result| result.error_code))?;
        }
        Ok(())
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    /// Goes on in a restored cluster. Only the records that it has count as written.
    pub(super) fn move_to(&mut self, broker: SocketAddr) -> Result<()> {
        self.broker = broker;
        self.written.clear();
        let mut reader = CommittedReader::new(broker, &self.topic, self.partitions)?;
        reader.read(|record| self.written.entry(text(record.key)).or_default().push(text(record.value)))
    }

    pub(super) fn written(&self) -> &Values {
        &self.written
    }
}

/// Whether the values of a key must have the expected order.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    Fixed,
    Any,
}

/// A topic that the application writes. The test reads its committed records.
pub(super) struct Output {
    broker: SocketAddr,
    reader: CommittedReader,
    topic: String,
    partitions: i32,
    order: Order,
    found: Values,
}

impl Output {
    pub(super) fn create(context: &CaseContext<'_>, plain: &str, partitions: i32, order: Order) -> Result<Output> {
        let topic = context.name(plain);
        create(&mut context.raw(), &topic, partitions, &[])?;
        let reader = CommittedReader::new(context.address(), &topic, partitions)?;
        Ok(Output { broker: context.address(), reader, topic, partitions, order, found: Values::new() })
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn partitions(&self) -> i32 {
        self.partitions
    }

    pub(super) fn committed_records(&self) -> u64 {
        count(&self.found) as u64
    }

    pub(super) fn aborted_records(&self) -> u64 {
        self.reader.aborted_records()
    }

    /// Reads what was committed since the last call.
    pub(super) fn read(&mut self) -> Result<()> {
        self.reader.read(|record| self.found.entry(text(record.key)).or_default().push(text(record.value)))
    }

    /// `read_again` then reads from this broker.
    pub(super) fn move_to(&mut self, broker: SocketAddr) {
        self.broker = broker;
    }

    /// Reads everything again, on a new connection.
    pub(super) fn read_again(&mut self) -> Result<()> {
        self.reader = CommittedReader::new(self.broker, &self.topic, self.partitions)?;
        self.found.clear();
        self.read()
    }

    /// Returns whether all expected records were read. Fails if another record was read.
    pub(super) fn is_complete(&self, expected: &Values) -> Result<bool> {
        is_complete(&self.found, expected, self.order).map_err(|fault| format!("{}: {fault}", self.topic).into())
    }
}

pub(super) fn count(values: &Values) -> usize {
    values.values().map(Vec::len).sum()
}

/// Returns whether `found` has all of `expected`. Fails if more records could not make them equal.
pub(super) fn is_complete(found: &Values, expected: &Values, order: Order) -> Result<bool> {
    for (key, values) in found {
        let mut missing: Vec<&String> = expected.get(key).into_iter().flatten().rev().collect();
        for (number, value) in values.iter().enumerate() {
            let place = missing.iter().rposition(|candidate| *candidate == value);
            let Some(place) = place.filter(|place| order == Order::Any || place + 1 == missing.len()) else {
                let next = missing.last();
                return Err(format!(
                    "not exactly once: value {number} of key {key:?} is {value:?} instead of {next:?}"
                )
                .into());
            };
            missing.remove(place);
        }
    }
    Ok(count(found) == count(expected))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubled_lost_and_foreign_records_are_found() {
        let values = |key: &str, letters: &str| Values::from([(key.into(), letters.chars().map(Into::into).collect())]);
        let verdict = |key, letters, order| is_complete(&values(key, letters), &values("k", "abc"), order).ok();
        assert_eq!(verdict("k", "abc", Order::Fixed), Some(true));
        assert_eq!(verdict("k", "ab", Order::Fixed), Some(false));
        assert_eq!(verdict("k", "ac", Order::Fixed), None);
        assert_eq!(verdict("k", "abcc", Order::Fixed), None);
        assert_eq!(verdict("other", "abc", Order::Fixed), None);
        assert_eq!(verdict("k", "cab", Order::Any), Some(true));
        assert_eq!(verdict("k", "ca", Order::Any), Some(false));
        assert_eq!(verdict("k", "caa", Order::Any), None);
    }
}
