//! An NVMe controller with one of its namespaces, and its admin queue.

use crate::bindings::{PX_EVENT_HEALTH, PX_EVENT_REMOVED, px_controller, px_health, px_identity};
use crate::environment::{Spdk, SpdkError};
use std::ffi::CString;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct ConnectOptions<'a> {
    /// SPDK's transport id.
    pub transport: &'a str,
    /// `None` is the first active namespace.
    pub namespace: Option<u32>,
    pub host_nqn: &'a str,
    pub host_id: [u8; 16],
    /// A target disconnects after this time without `poll_admin`.
    pub keep_alive: Duration,
    /// For the initialisation of the controller.
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
pub struct AdminEvents {
    /// The controller or the namespace was removed or changed. This may be reported more than once.
    pub removed: bool,
    pub health_changed: bool,
}

#[derive(Debug)]
pub struct NvmeController {
    spdk: Spdk,
    raw: *mut px_controller,
    identity: px_identity,
    is_abandoned: AtomicBool,
}

// SAFETY: the header lets any thread use a controller. The fake asserts that only its own thread does.
unsafe impl Send for NvmeController {}
// SAFETY: SPDK locks the admin queue, and the shim's own state is atomic.
unsafe impl Sync for NvmeController {}

impl NvmeController {
    /// Connects to a controller and initialises it. On PCIe that is a reset, which ends all earlier commands.
    /// A process must not connect to one controller twice at a time.
    pub fn connect(spdk: Spdk, options: ConnectOptions<'_>) -> Result<NvmeController, SpdkError> {
        let text = |text| CString::new(text).map_err(|error| SpdkError::Failed(error.to_string()));
        let (transport, nqn, id) = (text(options.transport)?, text(options.host_nqn)?, options.host_id.as_ptr());
        let (transport, nqn, namespace) = (transport.as_ptr(), nqn.as_ptr(), options.namespace.unwrap_or(0));
        let [keep_alive, timeout] = [options.keep_alive, options.timeout].map(|time| time.as_millis() as u32);
        let (mut raw, mut identity) = (std::ptr::null_mut(), px_identity::default());
        // SAFETY: all pointers are valid during the calls, and SPDK copies what it keeps. Success sets `raw`.
        unsafe {
            spdk.check(call!(spdk, px_connect(transport, namespace, nqn, id, keep_alive, timeout, &mut raw)))?;
            call!(spdk, px_identify(raw, &mut identity));
        }
        // What SPDK has logged so far does not explain a later failure.
        spdk.take_message();
        Ok(NvmeController { spdk, raw, identity, is_abandoned: AtomicBool::new(false) })
    }

    pub fn identity(&self) -> &px_identity {
        &self.identity
    }

    /// Polls the admin queue, and sends a keep-alive if one is due.
    pub fn poll_admin(&self) -> Result<AdminEvents, SpdkError> {
        // SAFETY: `raw` is valid until `drop`.
        let events = self.spdk.check(unsafe { call!(self.spdk, px_poll_admin(self.raw)) })? as i32;
        Ok(AdminEvents { removed: events & PX_EVENT_REMOVED != 0, health_changed: events & PX_EVENT_HEALTH != 0 })
    }

    /// Asks for the health, unless an earlier answer is outstanding.
    pub fn request_health(&self) {
        // SAFETY: `raw` is valid until `drop`.
        unsafe { call!(self.spdk, px_request_health(self.raw)) }
    }

    /// Returns the answer to `request_health` once, after `poll_admin` has received it.
    pub fn take_health(&self) -> Option<px_health> {
        let mut health = px_health::default();
        // SAFETY: `raw` is valid until `drop`, and `health` during the call.
        unsafe { call!(self.spdk, px_take_health(self.raw, &mut health)) }.then_some(health)
    }

    /// Leaves the controller and its queue pairs to the end of the process. SPDK's teardown would wait for a dead
    /// controller for 30 s per command.
    pub fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
    }

    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Acquire)
    }

    pub(crate) fn parts(&self) -> (Spdk, *mut px_controller) {
        (self.spdk, self.raw)
    }
}

impl Drop for NvmeController {
    fn drop(&mut self) {
        if !self.is_abandoned() {
            // SAFETY: each queue pair keeps the controller alive, so all are destroyed. Nobody uses `raw` again.
            unsafe { call!(self.spdk, px_disconnect(self.raw)) }
        }
    }
}
