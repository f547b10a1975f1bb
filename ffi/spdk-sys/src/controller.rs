//! An NVMe controller with one of its namespaces, and its admin queue.

use crate::bindings::{PX_EVENT_HEALTH, PX_EVENT_REMOVED, px_controller, px_health, px_identity};
use crate::environment::{Spdk, SpdkError};
use crate::spelling::Spelling;
use std::ffi::CString;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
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
    /// The controller or an opened namespace was removed or changed. This may be reported more than once.
    pub removed: bool,
    pub health_changed: bool,
}

/// The controller is shut down with the last of its namespaces.
#[derive(Debug)]
pub struct NvmeController {
    attached: Arc<Attached>,
    identity: px_identity,
}

#[derive(Debug)]
struct Attached {
    spdk: Spdk,
    raw: *mut px_controller,
    is_abandoned: AtomicBool,
    /// Held while a namespace is opened.
    opening: Mutex<()>,
    spelling: Spelling,
}

// SAFETY: the header lets any thread use a controller. The fake asserts that only its own thread does.
unsafe impl Send for Attached {}
// SAFETY: SPDK locks the admin queue, and the shim's own state is atomic.
unsafe impl Sync for Attached {}

impl NvmeController {
    /// Connects to a controller and initialises it. On PCIe that is a reset, which ends all earlier commands, and a
    /// process must not connect twice at a time. Over TCP, each call gets a controller of its own.
    pub fn connect(spdk: Spdk, options: ConnectOptions<'_>) -> Result<NvmeController, SpdkError> {
        let spelling = Spelling::claim(options.transport);
        let text = |text| CString::new(text).map_err(|error| SpdkError::Failed(error.to_string()));
        let (transport, nqn) = (text(spelling.text())?, text(options.host_nqn)?);
        let (transport, nqn, id) = (transport.as_ptr(), nqn.as_ptr(), options.host_id.as_ptr());
        let [keep_alive, timeout] = [options.keep_alive, options.timeout].map(|time| time.as_millis() as u32);
        let mut raw = std::ptr::null_mut();
        // SAFETY: all pointers are valid during the call, and SPDK copies what it keeps. Success sets `raw`.
        spdk.check(unsafe { call!(spdk, px_connect(transport, nqn, id, keep_alive, timeout, &mut raw)) })?;
        let attached = Attached { spdk, raw, is_abandoned: AtomicBool::new(false), opening: Mutex::new(()), spelling };
        NvmeController::open(Arc::new(attached), options.namespace)
    }

    /// Opens another namespace of the same controller. Both have one admin queue, and are abandoned together.
    pub fn with_namespace(&self, namespace: Option<u32>) -> Result<NvmeController, SpdkError> {
        NvmeController::open(Arc::clone(&self.attached), namespace)
    }

    fn open(attached: Arc<Attached>, namespace: Option<u32>) -> Result<NvmeController, SpdkError> {
        let (spdk, mut identity) = (attached.spdk, px_identity::default());
        let opening = attached.opening.lock().expect("nothing panics under this lock");
        // SAFETY: `raw` is valid until the drop, and `identity` during the call. No other thread opens a namespace.
        spdk.check(unsafe { call!(spdk, px_open_namespace(attached.raw, namespace.unwrap_or(0), &mut identity)) })?;
        drop(opening);
        // What SPDK has logged so far does not explain a later failure.
        spdk.take_message();
        Ok(NvmeController { attached, identity })
    }

    pub fn identity(&self) -> &px_identity {
        &self.identity
    }

    /// Polls the admin queue, and sends a keep-alive if one is due.
    pub fn poll_admin(&self) -> Result<AdminEvents, SpdkError> {
        let (spdk, raw) = self.parts();
        // SAFETY: `raw` is valid until `drop`.
        let events = spdk.check(unsafe { call!(spdk, px_poll_admin(raw)) })? as i32;
        Ok(AdminEvents { removed: events & PX_EVENT_REMOVED != 0, health_changed: events & PX_EVENT_HEALTH != 0 })
    }

    /// Asks for the health, unless an earlier answer is outstanding.
    pub fn request_health(&self) {
        let (spdk, raw) = self.parts();
        // SAFETY: `raw` is valid until `drop`.
        unsafe { call!(spdk, px_request_health(raw)) }
    }

    /// Returns the answer to `request_health` once, after `poll_admin` has received it.
    pub fn take_health(&self) -> Option<px_health> {
        let mut health = px_health::default();
        let (spdk, raw) = self.parts();
        // SAFETY: `raw` is valid until `drop`, and `health` during the call.
        unsafe { call!(spdk, px_take_health(raw, &mut health)) }.then_some(health)
    }

    /// Leaves the controller and its queue pairs to the end of the process. SPDK's teardown would wait for a dead
    /// controller for 30 s per command.
    pub fn abandon(&self) {
        self.attached.is_abandoned.store(true, Ordering::Release);
    }

    pub fn is_abandoned(&self) -> bool {
        self.attached.is_abandoned.load(Ordering::Acquire)
    }

    pub(crate) fn parts(&self) -> (Spdk, *mut px_controller) {
        (self.attached.spdk, self.attached.raw)
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        if *self.is_abandoned.get_mut() {
            return self.spelling.keep();
        }
        // SAFETY: each queue pair keeps the controller alive, so all are destroyed. Nobody uses `raw` again.
        unsafe { call!(self.spdk, px_disconnect(self.raw)) }
    }
}
