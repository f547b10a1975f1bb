//! A bond against a switch whose frames the test chooses.

use super::states;
use crate::frames::{burst, envelope};
use arena::BufferRef;
use base::Monotonic;
use packet::{LacpEnd, LacpState, Lacpdu, Mac, OutgoingFrame, PayloadPiece, SlowMessage, TcpHeader, location_frame};
use pollux_port::MemberState::{Backup, Carrying, Negotiating, NoLink, NoPartner, OtherPartner};
use pollux_port::{BondMode, LacpRate, MemberState, Port, SegmentFaults, SimCard, SimSegment};
use std::time::Duration;

const OURS: Mac = Mac([2, 0, 0, 0, 0, 2]);
const SWITCH: Mac = Mac([2, 0, 0, 0, 0, 1]);
const VLAN: Option<u16> = Some(100);
const STEP_MILLIS: u64 = 10;
/// Active, with the short timeout, and ready to aggregate.
const WILLING: LacpState = LacpState(0x07);
const IN_SYNC: LacpState = LacpState(0x0f);
const WORKING: LacpState = LacpState(0x3f);

fn switch_end(port: u16, state: LacpState) -> Option<LacpEnd> {
    Some(LacpEnd { system_priority: 1, system: SWITCH, key: 7, port_priority: 1, port, state })
}

fn segment(from: Mac, to: Mac, source_port: u16) -> Vec<u8> {
    let header = TcpHeader { source_port, destination_port: 9092, ..TcpHeader::default() };
    envelope((from, "10.0.0.1"), (to, "10.0.0.2")).tcp(&header, &[]).frame(&[]).to_vec()
}

/// One cable, and the switch's end of it.
struct Cable {
    segment: SimSegment,
    port: Box<dyn Port>,
    /// What the switch says about itself, once a second and in answer to a change. None if it is silent.
    says: Option<LacpEnd>,
    /// What the switch has last said.
    said: Option<Lacpdu>,
    /// The bond's LACPDUs, and its other frames.
    lacpdus: Vec<Lacpdu>,
    frames: Vec<Vec<u8>>,
}

impl Cable {
    fn send(&mut self, frame: &[u8]) {
        assert!(self.port.send(&OutgoingFrame::whole(frame)));
    }

    fn turn(&mut self, now: Monotonic) {
        for (frame, _) in burst(&mut *self.port, now) {
            match SlowMessage::decode(&frame) {
                Some(SlowMessage::Lacp(lacpdu)) => self.lacpdus.push(lacpdu),
                _ => self.frames.push(frame),
            }
        }
        let partner = self.lacpdus.last().map(|lacpdu| lacpdu.actor).unwrap_or_default();
        if let Some(lacpdu) = self.says.map(|actor| Lacpdu { actor, partner })
            && (self.said.replace(lacpdu) != Some(lacpdu) || now.millis().is_multiple_of(1000))
        {
            self.send(&SlowMessage::Lacp(lacpdu).frame(SWITCH));
        }
        self.port.flush(now);
    }

    fn told_state(&self) -> LacpState {
        self.lacpdus.last().unwrap().actor.state
    }
}

struct Rig {
    bond: Vec<Box<dyn Port>>,
    cables: [Cable; 2],
    now: Monotonic,
    /// What the bond has given to the stacks.
    received: Vec<Vec<u8>>,
}

impl Rig {
    fn new(mode: BondMode, card: SimCard) -> Rig {
        let cables = [1, 2].map(|seed| {
            let segment = SimSegment::new(seed, SegmentFaults { wrong_queue: 1.0, ..SegmentFaults::default() });
            let port = segment.attach(SimCard::plain(SWITCH)).remove(0);
            Cable { segment, port, says: None, said: None, lacpdus: Vec::new(), frames: Vec::new() }
        });
        let bond = SimSegment::attach_bond(mode, VLAN, &cables.each_ref().map(|cable| (&cable.segment, card)));
        Rig { bond, cables, now: Monotonic::ZERO, received: Vec::new() }
    }

    /// LACPDUs arrive on any of three queues.
    fn lacp() -> Rig {
        Rig::new(BondMode::Lacp(LacpRate::Fast), SimCard { queues: 3, ..SimCard::plain(OURS) })
    }

    fn negotiated(mut self) -> Rig {
        self.say(WORKING);
        self.expect_after(1500, [Carrying, Carrying]);
        self
    }

    fn say(&mut self, state: LacpState) {
        self.cables.iter_mut().zip(1..).for_each(|(cable, port)| cable.says = switch_end(port, state));
    }

    /// `work` runs in each turn of the first core, where the stack would send.
    fn run_with(&mut self, millis: u64, mut work: impl FnMut(&mut Rig)) {
        for _ in 0..millis / STEP_MILLIS {
            self.now = self.now + Duration::from_millis(STEP_MILLIS);
            for core in 0..self.bond.len() {
                self.received.extend(burst(&mut *self.bond[core], self.now).into_iter().map(|(frame, _)| frame));
                if core == 0 {
                    work(self);
                }
                self.bond[core].flush(self.now);
            }
            self.cables.iter_mut().for_each(|cable| cable.turn(self.now));
        }
    }

    fn run(&mut self, millis: u64) {
        self.run_with(millis, |_| {});
    }

    #[track_caller]
    fn expect_after(&mut self, millis: u64, expected: [MemberState; 2]) {
        self.run(millis);
        assert_eq!(states(&*self.bond[0]), expected);
        assert!(self.bond.iter_mut().all(|port| port.is_link_up() == expected.contains(&Carrying)));
    }

    /// Sends two segments of each of 15 connections from the last core. Returns how many each cable has carried.
    fn spread(&mut self) -> [usize; 2] {
        let segments: Vec<Vec<u8>> = (1..=15).map(|port| segment(OURS, SWITCH, port)).collect();
        for segment in segments.iter().chain(&segments) {
            assert!(self.bond.last_mut().unwrap().send(&OutgoingFrame::whole(segment)));
        }
        self.run(20);
        let carried = |cable: &mut Cable| {
            let frames = std::mem::take(&mut cable.frames);
            let counts = segments.iter().map(|segment| frames.iter().filter(|frame| *frame == segment).count());
            counts.inspect(|count| assert_ne!(*count, 1, "a connection stays on one member")).sum()
        };
        self.cables.each_mut().map(carried)
    }
}

#[test]
fn a_member_carries_only_after_the_switch_collects() {
    let mut rig = Rig::lacp();
    rig.expect_after(100, [Negotiating; 2]);
    assert_eq!(rig.cables[0].told_state(), WILLING | LacpState::DEFAULTED | LacpState::EXPIRED);
    rig.expect_after(3000, [NoPartner; 2]);
    assert_eq!(rig.cables[0].told_state(), WILLING | LacpState::DEFAULTED);
    for (theirs, ours) in [(WILLING, IN_SYNC), (IN_SYNC, IN_SYNC | LacpState::COLLECTING)] {
        rig.say(theirs);
        rig.expect_after(1100, [Negotiating; 2]);
        assert_eq!((rig.cables[0].told_state(), rig.spread()), (ours, [0, 0]));
    }
    let mut rig = rig.negotiated();
    let [first, second] = rig.cables.each_ref().map(|cable| *cable.lacpdus.last().unwrap());
    assert_eq!((first.actor.system, first.actor.state, Some(first.partner)), (OURS, WORKING, switch_end(1, WORKING)));
    assert_eq!(second.actor, LacpEnd { port: 2, ..first.actor });
    let [first, second] = rig.spread();
    assert!(first > 0 && second > 0 && first + second == 30);
    assert!(rig.received.is_empty(), "a stack has seen an LACPDU");
}

#[test]
fn a_switch_that_names_another_link_is_not_in_sync() {
    let mut rig = Rig::lacp().negotiated();
    let cable = &mut rig.cables[0];
    let actor = cable.says.take().unwrap();
    let partner = LacpEnd { port: 9, ..cable.lacpdus.last().unwrap().actor };
    cable.send(&SlowMessage::Lacp(Lacpdu { actor, partner }).frame(SWITCH));
    rig.expect_after(40, [Negotiating, Carrying]);
}

#[test]
fn a_silent_link_is_out_after_three_seconds_and_returns() {
    let mut rig = Rig::lacp().negotiated();
    rig.run(500);
    rig.cables[1].says = None;
    rig.expect_after(2900, [Carrying; 2]);
    rig.expect_after(200, [Carrying, NoPartner]);
    assert_eq!((rig.cables[1].told_state(), rig.spread()), (WILLING | LacpState::EXPIRED, [30, 0]));
    assert_eq!(rig.negotiated().bond[0].counts().member_losses, 1);
}

#[test]
fn at_the_slow_rate_the_links_outlast_a_switch_that_is_silent_for_ninety_seconds() {
    let mut rig = Rig::new(BondMode::Lacp(LacpRate::Slow), SimCard::plain(OURS)).negotiated();
    assert!(!rig.cables[0].told_state().has(LacpState::SHORT_TIMEOUT));
    rig.run(500);
    rig.cables.iter_mut().for_each(|cable| cable.says = None);
    rig.expect_after(89_900, [Carrying; 2]);
    rig.expect_after(200, [NoPartner; 2]);
    rig.negotiated();
}

#[test]
fn a_pause_of_the_core_is_not_held_against_the_switch() {
    let mut rig = Rig::lacp().negotiated();
    rig.now = rig.now + Duration::from_secs(10);
    rig.expect_after(10, [Carrying; 2]);
}

#[test]
fn the_switch_sets_the_period_and_cannot_get_more_than_three_lacpdus_a_second() {
    let mut rig = Rig::lacp().negotiated();
    let lacpdus_in = |rig: &mut Rig, millis, work: &mut dyn FnMut(&mut Rig)| {
        let before = rig.cables[0].lacpdus.len();
        rig.run_with(millis, work);
        rig.cables[0].lacpdus.len() - before
    };
    assert_eq!(lacpdus_in(&mut rig, 5000, &mut |_| {}), 5);
    rig.say(LacpState(WORKING.0 & !LacpState::SHORT_TIMEOUT.0));
    rig.run(1000);
    assert_eq!(lacpdus_in(&mut rig, 30_000, &mut |_| {}), 1);
    let mut change = |rig: &mut Rig| rig.cables[0].says = switch_end(rig.now.millis() as u16, WORKING);
    assert_eq!(lacpdus_in(&mut rig, 2000, &mut change), 6);
}

#[test]
fn links_to_two_partners_do_not_aggregate_and_the_one_that_agrees_carries() {
    let other_system = switch_end(2, WORKING).map(|end| LacpEnd { system: Mac([2, 0, 0, 0, 0, 9]), ..end });
    let other_key = switch_end(2, WORKING).map(|end| LacpEnd { key: 8, ..end });
    let individual = switch_end(2, LacpState(WORKING.0 & !LacpState::AGGREGATION.0));
    for other in [other_system, other_key, individual] {
        let mut rig = Rig::lacp();
        rig.cables[0].says = switch_end(1, WILLING);
        rig.run(100);
        rig.cables[1].says = other;
        rig.expect_after(2000, [Negotiating, OtherPartner]);
        rig.expect_after(1500, [OtherPartner, Carrying]);
        rig.cables[0].says = switch_end(1, WORKING);
        rig.expect_after(4000, [OtherPartner, Carrying]);
        assert_eq!((rig.cables[0].told_state(), rig.spread()), (WILLING, [0, 30]));
        rig.cables[1].segment.set_link(OURS, false);
        rig.expect_after(20, [Carrying, NoLink]);
    }
}

#[test]
fn of_two_partners_that_are_slow_to_agree_one_gets_enough_time() {
    let mut rig = Rig::lacp();
    let mut millis_in_sync = [0; 2];
    rig.run_with(30_000, |rig| {
        for ((cable, millis), key) in rig.cables.iter_mut().zip(&mut millis_in_sync).zip(1..) {
            let is_in_sync = cable.lacpdus.last().is_some_and(|lacpdu| lacpdu.actor.state.0 & IN_SYNC.0 == IN_SYNC.0);
            *millis = if is_in_sync { *millis + STEP_MILLIS } else { 0 };
            let state = if *millis > 7000 { WORKING } else { WILLING };
            cable.says = switch_end(1, state).map(|end| LacpEnd { key, ..end });
        }
    });
    let states = states(&*rig.bond[0]);
    assert!(states.contains(&Carrying) && states.contains(&OtherPartner), "{states:?}");
}

#[test]
fn a_loop_and_malformed_frames_are_no_partner() {
    let mut rig = Rig::lacp();
    rig.cables[0].says = switch_end(1, WORKING).map(|end| LacpEnd { system: OURS, ..end });
    let valid = SlowMessage::Lacp(Lacpdu { actor: switch_end(2, WORKING).unwrap(), partner: LacpEnd::default() });
    let mut wrong_length = valid.frame(SWITCH);
    wrong_length[17] = 19;
    rig.run_with(3100, |rig| {
        rig.cables[1].send(&wrong_length);
        rig.cables[1].send(&valid.frame(SWITCH)[..14 + rig.now.millis() as usize / 10 % 42]);
    });
    rig.expect_after(0, [NoPartner; 2]);
    assert!(rig.received.is_empty());
}

#[test]
fn a_marker_is_answered_on_its_link() {
    let mut rig = Rig::lacp().negotiated();
    rig.cables[1].send(&SlowMessage::Marker([7; 12]).frame(SWITCH));
    rig.run(50);
    assert_eq!(rig.cables[1].frames, [SlowMessage::MarkerResponse([7; 12]).frame(OURS)]);
}

#[test]
fn lacpdus_pass_a_transmit_ring_that_the_stack_keeps_full() {
    let card = SimCard { transmit_ring: 2, release_delay: Duration::from_millis(35), ..SimCard::plain(OURS) };
    let mut rig = Rig::new(BondMode::Lacp(LacpRate::Fast), card).negotiated();
    let before = rig.cables.each_ref().map(|cable| cable.lacpdus.len());
    let segments: Vec<Vec<u8>> = (1..=15).map(|port| segment(OURS, SWITCH, port)).collect();
    rig.run_with(4500, |rig| {
        // The card makes room after the bond has tried its own frames, and before the stack sends.
        rig.bond[0].flush(rig.now);
        let taken = segments.iter().filter(|segment| rig.bond[0].send(&OutgoingFrame::whole(segment)));
        assert!(taken.count() <= 4);
    });
    assert!(rig.cables.iter().zip(before).all(|(cable, before)| cable.lacpdus.len() >= before + 4));
}

#[test]
fn a_member_whose_receive_ring_overflows_is_not_taken_for_dead() {
    let mut rig =
        Rig::new(BondMode::Lacp(LacpRate::Fast), SimCard { receive_ring: 2, ..SimCard::plain(OURS) }).negotiated();
    let flood = segment(SWITCH, OURS, 1);
    rig.run_with(5000, |rig| (0..2 + rig.now.millis() / 10 % 2).for_each(|_| rig.cables[0].send(&flood)));
    rig.expect_after(0, [Carrying; 2]);
    assert_eq!(rig.bond[0].counts().member_losses, 0);
}

#[test]
fn the_backup_is_silent_until_it_takes_over_and_then_stays() {
    let mut rig = Rig::new(BondMode::ActiveBackup, SimCard { queues: 2, ..SimCard::plain(OURS) });
    rig.expect_after(0, [Carrying, Backup]);
    rig.run(61_000);
    assert!(rig.cables[1].frames.is_empty() && rig.cables[1].lacpdus.is_empty());
    assert_eq!(rig.spread(), [30, 0]);
    rig.run(2000);
    assert!(rig.cables[0].frames.is_empty(), "the teaching ends");
    rig.cables[0].segment.set_link(OURS, false);
    rig.expect_after(10, [NoLink, Carrying]);
    assert_eq!(rig.cables[1].frames, [location_frame(OURS, VLAN)]);
    assert_eq!(
        rig.cables[1].frames[0][..18],
        [255, 255, 255, 255, 255, 255, 2, 0, 0, 0, 0, 2, 0x81, 0, 0, 100, 0x80, 0x35]
    );
    rig.cables[0].segment.set_link(OURS, true);
    rig.expect_after(49_000, [Backup, Carrying]);
    rig.cables[1].frames.clear();
    rig.run(1000);
    assert_eq!(rig.cables[1].frames.len(), 1, "a switch that forwards only now learns the place too");
    assert_eq!(rig.spread(), [0, 30]);
    rig.cables.iter().for_each(|cable| cable.segment.set_link(OURS, false));
    rig.expect_after(10, [NoLink; 2]);
}

#[test]
fn the_backup_takes_only_frames_for_the_bond_and_no_member_takes_the_bonds_own() {
    let mut rig = Rig::new(BondMode::ActiveBackup, SimCard::plain(OURS));
    let unicast = segment(SWITCH, OURS, 1);
    let broadcast = location_frame(SWITCH, None).to_vec();
    for (cable, expected) in [(0, vec![unicast.clone(), broadcast.clone()]), (1, vec![unicast.clone()])] {
        for frame in [&unicast[..], &broadcast, &location_frame(OURS, None)] {
            rig.cables[cable].send(frame);
        }
        rig.run(20);
        assert_eq!(std::mem::take(&mut rig.received), expected);
    }
}

#[test]
fn what_a_dead_member_holds_does_not_count_against_the_other() {
    let card = SimCard { release_delay: Duration::from_secs(3600), ..SimCard::plain(OURS) };
    let mut rig = Rig::new(BondMode::ActiveBackup, card);
    let buffer = BufferRef::from_vec(vec![0; 1000]);
    let payload = [PayloadPiece::Shared(&buffer, 0..1000)];
    assert!(rig.bond[0].send(&OutgoingFrame { headers: &segment(OURS, SWITCH, 1), payload: &payload, offload: None }));
    rig.run(10);
    assert_eq!(rig.bond[0].held_bytes(), 1000);
    rig.cables[0].segment.set_link(OURS, false);
    rig.run(10);
    assert_eq!(rig.bond[0].held_bytes(), 0);
}
