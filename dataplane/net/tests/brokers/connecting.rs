//! How a connection to a broker begins and ends, and its budget.

use super::{Rack, address};
use pollux_net::{Close, CloseReason, PortId, Streams};
use rustix::io::Errno;
use std::net::SocketAddr;
use std::time::Duration;

#[test]
fn each_core_gets_the_answers_to_its_own_connections_with_both_ip_versions() {
    let mut rack = Rack::new(&[8, 2], 1500);
    for to in [address(1), "[fd00::2]:9092".parse().unwrap()] {
        for core in &mut rack.hosts[0] {
            let stream = core.connect(to);
            core.ask(stream, 100_000);
        }
    }
    rack.until("all responses", |rack| rack.hosts[0].iter().all(|core| core.has_all()));
    let peers = Vec::from_iter(rack.hosts[1].iter().flat_map(|core| &core.clients).map(|(_, peer)| peer.ip()));
    for own in ["10.0.0.1", "fd00::1"] {
        assert_eq!(peers.iter().filter(|peer| peer.to_string() == own).count(), 8);
    }
    for core in &mut rack.hosts[0] {
        assert_eq!(core.streams.ports().statuses().next().unwrap().port.passed, 0);
        assert_eq!((core.counts().retransmissions, core.counts().waiting_bytes), (0, 0));
    }
}

#[test]
fn a_closed_connection_keeps_no_source_port() {
    let mut rack = Rack::new(&[1, 1], 1500);
    let stream = rack.core(0).connect(address(1));
    rack.fetch(stream, 10);
    rack.core(0).streams.close(stream, Close::Now);
    let took = rack.until("the end", |rack| (0..2).all(|host| rack.core(host).counts().connections == 0));
    assert!(took < Duration::from_millis(1), "{took:?}");
}

#[test]
fn a_refusal_has_its_error_number_and_the_kernel_takes_what_the_port_cannot_reach() {
    let mut rack = Rack::new(&[1, 1], 1500);
    let stream = rack.core(0).connect(SocketAddr::new(address(1).ip(), 1));
    rack.until("the refusal", |rack| rack.core(0).closed.contains_key(&stream));
    assert_eq!(rack.core(0).closed[&stream], CloseReason::Failed(Some(Errno::CONNREFUSED.raw_os_error())));
    assert!(rack.core(0).host.take_dialed().is_none());
    let elsewhere = "192.0.2.1:9092".parse().unwrap();
    rack.core(0).connect(elsewhere);
    assert_eq!(rack.core(0).host.take_dialed().unwrap().0, elsewhere);
}

#[test]
fn a_leader_learns_at_once_that_its_follower_was_killed_and_restarted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger");
    let mut rack = Rack::new(&[1, 1], 1500);
    rack.core(0).streams.ports().keep_ledger(PortId(0), &path).unwrap();
    let stream = rack.core(0).connect(address(1));
    rack.fetch(stream, 10);
    (0..20).for_each(|_| rack.turn());
    // A killed process runs no destructors.
    let successor = rack.start(0, 1, true);
    let _killed = std::mem::replace(&mut rack.hosts[0], successor);
    rack.core(0).streams.ports().keep_ledger(PortId(0), &path).unwrap();
    let took = rack.until("the reset", |rack| !rack.core(1).closed.is_empty());
    assert!(took < Duration::from_millis(1), "{took:?}");
}

#[test]
fn clients_whose_requests_fill_the_receive_memory_do_not_slow_a_follower() {
    let mut rack = Rack::new(&[1, 1, 1], 1500);
    let follower = rack.core(0).connect(address(1));
    rack.fetch(follower, 2 << 20);
    let alone = rack.fetch(follower, 1 << 20);
    rack.core(0).serves_brokers = false;
    let producers = [(); 20].map(|()| rack.core(2).connect(address(0)));
    rack.until("the clients", |rack| rack.core(0).clients.len() == producers.len());
    for (producer, (client, _)) in producers.into_iter().zip(rack.core(0).clients.clone()) {
        rack.core(0).streams.pause(client);
        rack.core(2).streams.send_copied(producer, &[0; 200_000]);
    }
    (0..1000).for_each(|_| rack.turn());
    assert!(rack.core(0).counts().waiting_bytes >= 1 << 20);
    rack.fetch(follower, 2 << 20);
    let beside = rack.fetch(follower, 1 << 20);
    assert!(beside < 2 * alone, "{beside:?} against {alone:?}");
}

#[test]
fn clients_that_acknowledge_nothing_do_not_slow_a_follower() {
    let mut rack = Rack::new(&[1, 1, 1], 1500);
    let follower = rack.core(0).connect(address(1));
    rack.fetch(follower, 2 << 20);
    let alone = rack.fetch(follower, 1 << 20);
    rack.core(1).serves_brokers = false;
    for _ in 0..100 {
        let stream = rack.core(2).connect(address(1));
        rack.core(2).ask(stream, 100_000);
        rack.until("the client", |rack| rack.core(2).has_all());
    }
    rack.segment.set_link(super::mac(2), false);
    for (client, _) in rack.core(1).clients.split_off(1) {
        rack.core(1).streams.send_copied(client, &[0; 100_000]);
    }
    (0..100).for_each(|_| rack.turn());
    assert!(rack.core(1).counts().unacknowledged_bytes >= super::SEND_BUDGET as u64 / 2);
    let beside = rack.fetch(follower, 1 << 20);
    assert!(beside < 2 * alone, "{beside:?} against {alone:?}");
}

#[test]
fn a_core_knows_when_it_is_cut_from_the_other_brokers() {
    let mut rack = Rack::new(&[1], 1500);
    for is_up in [false, true] {
        assert_eq!(rack.core(0).streams.ports().is_cut_from_brokers(), is_up);
        rack.segment.set_link(super::mac(0), is_up);
        rack.until("the link", |rack| rack.core(0).streams.ports().is_cut_from_brokers() != is_up);
    }
}
