//! What the scenarios of the single node and of clusters have in common.

pub use workloads::pick;

use crate::trace::Trace;
use base::{Monotonic, Now, Random, WallMillis};
use net::sim::SimFaults;
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::{Durability, StoreOptions};
use std::time::Duration;

/// The time at which a run starts.
pub const START: Now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1_700_000_000_000) };

pub fn small_store() -> StoreOptions {
    StoreOptions {
        copy_out_window: 4 << 20,
        tail_cache: 8 << 20,
        read_cache: 8 << 20,
        keeps_written_blocks: true,
        index_cache: 1 << 20,
        retention_interval: Duration::from_secs(1),
        lease_time: Duration::from_secs(2),
        write_deadline: Duration::from_secs(3),
        read_deadline: Duration::from_secs(2),
        high_watermark_interval: Duration::from_millis(100),
        ..StoreOptions::default()
    }
}

pub fn some_network(random: &mut Random) -> SimFaults {
    let mut faults = if random.chance(1, 2) { SimFaults::some() } else { SimFaults::none() };
    faults.window = 1 << (10 + random.below(8));
    if random.chance(1, 3) {
        faults.reset = Some(5000 + random.below(50_000));
    }
    faults
}

pub fn some_faults(random: &mut Random, durability: Durability) -> FaultPlan {
    let mut faults = FaultPlan::none();
    match random.below(8) {
        0 => faults.read_error = PerMillion(3000),
        1 => faults.write_error = PerMillion(300),
        // After a failed flush, the page cache forgets the data, so nothing can be promised.
        2 if durability == Durability::Flush => faults.flush_error = PerMillion(300),
        3 => {
            faults.stall = PerMillion(1000);
            faults.stall_for = Duration::from_millis(1 + random.below(5000));
        }
        _ => {}
    }
    faults
}

/// The random numbers of one subject in a seed. They stay the same when another subject draws more or fewer.
pub fn stream(seed: u64, subject: &str) -> Random {
    let mut name = Trace::default();
    name.bytes(subject.as_bytes());
    Random::from_seed(Random::from_seed(seed).next_u64() ^ name.0)
}

pub fn fork(random: &mut Random) -> Random {
    Random::from_seed(random.next_u64())
}
