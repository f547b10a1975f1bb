//! One produce request at a time, with one compressed batch of 128 KiB of records. The records are JSON of about 1 KiB.
//! The figures are for one MB of uncompressed records.

use super::case::{Case, Node, SMALL_CACHE_BYTES, SMALL_CACHES, Window, Workload};
use crate::lockstep::{PATIENCE, PRODUCE_VERSION, TIME, ensure_appended};
use base::Random;
use batch::{BATCH_HEADER_SIZE, BatchBuilder, BatchView, Codec, update_crc};
use harness::Result;
use perf::client::{Connection, produce_request};
use wire::ErrorCode;
use wire::messages::ProduceRequest;

/// A batch is full when the next record might not fit into this size, like that of a producer with this `batch.size`.
const BATCH_BYTES: usize = 128 << 10;
const RECORD_BYTES_MAX: usize = 1100;
const FIELDS: usize = 40;
/// The values of the fields begin with one of so many words.
const WORDS: usize = 300;
/// So many compressed bytes fill the tail cache.
const FILLING_BYTES: usize = SMALL_CACHE_BYTES / 4 * 5;

pub const fn case(name: &'static str, prepare: fn(&Node) -> Result<Box<dyn Workload>>) -> Case {
    Case { name, unit: "MB", cores: 1, partitions: 1, settings: SMALL_CACHES, windows: 3, rounds: 12, prepare }
}

struct Compressed {
    connection: Connection,
    request: ProduceRequest,
    compressed_bytes: usize,
    uncompressed_bytes: usize,
}

pub fn prepare(node: &Node, codec: Codec) -> Result<Box<dyn Workload>> {
    let mut records = json_records();
    let batch = records.compression(codec.into()).build();
    let mut connection = node.connect()?;
    // Only a node that decompresses the whole batch can notice that a record is missing.
    let response = connection.call(PRODUCE_VERSION, &request(node, claim_another_record(batch.clone())?))?;
    let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
    if answer.is_none_or(|answer| answer.error_code == ErrorCode::None.code()) {
        return Err("the node does not check the records of compressed batches".into());
    }
    let mut workload = Compressed {
        connection,
        compressed_bytes: batch.len(),
        uncompressed_bytes: records.size() - BATCH_HEADER_SIZE,
        request: request(node, batch),
    };
    for _ in 0..FILLING_BYTES / workload.compressed_bytes {
        workload.round(node)?;
    }
    Ok(Box::new(workload))
}

fn request(node: &Node, batch: Vec<u8>) -> ProduceRequest {
    produce_request(&node.topic, 0, batch.into(), -1, PATIENCE)
}

fn json_records() -> BatchBuilder {
    let mut random = Random::from_seed(1);
    let words: Vec<u64> = (0..WORDS).map(|_| random.below(1 << 24)).collect();
    let mut field = |number| {
        let word = words[random.below(WORDS as u64) as usize];
        format!("\"field_{number}\": \"{word:x}{}\"", random.below(1000))
    };
    let mut records = BatchBuilder::new();
    while records.size() + RECORD_BYTES_MAX <= BATCH_BYTES {
        let fields: Vec<String> = (0..FIELDS).map(&mut field).collect();
        records.append(TIME, None, Some(format!("{{{}}}", fields.join(", ")).as_bytes()), &[]);
    }
    records
}

/// Returns the batch with a header that counts one record too many, and with a correct CRC.
fn claim_another_record(mut batch: Vec<u8>) -> Result<Vec<u8>> {
    let mut header = BatchView::parse_whole(&batch)?.header();
    header.records_count += 1;
    header.last_offset_delta += 1;
    batch[..BATCH_HEADER_SIZE].copy_from_slice(&header.to_bytes());
    update_crc(&mut batch);
    Ok(batch)
}

impl Workload for Compressed {
    fn round(&mut self, _: &Node) -> Result<f64> {
        ensure_appended(&self.connection.call(PRODUCE_VERSION, &self.request)?)?;
        Ok(self.uncompressed_bytes as f64 / 1e6)
    }

    fn verify(&self, window: &Window) -> Result<()> {
        ensure_stored_as_sent(window, self.compressed_bytes)
    }
}

/// The node must not have compressed the batches again. If it used helper threads, they must have been counted.
fn ensure_stored_as_sent(window: &Window, batch_bytes: usize) -> Result<()> {
    let sent = (batch_bytes * window.rounds) as f64;
    let stored = window.growth.sum("pollux_produce_bytes_total")?;
    if stored != sent {
        return Err(format!("the node stored {stored} bytes for batches of {sent} bytes").into());
    }
    // The metrics span more time than the counts, so they may have a few jobs of the clock, such as saving the view.
    if window.growth.sum("pollux_offload_jobs_total")? > window.rounds as f64 / 2.0 && window.threads < 2 {
        return Err("helper threads have worked, but callgrind counted none".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_about_1_kib_and_shrink_to_less_than_two_thirds() {
        let mut records = json_records();
        assert!((BATCH_BYTES - RECORD_BYTES_MAX..=BATCH_BYTES).contains(&records.size()));
        assert!((950..1100).contains(&(records.size() / records.count() as usize)));
        for codec in [Codec::Lz4, Codec::Zstd] {
            let bytes = records.compression(codec.into()).build().len();
            assert!((BATCH_BYTES / 8..BATCH_BYTES * 2 / 3).contains(&bytes), "{codec:?}: {bytes}");
        }
    }

    #[test]
    fn the_header_alone_does_not_show_the_missing_record() {
        let mut records = json_records();
        let batch = claim_another_record(records.compression(Codec::Lz4.into()).build()).expect("it is a batch");
        let batch = BatchView::parse_whole(&batch).expect("it is a batch");
        assert_eq!((batch.check_crc(), batch.check_counts()), (Ok(()), Ok(())));
        assert_eq!(batch.records_count(), records.count() as i32 + 1);
    }

    #[test]
    fn helper_threads_must_be_counted_if_they_have_worked() {
        let holds = |stored, jobs, threads| {
            let page = format!("pollux_produce_bytes_total {stored}\npollux_offload_jobs_total {jobs}\n");
            ensure_stored_as_sent(&Window::of_test(2, 1.0, threads, &page), 100).is_ok()
        };
        assert!(holds(200, 2, 2) && holds(200, 0, 1) && holds(200, 1, 1));
        assert!(!holds(200, 2, 1) && !holds(400, 2, 2));
    }
}
