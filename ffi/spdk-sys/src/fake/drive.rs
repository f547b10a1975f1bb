//! The drive behind the fake, and the faults that a test can give it.

use super::reservations::Reservations;
use crate::bindings::{px_health, px_identity};
use std::cell::{Cell, RefCell, RefMut};
use std::rc::{Rc, Weak};
use std::time::Duration;

/// A command, or a part of a split one. `at` and `bytes` count bytes.
#[derive(Debug)]
pub enum MediumCommand<'a> {
    Read { at: u64, bytes: u64 },
    Write { at: u64, from: &'a [u8], fua: bool },
    Deallocate { at: u64, bytes: u64 },
    Flush,
}

/// Stores the data for one queue pair.
pub trait FakeMedium {
    /// Returns false if the medium has no room for the command now.
    fn submit(&mut self, id: u64, command: MediumCommand<'_>) -> bool;

    /// Returns the id of a complete command, with the bytes that it has read or its NVMe status.
    fn poll(&mut self) -> Option<(u64, Result<Vec<u8>, u16>)>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FakeFault {
    /// The command fails with this NVMe status.
    Status(u16),
    /// The next command finds the queue full.
    Full,
    /// The creation of the next queue pair fails, because its id is still in use.
    QueueIdInUse,
    /// No I/O queue makes progress for this time.
    Stall(Duration),
    /// No I/O queue makes progress for so many polls.
    Busy(u32),
    /// So many attempts to connect fail.
    Away(u32),
    /// No queue answers any more, not even the admin queue.
    Silence,
    /// The controller aborts all commands.
    Reset,
    /// All calls fail, and no command completes.
    Disconnection,
    /// The admin queue reports a removal twice, and no command completes.
    Removal,
    /// The IOMMU maps no further memory, although its registration succeeds.
    NoMappings,
}

/// What a host has told the drive in an attempt to connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FakeConnection {
    pub host_nqn: String,
    pub host_id: [u8; 16],
    pub keep_alive: Duration,
}

thread_local! {
    static CURRENT: RefCell<Weak<FakeDrive>> = const { RefCell::new(Weak::new()) };
    /// The drives that have an address, in the order of `FakeDrive::answer_at`.
    static ADDRESSED: RefCell<Vec<(String, Weak<FakeDrive>)>> = const { RefCell::new(Vec::new()) };
}

pub struct FakeDrive {
    identity: px_identity,
    open_medium: Box<dyn Fn() -> Box<dyn FakeMedium>>,
    clock: Box<dyn Fn() -> Duration>,
    /// A fault, and the steps before it.
    planned: Cell<Option<(FakeFault, u32)>>,
    /// The fault that has struck, and when.
    fault: Cell<Option<(FakeFault, Duration)>>,
    health: Cell<px_health>,
    reservations: RefCell<Reservations>,
    calls: RefCell<Vec<&'static str>>,
    connections: RefCell<Vec<FakeConnection>>,
}

/// A target may have several addresses.
fn subsystem_of(transport: &str) -> &str {
    transport.split_once("subnqn:").map_or(transport, |(_, nqn)| nqn)
}

impl FakeDrive {
    /// This thread reaches its newest drive under every transport id that no drive answers at. Each queue pair opens a
    /// medium.
    pub fn new(
        identity: px_identity,
        open_medium: impl Fn() -> Box<dyn FakeMedium> + 'static,
        clock: impl Fn() -> Duration + 'static,
    ) -> Rc<FakeDrive> {
        let drive = Rc::new(FakeDrive {
            identity,
            open_medium: Box::new(open_medium),
            clock: Box::new(clock),
            planned: Cell::default(),
            fault: Cell::default(),
            health: Cell::default(),
            reservations: RefCell::default(),
            calls: RefCell::default(),
            connections: RefCell::default(),
        });
        CURRENT.set(Rc::downgrade(&drive));
        drive
    }

    /// Makes the drive a namespace of the controller with this transport id. The faults and the health of a controller's
    /// first drive are also those of its admin queue.
    pub fn answer_at(self: &Rc<FakeDrive>, transport: &str) {
        ADDRESSED.with_borrow_mut(|all| all.push((subsystem_of(transport).to_owned(), Rc::downgrade(self))));
    }

    /// Lets a fault strike now, or ends it.
    pub fn set_fault(&self, fault: Option<FakeFault>) {
        self.fault.set(fault.map(|fault| (fault, (self.clock)())));
    }

    /// Lets a fault strike after so many steps. A step is to queue a command, or to send or complete one of its parts.
    pub fn plan_fault(&self, fault: FakeFault, steps: u32) {
        self.planned.set(Some((fault, steps)));
    }

    /// Cancels the planned fault. Returns false if it has struck.
    pub fn cancel_fault(&self) -> bool {
        self.planned.take().is_some()
    }

    pub fn set_health(&self, health: px_health) {
        self.health.set(health);
    }

    /// The commands of the reservation's holder outlast so many aborts.
    pub fn delay_aborts(&self, count: u32) {
        self.reservations().delay_aborts(count);
    }

    /// Returns the number of registered hosts, and whether commands of a former holder are still running.
    pub fn registrations(&self) -> (usize, bool) {
        self.reservations().summary()
    }

    /// Returns the names of the commands that were sent, and of teardowns, since the last call.
    pub fn take_calls(&self) -> Vec<&'static str> {
        self.calls.take()
    }

    /// Returns the attempts to connect since the last call.
    pub fn take_connections(&self) -> Vec<FakeConnection> {
        self.connections.take()
    }

    pub(super) fn current() -> Option<Rc<FakeDrive>> {
        CURRENT.with_borrow(Weak::upgrade)
    }

    pub(super) fn namespaces_at(transport: &str) -> Vec<Rc<FakeDrive>> {
        let found: Vec<Rc<FakeDrive>> = ADDRESSED.with_borrow(|all| {
            let named = all.iter().filter(|(name, _)| name == subsystem_of(transport));
            named.filter_map(|(_, drive)| drive.upgrade()).collect()
        });
        if found.is_empty() { FakeDrive::current().into_iter().collect() } else { found }
    }

    pub(super) fn note_call(&self, name: &'static str) {
        self.calls.borrow_mut().push(name);
    }

    /// Counts a step of a command. Returns the status with which the command fails, or 0.
    pub(super) fn step(&self) -> u16 {
        match self.planned.take() {
            Some((FakeFault::Status(status), 0)) => return status,
            Some((fault, 0)) => self.set_fault(Some(fault)),
            later => self.planned.set(later.map(|(fault, steps)| (fault, steps - 1))),
        }
        0
    }

    pub(super) fn fault(&self) -> Option<FakeFault> {
        match self.fault.get()? {
            (FakeFault::Stall(time), since) if (self.clock)() >= since + time => None,
            (FakeFault::Busy(0) | FakeFault::Away(0), _) => None,
            (fault, _) => Some(fault),
        }
    }

    pub(super) fn note_poll(&self) {
        if let Some(FakeFault::Busy(polls)) = self.fault() {
            self.set_fault(Some(FakeFault::Busy(polls - 1)));
        }
    }

    /// Returns the fault that this attempt meets.
    pub(super) fn note_connection(&self, connection: FakeConnection) -> Option<FakeFault> {
        self.connections.borrow_mut().push(connection);
        let fault = self.fault();
        if let Some(FakeFault::Away(attempts)) = fault {
            self.set_fault(Some(FakeFault::Away(attempts - 1)));
        }
        fault
    }

    pub(super) fn identity(&self) -> px_identity {
        self.identity
    }

    pub(super) fn health(&self) -> px_health {
        self.health.get()
    }

    pub(super) fn open_medium(&self) -> Box<dyn FakeMedium> {
        (self.open_medium)()
    }

    pub(super) fn reservations(&self) -> RefMut<'_, Reservations> {
        self.reservations.borrow_mut()
    }
}
