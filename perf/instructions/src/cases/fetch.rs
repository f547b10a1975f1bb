//! A consumer of one partition, with a fetch session as Kafka's consumer has one: at the end of the log, and far behind
//! it.

use super::case::{Case, Node, SMALL_CACHE_BYTES, SMALL_CACHES, WARM_UP_ROUNDS, Window, Workload};
use crate::lockstep::{PATIENCE, PRODUCE_VERSION, TIME, ensure_appended, one_record};
use base::Random;
use batch::{BatchBuilder, Batches};
use harness::{Result, succeeded};
use perf::client::{Connection, fetch_request, produce_request};
use wire::messages::{FetchRequest, ProduceRequest};

/// The newest version that names topics.
pub const FETCH_VERSION: i16 = 12;
/// The default of `max.partition.fetch.bytes`.
const FETCH_BYTES: usize = 1 << 20;
const RECORD_BYTES: usize = 1024;

/// A fetch waits at the end of the log, and gets one record of 1 KiB. The figures include the produce request that
/// brings the record, because that request wakes the fetch.
pub const AT_THE_END: Case = Case {
    name: "fetch, at the end",
    unit: "fetch and its produce request",
    cores: 1,
    partitions: 1,
    settings: SMALL_CACHES,
    windows: 5,
    rounds: 64,
    prepare: AtTheEnd::prepare,
};
/// So many records fill the tail cache. They are sent in bursts, which takes less time.
const FILLING_RECORDS: usize = SMALL_CACHE_BYTES / RECORD_BYTES;
const BURST: usize = 64;

/// A consumer reads each batch of a long log once. The batches have 128 KiB.
pub const FROM_THE_DEVICE: Case = Case {
    name: "MB fetched, from device",
    unit: "MB",
    cores: 1,
    partitions: 1,
    settings: SMALL_CACHES,
    windows: 3,
    rounds: 24,
    prepare: |node| FromTheDevice::prepare(node, node.connect()?, &FROM_THE_DEVICE),
};
/// Valgrind takes long for each encrypted MB, so this case has fewer windows.
pub const WITH_TLS: Case = Case {
    name: "MB fetched, TLS",
    windows: 1,
    prepare: |node| {
        FromTheDevice::prepare(node, node.tls.as_ref().ok_or("the node has no TLS")?.connect(PATIENCE)?, &WITH_TLS)
    },
    ..FROM_THE_DEVICE
};
/// So many fetches fill the read cache.
const FILLING_FETCHES: usize = 2 * SMALL_CACHE_BYTES / FETCH_BYTES;
const RECORDS_PER_BATCH: usize = 126;

struct Consumer {
    connection: Connection,
    /// The next request.
    request: FetchRequest,
}

impl Consumer {
    fn new(node: &Node, connection: Connection, offset: i64) -> Consumer {
        let mut request = fetch_request(&node.topic, 0, offset, FETCH_BYTES as i32, PATIENCE);
        // The limit of the partition decides, as with the default of `fetch.max.bytes`.
        request.max_bytes = 50 << 20;
        request.session_epoch = 0;
        Consumer { connection, request }
    }

    fn send(&mut self) -> Result<i32> {
        Ok(self.connection.send(FETCH_VERSION, &self.request)?)
    }

    /// Receives a response and moves past its records. Returns the bytes of its whole batches.
    fn receive(&mut self, correlation: i32) -> Result<usize> {
        let response = self.connection.receive::<FetchRequest>(FETCH_VERSION, correlation)?;
        succeeded("Fetch", Some(response.error_code))?;
        let answer = response.responses.first().and_then(|topic| topic.partitions.first());
        succeeded("Fetch", answer.map(|answer| answer.error_code))?;
        if response.session_id == 0 {
            return Err("the node refused a fetch session".into());
        }
        self.request.session_id = response.session_id;
        self.request.session_epoch += 1;
        let records = answer.and_then(|answer| answer.records.as_deref()).unwrap_or_default();
        advance(&mut self.request.topics[0].partitions[0].fetch_offset, records)
    }
}

/// Moves `offset` past the whole batches, which must follow it without a gap. Returns their bytes.
pub fn advance(offset: &mut i64, records: &[u8]) -> Result<usize> {
    let mut bytes = 0;
    for batch in Batches::new(records) {
        let batch = batch?;
        if batch.base_offset().0 != *offset {
            return Err(format!("Fetch answered offset {} instead of {offset}", batch.base_offset().0).into());
        }
        *offset = batch.next_offset().0;
        bytes += batch.size();
    }
    if bytes == 0 { Err("Fetch answered without a batch".into()) } else { Ok(bytes) }
}

struct AtTheEnd {
    consumer: Consumer,
    producer: Connection,
    record: ProduceRequest,
}

impl AtTheEnd {
    fn prepare(node: &Node) -> Result<Box<dyn Workload>> {
        let record = one_record(&node.topic, 0, RECORD_BYTES);
        let mut producer = node.connect()?;
        for _ in 0..FILLING_RECORDS / BURST {
            let burst: Vec<_> = (0..BURST).map(|_| producer.send(PRODUCE_VERSION, &record)).collect();
            for sent in burst {
                ensure_appended(&producer.receive::<ProduceRequest>(PRODUCE_VERSION, sent?)?)?;
            }
        }
        Ok(Box::new(AtTheEnd {
            consumer: Consumer::new(node, node.connect()?, FILLING_RECORDS as i64),
            producer,
            record,
        }))
    }
}

impl Workload for AtTheEnd {
    fn round(&mut self, node: &Node) -> Result<f64> {
        let fetch = self.consumer.send()?;
        node.wait_until_asleep()?;
        ensure_appended(&self.producer.call(PRODUCE_VERSION, &self.record)?)?;
        self.consumer.receive(fetch)?;
        Ok(1.0)
    }

    fn verify(&self, window: &Window) -> Result<()> {
        ensure_waited(window)
    }
}

/// The fetches must have waited for their records, and got them from memory. The kernel may deliver a fetch so late
/// that its record overtakes it, so one in twenty need not wait.
fn ensure_waited(window: &Window) -> Result<()> {
    let waits = window.growth.sum("pollux_fetch_waits_total")?;
    if waits < window.units * 0.95 {
        return Err(format!("only {waits} of {} fetches waited at the end of the log", window.units).into());
    }
    let read = bytes_read(window)?;
    if read >= window.units * RECORD_BYTES as f64 {
        return Err(format!("the node read {read} bytes from the device for the newest records").into());
    }
    Ok(())
}

struct FromTheDevice {
    consumer: Consumer,
}

impl FromTheDevice {
    fn prepare(node: &Node, connection: Connection, case: &Case) -> Result<Box<dyn Workload>> {
        let mut value = [0; RECORD_BYTES];
        Random::from_seed(1).fill(&mut value);
        let mut records = BatchBuilder::new();
        for _ in 0..RECORDS_PER_BATCH {
            records.append(TIME, None, Some(&value), &[]);
        }
        let request = produce_request(&node.topic, 0, records.build().into(), -1, PATIENCE);
        let fetches = FILLING_FETCHES + WARM_UP_ROUNDS + case.windows * case.rounds;
        // The consumer stays so far behind that reads ahead of it do not reach the tail cache.
        let log_bytes = fetches * FETCH_BYTES + 3 * SMALL_CACHE_BYTES;
        let mut producer = node.connect()?;
        for _ in 0..log_bytes / records.size() {
            ensure_appended(&producer.call(PRODUCE_VERSION, &request)?)?;
        }
        let mut workload = FromTheDevice { consumer: Consumer::new(node, connection, 0) };
        for _ in 0..FILLING_FETCHES {
            workload.round(node)?;
        }
        Ok(Box::new(workload))
    }
}

impl Workload for FromTheDevice {
    fn round(&mut self, _: &Node) -> Result<f64> {
        let fetch = self.consumer.send()?;
        Ok(self.consumer.receive(fetch)? as f64 / 1e6)
    }

    fn verify(&self, window: &Window) -> Result<()> {
        ensure_read_from_device(window)
    }
}

/// The node must have read the fetched bytes in this window, except those that it had read ahead into its cache.
fn ensure_read_from_device(window: &Window) -> Result<()> {
    let fetched = window.units * 1e6;
    let read = bytes_read(window)?;
    if read + (SMALL_CACHE_BYTES as f64) < fetched {
        return Err(format!("the node read only {read} of {fetched:.0} fetched bytes from the device").into());
    }
    Ok(())
}

/// The bytes that the node has read from the device, without those of the scrub.
fn bytes_read(window: &Window) -> Result<f64> {
    Ok(window.growth.sum("pollux_device_read_bytes_total")? - window.growth.sum("pollux_scrub_read_bytes_total")?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Offset;

    fn window(units: f64, waits: u32, read: u32, scrubbed: u32) -> Window {
        let page = format!(
            "pollux_fetch_waits_total {waits}\npollux_device_read_bytes_total {read}\n\
             pollux_scrub_read_bytes_total {scrubbed}\n"
        );
        Window::of_test(1, units, 1, &page)
    }

    #[test]
    fn only_whole_batches_in_order_count() {
        let batch = |offset| BatchBuilder::new().base_offset(Offset(offset)).append(TIME, None, None, &[]).build();
        let records = [batch(7), batch(8), batch(9)].concat();
        let mut offset = 7;
        assert_eq!(advance(&mut offset, &records[..records.len() - 1]).ok(), Some(2 * batch(0).len()));
        assert_eq!(offset, 9);
        assert!(advance(&mut offset, &records).is_err());
        assert!(advance(&mut offset, &[]).is_err());
    }

    #[test]
    fn fetches_at_the_end_wait_and_do_not_read() {
        assert!(ensure_waited(&window(100.0, 100, 500_000, 500_000)).is_ok());
        assert!(ensure_waited(&window(100.0, 50, 0, 0)).is_err());
        assert!(ensure_waited(&window(100.0, 100, 500_000, 0)).is_err());
    }

    #[test]
    fn bytes_from_a_cache_are_noticed() {
        assert!(ensure_read_from_device(&window(25.0, 0, 22_000_000, 0)).is_ok());
        assert!(ensure_read_from_device(&window(25.0, 0, 20_000_000, 0)).is_err());
        assert!(ensure_read_from_device(&window(25.0, 0, 25_000_000, 25_000_000)).is_err());
    }
}
