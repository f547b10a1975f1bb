//! Starts SPDK, and registers memory with it.

use crate::bindings::{PX_ERROR_FAILED, PX_ERROR_FULL, PX_ERROR_NO_NAMESPACE, PX_ERROR_TIMED_OUT};
use base::DmaAddresses;
use dpdk_sys::{Eal, EalError};
use std::ffi::c_int;
use std::ops::Range;
use std::sync::OnceLock;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpdkError {
    #[error("this executable was built without SPDK; build it with `--features spdk` (nvme/SPDK.md)")]
    NotBuilt,
    #[error("{0}")]
    Eal(#[from] EalError),
    #[error("SPDK has no free request or memory")]
    Full,
    #[error("the controller has no such namespace")]
    NoNamespace,
    #[error("it stopped answering")]
    TimedOut,
    /// With SPDK's own message.
    #[error("{0}")]
    Failed(String),
}

/// What implements the header.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Library {
    Shim,
    #[cfg(feature = "spdk-fake")]
    Fake,
}

/// Proves that SPDK has started.
#[derive(Clone, Copy, Debug)]
pub struct Spdk {
    library: Library,
    has_hugepages: bool,
}

impl Spdk {
    /// Starts SPDK for the PCI devices with these addresses, unless it runs already. Without devices, it serves NVMe
    /// over TCP. A thread that has a `FakeDrive` gets the fake.
    pub fn start(devices: &[&str], addresses: DmaAddresses) -> Result<Spdk, SpdkError> {
        static STARTED: OnceLock<Result<usize, SpdkError>> = OnceLock::new();
        #[cfg(feature = "spdk-fake")]
        if crate::fake::functions::has_drive() {
            return Ok(Spdk { library: Library::Fake, has_hugepages: false });
        }
        if !Spdk::is_real() {
            return Err(SpdkError::NotBuilt);
        }
        let spdk = Spdk { library: Library::Shim, has_hugepages: Eal::start(devices, addresses)?.has_hugepages() };
        // SAFETY: the EAL has started, and this is the only call.
        STARTED.get_or_init(|| spdk.check(unsafe { call!(spdk, px_start(spdk.has_hugepages)) })).clone()?;
        Ok(spdk)
    }

    /// Returns whether `start` would give this thread SPDK itself.
    pub fn is_real() -> bool {
        #[cfg(feature = "spdk-fake")]
        if crate::fake::functions::has_drive() {
            return false;
        }
        cfg!(feature = "spdk")
    }

    pub fn has_hugepages(self) -> bool {
        self.has_hugepages
    }

    /// Lets devices use the memory. Success does not prove that the IOMMU has mapped it.
    ///
    /// # Safety
    /// The memory is mapped, and stays so until `unregister_memory`.
    pub unsafe fn register_memory(self, addresses: Range<usize>) -> Result<(), SpdkError> {
        // SAFETY: the caller's promise.
        self.check(unsafe { call!(self, px_register_memory(addresses.start, addresses.len())) }).map(drop)
    }

    pub fn unregister_memory(self, addresses: Range<usize>) {
        // SAFETY: SPDK only looks the addresses up, and refuses unknown ones.
        unsafe { call!(self, px_unregister_memory(addresses.start, addresses.len())) }
    }

    pub(crate) fn library(self) -> Library {
        self.library
    }

    /// Translates what a function of the header returns.
    pub(crate) fn check(self, result: c_int) -> Result<usize, SpdkError> {
        match result {
            PX_ERROR_FULL => Err(SpdkError::Full),
            PX_ERROR_NO_NAMESPACE => Err(SpdkError::NoNamespace),
            PX_ERROR_TIMED_OUT => Err(SpdkError::TimedOut),
            PX_ERROR_FAILED => Err(SpdkError::Failed(self.take_message())),
            _ => Ok(usize::try_from(result).expect("the header names all errors")),
        }
    }

    pub(crate) fn take_message(self) -> String {
        let mut text = [0; 1024];
        // SAFETY: the function writes at most as many bytes as the array has.
        match unsafe { call!(self, px_take_message(text.as_mut_ptr(), text.len())) } {
            0 => "the controller does not respond".to_owned(),
            len => format!("SPDK says: {}", without_origin(&String::from_utf8_lossy(&text[..len]))),
        }
    }
}

/// SPDK begins many messages with the names and the address of a queue pair, in brackets.
fn without_origin(message: &str) -> &str {
    message.strip_prefix('[').and_then(|rest| rest.split_once("] ")).map_or(message, |(_, text)| text).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_loses_its_origin() {
        assert_eq!(without_origin("[nqn.a,qid:0,qpair:0x55,CONNECTING] Connect failed [5] \n"), "Connect failed [5]");
        assert_eq!(without_origin("connect() failed [5] here\n"), "connect() failed [5] here");
    }
}
