//! Opens, starts and controls an Ethernet device.

use crate::bindings::{PD_KEY_MAX, PD_TABLE_MAX, pd_abilities, pd_device, pd_setup};
use crate::eal::Eal;
use crate::error::{DpdkError, check};
use crate::handle::EthernetDevice;
use crate::queue::IdleQueue;
use packet::Mac;
use std::ffi::{CStr, CString, c_char, c_int};
use std::io;
use std::ptr::{NonNull, null, null_mut};
use std::sync::Mutex;

fn c_string(text: &str) -> Result<CString, DpdkError> {
    CString::new(text).map_err(|error| DpdkError::new("read the name", error))
}

/// The MTU of an interface of the kernel.
pub fn interface_mtu(_: Eal, interface: &str) -> Result<usize, DpdkError> {
    let interface = c_string(interface)?;
    // SAFETY: the function only reads the string.
    check(unsafe { call!(pd_interface_mtu(interface.as_ptr())) }, "find the interface")
}

/// A device that has no queues yet.
#[derive(Debug)]
pub struct StoppedDevice {
    raw: NonNull<pd_device>,
    abilities: pd_abilities,
}

impl StoppedDevice {
    /// `arguments` are DPDK's device arguments, which begin with the name. `interface` is the kernel's interface under
    /// a virtual device. A process can open each device only once.
    pub fn open(_: Eal, arguments: &str, interface: Option<&str>) -> Result<StoppedDevice, DpdkError> {
        static OPENED: Mutex<Vec<CString>> = Mutex::new(Vec::new());
        let step = "open the device";
        let name = c_string(arguments.split_once(',').map_or(arguments, |(name, _)| name))?;
        let (arguments, interface) = (c_string(arguments)?, interface.map(c_string).transpose()?);
        let mut opened = OPENED.lock().expect("nothing panics with this lock");
        if opened.contains(&name) {
            return Err(DpdkError::new(step, io::ErrorKind::ResourceBusy));
        }
        let (mut raw, mut abilities) = (null_mut(), pd_abilities::default());
        let interface = interface.as_deref().map_or(null(), CStr::as_ptr);
        // SAFETY: the EAL has started, and the lock keeps other calls away. The function keeps none of the pointers.
        check(unsafe { call!(pd_open(name.as_ptr(), arguments.as_ptr(), interface, &mut raw, &mut abilities)) }, step)?;
        opened.push(name);
        Ok(StoppedDevice { raw: NonNull::new(raw).expect("success gives a device"), abilities })
    }

    pub fn abilities(&self) -> pd_abilities {
        self.abilities
    }

    /// DPDK's name of the driver, such as `net_ice`.
    pub fn driver_name(&self) -> String {
        // SAFETY: the device is valid, and the function returns a string constant.
        unsafe { CStr::from_ptr(call!(pd_driver_name(self.raw.as_ptr()))) }.to_string_lossy().into_owned()
    }

    /// `has_timers` says whether the driver needs `DeviceControl::run_timers`.
    pub fn start(self, setup: pd_setup, has_timers: bool) -> Result<(DeviceControl, Vec<IdleQueue>), DpdkError> {
        assert!((1024..=32_768).contains(&setup.buffer_bytes), "a buffer holds all headers, and fits 16 bits");
        if has_timers {
            // SAFETY: the EAL has started, because there is a device.
            check(unsafe { call!(pd_register_thread()) }, "register the thread that watches the card")?;
            // SAFETY: as above. The function may be called again.
            check(unsafe { call!(pd_start_timers()) }, "start the timers of the driver")?;
        }
        let (mut queues, mut step) = (vec![null_mut(); setup.queues.into()], null());
        // SAFETY: nobody else has this device, and `queues` has a place for each queue.
        let result = unsafe { call!(pd_start(self.raw.as_ptr(), &setup, queues.as_mut_ptr(), &mut step)) };
        // SAFETY: the function always points `step` to a string constant.
        check(result, &unsafe { CStr::from_ptr(step) }.to_string_lossy())?;
        let queue = |raw| IdleQueue::new(NonNull::new(raw).expect("success gives each queue"), setup.buffer_bytes);
        Ok((DeviceControl { raw: self.raw, has_timers }, queues.into_iter().map(queue).collect()))
    }
}

/// The calls that may wait for a card's firmware. Not `Send`: drivers expect them from one thread, and their timers
/// belong to the thread that has started the device.
#[derive(Debug)]
pub struct DeviceControl {
    raw: NonNull<pd_device>,
    has_timers: bool,
}

impl DeviceControl {
    pub fn device(&self) -> EthernetDevice {
        EthernetDevice::new(self.raw)
    }

    /// Lets frames to these multicast addresses through the card's filter.
    pub fn join_groups(&self, groups: &[Mac]) -> Result<(), DpdkError> {
        assert!(!groups.is_empty());
        let bytes: Vec<u8> = groups.iter().flat_map(|group| group.0).collect();
        // SAFETY: the device is valid, and the function reads six bytes for each group.
        let result = unsafe { call!(pd_join_groups(self.raw.as_ptr(), bytes.as_ptr(), groups.len() as u32)) };
        check(result, "join the multicast groups of IPv6 or LACP").map(drop)
    }

    pub fn receive_all_multicast(&self) -> Result<(), DpdkError> {
        // SAFETY: the device is valid.
        check(unsafe { call!(pd_receive_all_multicast(self.raw.as_ptr())) }, "receive all multicast frames").map(drop)
    }

    /// None if the device does not use receive side scaling, or does not tell its key.
    pub fn rss_key(&self) -> Option<Vec<u8>> {
        let mut key = [0; PD_KEY_MAX as usize];
        // SAFETY: the device is valid, and the array has the length that the header demands.
        let result = unsafe { call!(pd_read_rss_key(self.raw.as_ptr(), key.as_mut_ptr())) };
        used_part(&key, result)
    }

    /// Returns the new key. `byte` gets the index of each byte.
    pub fn set_rss_key(&self, byte: impl FnMut(usize) -> u8) -> Option<Vec<u8>> {
        let key: [u8; PD_KEY_MAX as usize] = std::array::from_fn(byte);
        // SAFETY: the device is valid, and the array has the length that the header demands. Drivers copy it.
        used_part(&key, unsafe { call!(pd_write_rss_key(self.raw.as_ptr(), key.as_ptr())) })
    }

    pub fn rss_table(&self) -> Option<Vec<u16>> {
        let mut table = [0; PD_TABLE_MAX as usize];
        // SAFETY: the device is valid, and the array has the length that the header demands.
        let result = unsafe { call!(pd_read_rss_table(self.raw.as_ptr(), table.as_mut_ptr())) };
        used_part(&table, result)
    }

    /// Returns the new table. `queue` gets the index of each entry.
    pub fn set_rss_table(&self, queue: impl FnMut(usize) -> u16) -> Option<Vec<u16>> {
        let table: [u16; PD_TABLE_MAX as usize] = std::array::from_fn(queue);
        // SAFETY: the device is valid, and the array has the length that the header demands.
        used_part(&table, unsafe { call!(pd_write_rss_table(self.raw.as_ptr(), table.as_ptr())) })
    }

    pub fn is_link_up(&self) -> bool {
        // SAFETY: the device is valid.
        unsafe { call!(pd_is_link_up(self.raw.as_ptr())) }
    }

    pub fn is_removed(&self) -> bool {
        // SAFETY: the device is valid.
        unsafe { call!(pd_is_removed(self.raw.as_ptr())) }
    }

    /// Frames that the device has dropped for want of room. None if it does not answer.
    pub fn missed(&self) -> Option<u64> {
        let mut frames = 0;
        // SAFETY: the device is valid, and the function writes only the number.
        (unsafe { call!(pd_missed(self.raw.as_ptr(), &mut frames)) } == 0).then_some(frames)
    }

    /// Whether one of the driver's own counters is above 0, of those whose names contain one of these words.
    pub fn has_counted(&self, words: &[&CStr]) -> bool {
        let words: Vec<*const c_char> = words.iter().map(|word| word.as_ptr()).collect();
        // SAFETY: the device is valid, and the function only reads that many strings.
        !words.is_empty() && unsafe { call!(pd_has_counted(self.raw.as_ptr(), words.as_ptr(), words.len() as u32)) }
    }

    /// Runs the timers of the driver that are due, such as a watchdog.
    pub fn run_timers(&self) {
        if self.has_timers {
            // SAFETY: `StoppedDevice::start` has started the timers, and registered this thread.
            unsafe { call!(pd_run_timers()) }
        }
    }
}

/// `result` is a length, or a negative errno.
fn used_part<T: Copy>(array: &[T], result: c_int) -> Option<Vec<T>> {
    Some(array[..usize::try_from(result).ok()?].to_vec())
}
