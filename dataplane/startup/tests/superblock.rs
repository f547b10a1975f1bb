//! A node stops before, while and after it writes the measurement of its device into the superblock.

use crate::common::*;
use base::{BLOCK_SIZE, Block};
use data_core::FuaStandIn;
use nvme_device::Calibrated;
use nvme_format::region::superblock_candidates;
use nvme_format::superblock::{FlushMethod, SuperblockReading, choose, read};
use startup::DataplaneOptions;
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

pub fn read_superblock(directory: &Path) -> SuperblockReading {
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
    choose(blocks, places).1
}

/// `None` if no copy is intact, which a read beside the node's writes may find.
fn copies(directory: &Path) -> Option<Copies> {
    match read_superblock(directory) {
        SuperblockReading::Present { superblock, differing } => {
            Some(Copies { flush: superblock.flush, are_equal: differing.is_empty() })
        }
        _ => None,
    }
}

/// Starts a node on a device that reports FUA. Stops it as soon as `before_stop` returns, and ends the measurement
/// `delay` later. Returns the method in the superblock, all of whose copies must be equal then.
fn method_after_stop(before_stop: impl FnOnce(&FuaStandIn, &Path), delay: Option<Duration>) -> FlushMethod {
    let (directory, device) = (TempDir::new().unwrap(), FuaStandIn::default());
    let options = options(directory.path(), false, &["listen=\"127.0.0.1:0\"", "cores=[0]", "size=\"64MiB\""]);
    let dataplane = run(DataplaneOptions { fua_stand_in: Some(device.clone()), ..options });
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    before_stop(&device, directory.path());
    std::thread::scope(|scope| {
        scope.spawn(|| plane.stop(dataplane));
        if let Some(delay) = delay {
            // This waits for no condition. It chooses a moment of the stop.
            std::thread::sleep(delay);
            device.end_measurement(MEASURED);
        }
    });
    let copies = copies(directory.path()).expect("a stopped node has a superblock");
    assert!(copies.are_equal, "{copies:?} with a delay of {delay:?}");
    copies.flush
}

#[test]
fn a_stop_during_the_measurement_leaves_the_method_unknown() {
    assert_eq!(method_after_stop(|_, _| (), None), FlushMethod::Unknown);
}

#[test]
fn a_stop_after_the_first_copy_has_the_measurement_leaves_it_in_all() {
    let until_first_copy = |device: &FuaStandIn, directory: &Path| {
        device.end_measurement(MEASURED);
        let began = Instant::now();
        while copies(directory).is_none_or(|copies| copies.flush == FlushMethod::Unknown) {
            assert!(began.elapsed() < DEADLINE, "the measurement does not reach the superblock");
            std::thread::yield_now();
        }
    };
    assert_eq!(method_after_stop(until_first_copy, None), FlushMethod::WriteThenFlush);
}

/// The hardest case is a measurement that ends just before the node would have stopped. The delay closes in on that
/// moment: it grows after a stop that has kept the result, and shrinks after one that has not.
#[test]
fn a_measurement_that_ends_during_a_stop_is_in_all_copies_or_in_none() {
    const KEPT_MIN: u32 = 10;
    const ROUNDS_MAX: u32 = 200;
    let mut delay = Duration::from_millis(1);
    let (mut kept, mut too_late) = (0, 0);
    while kept < KEPT_MIN || too_late == 0 {
        assert!(kept + too_late < ROUNDS_MAX, "{kept} stops have kept the result, and {too_late} have not");
        if method_after_stop(|_, _| (), Some(delay)) == FlushMethod::WriteThenFlush {
            kept += 1;
            delay = delay * 2 + Duration::from_micros(100);
        } else {
            too_late += 1;
            delay /= 2;
        }
    }
}
