//! A node stops before, while and after it writes the measurement of its device into the superblock.

use crate::common::*;
use base::{BLOCK_SIZE, Block};
use nvme_device::Calibrated;
use nvme_format::region::superblock_candidates;
use nvme_format::superblock::{FlushMethod, SuperblockReading, choose, read};
use pollux_data_core::{DataplaneOptions, FuaStandIn};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Every disk can do a write and a flush.
const MEASURED: Calibrated =
    Calibrated { durable_write: Duration::from_micros(200), write_and_flush: Duration::from_micros(100), samples: 9 };

/// What the copies of the superblock say.
#[derive(Debug, PartialEq, Eq)]
struct Copies {
    /// Of the newest copy.
    flush: FlushMethod,
    are_equal: bool,
}

/// `None` if no copy is intact, which a read beside the node's writes may find.
fn copies(directory: &Path) -> Option<Copies> {
    let namespace = File::open(directory.join("namespace")).unwrap();
    let blocks = namespace.metadata().unwrap().len() / BLOCK_SIZE as u64;
    let block = |at: Block| {
        let mut bytes = vec![0; BLOCK_SIZE];
        namespace.read_exact_at(&mut bytes, at.0 * BLOCK_SIZE as u64).unwrap();
        bytes
    };
    let places = superblock_candidates(blocks).into_iter().map(|places| {
        let copies = places.map(block);
        (places, read(copies.each_ref().map(Vec::as_slice)))
    });
    match choose(blocks, places) {
        (_, SuperblockReading::Present { superblock, differing }) => {
            Some(Copies { flush: superblock.flush, are_equal: differing.is_empty() })
        }
        _ => None,
    }
}

/// Starts a node on a device that reports FUA, and stops it as soon as `before_stop` returns. Returns the method in the
/// superblock, all of whose copies must be equal then.
fn method_after_stop(before_stop: impl FnOnce(&FuaStandIn, &Path)) -> FlushMethod {
    let (directory, device) = (TempDir::new().unwrap(), FuaStandIn::default());
    let options = options(directory.path(), false, &["listen=\"127.0.0.1:0\"", "cores=[0]", "size=\"64MiB\""]);
    let dataplane = run(DataplaneOptions { fua_stand_in: Some(device.clone()), ..options });
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    before_stop(&device, directory.path());
    plane.stop(dataplane);
    let copies = copies(directory.path()).expect("a stopped node has a superblock");
    assert!(copies.are_equal, "{copies:?}");
    copies.flush
}

fn wait_for(directory: &Path, wanted: impl Fn(&Copies) -> bool) {
    let began = Instant::now();
    while !copies(directory).is_some_and(|copies| wanted(&copies)) {
        assert!(began.elapsed() < DEADLINE, "the measurement does not reach the superblock");
        std::thread::yield_now();
    }
}

#[test]
fn after_a_clean_stop_all_copies_of_the_superblock_are_equal() {
    let has_result = |copies: &Copies| copies.flush == FlushMethod::WriteThenFlush;
    assert_eq!(method_after_stop(|_, _| ()), FlushMethod::Unknown, "the stop came during the measurement");
    for _ in 0..3 {
        // The result and the stop race each other.
        method_after_stop(|device, _| device.end_measurement(MEASURED));
        let at_first_copy = method_after_stop(|device, directory| {
            device.end_measurement(MEASURED);
            wait_for(directory, has_result);
        });
        assert_eq!(at_first_copy, FlushMethod::WriteThenFlush);
    }
    let after_last_copy = method_after_stop(|device, directory| {
        device.end_measurement(MEASURED);
        wait_for(directory, |copies| has_result(copies) && copies.are_equal);
    });
    assert_eq!(after_last_copy, FlushMethod::WriteThenFlush);
}
