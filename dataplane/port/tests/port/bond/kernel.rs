//! Bonds of real devices, with the kernel's TCP as the client.

use super::echo::{Host, Progress, SERVER, bytes_read};
use super::{BRIDGE_PROBE, add_bridge, bond_options, bridge_table, place_of, states};
use crate::devices::open;
use crate::frames::burst;
use crate::namespace::{can_run, case_number, is_in_namespace, shell, wait_for};
use base::{DmaAddresses, Monotonic};
use pollux_port::MemberState::{Backup, Carrying, Lost, NoLink, NoPartner};
use pollux_port::{BondMode, LacpRate, MemberState, OpenPorts, Port, PortLoss, PortOptions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// A server on a bond with two cores, and clients on sockets of the kernel. One thread runs all of them.
pub(super) struct Load {
    pub(super) server: Host,
    clients: Vec<(TcpStream, Progress)>,
    began: Instant,
}

impl Load {
    pub(super) fn new(options: PortOptions) -> Load {
        let server = Host::new(Monotonic::ZERO, open(&[options], 2).0, SERVER, None);
        Load { server, clients: Vec::new(), began: Instant::now() }
    }

    pub(super) fn connect(&mut self, count: usize) {
        let connect = move || (0..count).map(|_| TcpStream::connect(SERVER).unwrap()).collect::<Vec<_>>();
        let connecting = std::thread::spawn(connect);
        self.run_until("the connections", |_| connecting.is_finished());
        for stream in connecting.join().unwrap() {
            stream.set_nonblocking(true).unwrap();
            stream.set_nodelay(true).unwrap();
            self.clients.push((stream, Progress::default()));
        }
    }

    pub(super) fn run_until(&mut self, what: &str, mut is_done: impl FnMut(&Load) -> bool) {
        wait_for(what, || {
            let now = Monotonic::ZERO + self.began.elapsed();
            self.server.turn(now);
            let mut bytes = [0; 4096];
            for (stream, progress) in &mut self.clients {
                let len = bytes_read(stream.read(&mut bytes));
                progress.on_echo(now, &bytes[..len]);
                stream.write_all(&progress.next_block(now)).unwrap();
            }
            // This leaves the CPU to other tests.
            std::thread::sleep(Duration::from_millis(1));
            is_done(self).then_some(())
        });
    }

    pub(super) fn await_states(&mut self, wire: usize, own: MemberState, other: MemberState) {
        let expected = if wire == 0 { [own, other] } else { [other, own] };
        self.run_until(&format!("{expected:?}"), |load| states(load.server.first_port()) == expected);
    }

    /// Waits until each client has got so many further blocks back. Returns the longest wait since the last call.
    pub(super) fn await_echoes(&mut self, blocks: usize) -> Duration {
        let goals: Vec<usize> = self.clients.iter().map(|(_, progress)| progress.blocks() + blocks).collect();
        let is_done = |load: &Load| load.clients.iter().zip(&goals).all(|((_, done), goal)| done.blocks() >= *goal);
        self.run_until("the echoes", is_done);
        self.clients.iter_mut().map(|(_, progress)| progress.take_longest_wait()).max().unwrap()
    }

    pub(super) fn blocks(&self) -> usize {
        self.clients.iter().map(|(_, progress)| progress.blocks()).sum()
    }
}

fn has_bridge() -> bool {
    case_number().is_some() || can_run(BRIDGE_PROBE)
}

/// The veth pairs `ours0` and `wire0`, and `ours1` and `wire1`.
fn add_veths() {
    shell(
        "for n in 0 1; do
             ip link add ours$n type veth peer name wire$n; ethtool -K wire$n tx off tso off gso off
             for end in ours$n wire$n; do echo 1 >/proc/sys/net/ipv6/conf/$end/disable_ipv6; ip link set $end up; done
         done",
    );
}

/// The devices lead to `wire0` and `wire1`. `end` is how the names of the interfaces begin whose state the bond sees.
fn pull_each_cable_on_a_bridge(devices: [&str; 2], end: &str) {
    add_bridge();
    shell(&format!("ip address add 10.0.0.1/24 dev kernel; ip link set {end}1 down"));
    let mut load = Load::new(bond_options(BondMode::ActiveBackup, &devices, 1500));
    let mac = load.server.first_port().facts().mac;
    load.await_states(0, Carrying, NoLink);
    shell(&format!("ip link set {end}1 up"));
    load.await_states(0, Carrying, Backup);
    // No connection exists yet, so only the bond's own frames can teach the bridge.
    for wire in [0, 1] {
        shell(&format!("ip link set {end}{wire} down"));
        let other = format!("wire{}", 1 - wire);
        load.run_until("the bridge to learn", |_| place_of(mac).as_ref() == Some(&other));
        load.run_until("the report", |_| bridge_table("mdb").contains(&format!("port {other} grp ff02::1:ff00:2 ")));
        shell(&format!("ip link set {end}{wire} up"));
        load.await_states(wire, Backup, Carrying);
    }
    load.connect(8);
    for wire in [0, 1] {
        load.await_echoes(5);
        shell(&format!("ip link set {end}{wire} down"));
        load.await_states(wire, NoLink, Carrying);
        load.await_echoes(5);
        shell(&format!("ip link set {end}{wire} up"));
        load.await_states(wire, Backup, Carrying);
    }
    shell("ip link delete wire0");
    load.await_states(0, Lost(PortLoss::Removed), Carrying);
    load.await_echoes(5);
    assert_eq!((load.server.first_port().loss(), load.server.first_port().counts().member_losses), (None, 5));
    shell("ip link delete wire1");
    load.run_until("the loss of the port", |load| load.server.first_port().loss() == Some(PortLoss::Removed));
}

#[test]
fn tap_devices_on_a_bridge_take_over_from_each_other() {
    if has_bridge() && is_in_namespace(false) {
        shell("for wire in wire0 wire1; do ip tuntap add $wire mode tap multi_queue; done");
        pull_each_cable_on_a_bridge(["tap:wire0", "tap:wire1"], "wire");
    }
}

#[test]
fn af_packet_devices_on_a_bridge_take_over_from_each_other() {
    if has_bridge() && is_in_namespace(true) {
        add_veths();
        pull_each_cable_on_a_bridge(["af_packet:ours0", "af_packet:ours1"], "ours");
    }
}

/// Two bonds are the ends of the same two cables. No core takes the second one until the first has agreed with it.
#[test]
fn lacp_is_negotiated_before_the_cores_start() {
    if is_in_namespace(true) {
        add_veths();
        let ends = [["af_packet:ours0", "af_packet:ours1"], ["af_packet:wire0", "af_packet:wire1"]];
        let options = ends.map(|devices| bond_options(BondMode::Lacp(LacpRate::Slow), &devices, 1500));
        let seeds = OpenPorts::open(&options, 2, &[], DmaAddresses::Virtual).unwrap().into_seeds();
        let (mut early, late): (Vec<Box<dyn Port>>, Vec<_>) =
            seeds.into_iter().map(|mut seeds| (seeds.remove(0).start().unwrap(), seeds.remove(0))).unzip();
        let began = Instant::now();
        let turn = |ports: &mut [Box<dyn Port>]| {
            let now = Monotonic::ZERO + began.elapsed();
            for port in ports.iter_mut() {
                burst(&mut **port, now);
                port.flush(now);
            }
            std::thread::sleep(Duration::from_millis(1));
            states(&*ports[0]) == [Carrying; 2]
        };
        wait_for("the agreement", || turn(&mut early).then_some(()));
        let mut late: Vec<_> = late.into_iter().map(|seed| seed.start().unwrap()).collect();
        wait_for("both ends to carry", || (turn(&mut early) & turn(&mut late)).then_some(()));
        assert!([early, late].iter().all(|ports| ports[0].counts().member_losses == 0));
    }
}

#[test]
fn a_start_waits_until_it_knows_that_the_switch_is_silent_and_a_turn_allocates_nothing() {
    if is_in_namespace(false) {
        shell(
            "echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
             for wire in wire0 wire1; do ip tuntap add $wire mode tap; ip link set $wire up; done",
        );
        let (mut ports, _) =
            open(&[bond_options(BondMode::Lacp(LacpRate::Slow), &["tap:wire0", "tap:wire1"], 1500)], 1);
        assert_eq!(states(&*ports[0]), [NoPartner; 2]);
        let allocations = allocation_counter::measure(|| {
            for turn in 0..1000 {
                let now = Monotonic::ZERO + turn * Duration::from_millis(5);
                ports[0].receive(now, 32);
                ports[0].release();
                ports[0].flush(now);
            }
        });
        assert_eq!((allocations.count_total, ports[0].counts().sent >= 8), (0, true));
    }
}
