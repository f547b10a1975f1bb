//! The reservations of the fake's namespace, as SPDK's target keeps them. Commands return an NVMe status.

pub(super) type HostId = [u8; 16];

const REGISTRANTS_MAX: usize = 16;
const INTERNAL_ERROR: u16 = 0x006;
const COMMAND_INTERRUPTED: u16 = 0x021;
const RESERVATION_CONFLICT: u16 = 0x083;

#[derive(Default)]
pub(super) struct Reservations {
    registrants: Vec<(HostId, u64)>,
    holder: Option<HostId>,
    /// A host whose commands are running, and the number of aborts that they outlast.
    slow: Option<(HostId, u32)>,
}

impl Reservations {
    pub(super) fn delay_aborts(&mut self, count: u32) {
        self.slow = self.holder.map(|host| (host, count));
    }

    pub(super) fn summary(&self) -> (usize, bool) {
        (self.registrants.len(), self.slow.is_some())
    }

    pub(super) fn check_write(&self, host: HostId) -> u16 {
        if self.holder.is_none_or(|holder| holder == host) { 0 } else { RESERVATION_CONFLICT }
    }

    pub(super) fn register(&mut self, host: HostId, key: u64, new_key: u64) -> u16 {
        match self.registrants.iter().position(|(other, _)| *other == host) {
            None if key == 0 && self.registrants.len() == REGISTRANTS_MAX => return INTERNAL_ERROR,
            None if key == 0 => self.registrants.push((host, new_key)),
            Some(at) if self.registrants[at].1 == key => self.registrants[at].1 = new_key,
            _ => return RESERVATION_CONFLICT,
        }
        0
    }

    /// A preemption removes the key even if it is interrupted. It waits only for the hosts that it has removed.
    pub(super) fn acquire(&mut self, host: HostId, key: u64, preempted: u64) -> u16 {
        if !self.registrants.contains(&(host, key)) {
            return RESERVATION_CONFLICT;
        }
        if preempted == 0 {
            self.holder.get_or_insert(host);
            return self.check_write(host);
        }
        let mut status = 0;
        for (removed, _) in self.registrants.extract_if(.., |(_, key)| *key == preempted) {
            if self.holder == Some(removed) {
                self.holder = Some(host);
            }
            if let Some((_, count @ 1..)) = self.slow.take_if(|(slow, _)| *slow == removed) {
                (self.slow, status) = (Some((removed, count - 1)), COMMAND_INTERRUPTED);
            }
        }
        status
    }

    /// Writes the Reservation Status Extended Data Structure.
    pub(super) fn report(&self, into: &mut [u8]) -> u16 {
        into.fill(0);
        into[5] = self.registrants.len() as u8;
        for (entry, (host, key)) in into.as_chunks_mut::<64>().0.iter_mut().skip(1).zip(&self.registrants) {
            entry[2] = u8::from(self.holder == Some(*host));
            entry[8..16].copy_from_slice(&key.to_le_bytes());
            entry[16..32].copy_from_slice(host);
        }
        0
    }
}
