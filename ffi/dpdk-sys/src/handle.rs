//! What any thread may know of an Ethernet device.

use crate::bindings::{PD_EVENT_NONE, PD_EVENT_REMOVAL, PD_EVENT_RESET, pd_device};
use std::ptr::NonNull;

/// A device that has started.
#[derive(Clone, Copy, Debug)]
pub struct EthernetDevice(NonNull<pd_device>);

// SAFETY: the shim never frees a device, and after the start it changes only an atomic field.
unsafe impl Send for EthernetDevice {}
// SAFETY: as for `Send`.
unsafe impl Sync for EthernetDevice {}

impl EthernetDevice {
    pub(crate) fn new(raw: NonNull<pd_device>) -> EthernetDevice {
        EthernetDevice(raw)
    }

    /// What the driver or the kernel has reported. This only reads a flag.
    pub fn event(self) -> Option<DeviceEvent> {
        // SAFETY: the device is valid.
        match u32::from(unsafe { call!(pd_event(self.raw())) }) {
            PD_EVENT_NONE => None,
            PD_EVENT_RESET => Some(DeviceEvent::Reset),
            PD_EVENT_REMOVAL => Some(DeviceEvent::Removal),
            _ => unreachable!("the header names all events"),
        }
    }

    pub(crate) fn raw(self) -> *const pd_device {
        self.0.as_ptr()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceEvent {
    Reset,
    Removal,
}
