//! Measures what the machine allows without a broker: how fast its device takes data, and how long a record waits.

use base::{BLOCK_SIZE, Durability, Random};
use harness::usage::pin_to;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The largest write.
const MIB: usize = 1 << 20;
/// A growing file gets space in these steps.
pub(crate) const SPACE: u64 = 1 << 30;
/// The size of the file that `IdealBroker` overwrites again and again.
const RING_BYTES: u64 = 64 << 20;
/// Pollux flushes this often with `durability = "cache"`.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
/// The first record is due after this time. Meanwhile the device recovers from the preparation of the file.
const START_DELAY: Duration = Duration::from_millis(500);

/// A file that is written from its start on, without the page cache. Its space is free again when it is dropped.
pub(crate) struct SequentialFile {
    file: File,
    /// The bytes to write. They are random, so that a virtual disk cannot compress them.
    memory: Vec<u8>,
    position: u64,
}

impl SequentialFile {
    fn create(folder: &Path) -> io::Result<SequentialFile> {
        let path = folder.join(format!("device-{}", std::process::id()));
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::DIRECT | OFlags::CLOEXEC;
        let file = open(&path, flags, Mode::RUSR | Mode::WUSR)?.into();
        std::fs::remove_file(&path)?;
        let mut memory = vec![0; MIB + BLOCK_SIZE];
        Random::from_seed(1).fill(&mut memory);
        Ok(SequentialFile { file, memory, position: 0 })
    }

    /// Returns a file whose first `RING_BYTES` were written once.
    pub(crate) fn create_ring(folder: &Path) -> io::Result<SequentialFile> {
        let mut ring = SequentialFile::create(folder)?;
        ring.commit_to_ring(RING_BYTES as usize)?;
        Ok(ring)
    }

    /// Writes so many bytes, rounded up to whole blocks.
    fn write(&mut self, bytes: usize) -> io::Result<()> {
        let aligned = &self.memory[self.memory.as_ptr().align_offset(BLOCK_SIZE)..];
        for from in (0..bytes).step_by(MIB) {
            let len = (bytes - from).min(MIB).next_multiple_of(BLOCK_SIZE);
            self.file.write_all_at(&aligned[..len], self.position)?;
            self.position += len as u64;
        }
        Ok(())
    }

    /// Writes and flushes. Goes back to the start of the file where the bytes would reach beyond `RING_BYTES`.
    pub(crate) fn commit_to_ring(&mut self, bytes: usize) -> io::Result<()> {
        if self.position + bytes as u64 > RING_BYTES {
            self.position = 0;
        }
        self.write(bytes)?;
        self.file.sync_data()
    }
}

/// MiB per second.
pub struct WriteSpeed {
    /// Until the last write was complete. The cache of a virtual disk may still hold gigabytes then.
    pub accepted: f64,
    /// Until a flush after the last write was complete.
    pub stored: f64,
}

/// Writes 1 MiB after the other to a new file. Like a log, it overwrites nothing, because to overwrite blocks is
/// faster. It flushes after every `flush_mib` MiB, if that is given, and at the end.
pub fn write_speed(folder: &Path, duration: Duration, flush_mib: Option<u64>) -> io::Result<WriteSpeed> {
    let mut log = SequentialFile::create(folder)?;
    let (mut mib, mut took) = (0, Duration::ZERO);
    while took < duration {
        if log.position.is_multiple_of(SPACE) {
            fallocate(&log.file, FallocateFlags::empty(), log.position, SPACE)?;
        }
        let began = Instant::now();
        log.write(MIB)?;
        mib += 1;
        if flush_mib.is_some_and(|interval| mib % interval == 0) {
            log.file.sync_data()?;
        }
        took += began.elapsed();
    }
    let began = Instant::now();
    log.file.sync_data()?;
    let speed = |took: Duration| mib as f64 / took.as_secs_f64();
    Ok(WriteSpeed { accepted: speed(took), stored: speed(took + began.elapsed()) })
}

/// The least that a broker does if it serves each record at once: it wakes up, and writes the record one time. There is
/// no socket and no protocol. So its latency comes from the machine, for example from a host that pauses its guest.
pub struct IdealBroker {
    pub durability: Durability,
    pub broker_core: usize,
    /// The client spins here, like `pollux perf --spin`.
    pub client_core: usize,
    pub records_per_second: f64,
    pub record_size: usize,
}

impl IdealBroker {
    /// Returns the 99th percentile of the time from when a record is due until it could be acknowledged.
    pub fn p99(&self, folder: &Path, duration: Duration) -> io::Result<Duration> {
        let ring = SequentialFile::create_ring(folder)?;
        let count = (duration.as_secs_f64() * self.records_per_second).ceil().max(1.0) as u32;
        let (sender, records) = channel();
        let mut latencies = std::thread::scope(|scope| {
            let broker = scope.spawn(move || self.serve(&records, ring));
            let client = scope.spawn(move || {
                pin_to(self.client_core)?;
                let began = Instant::now() + START_DELAY;
                for due in (0..count).map(|number| began + duration * number / count) {
                    while Instant::now() < due {}
                    // A broker that has failed reports its own error.
                    let _ = sender.send(due);
                }
                io::Result::Ok(())
            });
            client.join().expect("the client does not panic")?;
            broker.join().expect("the broker does not panic")
        })?;
        latencies.sort();
        Ok(latencies[latencies.len() * 99 / 100])
    }

    /// Takes records, each as the time when it was due, until the client ends. Returns their latencies.
    fn serve(&self, records: &Receiver<Instant>, mut ring: SequentialFile) -> io::Result<Vec<Duration>> {
        pin_to(self.broker_core)?;
        let mut latencies = Vec::new();
        if self.durability == Durability::Flush {
            for first in records {
                let group: Vec<Instant> = std::iter::once(first).chain(records.try_iter()).collect();
                ring.commit_to_ring(group.len() * self.record_size)?;
                latencies.extend(group.iter().map(Instant::elapsed));
            }
            return Ok(latencies);
        }
        // No record waits for its write. Another thread on the same core writes and flushes in the background.
        let (sender, amounts) = channel();
        let writer = std::thread::spawn(move || amounts.iter().try_for_each(|bytes| ring.commit_to_ring(bytes)));
        let per_flush = (FLUSH_INTERVAL.as_secs_f64() * self.records_per_second).ceil() as usize;
        for due in records {
            latencies.push(due.elapsed());
            if latencies.len().is_multiple_of(per_flush) && sender.send(per_flush * self.record_size).is_err() {
                break;
            }
        }
        drop(sender);
        writer.join().expect("the writer does not panic").map(|()| latencies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use harness::scratch_folder;

    /// Returns `None` where the file system refuses O_DIRECT.
    fn folder() -> Option<tempfile::TempDir> {
        let folder = scratch_folder("floor").unwrap();
        let created = SequentialFile::create(folder.path());
        created.inspect_err(|error| println!("skipped: the device cannot be measured: {error}")).ok().map(|_| folder)
    }

    #[test]
    fn a_device_takes_some_data_and_no_file_is_left() {
        let Some(folder) = folder() else { return };
        match write_speed(folder.path(), Duration::from_millis(1), Some(1)) {
            Ok(speed) => assert!(speed.stored > 0.0 && speed.accepted >= speed.stored),
            Err(error) => println!("skipped: the device cannot be measured: {error}"),
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn commits_take_whole_blocks_and_stay_in_the_ring() {
        let Some(folder) = folder() else { return };
        let mut ring = SequentialFile::create(folder.path()).unwrap();
        ring.position = RING_BYTES - BLOCK_SIZE as u64;
        ring.commit_to_ring(1).unwrap();
        ring.commit_to_ring(MIB + 1).unwrap();
        assert_eq!((ring.position, ring.file.metadata().unwrap().len()), ((MIB + BLOCK_SIZE) as u64, RING_BYTES));
    }

    #[test]
    fn each_record_counts_from_the_time_when_it_was_due() {
        let Some(folder) = folder() else { return };
        let (core, late) = (rustix::thread::sched_getcpu(), Duration::from_secs(1));
        for durability in [Durability::Cache, Durability::Flush] {
            let broker = IdealBroker {
                durability,
                broker_core: core,
                client_core: core,
                records_per_second: 100.0,
                record_size: 9,
            };
            let (sender, records) = channel();
            (0..5).for_each(|_| sender.send(Instant::now() - late).unwrap());
            drop(sender);
            let ring = SequentialFile::create(folder.path()).unwrap();
            let file = ring.file.try_clone().unwrap();
            let latencies = std::thread::spawn(move || broker.serve(&records, ring)).join().unwrap().unwrap();
            assert!(latencies.len() == 5 && latencies.iter().all(|latency| *latency >= late));
            // One group of five, or a flush for every two.
            let writes = if durability == Durability::Flush { 1 } else { 2 };
            assert_eq!(file.metadata().unwrap().len(), writes * BLOCK_SIZE as u64);
        }
    }
}
