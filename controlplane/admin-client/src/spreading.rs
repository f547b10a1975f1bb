//! Waits until a change has reached the brokers, so that the next command of a script sees it.

use client::{ClientResult as Result, Cluster, Target};
use std::time::{Duration, Instant};

const BETWEEN_LOOKS: Duration = Duration::from_millis(20);

/// The controller has made the change, so this cannot fail. It skips a broker that it cannot or may not ask.
pub(super) fn await_spreading(cluster: &mut Cluster, has_arrived: &dyn Fn(&mut Cluster, Target<'_>) -> Result<bool>) {
    let time = cluster.detail_time();
    let deadline = Instant::now() + time;
    cluster.within(time, |cluster| {
        for broker in cluster.metadata(Some(&[])).map(|metadata| metadata.brokers).unwrap_or_default() {
            while Instant::now() < deadline && has_arrived(cluster, Target::Node(broker.id)) == Ok(false) {
                std::thread::sleep(BETWEEN_LOOKS);
            }
        }
    });
}
