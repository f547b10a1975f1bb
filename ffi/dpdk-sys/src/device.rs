//! Opens and starts an Ethernet device.

use crate::bindings::{PD_KEY_MAX, PD_TABLE_MAX, pd_abilities, pd_device, pd_rss, pd_setup};
use crate::eal::Eal;
use crate::error::{DpdkError, check};
use crate::queue::IdleQueue;
use std::ffi::{CStr, CString};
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
    device: EthernetDevice,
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
        Ok(StoppedDevice { device: EthernetDevice(NonNull::new(raw).expect("success gives a device")), abilities })
    }

    pub fn abilities(&self) -> pd_abilities {
        self.abilities
    }

    pub fn start(self, setup: pd_setup) -> Result<(EthernetDevice, Vec<IdleQueue>), DpdkError> {
        assert!((1024..=32_768).contains(&setup.buffer_bytes), "a buffer holds all headers, and fits 16 bits");
        let (mut queues, mut step) = (vec![null_mut(); setup.queues.into()], null());
        // SAFETY: nobody else has this device, and `queues` has a place for each queue.
        let result = unsafe { call!(pd_start(self.device.0.as_ptr(), &setup, queues.as_mut_ptr(), &mut step)) };
        // SAFETY: the function always points `step` to a string constant.
        check(result, &unsafe { CStr::from_ptr(step) }.to_string_lossy())?;
        let queue = |raw| IdleQueue::new(NonNull::new(raw).expect("success gives each queue"), setup.buffer_bytes);
        Ok((self.device, queues.into_iter().map(queue).collect()))
    }
}

/// A device that has started.
#[derive(Clone, Copy, Debug)]
pub struct EthernetDevice(NonNull<pd_device>);

// SAFETY: the shim never frees a device, and does not change it after the start.
unsafe impl Send for EthernetDevice {}
// SAFETY: as for `Send`.
unsafe impl Sync for EthernetDevice {}

impl EthernetDevice {
    /// The key and the table of receive side scaling. None if the device does not use it, or does not tell them.
    pub fn rss(self) -> Option<(Vec<u8>, Vec<u16>)> {
        let mut rss =
            pd_rss { key: [0; PD_KEY_MAX as usize], key_len: 0, table: [0; PD_TABLE_MAX as usize], table_len: 0 };
        // SAFETY: the device is valid, and the function writes only the struct.
        let result = unsafe { call!(pd_read_rss(self.raw(), &mut rss)) };
        (result == 0).then(|| (rss.key[..rss.key_len.into()].to_vec(), rss.table[..rss.table_len.into()].to_vec()))
    }

    /// DPDK leaves it to the caller that only one thread at a time asks a driver for this, or for `missed`.
    pub fn is_link_up(self) -> bool {
        // SAFETY: the device is valid.
        unsafe { call!(pd_is_link_up(self.raw())) }
    }

    /// Frames that the device has dropped for want of room.
    pub fn missed(self) -> u64 {
        // SAFETY: the device is valid.
        unsafe { call!(pd_missed(self.raw())) }
    }

    pub(crate) fn raw(self) -> *const pd_device {
        self.0.as_ptr()
    }
}
