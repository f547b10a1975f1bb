//! Pulls each simulated cable under TCP load. A seed chooses the cards, the faults and their times.
//! `POLLUX_BOND_SEEDS` sets how many seeds run.

use super::echo::{Host, Progress, SERVER};
use super::states;
use crate::frames::burst;
use base::{Monotonic, Random};
use packet::{Mac, Offloads, OutgoingFrame};
use pollux_port::{BondMode, LacpRate, MemberState, Port, SegmentFaults, SimCard, SimSegment};
use std::time::Duration;

const CLIENT_MAC: Mac = Mac([2, 0, 0, 0, 0, 1]);
const SERVER_MAC: Mac = Mac([2, 0, 0, 0, 0, 2]);
const STEP: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);
const CONNECTIONS: u16 = 8;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("POLLUX_BOND_SEEDS").map_or(4, |count| count.parse().unwrap())
}

/// A switch between the server's two cables and the client. Like one that is further away, it does not notice a pulled
/// cable, and sends to where it has last seen the server.
struct Switch {
    cables: [Box<dyn Port>; 2],
    uplink: Box<dyn Port>,
    place: Option<usize>,
    /// A cable that has returned carries nothing before this time.
    forwards_at: [Monotonic; 2],
}

impl Switch {
    fn turn(&mut self, now: Monotonic) {
        let forwards = self.forwards_at.map(|at| now >= at);
        let send = |port: &mut Box<dyn Port>, frame: &[u8]| assert!(port.send(&OutgoingFrame::whole(frame)));
        let is_multicast = |frame: &[u8]| frame[0] & 1 == 1;
        for cable in 0..2 {
            for (frame, _) in burst(&mut *self.cables[cable], now).iter().filter(|_| forwards[cable]) {
                self.place = Some(cable);
                send(&mut self.uplink, frame);
                if is_multicast(frame) && forwards[1 - cable] {
                    send(&mut self.cables[1 - cable], frame);
                }
            }
        }
        for (frame, _) in burst(&mut *self.uplink, now) {
            let place = self.place.filter(|_| !is_multicast(&frame));
            for cable in (0..2).filter(|cable| forwards[*cable] && place.is_none_or(|place| place == *cable)) {
                send(&mut self.cables[cable], &frame);
            }
        }
        self.cables.iter_mut().chain([&mut self.uplink]).for_each(|port| port.flush(now));
    }
}

struct World {
    seed: u64,
    random: Random,
    now: Monotonic,
    faults: SegmentFaults,
    cables: [SimSegment; 2],
    client: Host,
    server: Host,
    /// With LACP, the client is a bond too, and the cables lead straight to it.
    switch: Option<Switch>,
}

/// The members differ in their RSS keys and their offloads.
fn bond(
    mode: BondMode,
    vlan: Option<u16>,
    mac: Mac,
    cables: &[SimSegment; 2],
    random: &mut Random,
) -> Vec<Box<dyn Port>> {
    let queues = 1 + random.below(3) as usize;
    let members = cables.each_ref().map(|cable| {
        let checksum = random.chance(3, 4);
        let offloads = Offloads { checksum, segmentation: checksum && random.chance(3, 4) };
        (cable, SimCard { queues, offloads, has_rss: random.chance(1, 2), ..SimCard::plain(mac) })
    });
    SimSegment::attach_bond(mode, vlan, &members)
}

impl World {
    fn new(seed: u64, mode: BondMode) -> World {
        let mut random = Random::from_seed(seed);
        let faults = SegmentFaults { wrong_queue: 0.3, duplication: 0.01, delay: STEP, ..SegmentFaults::default() };
        let cables = [(); 2].map(|()| SimSegment::new(random.next_u64(), faults));
        let vlan = random.chance(1, 2).then_some(100);
        let server = bond(mode, vlan, SERVER_MAC, &cables, &mut random);
        let (client, switch) = match mode {
            BondMode::Lacp(_) => (bond(mode, vlan, CLIENT_MAC, &cables, &mut random), None),
            BondMode::ActiveBackup => {
                // A card gets only the frames for its address. So the switch poses as the host behind it.
                let near = SimSegment::new(seed, SegmentFaults::default());
                let switch = Switch {
                    cables: cables.each_ref().map(|cable| cable.attach(SimCard::plain(CLIENT_MAC)).remove(0)),
                    uplink: near.attach(SimCard::plain(SERVER_MAC)).remove(0),
                    place: None,
                    forwards_at: [Monotonic::ZERO; 2],
                };
                (near.attach(SimCard::plain(CLIENT_MAC)), Some(switch))
            }
        };
        let now = Monotonic::ZERO;
        let mut client = Host::new(now, client, "10.0.0.1:1".parse().unwrap(), vlan);
        (0..CONNECTIONS).for_each(|index| client.connect(now, 40_000 + index));
        let server = Host::new(now, server, SERVER, vlan);
        let mut world = World { seed, random, now, faults, cables, client, server, switch };
        world.await_echoes(5 * SECOND);
        world
    }

    fn step(&mut self) {
        self.now = self.now + STEP;
        self.client.turn(self.now);
        self.switch.iter_mut().for_each(|switch| switch.turn(self.now));
        self.server.turn(self.now);
    }

    fn run_until(&mut self, what: &str, limit: Duration, mut is_done: impl FnMut(&mut World) -> bool) {
        let deadline = self.now + limit;
        while !is_done(self) {
            let states = states(self.server.first_port());
            assert!(self.now < deadline, "seed {}: no {what} within {limit:?}; {states:?}", self.seed);
            self.step();
        }
    }

    /// Runs for a random time, of at most `limit`.
    fn linger(&mut self, limit: Duration) {
        (0..self.random.below(limit.div_duration_f64(STEP) as u64)).for_each(|_| self.step());
    }

    /// Each connection gets a block back that it has sent after this call.
    fn await_echoes(&mut self, limit: Duration) {
        let before: Vec<usize> = self.client.clients().map(|client| client.blocks()).collect();
        self.run_until("echo on each connection", limit, |world| {
            world.client.clients().zip(&before).all(|(client, before)| client.blocks() >= before + 2)
        });
    }

    fn await_states(&mut self, limit: Duration, cable: usize, own: MemberState, other: MemberState) {
        let expected = if cable == 0 { [own, other] } else { [other, own] };
        self.run_until(&format!("{expected:?}"), limit, |world| states(world.server.first_port()) == expected);
    }

    fn set_cable(&self, cable: usize, is_plugged: bool) {
        [CLIENT_MAC, SERVER_MAC].into_iter().for_each(|mac| self.cables[cable].set_link(mac, is_plugged));
    }

    /// The link stays up, and loses every frame.
    fn set_silent(&self, cable: usize, is_silent: bool) {
        self.cables[cable].set_faults(SegmentFaults { loss: if is_silent { 1.0 } else { 0.0 }, ..self.faults });
    }
}

#[test]
fn with_lacp_no_connection_ends_when_a_cable_is_pulled_or_falls_silent() {
    for seed in seeds() {
        let mut world = World::new(seed, BondMode::Lacp(LacpRate::Fast));
        for cable in [0, 1] {
            world.await_states(3 * SECOND, cable, MemberState::Carrying, MemberState::Carrying);
            world.linger(SECOND / 2);
            if world.random.chance(1, 3) {
                world.set_silent(cable, true);
                world.await_states(3 * SECOND + 3 * STEP, cable, MemberState::NoPartner, MemberState::Carrying);
                // TCP has doubled its timeout meanwhile.
                world.await_echoes(5 * SECOND);
                world.set_silent(cable, false);
            } else {
                world.set_cable(cable, false);
                world.await_states(2 * STEP, cable, MemberState::NoLink, MemberState::Carrying);
                world.await_echoes(SECOND);
                world.linger(SECOND / 2);
                world.set_cable(cable, true);
            }
        }
        assert_eq!(world.server.first_port().counts().member_losses, 2, "seed {seed}");
        [0, 1].into_iter().for_each(|cable| world.set_cable(cable, false));
        world.linger(SECOND);
        [0, 1].into_iter().for_each(|cable| world.set_cable(cable, true));
        world.await_echoes(4 * SECOND);
    }
}

#[test]
fn with_a_backup_no_connection_ends_when_the_active_cable_is_pulled() {
    for seed in seeds() {
        let mut world = World::new(seed, BondMode::ActiveBackup);
        for cable in [0, 1, 0] {
            world.await_states(2 * STEP, cable, MemberState::Carrying, MemberState::Backup);
            world.linger(SECOND / 2);
            // A server without anything to send has only the bond's own frames to teach the switch.
            world.client.is_resting = world.random.chance(1, 2);
            if world.client.is_resting {
                world.run_until("rest", SECOND, |world| world.client.clients().all(|client| Progress::is_idle(client)));
                (0..20).for_each(|_| world.step());
            }
            world.set_cable(cable, false);
            world.await_states(2 * STEP, cable, MemberState::NoLink, MemberState::Carrying);
            world.client.is_resting = false;
            let blocked = world.switch.as_ref().unwrap().forwards_at[1 - cable].since(world.now);
            world.await_echoes(SECOND + 3 * blocked);
            world.set_cable(cable, true);
            let delay = Duration::from_millis(world.random.below(1500));
            world.switch.as_mut().unwrap().forwards_at[cable] = world.now + delay;
        }
        assert_eq!(world.server.first_port().counts().member_losses, 3, "seed {seed}");
    }
}
