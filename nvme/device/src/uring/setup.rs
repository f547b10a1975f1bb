//! Finds out whether the system provides io_uring, makes rings, and places their worker threads.
#![allow(unsafe_code)]

use io_uring::{IoUring, Probe, opcode};
use std::fmt;
use std::io;

/// Why the system provides no ring.
#[derive(Debug)]
pub(crate) enum Refusal {
    Setup(io::Error),
    /// The kernel has io_uring, but lacks an operation.
    Operations,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refusal::Setup(error) = self else {
            return f.write_str("this kernel's io_uring lacks operations that are needed (Linux 5.6 has them)");
        };
        match error.raw_os_error() {
            Some(libc::EPERM | libc::EACCES) => f.write_str(
                "the system forbids io_uring (a container's seccomp profile, or the sysctl kernel.io_uring_disabled)",
            ),
            Some(libc::ENOSYS) => f.write_str("the system has no io_uring"),
            Some(libc::ENOMEM) => f.write_str("RLIMIT_MEMLOCK is too low for io_uring on this kernel"),
            _ => write!(f, "io_uring cannot be set up: {error}"),
        }
    }
}

/// Checks whether the system provides a ring with all operations that we need.
pub(crate) fn probe() -> Result<(), Refusal> {
    let ring = build(4).map_err(Refusal::Setup)?;
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe).map_err(Refusal::Setup)?;
    let needed = [opcode::Readv::CODE, opcode::Writev::CODE, opcode::Fsync::CODE, opcode::Fallocate::CODE];
    if needed.iter().all(|code| probe.is_supported(*code)) { Ok(()) } else { Err(Refusal::Operations) }
}

/// Makes a ring for the calling thread. With the first flags, a completion does not interrupt the loop while it works:
/// the kernel handles it in the loop's next system call. They need Linux 5.19.
///
/// IORING_SETUP_DEFER_TASKRUN would let the kernel handle completions only when the loop asks for them. Then it would
/// begin the flush behind a write only when the loop has woken up and asked. A write with its flush would then take 8
/// system calls instead of 3.
pub(super) fn build(entries: u32) -> io::Result<IoUring> {
    let refused = |error: &io::Error| error.raw_os_error() == Some(libc::EINVAL);
    match IoUring::builder().setup_coop_taskrun().setup_taskrun_flag().setup_clamp().build(entries) {
        Err(error) if refused(&error) => IoUring::builder().setup_clamp().build(entries),
        result => result,
    }
}

/// Restricts the ring's worker threads to these CPUs, so that they do not disturb the data cores. Old kernels cannot do
/// this.
pub(super) fn place_workers(ring: &IoUring, cpus: &[usize]) -> bool {
    if cpus.is_empty() {
        return false;
    }
    // SAFETY: a CPU set consists of bits, and all zeroes are an empty set.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    for cpu in cpus.iter().filter(|cpu| **cpu < libc::CPU_SETSIZE as usize) {
        // SAFETY: the filter above guarantees that the number is smaller than the set.
        unsafe { libc::CPU_SET(*cpu, &mut set) };
    }
    ring.submitter().register_iowq_aff(&set).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_why() {
        let text = |code| Refusal::Setup(io::Error::from_raw_os_error(code)).to_string();
        assert!(text(libc::EPERM).contains("seccomp"));
        assert!(text(libc::ENOSYS).contains("has no io_uring"));
        assert!(text(libc::EIO).contains("cannot be set up"));
    }
}
