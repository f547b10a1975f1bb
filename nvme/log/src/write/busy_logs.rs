//! Finds the logs whose writes are worth padding (nvme/CACHES.md#large-folios). Padding that no later write
//! replaces before the next flush goes to the device in vain.

use crate::api::LogSlot;
use base::BLOCK_SIZE;
use nvme_plan::FOLIO_BLOCKS;

/// A busy log writes so many bytes between two flushes. So the zeroes that reach the device add less than a quarter.
const BUSY_BYTES: usize = 4 * FOLIO_BLOCKS as usize * BLOCK_SIZE;
/// Logs that share a place of the table reset each other's count. Then their writes get no padding.
const PLACES: usize = 64;

/// Whether a log or a journal is busy.
#[derive(Clone, Copy, Default)]
pub struct WriteRate {
    /// Bytes since the last flush began.
    bytes: usize,
    /// It was busy between the last two flushes.
    was_busy: bool,
}

impl WriteRate {
    /// Counts a write. Returns whether the writer was busy before it.
    pub fn on_write(&mut self, len: usize) -> bool {
        let is_busy = self.was_busy || self.bytes >= BUSY_BYTES;
        self.bytes += len;
        is_busy
    }

    pub fn on_flush_begun(&mut self) {
        self.was_busy = std::mem::take(&mut self.bytes) >= BUSY_BYTES;
    }
}

#[derive(Clone, Copy, Default)]
struct Writer {
    slot: Option<LogSlot>,
    rate: WriteRate,
}

pub struct BusyLogs {
    writers: Box<[Writer; PLACES]>,
}

impl BusyLogs {
    pub fn new() -> BusyLogs {
        BusyLogs { writers: Box::new([Writer::default(); PLACES]) }
    }

    /// Counts a write. Returns whether the log was busy before it.
    pub fn on_write(&mut self, slot: LogSlot, len: usize) -> bool {
        let writer = &mut self.writers[slot.index() % PLACES];
        if writer.slot != Some(slot) {
            *writer = Writer { slot: Some(slot), ..Writer::default() };
        }
        writer.rate.on_write(len)
    }

    pub fn on_flush_begun(&mut self) {
        self.writers.iter_mut().for_each(|writer| writer.rate.on_flush_begun());
    }
}
