//! Which frames arrive, on which queue, and in how many buffers.

use super::fake_cards::DRIVERS;
use super::{Bench, Setup, on_each};
use crate::conversation::{ADDRESSES, Connection, NOW, converse_on_all};
use crate::frames::{burst, pattern};
use crate::namespace::wait_for;
use packet::solicited_node;
use std::net::{Ipv6Addr, UdpSocket};

fn assert_converses(mut bench: Bench) {
    let longest = converse_on_all(&mut bench.ports, &bench.arena, &ADDRESSES);
    assert_eq!(longest, usize::from(bench.setup.mtu) - 40);
    assert!(bench.ports.iter().all(|port| port.counts().passed == 0), "the card's RSS disagrees with the port's");
    bench.assert_memory_returns();
}

fn all_with(queues: usize) -> Vec<Setup> {
    let setups = DRIVERS.into_iter().flat_map(|driver| [Setup::of(driver), Setup::jumbo(driver)]);
    setups.map(|setup| Setup { queues, has_ipv6: true, ..setup }).collect()
}

#[test]
fn each_card_converses_with_the_kernel() {
    on_each(&all_with(1), assert_converses);
}

/// gve does not tell its first RSS key, so the port must set one.
#[test]
fn each_card_steers_segments_to_their_owners() {
    on_each(&all_with(2), assert_converses);
}

#[test]
fn the_groups_of_neighbor_discovery_arrive() {
    let mut setups = DRIVERS.map(|driver| Setup { has_ipv6: true, ..Setup::of(driver) }).to_vec();
    // The filter of the card has no room for the last of these.
    setups.push(Setup { has_ipv6: true, more_addresses: 30, ..Setup::of("iavf") });
    on_each(&setups, |mut bench| {
        let (kernel, ours) = ADDRESSES[1];
        let port = &mut *bench.ports[0];
        let all_nodes = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
        let socket = UdpSocket::bind((kernel, 0)).unwrap();
        for group in [solicited_node(ours.parse().unwrap()), all_nodes] {
            let text = format!("a frame for {group}");
            wait_for(&text, || {
                // The kernel has no route until it has finished bringing the link up.
                socket.send_to(text.as_bytes(), (group, 9)).ok()?;
                burst(port, NOW).into_iter().find(|(frame, _)| frame.ends_with(text.as_bytes()))
            });
        }
    });
}

/// ice cannot join segments.
#[test]
fn a_card_joins_segments_if_it_can() {
    let setups = [Setup::of("bnxt"), Setup::of("mlx5"), Setup::jumbo("bnxt"), Setup::of("ice")];
    on_each(&setups.map(|setup| Setup { joins: true, has_ipv6: true, queues: 2, ..setup }), |mut bench| {
        for (source_port, addresses) in (1000..).zip(ADDRESSES) {
            let mut connection = Connection::open(&mut bench.ports, addresses, source_port);
            let longest = connection.hear(&pattern(400_000));
            assert_eq!(longest > 2 * connection.mss, bench.setup.driver != "ice", "{longest} bytes in a frame");
        }
    });
}
