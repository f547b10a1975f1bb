//! Starts DPDK's environment abstraction layer (EAL).
//!
//! The EAL runs none of Pollux's loops, and changes the affinity of no thread.

use base::DmaAddresses;
#[cfg(target_os = "linux")]
use std::ffi::{CString, c_char, c_int};
use std::sync::OnceLock;

#[cfg(target_os = "linux")]
unsafe extern "C" {
    fn rte_eal_init(count: c_int, arguments: *mut *mut c_char) -> c_int;
}

/// DPDK's own memory in MiB, if it has no hugepages. It holds queues, requests and frames. A page takes
/// physical memory when it is first used.
#[cfg(target_os = "linux")]
const MEMORY_WITHOUT_HUGEPAGES: u32 = 512;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EalError {
    #[error("this executable was built without DPDK; build it with `--features dpdk`")]
    NotBuilt,
    #[error(
        "DPDK's environment did not start, and its own messages above say why; `pollux doctor` checks the hugepages, the \
         IOMMU and the drivers"
    )]
    Failed,
    #[error("this process has started DPDK's environment without PCI devices, and cannot add one")]
    WithoutPci,
}

/// Proves that the EAL has started.
#[derive(Clone, Copy, Debug)]
pub struct Eal {
    has_hugepages: bool,
}

impl Eal {
    /// Starts the EAL for the PCI devices with these addresses, unless it runs already. Without devices, it needs no
    /// hugepages and no privileges, and ignores `addresses`.
    pub fn start(devices: &[&str], addresses: DmaAddresses) -> Result<Eal, EalError> {
        static STARTED: OnceLock<Result<Eal, EalError>> = OnceLock::new();
        let eal = STARTED.get_or_init(|| initialise(devices, addresses)).clone()?;
        if eal.has_hugepages || devices.is_empty() { Ok(eal) } else { Err(EalError::WithoutPci) }
    }

    pub fn has_hugepages(self) -> bool {
        self.has_hugepages
    }
}

#[cfg(target_os = "linux")]
fn initialise(devices: &[&str], addresses: DmaAddresses) -> Result<Eal, EalError> {
    use rustix::thread::{sched_getaffinity, sched_getcpu, sched_setaffinity};
    if !cfg!(feature = "dpdk") {
        return Err(EalError::NotBuilt);
    }
    let affinity = sched_getaffinity(None).map_err(|_| EalError::Failed)?;
    let words =
        arguments(devices, addresses, sched_getcpu()).into_iter().map(|word| CString::new(word).map(CString::into_raw));
    let mut words = words.collect::<Result<Vec<_>, _>>().map_err(|_| EalError::Failed)?;
    let count = words.len() as c_int;
    words.push(std::ptr::null_mut());
    // SAFETY: these are `count` C strings and a null pointer. DPDK may keep and change them, since nobody frees them.
    let result = unsafe { rte_eal_init(count, words.leak().as_mut_ptr()) };
    // DPDK has pinned this thread.
    sched_setaffinity(None, &affinity).map_err(|_| EalError::Failed)?;
    if result < 0 { Err(EalError::Failed) } else { Ok(Eal { has_hugepages: !devices.is_empty() }) }
}

#[cfg(not(target_os = "linux"))]
fn initialise(_: &[&str], _: DmaAddresses) -> Result<Eal, EalError> {
    Err(EalError::NotBuilt)
}

/// The EAL's command line. It shares no files, so a process needs no `--file-prefix` of its own, and no cleanup after a
/// kill.
#[cfg(target_os = "linux")]
fn arguments(devices: &[&str], addresses: DmaAddresses, cpu: usize) -> Vec<String> {
    let memory = match devices {
        [] => format!("--no-pci --no-shconf --no-huge -m {MEMORY_WITHOUT_HUGEPAGES}"),
        _ => "--in-memory --match-allocations".to_owned(),
    };
    let mode = if addresses == DmaAddresses::Physical && !devices.is_empty() { "pa" } else { "va" };
    let line = format!("pollux --lcores=0@{cpu} --no-telemetry --log-level=error --iova-mode={mode} {memory}");
    // Two namespaces of one controller have the same address.
    let devices: base::SortedSet<_> = devices.iter().collect();
    line.split(' ').map(str::to_owned).chain(devices.iter().map(|device| format!("--allow={device}"))).collect()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_eal_touches_only_the_named_devices() {
        let without = arguments(&[], DmaAddresses::Virtual, 3).join(" ");
        let with = arguments(&["0000:01:00.0"], DmaAddresses::Virtual, 3).join(" ");
        assert!(without.contains("--no-pci") && without.contains("--no-huge"));
        assert!(with.ends_with("--allow=0000:01:00.0") && !with.contains("--no-huge"));
    }

    #[test]
    fn only_a_device_on_pcie_gets_physical_addresses() {
        let is_physical =
            |devices: &[&str], addresses| arguments(devices, addresses, 3).contains(&"--iova-mode=pa".to_owned());
        assert!(is_physical(&["0000:01:00.0"], DmaAddresses::Physical));
        assert!(!is_physical(&["0000:01:00.0"], DmaAddresses::Virtual));
        assert!(!is_physical(&[], DmaAddresses::Physical));
    }
}
