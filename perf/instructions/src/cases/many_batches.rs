//! One produce request at a time, with 50 batches for 50 partitions. Each batch has one record of 1 KiB.

use super::case::{Case, Node, Window, Workload};
use crate::lockstep::{PRODUCE_VERSION, ensure_appended, one_record};
use harness::Result;
use perf::client::Connection;
use wire::messages::ProduceRequest;

const PARTITIONS: usize = 50;
const RECORD_BYTES: usize = 1024;
/// A partition is copied out of the journal when it has 256 KiB, which takes so many rounds.
const ROUNDS_PER_COPY_OUT: usize = 240;
/// Has room for all batches that wait for their copy-out, so it forces none.
const TAIL_CACHE: &str = "tail_cache=16MiB";
const WINDOW: &str = "copy_out_window=32MiB";
/// So many requests fill the tail cache. From then on, each new batch evicts an old one.
const FILLING_ROUNDS: usize = 320;

/// A checkpoint begins when a core has written a quarter of its journal. One core writes all batches alone, so that case
/// has a larger journal. Otherwise its count would depend on whether a checkpoint falls into the measurement.
pub const fn case(name: &'static str, cores: usize) -> Case {
    Case {
        name,
        unit: "batch",
        cores,
        partitions: PARTITIONS as i32,
        settings: if cores == 1 {
            &[TAIL_CACHE, WINDOW, "lane_ring=256MiB", "data.size=8GiB"]
        } else {
            &[TAIL_CACHE, WINDOW]
        },
        // The cheapest window counts, so each must have a copy-out of every partition.
        windows: 2,
        rounds: ROUNDS_PER_COPY_OUT,
        prepare,
    }
}

struct ManyBatches {
    connection: Connection,
    request: ProduceRequest,
    cores: usize,
}

fn prepare(node: &Node) -> Result<Box<dyn Workload>> {
    let connection = node.connect()?;
    let mut workload = ManyBatches { connection, request: request(node), cores: node.cores };
    for _ in 0..FILLING_ROUNDS {
        workload.round(node)?;
    }
    Ok(Box::new(workload))
}

/// A request with one batch for each partition.
fn request(node: &Node) -> ProduceRequest {
    let mut request = one_record(&node.topic, 0, RECORD_BYTES);
    let batches = &mut request.topic_data[0].partition_data;
    batches.resize(PARTITIONS, batches[0].clone());
    batches.iter_mut().zip(0..).for_each(|(batch, index)| batch.index = index);
    request
}

impl Workload for ManyBatches {
    fn round(&mut self, _: &Node) -> Result<f64> {
        ensure_appended(&self.connection.call(PRODUCE_VERSION, &self.request)?)?;
        Ok(PARTITIONS as f64)
    }

    fn verify(&self, window: &Window) -> Result<()> {
        ensure_spread(window, self.cores)
    }
}

/// Each core must have appended an equal part of the batches, and its thread must have been counted.
fn ensure_spread(window: &Window, cores: usize) -> Result<()> {
    let batches = window.growth.samples("pollux_produce_batches_total")?;
    let part = (PARTITIONS / cores * window.rounds) as f64;
    let is_even = batches.len() == cores && batches.iter().all(|count| *count >= part);
    if !is_even || batches.iter().sum::<f64>() != window.units {
        return Err(format!("{cores} cores should share {} batches, but appended {batches:?}", window.units).into());
    }
    if window.threads < cores {
        return Err(format!("callgrind counted {} threads for {cores} cores", window.threads).into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cores_must_append_and_be_counted() {
        let is_spread = |batches: &[u32], threads| {
            let line = |(core, count)| format!("pollux_produce_batches_total{{core=\"{core}\"}} {count}\n");
            let page: String = batches.iter().enumerate().map(line).collect();
            ensure_spread(&Window::of_test(2, 100.0, threads, &page), 4).is_ok()
        };
        assert!(is_spread(&[26, 26, 24, 24], 4));
        assert!(!is_spread(&[26, 26, 24, 24], 3));
        assert!(!is_spread(&[50, 50, 0, 0], 4));
        assert!(!is_spread(&[50, 50], 4));
        assert!(!is_spread(&[24, 24, 24, 24], 4));
    }
}
