//! A node that fetches from many leaders at once.

use super::{BYTES_PER_SECOND, Rack, address};
use port::SimSwitch;
use std::time::Duration;

const LEADERS: usize = 29;
const CORES: usize = 8;
const RESPONSE: usize = 192 << 10;
const QUEUE_BYTES: u64 = 2 << 20;

/// Each core of a node fetches from each leader at once. Returns the used part of the link, and the frames that the switch
/// has dropped.
fn catch_up(shares_window: bool) -> (f64, u64) {
    let mut rack = Rack::new(&[1; 1 + LEADERS], 1500);
    rack.segment.set_switch(SimSwitch { bytes_per_second: BYTES_PER_SECOND, queue_bytes: QUEUE_BYTES, mtu: 1500 });
    rack.hosts[0] = rack.start(0, CORES, shares_window);
    for core in &mut rack.hosts[0] {
        for leader in 1..=LEADERS {
            let stream = core.connect(address(leader));
            core.ask(stream, RESPONSE);
        }
    }
    let took = rack.until("all responses", |rack| rack.hosts[0].iter().all(|core| core.has_all()));
    let least = Duration::from_secs_f64((LEADERS * CORES * RESPONSE) as f64 / BYTES_PER_SECOND as f64);
    (least.div_duration_f64(took), rack.segment.counts().overflowed)
}

#[test]
fn a_node_that_catches_up_from_many_leaders_fills_its_link_and_not_the_switch() {
    let [(used, dropped), (used_without, dropped_without)] = [true, false].map(catch_up);
    println!("one window for the port: {used:.2} of the link, {dropped} frames dropped");
    println!("one window for each core: {used_without:.2} of the link, {dropped_without} frames dropped");
    assert!(used > 0.8 && dropped == 0 && dropped_without > 1000);
}
