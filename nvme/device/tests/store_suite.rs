//! Runs the store suite on every device.

use crate::loops::Loop;
use crate::suite;

use base::{BLOCK_SIZE, Random};
use nvme_plan::{Operation, Promise};
use pollux_nvme_device::{
    DeviceOpenOptions, Engine, FileOptions, Latency, MemoryDisk, Overlap, QueueOptions, SimDisk, SimOptions, open,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use suite::{Rig, uring_here};

#[test]
fn memory() {
    suite::run_all(|blocks| Rig::real(Box::new(MemoryDisk::new(blocks).unwrap().attach())));
}

#[test]
fn simulated() {
    for (volatile_write_cache, durable_writes, trims) in [(true, true, true), (true, false, false), (false, true, true)]
    {
        let seed = std::cell::Cell::new(0);
        suite::run_all(|blocks| {
            seed.set(seed.get() + 1);
            let options = SimOptions { volatile_write_cache, durable_writes, trims, ..SimOptions::new(blocks) };
            Rig::simulated(Box::new(SimDisk::new(options, Random::from_seed(seed.get())).open()))
        });
    }
}

#[test]
fn simulated_without_latency() {
    suite::run_all(|blocks| {
        let options = SimOptions { latency: Latency::NONE, overlap: Overlap::Allowed, ..SimOptions::new(blocks) };
        Rig::simulated(Box::new(SimDisk::new(options, Random::from_seed(blocks)).open()))
    });
}

/// Makes a queue on a new file, which is removed when the queue is closed.
fn on_file(directory: &Path, engine: Engine, direct: bool, blocks: u64) -> Rig {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name = format!("pollux-suite-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    let path: PathBuf = directory.join(name);
    let mut file = FileOptions::new(&path);
    (file.create, file.direct, file.trims) = (Some(blocks * BLOCK_SIZE as u64), direct, blocks > 100);
    let device = open(&DeviceOpenOptions::File { file, engine }).unwrap();
    std::fs::remove_file(&path).unwrap();
    Rig::real(Box::new(device.attach(&QueueOptions::default()).unwrap()))
}

#[test]
fn threaded() {
    suite::run_all(|blocks| on_file(&std::env::temp_dir(), Engine::Threaded, true, blocks));
}

#[test]
fn threaded_through_the_page_cache() {
    suite::run_all(|blocks| on_file(&std::env::temp_dir(), Engine::Threaded, false, blocks));
}

#[test]
fn uring() {
    if let Some(engine) = uring_here() {
        suite::run_all(|blocks| on_file(&std::env::temp_dir(), engine, true, blocks));
    }
}

#[test]
fn uring_through_the_page_cache() {
    if let Some(engine) = uring_here() {
        suite::run_all(|blocks| on_file(&std::env::temp_dir(), engine, false, blocks));
    }
}

#[test]
fn uring_on_tmpfs() {
    let directory = Path::new("/dev/shm");
    match uring_here() {
        Some(engine) if directory.is_dir() => suite::run_all(|blocks| on_file(directory, engine, true, blocks)),
        _ => println!("skipped: no tmpfs at {} or no io_uring", directory.display()),
    }
}

/// The number of sectors that Linux has discarded on a block device: field 14 of its statistics.
fn discarded_sectors(device: &Loop) -> u64 {
    let statistics = std::fs::read_to_string(format!("{}/stat", device.0.replace("/dev/", "/sys/block/"))).unwrap();
    statistics.split_whitespace().nth(13).unwrap().parse().unwrap()
}

/// Linux would turn a punched hole into Write Zeroes, which it counts as a write.
#[test]
fn a_trim_of_a_block_device_is_a_discard() {
    let folder = tempfile::tempdir().unwrap();
    let backing = folder.path().join("suite-discard");
    std::fs::File::create(&backing).unwrap().set_len(8 << 20).unwrap();
    let attached = Loop::attach(&backing);
    std::fs::remove_file(&backing).unwrap();
    let Some(device) = attached else { return println!("skipped: no loop device can be attached here") };
    for engine in [Engine::Threaded].into_iter().chain(uring_here()) {
        let file = FileOptions { trims: true, ..FileOptions::new(&device.0) };
        let opened = open(&DeviceOpenOptions::File { file, engine }).unwrap();
        if !opened.geometry().trims {
            return println!("skipped: the file system behind the loop device cannot discard");
        }
        let mut rig = Rig::real(Box::new(opened.attach(&QueueOptions::default()).unwrap()));
        let (before, trimmed) = (discarded_sectors(&device), suite::range(256, 512));
        rig.write(suite::range(255, 514), 1, Promise::Flushed);
        assert_eq!(rig.run(Operation::Trim { range: trimmed }).1, Ok(()));
        assert_eq!(discarded_sectors(&device) - before, trimmed.bytes() / 512, "{engine:?}");
        for neighbour in [255, 768].map(|block| suite::range(block, 1)) {
            assert!(rig.read(neighbour)[..] == rig.pattern(neighbour, 1)[..], "{engine:?}");
        }
    }
}
