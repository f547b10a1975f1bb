//! The functions of `c/pollux_spdk.h`. Their callers make the promises that the header asks for.

use super::drive::{FakeConnection, FakeDrive, FakeFault};
use super::iommu;
use super::queue::{Action, Queue};
use super::reservations::HostId;
use crate::bindings::{PX_ERROR_FAILED, PX_ERROR_NO_NAMESPACE, PX_ERROR_TIMED_OUT, PX_EVENT_HEALTH, PX_EVENT_REMOVED};
use crate::bindings::{px_completion, px_controller, px_health, px_identity, px_queue};
use base::SortedMap;
use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int};
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

struct Controller {
    /// The first of `namespaces`.
    drive: Rc<FakeDrive>,
    namespaces: Vec<Rc<FakeDrive>>,
    /// The transport id and the host NQN.
    name: (String, String),
    host: HostId,
    is_fabrics: bool,
    removals_reported: u32,
    is_health_requested: bool,
    announced_warning: u8,
}

impl Controller {
    fn namespace(&self, id: u32) -> Option<Rc<FakeDrive>> {
        self.namespaces.iter().find(|drive| id == 0 || drive.identity().namespace_id == id).cloned()
    }
}

// A handle is a key of these maps. So a stale handle, or one of another thread, fails an assertion.
thread_local! {
    static CONTROLLERS: RefCell<SortedMap<usize, Controller>> = RefCell::default();
    static QUEUES: RefCell<SortedMap<usize, Queue>> = RefCell::default();
}

const VALID: &str = "the handle is alive, and belongs to this thread";

fn new_handle<T>() -> *mut T {
    static NEXT: AtomicUsize = AtomicUsize::new(1);
    std::ptr::without_provenance_mut(NEXT.fetch_add(1, Ordering::Relaxed))
}

fn with<R>(controller: *mut px_controller, action: impl FnOnce(&mut Controller) -> R) -> R {
    CONTROLLERS.with_borrow_mut(|all| action(all.get_mut(&controller.addr()).expect(VALID)))
}

fn submit(queue: *mut px_queue, tag: u32, action: Action, sector: u64, sectors: u32) -> c_int {
    QUEUES.with_borrow_mut(|all| all.get_mut(&queue.addr()).expect(VALID).submit(tag, action, sector, sectors))
}

pub(crate) fn has_drive() -> bool {
    FakeDrive::current().is_some()
}

pub(crate) fn px_start(_: bool) -> c_int {
    0
}

pub(crate) fn px_take_message(_: *mut u8, _: usize) -> usize {
    0
}

pub(crate) fn px_register_memory(address: usize, bytes: usize) -> c_int {
    if FakeDrive::current().is_some_and(|drive| drive.fault() != Some(FakeFault::NoMappings)) {
        iommu::map(address..address + bytes);
    }
    0
}

pub(crate) fn px_unregister_memory(address: usize, bytes: usize) {
    iommu::unmap(&(address..address + bytes));
}

pub(crate) unsafe fn px_connect(
    transport: *const c_char,
    host_nqn: *const c_char,
    host_id: *const u8,
    keep_alive_ms: u32,
    _timeout_ms: u32,
    handle: &mut *mut px_controller,
) -> c_int {
    // SAFETY: the caller passes two C strings and 16 bytes.
    let (transport, nqn, host) =
        unsafe { (CStr::from_ptr(transport), CStr::from_ptr(host_nqn), host_id.cast::<HostId>().read()) };
    let (host_nqn, keep_alive) = (nqn.to_string_lossy().into_owned(), Duration::from_millis(keep_alive_ms.into()));
    let name = (transport.to_string_lossy().into_owned(), host_nqn.clone());
    let namespaces = FakeDrive::namespaces_at(&name.0);
    let Some(drive) = namespaces.first().cloned() else { return PX_ERROR_FAILED };
    if let Some(fault) = drive.note_connection(FakeConnection { host_nqn, host_id: host, keep_alive }) {
        return if fault == FakeFault::Silence { PX_ERROR_TIMED_OUT } else { PX_ERROR_FAILED };
    }
    let is_fabrics = !name.0.contains("trtype:PCIe");
    // A test may act as the next process, and reset a controller on PCIe that it has abandoned.
    let is_known = CONTROLLERS.with_borrow(|all| all.values().any(|other| other.name == name));
    assert!(!(is_known && is_fabrics), "SPDK would return the existing controller of {name:?}");
    let controller = Controller {
        drive,
        namespaces,
        name,
        host,
        is_fabrics,
        removals_reported: 0,
        is_health_requested: false,
        announced_warning: 0,
    };
    *handle = new_handle();
    CONTROLLERS.with_borrow_mut(|all| all.insert(handle.addr(), controller));
    0
}

pub(crate) fn px_open_namespace(controller: *mut px_controller, id: u32, identity: &mut px_identity) -> c_int {
    let Some(drive) = with(controller, |controller| controller.namespace(id)) else { return PX_ERROR_NO_NAMESPACE };
    *identity = drive.identity();
    0
}

pub(crate) fn px_disconnect(controller: *mut px_controller) {
    CONTROLLERS.with_borrow_mut(|all| all.remove(&controller.addr())).expect(VALID).drive.note_call("disconnect");
}

pub(crate) fn px_poll_admin(controller: *mut px_controller) -> c_int {
    with(controller, |controller| match controller.drive.fault() {
        Some(FakeFault::Removal) if controller.removals_reported < 2 => {
            controller.removals_reported += 1;
            PX_EVENT_REMOVED
        }
        Some(FakeFault::Removal | FakeFault::Reset | FakeFault::Disconnection) => PX_ERROR_FAILED,
        _ => {
            let warning = controller.drive.health().critical_warning;
            if std::mem::replace(&mut controller.announced_warning, warning) == warning { 0 } else { PX_EVENT_HEALTH }
        }
    })
}

pub(crate) fn px_request_health(controller: *mut px_controller) {
    with(controller, |controller| controller.is_health_requested = true);
}

pub(crate) fn px_take_health(controller: *mut px_controller, health: &mut px_health) -> bool {
    with(controller, |controller| {
        *health = controller.drive.health();
        controller.drive.fault() != Some(FakeFault::Silence) && std::mem::take(&mut controller.is_health_requested)
    })
}

pub(crate) fn px_create_queue(
    parent: *mut px_controller,
    namespace: u32,
    _: u32,
    requests: u32,
    handle: &mut *mut px_queue,
) -> c_int {
    let drive = with(parent, |parent| parent.namespace(namespace)).expect("the namespace is open");
    if drive.fault() == Some(FakeFault::QueueIdInUse) {
        drive.set_fault(None);
        return PX_ERROR_FAILED;
    }
    if drive.fault() == Some(FakeFault::Disconnection) {
        drive.note_call("refuse queue");
        return PX_ERROR_FAILED;
    }
    let queue = with(parent, |parent| Queue::new(drive, parent.host, parent.is_fabrics, requests));
    *handle = new_handle();
    QUEUES.with_borrow_mut(|all| all.insert(handle.addr(), queue));
    0
}

pub(crate) fn px_destroy_queue(queue: *mut px_queue) {
    QUEUES.with_borrow_mut(|all| all.remove(&queue.addr())).expect(VALID);
}

pub(crate) unsafe fn px_poll_queue(queue: *mut px_queue, completions: *mut px_completion) -> c_int {
    let polled = QUEUES.with_borrow_mut(|all| all.get_mut(&queue.addr()).expect(VALID).poll());
    let Some(complete) = polled else { return PX_ERROR_FAILED };
    // SAFETY: the array has room for all tags, and each completion has another tag.
    unsafe { completions.copy_from(complete.as_ptr(), complete.len()) };
    complete.len() as c_int
}

pub(crate) unsafe fn px_read(queue: *mut px_queue, tag: u32, into: *mut u8, sector: u64, count: u32) -> c_int {
    submit(queue, tag, Action::Read(into), sector, count)
}

pub(crate) unsafe fn px_write(
    queue: *mut px_queue,
    tag: u32,
    from: *const u8,
    sector: u64,
    count: u32,
    fua: bool,
) -> c_int {
    submit(queue, tag, Action::Write(from, fua), sector, count)
}

pub(crate) fn px_write_zeroes(queue: *mut px_queue, tag: u32, sector: u64, count: u32) -> c_int {
    submit(queue, tag, Action::WriteZeroes, sector, count)
}

pub(crate) fn px_deallocate(queue: *mut px_queue, tag: u32, sector: u64, count: u32) -> c_int {
    submit(queue, tag, Action::Deallocate, sector, count)
}

pub(crate) fn px_flush(queue: *mut px_queue, tag: u32) -> c_int {
    submit(queue, tag, Action::Flush, 0, 0)
}

pub(crate) fn px_register_key(queue: *mut px_queue, tag: u32, key: u64, new_key: u64) -> c_int {
    submit(queue, tag, Action::RegisterKey(key, new_key), 0, 0)
}

pub(crate) fn px_acquire(queue: *mut px_queue, tag: u32, key: u64, preempted: u64) -> c_int {
    submit(queue, tag, Action::Acquire(key, preempted), 0, 0)
}

pub(crate) unsafe fn px_report(queue: *mut px_queue, tag: u32, into: *mut u8, bytes: u32) -> c_int {
    submit(queue, tag, Action::Report(into, bytes), 0, 0)
}
