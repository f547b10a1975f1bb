//! A bond on one core: one queue pair of each member, which together look like one.
//!
//! The first core also drives the `BondControl`. The other cores read its decision from one atomic byte, and give it
//! the LACP messages that arrive on their queues.

use crate::bond::control::{BondControl, Observation};
use crate::interface::{MEMBERS_MAX, MemberState, Port, PortCounts, PortFacts, PortLoss};
use crate::owners::{hash, mix};
use base::Monotonic;
use crossbeam_queue::ArrayQueue;
use packet::{Burst, Flow, Mac, Offloads, OutgoingFrame, ReceivedFrame, SlowMessage, Transmit};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::time::Duration;

/// How often the first core looks at the links and the messages.
const TICK: Duration = Duration::from_millis(10);
/// Messages of one member that wait for a tick. A further one replaces the oldest.
const INBOX_LEN: usize = 8;
/// Frames of the longest burst that a core asks for. With room for them from the start, no turn allocates.
const KEPT_CAPACITY: usize = 64;

/// A queue pair that can be a part of a bond.
pub(crate) trait Member: Port {
    /// A standby member must send nothing from the bond's MAC address by itself.
    fn set_standby(&mut self, _is_standby: bool) {}
}

/// Two bits for each member: whether it carries frames, and whether it is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Roles(u8);

impl Roles {
    const CARRYING: u8 = (1 << MEMBERS_MAX) - 1;

    fn of(states: impl Iterator<Item = MemberState>) -> Roles {
        let bit = |(member, state)| match state {
            MemberState::Carrying => 1u8 << member,
            MemberState::Lost(_) => 1u8 << (MEMBERS_MAX + member),
            _ => 0,
        };
        Roles(states.enumerate().map(bit).sum())
    }

    fn carries(self, member: usize) -> bool {
        self.0 >> member & 1 == 1
    }

    fn is_lost(self, member: usize) -> bool {
        self.0 >> (MEMBERS_MAX + member) & 1 == 1
    }

    /// The member on which a frame leaves. All frames of a connection take the same one, so they stay in order.
    fn sender(self, headers: &[u8]) -> Option<usize> {
        const { assert!(MEMBERS_MAX == 2) };
        match self.0 & Roles::CARRYING {
            0 => None,
            // `hash` alone also chooses the core. Each core has to use both members.
            Roles::CARRYING => Some(Flow::of_sent(headers).map_or(0, |flow| (mix(hash(&flow)) >> 63) as usize)),
            one => Some(one.trailing_zeros() as usize),
        }
    }
}

/// What the cores share about one bond.
#[derive(Debug)]
pub(crate) struct SharedBond {
    roles: AtomicU8,
    /// `BondControl::needs_restart` was true once. A port never takes its loss back.
    needs_restart: AtomicBool,
    /// For each member. They are apart from the rings between the cores, which other frames can fill.
    inboxes: [ArrayQueue<SlowMessage>; MEMBERS_MAX],
}

/// What one core needs beside the members' queues.
#[derive(Debug)]
pub(crate) struct BondSeed {
    shared: Arc<SharedBond>,
    /// Only the first core has it.
    control: Option<BondControl>,
}

impl BondSeed {
    /// One for each core.
    pub(crate) fn share_out(control: BondControl, cores: usize) -> impl Iterator<Item = BondSeed> {
        let inboxes = std::array::from_fn(|_| ArrayQueue::new(INBOX_LEN));
        let shared = Arc::new(SharedBond { roles: AtomicU8::new(0), needs_restart: AtomicBool::new(false), inboxes });
        let mut control = Some(control);
        (0..cores).map(move |_| BondSeed { shared: Arc::clone(&shared), control: control.take() })
    }
}

pub(crate) struct Bonded<Q: ?Sized> {
    members: Vec<Box<Q>>,
    seed: BondSeed,
    facts: PortFacts,
    /// As of the last `receive`.
    roles: Roles,
    /// The burst: for each frame its member, and its index in the burst of that member.
    kept: Vec<(usize, usize)>,
    /// The member that `receive` asks first. They take turns.
    first: usize,
    /// A member had frames at the last `receive`, so more may wait, even if none was kept.
    has_received: bool,
    /// None before the first `receive`.
    last_tick: Option<Monotonic>,
    /// For each member: its ring has refused a frame of the bond itself. Other frames wait until that has left.
    is_blocked: [bool; MEMBERS_MAX],
    /// Frames that `send` took while no member carried.
    dropped: u64,
}

impl<Q: Member + ?Sized> Bonded<Q> {
    /// The members have the same MAC address and MTU.
    pub(crate) fn new(mut members: Vec<Box<Q>>, seed: BondSeed) -> Bonded<Q> {
        let first = members[0].facts();
        assert!(members.iter().all(|member| member.facts().mac == first.mac && member.facts().mtu == first.mtu));
        let offloads = Offloads {
            checksum: members.iter().all(|member| member.facts().offloads.checksum),
            segmentation: members.iter().all(|member| member.facts().offloads.segmentation),
        };
        members.iter_mut().for_each(|member| member.set_standby(true));
        let mut bond = Bonded {
            members,
            seed,
            facts: PortFacts { offloads, ..first },
            roles: Roles::default(),
            kept: Vec::with_capacity(KEPT_CAPACITY),
            first: 0,
            has_received: false,
            last_tick: None,
            is_blocked: [false; MEMBERS_MAX],
            dropped: 0,
        };
        bond.step(Duration::ZERO);
        bond.follow_roles();
        bond
    }

    /// Takes the bond apart, so that another thread can go on with it.
    pub(crate) fn into_parts(self) -> (Vec<Box<Q>>, BondSeed) {
        // A link may return before the cores start, so they decide anew.
        self.seed.shared.needs_restart.store(false, Relaxed);
        (self.members, self.seed)
    }

    /// Whether a member had frames at the last `receive`, even if the bond kept none of them.
    pub(super) fn has_received(&self) -> bool {
        self.has_received
    }

    /// Tells the control what has happened, and publishes its decision.
    #[cold]
    fn step(&mut self, elapsed: Duration) {
        let BondSeed { shared, control: Some(control) } = &mut self.seed else { return };
        control.advance(elapsed);
        for (index, member) in self.members.iter_mut().enumerate() {
            let seen =
                Observation { is_link_up: member.is_link_up(), loss: member.loss(), missed: member.counts().missed };
            control.observe(index, seen);
            let messages = std::iter::from_fn(|| shared.inboxes[index].pop());
            messages.take(INBOX_LEN).for_each(|message| control.on_message(index, message));
        }
        control.decide();
        // All cores read this byte in each turn, so it is written only when it changes.
        let roles = Roles::of(control.states());
        if roles.0 != shared.roles.load(Relaxed) {
            shared.roles.store(roles.0, Relaxed);
        }
        if control.needs_restart() {
            shared.needs_restart.store(true, Relaxed);
        }
    }

    /// Runs before the stack sends in this turn, so the bond's own frames get the first room in a full ring.
    fn drive_control(&mut self, now: Monotonic) {
        if self.last_tick.is_none_or(|last| now >= last + TICK) {
            let last = self.last_tick.replace(now);
            self.step(now.since(last.unwrap_or(now)));
        } else if !self.is_blocked.contains(&true) {
            return;
        }
        let Some(control) = &mut self.seed.control else { return };
        for (index, member) in self.members.iter_mut().enumerate() {
            self.is_blocked[index] = !control.transmit(index, |frame| member.send(&OutgoingFrame::whole(frame)));
        }
    }

    fn follow_roles(&mut self) {
        let roles = Roles(self.seed.shared.roles.load(Relaxed));
        if roles != self.roles {
            self.roles = roles;
            self.members.iter_mut().enumerate().for_each(|(index, member)| member.set_standby(!roles.carries(index)));
        }
    }

    /// Adds at most `budget` frames of the member to the burst.
    fn receive_from(&mut self, now: Monotonic, index: usize, budget: usize) {
        let member = &mut self.members[index];
        let count = member.receive(now, budget);
        let kept_before = self.kept.len();
        self.has_received |= count > 0;
        for position in 0..count {
            let frame = member.frame(position).bytes;
            if SlowMessage::is_in(frame) {
                if let Some(message) = SlowMessage::decode(frame) {
                    self.seed.shared.inboxes[index].force_push(message);
                }
            } else if is_wanted(frame, self.facts.mac, self.roles.carries(index)) {
                self.kept.push((index, position));
            }
        }
        if count > 0 && self.kept.len() == kept_before {
            member.release();
        }
    }

    /// The driver of a lost member may be taking its queues apart.
    fn living(&self) -> impl Iterator<Item = &Q> {
        let members = self.members.iter().enumerate();
        members.filter(|(index, _)| !self.roles.is_lost(*index)).map(|(_, member)| &**member)
    }
}

/// A frame for the bond's address counts on any member, because the switch may not know yet which one carries. A
/// switch floods a multicast frame to the backup too, even one that the bond has sent itself.
fn is_wanted(frame: &[u8], own: Mac, is_carrying: bool) -> bool {
    let Some((destination, rest)) = frame.split_first_chunk() else { return false };
    !rest.starts_with(&own.0) && (is_carrying || *destination == own.0)
}

impl<Q: Member + ?Sized> Burst for Bonded<Q> {
    fn count(&self) -> usize {
        self.kept.len()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        let (member, position) = self.kept[index];
        self.members[member].frame(position)
    }
}

impl<Q: Member + ?Sized> Transmit for Bonded<Q> {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        let Some(member) = self.roles.sender(frame.headers) else {
            // The frame is lost, as on a pulled cable.
            self.dropped += 1;
            return true;
        };
        !self.is_blocked[member] && self.members[member].send(frame)
    }
}

impl<Q: Member + ?Sized> Port for Bonded<Q> {
    fn facts(&self) -> PortFacts {
        self.facts
    }

    fn receive(&mut self, now: Monotonic, budget: usize) -> usize {
        assert!(self.kept.is_empty(), "the last burst was released");
        self.has_received = false;
        self.first = if self.first + 1 == self.members.len() { 0 } else { self.first + 1 };
        for index in (self.first..self.members.len()).chain(0..self.first) {
            if !self.roles.is_lost(index) && self.kept.len() < budget {
                self.receive_from(now, index, budget - self.kept.len());
            }
        }
        if self.seed.control.is_some() {
            self.drive_control(now);
        }
        self.follow_roles();
        self.kept.len()
    }

    fn release(&mut self) {
        if !self.kept.is_empty() {
            self.kept.clear();
            self.members.iter_mut().for_each(|member| member.release());
        }
    }

    fn flush(&mut self, now: Monotonic) {
        for (index, member) in self.members.iter_mut().enumerate() {
            if !self.roles.is_lost(index) {
                member.flush(now);
            }
        }
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        if self.has_received {
            return Some(Monotonic::ZERO);
        }
        let tick = self.seed.control.as_ref().map(|_| self.last_tick.map_or(Monotonic::ZERO, |last| last + TICK));
        self.living().filter_map(Q::next_deadline).chain(tick).min()
    }

    /// A dead member may never give its payload back. That must not use up the budget of the one that carries.
    fn held_bytes(&self) -> usize {
        let members = self.members.iter().enumerate();
        members.filter(|(index, _)| self.roles.carries(*index)).map(|(_, member)| member.held_bytes()).sum()
    }

    fn is_link_up(&mut self) -> bool {
        self.seed.shared.roles.load(Relaxed) & Roles::CARRYING != 0
    }

    fn counts(&self) -> PortCounts {
        let mut sum = PortCounts { sent: self.dropped, send_errors: self.dropped, ..PortCounts::default() };
        for counts in self.members.iter().map(|member| member.counts()) {
            sum.received += counts.received;
            sum.missed += counts.missed;
            sum.sent += counts.sent;
            sum.send_errors += counts.send_errors;
            sum.segmented += counts.segmented;
            sum.external_bytes += counts.external_bytes;
        }
        if let Some(control) = &self.seed.control {
            sum.members.iter_mut().zip(control.states()).for_each(|(place, state)| *place = Some(state));
            sum.member_losses = control.losses();
        }
        sum
    }

    /// A bond is lost with its last member, or with one that a restart brings back while the other carries nothing.
    fn loss(&self) -> Option<PortLoss> {
        let join = if self.seed.shared.needs_restart.load(Relaxed) { Option::or } else { Option::and };
        self.members.iter().map(|member| member.loss()).reduce(join).flatten()
    }
}
