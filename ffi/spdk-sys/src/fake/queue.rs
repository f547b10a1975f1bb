//! A queue pair of the fake.

use super::drive::{FakeDrive, FakeFault, FakeMedium, MediumCommand};
use super::iommu::is_mapped;
use super::reservations::HostId;
use crate::bindings::{PX_ERROR_FAILED, PX_ERROR_FULL, px_completion};
use base::SortedMap;
use std::collections::VecDeque;
use std::ffi::c_int;
use std::rc::Rc;

const INVALID_FIELD: u16 = 0x002;
const ABORTED_BY_QUEUE_DELETION: u16 = 0x008;

/// What a command does. A pointer is the start of its whole buffer.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Read(*mut u8),
    Write(*const u8, bool),
    WriteZeroes,
    Deallocate,
    Flush,
    RegisterKey(u64, u64),
    Acquire(u64, u64),
    Report(*mut u8, u32),
}

#[derive(Clone, Copy)]
struct Part {
    tag: u32,
    action: Action,
    /// Where the part begins on the medium and in the buffer.
    at: u64,
    offset: usize,
    bytes: u64,
}

struct Command {
    parts_left: u32,
    requests: u32,
    status: u16,
}

pub(super) struct Queue {
    drive: Rc<FakeDrive>,
    host: HostId,
    /// SPDK's target does not pass FUA on.
    ignores_fua: bool,
    medium: Option<Box<dyn FakeMedium>>,
    free_requests: u32,
    commands: SortedMap<u32, Command>,
    unsent: VecDeque<Part>,
    sent: SortedMap<u64, Part>,
    next_id: u64,
}

impl Queue {
    pub(super) fn new(drive: Rc<FakeDrive>, host: HostId, ignores_fua: bool, free_requests: u32) -> Queue {
        let (commands, unsent, sent) = Default::default();
        Queue { drive, host, ignores_fua, medium: None, free_requests, commands, unsent, sent, next_id: 0 }
    }

    pub(super) fn submit(&mut self, tag: u32, action: Action, sector: u64, sectors: u32) -> c_int {
        let (status, identity) = (self.drive.step(), self.drive.identity());
        let [at, bytes] = [sector, sectors.into()].map(|count| count * u64::from(identity.sector_bytes));
        let most = if matches!(action, Action::Deallocate) { bytes } else { identity.transfer_bytes.into() };
        let parts = bytes.div_ceil(most).max(1) as u32;
        let requests = parts + u32::from(parts > 1);
        match self.drive.fault() {
            Some(FakeFault::Disconnection) => return PX_ERROR_FAILED,
            Some(FakeFault::Full) => {
                self.drive.set_fault(None);
                return PX_ERROR_FULL;
            }
            _ if requests > self.free_requests => return PX_ERROR_FULL,
            _ => self.free_requests -= requests,
        }
        self.commands.insert(tag, Command { parts_left: parts, requests, status });
        for skipped in (0..u64::from(parts)).map(|part| part * most) {
            let bytes = most.min(bytes - skipped);
            self.unsent.push_back(Part { tag, action, at: at + skipped, offset: skipped as usize, bytes });
        }
        0
    }

    /// Returns the complete commands, the highest tag first. `None` if the connection is lost.
    pub(super) fn poll(&mut self) -> Option<Vec<px_completion>> {
        self.drive.note_poll();
        while self.is_running() && self.send_next() {}
        while self.is_running()
            && let Some((id, result)) = self.medium.as_mut().and_then(|medium| medium.poll())
        {
            let part = self.sent.remove(&id).expect("the medium completes a part once");
            let status = result.map(|bytes| self.transfer(part, &bytes)).err();
            self.finish(part, status.unwrap_or(0));
        }
        match self.drive.fault() {
            Some(FakeFault::Disconnection) => return None,
            Some(FakeFault::Reset) => {
                (self.medium, self.unsent, self.sent) = Default::default();
                for command in self.commands.values_mut() {
                    (command.parts_left, command.status) = (0, ABORTED_BY_QUEUE_DELETION);
                }
            }
            _ if !self.is_running() => return Some(Vec::new()),
            _ => {}
        }
        let mut completions = Vec::new();
        for (tag, command) in self.commands.extract_if(.., |_, command| command.parts_left == 0) {
            self.free_requests += command.requests;
            completions.insert(0, px_completion { tag, status: command.status });
        }
        Some(completions)
    }

    fn is_running(&self) -> bool {
        matches!(self.drive.fault(), None | Some(FakeFault::Full | FakeFault::NoMappings))
    }

    /// Returns false if there is nothing to send, or the medium has no room.
    fn send_next(&mut self) -> bool {
        let Some(part @ Part { at, bytes, .. }) = self.unsent.pop_front() else { return false };
        if let Some(status) = self.answer_at_once(part.action) {
            self.finish(part, status);
            return true;
        }
        let zeroes;
        let (name, command) = match part.action {
            Action::Read(_) => ("read", MediumCommand::Read { at, bytes }),
            Action::Write(buffer, fua) => {
                // SAFETY: the part lies in the buffer, which belongs to the device until the command is complete.
                let from = unsafe { std::slice::from_raw_parts(buffer.add(part.offset), bytes as usize) };
                let name = if fua { "write with FUA" } else { "write" };
                (name, MediumCommand::Write { at, from, fua: fua && !self.ignores_fua })
            }
            Action::WriteZeroes => {
                zeroes = vec![0; bytes as usize];
                ("write", MediumCommand::Write { at, from: &zeroes, fua: false })
            }
            Action::Deallocate => ("deallocate", MediumCommand::Deallocate { at, bytes }),
            _ => ("flush", MediumCommand::Flush),
        };
        self.next_id += 1;
        if !self.medium.get_or_insert_with(|| self.drive.open_medium()).submit(self.next_id, command) {
            self.unsent.push_front(part);
            return false;
        }
        self.drive.note_call(name);
        self.sent.insert(self.next_id, part);
        true
    }

    /// Returns the status of a part that does not reach the medium.
    fn answer_at_once(&self, action: Action) -> Option<u16> {
        let (injected, mut reservations) = (self.drive.step(), self.drive.reservations());
        match action {
            _ if injected != 0 => Some(injected),
            Action::RegisterKey(key, new_key) => Some(reservations.register(self.host, key, new_key)),
            Action::Acquire(key, preempted) => Some(reservations.acquire(self.host, key, preempted)),
            // SPDK splits only reads and writes.
            Action::Report(_, bytes) if bytes > self.drive.identity().transfer_bytes => Some(INVALID_FIELD),
            Action::Report(buffer, bytes) => {
                // SAFETY: the buffer has this length, and belongs to the device until the command is complete.
                Some(reservations.report(unsafe { std::slice::from_raw_parts_mut(buffer, bytes as usize) }))
            }
            Action::Read(_) => None,
            _ => Some(reservations.check_write(self.host)).filter(|status| *status != 0),
        }
    }

    /// Like an IOMMU, drops the data of a read without an error if the buffer is not mapped.
    fn transfer(&self, part: Part, bytes: &[u8]) {
        if let Action::Read(buffer) = part.action
            && is_mapped(buffer.addr())
        {
            // SAFETY: the part lies in the buffer, which belongs to the device until the command is complete.
            let into = unsafe { std::slice::from_raw_parts_mut(buffer.add(part.offset), part.bytes as usize) };
            into.copy_from_slice(bytes);
        }
    }

    fn finish(&mut self, part: Part, status: u16) {
        let command = self.commands.get_mut(&part.tag).expect("a part has its command");
        command.parts_left -= 1;
        command.status = command.status.max(status).max(self.drive.step());
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.drive.note_call("destroy queue");
    }
}
