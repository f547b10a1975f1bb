//! Measures how fast the device alone takes data, without a broker.

use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, fdatasync, open};
use rustix::io::pwrite;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

const BLOCK: usize = 4096;
const WRITE: u64 = 1 << 20;
/// The file gets space in these steps.
const SPACE: u64 = 1 << 30;

/// MiB per second.
pub struct WriteSpeed {
    /// Until the last write was complete. The cache of a virtual disk may still hold gigabytes then.
    pub accepted: f64,
    /// Until a flush after the last write was complete.
    pub stored: f64,
}

/// Writes 1 MiB after the other to a new file, without the page cache. Like a log, it overwrites nothing, because to
/// overwrite blocks is faster. `flushes`: each MiB is flushed.
pub fn write_speed(folder: &Path, duration: Duration, flushes: bool) -> io::Result<WriteSpeed> {
    let path = folder.join(format!("device-{}", std::process::id()));
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::DIRECT | OFlags::CLOEXEC;
    let file = open(&path, flags, Mode::RUSR | Mode::WUSR)?;
    // The space is free again when the file is closed.
    std::fs::remove_file(&path)?;
    let memory = vec![0x5a; WRITE as usize + BLOCK];
    let aligned = memory.as_ptr().align_offset(BLOCK);
    let (mut written, mut took) = (0, Duration::ZERO);
    while took < duration {
        if written % SPACE == 0 {
            fallocate(&file, FallocateFlags::empty(), written, SPACE)?;
        }
        let began = Instant::now();
        pwrite(&file, &memory[aligned..aligned + WRITE as usize], written)?;
        if flushes {
            fdatasync(&file)?;
        }
        written += WRITE;
        took += began.elapsed();
    }
    let began = Instant::now();
    fdatasync(&file)?;
    let speed = |took: Duration| (written / WRITE) as f64 / took.as_secs_f64();
    Ok(WriteSpeed { accepted: speed(took), stored: speed(took + began.elapsed()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_takes_some_data_and_no_file_is_left() {
        let folder = std::env::temp_dir();
        match write_speed(&folder, Duration::from_millis(1), true) {
            Ok(speed) => assert!(speed.stored > 0.0 && speed.accepted >= speed.stored),
            Err(error) => println!("skipped: the device of {} cannot be measured: {error}", folder.display()),
        }
        assert!(!folder.join(format!("device-{}", std::process::id())).exists());
    }
}
