//! Buffers for downloads and payloads. They are used again, because faulting in fresh pages costs more than filling them.

use crate::memory::Memory;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The allocator reuses smaller buffers well.
const POOLED_BYTES_MIN: usize = 32 << 10;
/// The most memory in unused buffers.
const IDLE_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Default)]
pub(crate) struct BufferPool(Arc<Mutex<Idle>>);

#[derive(Default)]
struct Idle {
    /// The buffer that came back last is at the end. It is the most likely to be in the processor's cache.
    buffers: VecDeque<Memory>,
    bytes: usize,
    was_used: bool,
}

/// Returns to its pool when it is dropped.
pub(crate) struct Buffer {
    memory: Memory,
    length: usize,
    pool: Option<BufferPool>,
}

impl BufferPool {
    /// The buffer may hold old bytes, so the caller has to fill all of it.
    pub fn take(&self, length: usize) -> Buffer {
        if !(POOLED_BYTES_MIN..=IDLE_BYTES_MAX).contains(&length) {
            return Buffer { memory: Memory::zeroed(length), length, pool: None };
        }
        // The cache counts lengths, so a buffer is at most an eighth larger.
        let size = length.next_multiple_of(length.next_power_of_two() / 16);
        let reused = self.idle().take(size);
        Buffer { memory: reused.unwrap_or_else(|| Memory::zeroed(size)), length, pool: Some(self.clone()) }
    }

    /// Frees the unused buffers if nobody has taken one since the last call.
    pub fn free_if_unused(&self) {
        let mut idle = self.idle();
        if !std::mem::take(&mut idle.was_used) {
            *idle = Idle::default();
        }
    }

    fn idle(&self) -> MutexGuard<'_, Idle> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Idle {
    fn take(&mut self, size: usize) -> Option<Memory> {
        self.was_used = true;
        let at = self.buffers.iter().rposition(|memory| memory.len() == size)?;
        self.bytes -= size;
        self.buffers.remove(at)
    }

    fn put(&mut self, memory: Memory) {
        self.bytes += memory.len();
        self.buffers.push_back(memory);
        while self.bytes > IDLE_BYTES_MAX {
            self.bytes -= self.buffers.pop_front().expect("the bytes are those of the buffers").len();
        }
    }
}

impl Buffer {
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory[..self.length]
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.memory[..self.length]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pool) = &self.pool {
            pool.idle().put(std::mem::take(&mut self.memory));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_reused_up_to_a_limit_and_freed_when_idle() {
        let pool = BufferPool::default();
        pool.take(1 << 20).as_mut()[0] = 7;
        assert_eq!(pool.take(1_000_000).freeze()[0], 7);
        drop((0..100).map(|_| pool.take(1 << 20)).collect::<Vec<_>>());
        pool.free_if_unused();
        assert_eq!(pool.idle().bytes, IDLE_BYTES_MAX);
        pool.free_if_unused();
        assert!(pool.idle().buffers.is_empty());
    }
}
