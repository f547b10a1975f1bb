//! Lost frames, slow ways, and a switch that drops long frames.

use super::{BYTES_PER_SECOND, Rack, address, with_loss};
use pollux_net::{Close, PortId, Streams};
use port::{SegmentFaults, SimSwitch};
use std::time::Duration;

#[test]
fn a_lost_segment_costs_milliseconds_also_in_a_handshake() {
    let mut rack = Rack::new(&[1, 1], 1500);
    rack.segment.set_faults(with_loss(0.02));
    let mut firsts = Vec::new();
    let mut later = Vec::new();
    for _ in 0..60 {
        let stream = rack.core(0).connect(address(1));
        firsts.push(rack.fetch(stream, 100));
        later.extend([1000, 1000, 20_000].repeat(4).into_iter().map(|bytes| rack.fetch(stream, bytes)));
        rack.core(0).streams.close(stream, Close::Now);
    }
    for (times, longest) in [(firsts, 25), (later, 10)] {
        let slowest = *times.iter().max().unwrap();
        println!("the slowest of {} took {slowest:?}", times.len());
        assert!((Duration::from_millis(1)..Duration::from_millis(longest)).contains(&slowest), "{slowest:?}");
    }
}

#[test]
fn a_round_trip_that_grows_beyond_the_timeout_is_measured() {
    let mut rack = Rack::new(&[1, 1], 1500);
    let stream = rack.core(0).connect(address(1));
    rack.fetch(stream, 100);
    rack.segment.set_faults(SegmentFaults { delay: Duration::from_millis(6), ..SegmentFaults::default() });
    let repeated = [8, 4].map(|rounds| {
        let before = rack.segment.counts().frames;
        (0..rounds).for_each(|_| _ = rack.fetch(stream, 100));
        (rack.segment.counts().frames - before) / rounds
    });
    assert!(repeated[0] > 3 && repeated[1] <= 3, "frames for a round: {repeated:?}");
}

#[test]
fn a_switch_with_a_smaller_mtu_delays_a_connection_once_and_a_cut_changes_nothing() {
    let mss = |rack: &mut Rack| {
        let mut mss = 0;
        rack.core(1).streams.ports().connections(PortId(0), 0, 1, |_, info| mss = info.mss);
        mss
    };
    let connected = || {
        let mut rack = Rack::new(&[1, 1], 9000);
        let stream = rack.core(0).connect(address(1));
        rack.fetch(stream, 100);
        (rack, stream)
    };
    let (mut rack, stream) = connected();
    rack.core(0).ask(stream, 100_000);
    rack.until("the response to leave", |rack| rack.core(1).counts().unacknowledged_bytes > 1000);
    rack.segment.set_faults(with_loss(1.0));
    rack.until("timeouts", |rack| rack.core(1).counts().timeouts >= 7);
    rack.segment.set_faults(with_loss(0.0));
    rack.until("the response", |rack| rack.core(0).has_all());
    assert_eq!(mss(&mut rack), 8948);

    let (mut rack, stream) = connected();
    rack.segment.set_switch(SimSwitch { bytes_per_second: BYTES_PER_SECOND, queue_bytes: 1 << 20, mtu: 1500 });
    let [first, second] = [(); 2].map(|()| rack.fetch(stream, 100_000));
    assert!(first < Duration::from_secs(1) && second < Duration::from_millis(1), "{first:?}, {second:?}");
    assert_eq!(mss(&mut rack), 1448);
}
