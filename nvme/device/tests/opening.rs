//! Opening a file: creation, the lock, errors and their advice, and the measurement of flushes.

use crate::loops;

use base::{BLOCK_SIZE, Block, BlockRange, Work};
use loops::Loop;
use pollux_nvme_device::{
    Access, Calibration, Device, DeviceOpenError, DeviceOpenOptions, Engine, FileOptions, QueueOptions, free_bytes,
    open,
};
use std::fs::File;
use std::time::{Duration, Instant};
use tempfile::TempDir;

fn options(folder: &TempDir) -> FileOptions {
    FileOptions { lock_wait: Duration::from_millis(50), ..FileOptions::new(folder.path().join("namespace")) }
}

fn creating(folder: &TempDir, blocks: u64) -> FileOptions {
    FileOptions { create: Some(blocks * BLOCK_SIZE as u64), ..options(folder) }
}

fn open_file(file: FileOptions) -> Result<Device, DeviceOpenError> {
    open(&DeviceOpenOptions::File { file, engine: Engine::Threaded })
}

#[test]
fn a_file_is_created_once_with_its_size_and_its_space() {
    let scratch = tempfile::tempdir().unwrap();
    let missing = open_file(options(&scratch)).unwrap_err();
    assert!(matches!(missing, DeviceOpenError::Missing { .. }), "{missing}");
    let device = open_file(creating(&scratch, 100)).unwrap();
    assert_eq!(device.geometry().blocks, 100);
    assert!(device.geometry().volatile_write_cache && device.geometry().grows && !device.geometry().trims);
    let metadata = std::fs::metadata(options(&scratch).path).unwrap();
    assert_eq!(metadata.len(), 100 * BLOCK_SIZE as u64);
    assert!(std::os::unix::fs::MetadataExt::blocks(&metadata) * 512 >= metadata.len(), "a commit never meets ENOSPC");
    drop(device);
    let device = open_file(creating(&scratch, 200)).unwrap();
    assert_eq!(device.geometry().blocks, 100, "what is there keeps its size");
}

#[test]
fn a_second_process_is_told_who_holds_the_namespace() {
    let scratch = tempfile::tempdir().unwrap();
    let device = open_file(creating(&scratch, 10)).unwrap();
    let start = Instant::now();
    let refused = open_file(options(&scratch)).unwrap_err();
    assert!(start.elapsed() >= Duration::from_millis(50), "it waited");
    let DeviceOpenError::Locked { holder, .. } = &refused else { panic!("{refused}") };
    // Some file systems have different device numbers in /proc/locks and in stat. Then the process is not found.
    assert!(holder.is_none_or(|pid| pid == std::process::id()), "{refused}");
    assert!(refused.to_string().contains("in use by"));
    let reader = open_file(FileOptions { access: Access::ReadOnly, ..options(&scratch) });
    assert!(matches!(reader, Err(DeviceOpenError::Locked { .. })), "a tool does not look at what a node is writing");
    drop(device);
    let reader = FileOptions { access: Access::ReadOnly, ..options(&scratch) };
    let readers = (open_file(reader.clone()).unwrap(), open_file(reader).unwrap());
    assert!(!readers.0.geometry().grows);
    assert!(matches!(open_file(options(&scratch)), Err(DeviceOpenError::Locked { .. })));
}

#[test]
fn an_open_waits_for_a_predecessor_that_is_about_to_go() {
    let scratch = tempfile::tempdir().unwrap();
    let device = open_file(creating(&scratch, 10)).unwrap();
    let leaving = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(60));
        drop(device);
    });
    let options = FileOptions { lock_wait: Duration::from_secs(20), ..options(&scratch) };
    open_file(options).unwrap();
    leaving.join().unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn an_open_waits_longer_for_the_lock_of_a_process_that_has_ended() {
    let scratch = tempfile::tempdir().unwrap();
    drop(open_file(creating(&scratch, 10)).unwrap());
    // A child process locks the file through a copy of `leftover`, and ends. The lock stays until `leftover` closes.
    let leftover = File::open(options(&scratch).path).unwrap();
    let status = std::process::Command::new("flock").arg("0").stdin(leftover.try_clone().unwrap()).status();
    assert!(status.unwrap().success());
    let DeviceOpenError::Locked { holder, .. } = open_file(options(&scratch)).unwrap_err() else { panic!() };
    if holder.is_none() {
        return println!("skipped: /proc/locks does not name a process that has ended");
    }
    let lock_wait = Duration::from_millis(500);
    let closing = std::thread::spawn(move || {
        std::thread::sleep(2 * lock_wait);
        drop(leftover);
    });
    open_file(FileOptions { lock_wait, ..options(&scratch) }).unwrap();
    closing.join().unwrap();
}

#[test]
fn queues_keep_the_namespace_locked() {
    let scratch = tempfile::tempdir().unwrap();
    let device = open_file(creating(&scratch, 10)).unwrap();
    let queue = device.attach(&QueueOptions::default()).unwrap();
    drop(device);
    assert!(matches!(open_file(options(&scratch)), Err(DeviceOpenError::Locked { .. })));
    drop(queue);
    open_file(options(&scratch)).unwrap();
}

#[test]
fn other_files_are_refused_with_advice() {
    let scratch = tempfile::tempdir().unwrap();
    let at = |name: &str| FileOptions::new(scratch.path().join(name));
    std::fs::create_dir(scratch.path().join("directory")).unwrap();
    std::fs::write(scratch.path().join("short"), b"no namespace").unwrap();
    for (options, advice) in [
        (at("directory"), "neither a file nor a block device"),
        (at("short"), "less than one block"),
        (at("nowhere/namespace"), "format a namespace there first"),
        (FileOptions { create: Some(1 << 20), ..at("nowhere/namespace") }, "correct the path"),
        (FileOptions { create: Some(1 << 52), ..at("huge") }, "huge"),
    ] {
        let refused = open_file(options).unwrap_err().to_string();
        assert!(refused.contains(advice), "{refused}");
    }
    assert!(!scratch.path().join("huge").exists(), "a file that got no space is not left behind");
    assert_eq!(std::fs::read(scratch.path().join("short")).unwrap(), b"no namespace");
}

#[test]
fn without_o_direct_transfers_use_the_page_cache() {
    let scratch = tempfile::tempdir().unwrap();
    assert!(!open_file(FileOptions { direct: false, ..creating(&scratch, 10) }).unwrap().is_direct());
    let device = open_file(options(&scratch)).unwrap();
    // Not every file system has O_DIRECT, but the description must say whether this one has.
    assert_eq!(device.to_string().contains("bypassing the page cache"), device.is_direct(), "{device}");
}

#[test]
fn calibration_measures_both_ways() {
    let scratch = tempfile::tempdir().unwrap();
    let device = open_file(creating(&scratch, 10)).unwrap();
    let mut calibration = Calibration::new(&device, BlockRange::new(Block(4), 2)).unwrap();
    let outcome = (0..100_000).find_map(|_| {
        calibration.run();
        calibration.take_outcome()
    });
    let calibrated = outcome.unwrap().unwrap();
    assert!(calibrated.samples > 0 && calibrated.durable_write > Duration::ZERO);
    let memory = open(&DeviceOpenOptions::Memory { blocks: 10 }).unwrap();
    assert!(Calibration::new(&memory, BlockRange::new(Block(4), 2)).is_none());
    assert!(free_bytes(scratch.path()).unwrap() > 0);
}

/// Needs permission to create a block device. Otherwise the test does nothing.
#[test]
fn a_block_device_is_opened_alone() {
    let scratch = tempfile::tempdir().unwrap();
    let backing = scratch.path().join("backing");
    File::create(&backing).unwrap().set_len(8 << 20).unwrap();
    let Some(device) = Loop::attach(&backing) else {
        println!("skipped: no loop device can be attached here");
        return;
    };
    let options = FileOptions { trims: true, lock_wait: Duration::from_millis(50), ..FileOptions::new(&device.0) };
    let opened = open_file(options.clone()).unwrap();
    assert_eq!(opened.geometry().blocks, (8 << 20) / BLOCK_SIZE as u64);
    assert!(!opened.geometry().grows);
    let refused = open_file(options).unwrap_err();
    assert!(matches!(refused, DeviceOpenError::InUse { .. } | DeviceOpenError::Locked { .. }), "{refused}");
}
