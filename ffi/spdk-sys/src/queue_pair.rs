//! An I/O queue pair of a controller.

use crate::bindings::{PX_ZEROES_MAX, px_completion, px_queue};
use crate::controller::NvmeController;
use crate::environment::{Spdk, SpdkError};
use std::sync::Arc;

/// A command. `at` and `bytes` count bytes, and are multiples of the sector size. So is the length of a buffer.
#[derive(Debug)]
pub enum NvmeCommand<'a> {
    Read {
        at: u64,
        into: &'a mut [u8],
    },
    Write {
        at: u64,
        from: &'a [u8],
        fua: bool,
    },
    WriteZeroes {
        at: u64,
        bytes: u64,
    },
    Deallocate {
        at: u64,
        bytes: u64,
    },
    Flush,
    /// Registers or replaces the reservation key of this host. A key must not be 0.
    ChangeKey {
        from: Option<u64>,
        to: u64,
    },
    /// Acquires a Write Exclusive reservation. With another host's key, preempts that host and aborts its commands.
    Acquire {
        key: u64,
        preempted: Option<u64>,
    },
    /// Reads the Reservation Status Extended Data Structure.
    Report {
        into: &'a mut [u8],
    },
}

/// Dropping it destroys the queue pair, unless the controller is abandoned.
pub struct QueuePair {
    controller: Arc<NvmeController>,
    spdk: Spdk,
    raw: *mut px_queue,
    /// By tag: whether a command has it.
    in_use: Box<[bool]>,
    completions: Box<[px_completion]>,
}

impl QueuePair {
    /// Creates a queue pair for commands with tags below `tags`. A command takes one of the `requests`. If SPDK splits
    /// it, each part takes another one.
    pub fn create(controller: &Arc<NvmeController>, tags: u32, requests: u32) -> Result<QueuePair, SpdkError> {
        let ((spdk, parent), mut raw) = (controller.parts(), std::ptr::null_mut());
        let namespace = controller.identity().namespace_id;
        // SAFETY: the controller is alive, and the queue pair keeps it so.
        spdk.check(unsafe { call!(spdk, px_create_queue(parent, namespace, tags, requests, &mut raw)) })?;
        let (in_use, completions) = (vec![false; tags as usize], vec![px_completion::default(); tags as usize]);
        let controller = Arc::clone(controller);
        Ok(QueuePair { controller, spdk, raw, in_use: in_use.into(), completions: completions.into() })
    }

    /// Queues a command. The next `poll` sends it.
    ///
    /// # Safety
    /// After success, the device owns the command's buffer until `poll` returns the tag, or the queue pair is
    /// destroyed. A drop does not destroy that of an abandoned controller, so leak the buffer then.
    /// The buffer of a read or write is in registered memory.
    pub unsafe fn submit(&mut self, tag: u32, command: NvmeCommand<'_>) -> Result<(), SpdkError> {
        assert!(!self.in_use[tag as usize], "tag {tag} is in use");
        let (spdk, raw, shift) = (self.spdk, self.raw, self.controller.identity().sector_bytes.ilog2());
        let count = |bytes: u64| u32::try_from(bytes >> shift).expect("a command has fewer than 2^32 sectors");
        // SAFETY: `raw` is valid, and the tag is free. The lengths are those of the buffers, which the caller keeps.
        let result = unsafe {
            match command {
                NvmeCommand::Read { at, into } => {
                    call!(spdk, px_read(raw, tag, into.as_mut_ptr(), at >> shift, count(into.len() as u64)))
                }
                NvmeCommand::Write { at, from, fua } => {
                    call!(spdk, px_write(raw, tag, from.as_ptr(), at >> shift, count(from.len() as u64), fua))
                }
                NvmeCommand::WriteZeroes { at, bytes } => {
                    assert!(bytes <= PX_ZEROES_MAX as u64, "the shim has fewer than {bytes} zeroes");
                    call!(spdk, px_write_zeroes(raw, tag, at >> shift, count(bytes)))
                }
                NvmeCommand::Deallocate { at, bytes } => {
                    call!(spdk, px_deallocate(raw, tag, at >> shift, count(bytes)))
                }
                NvmeCommand::Flush => call!(spdk, px_flush(raw, tag)),
                NvmeCommand::ChangeKey { from, to } => {
                    call!(spdk, px_register_key(raw, tag, from.unwrap_or(0), to))
                }
                NvmeCommand::Acquire { key, preempted } => {
                    call!(spdk, px_acquire(raw, tag, key, preempted.unwrap_or(0)))
                }
                NvmeCommand::Report { into } => call!(spdk, px_report(raw, tag, into.as_mut_ptr(), into.len() as u32)),
            }
        };
        spdk.check(result)?;
        self.in_use[tag as usize] = true;
        Ok(())
    }

    /// Sends the queued commands, and returns those that are complete. After an error, no command completes any more.
    pub fn poll(&mut self) -> Result<&[px_completion], SpdkError> {
        // SAFETY: `raw` is valid, and the array has room for all tags.
        let result = unsafe { call!(self.spdk, px_poll_queue(self.raw, self.completions.as_mut_ptr())) };
        let completions = &self.completions[..self.spdk.check(result)?];
        for completion in completions {
            assert!(std::mem::take(&mut self.in_use[completion.tag as usize]), "a command completes once");
        }
        Ok(completions)
    }
}

impl Drop for QueuePair {
    fn drop(&mut self) {
        if !self.controller.is_abandoned() {
            // SAFETY: `raw` is valid, and nobody uses it again.
            unsafe { call!(self.spdk, px_destroy_queue(self.raw)) }
        }
    }
}
