//! What the work of a turn costs in the model. perf/MODEL.md says where each number comes from.

use std::time::Duration;

/// Assumed: a core of 3 GHz that executes one instruction in a cycle.
pub const INSTRUCTIONS_PER_US: u64 = 3_000;
/// Assumed: the time from the end of a turn until another core can see its messages.
pub const HOP: Duration = Duration::from_micros(1);
const KIB: u64 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Turn,
    Frame,
    RequestByte,
    LeaderBatch,
    FetchServed,
    ByteServed,
    FetchSent,
    ByteCopied,
    DeviceRequest,
    Message,
}

struct Cost {
    unit: Unit,
    name: &'static str,
    instructions: u64,
    /// The instructions are those of so many units.
    per: u64,
}

const COSTS: [Cost; 10] = [
    Cost { unit: Unit::Turn, name: "turns", instructions: 4_375, per: 1 },
    Cost { unit: Unit::Frame, name: "frames received or sent", instructions: 1_334, per: 1 },
    Cost { unit: Unit::RequestByte, name: "KiB of requests", instructions: 4_793, per: KIB },
    Cost { unit: Unit::LeaderBatch, name: "batches of a leader", instructions: 3_652, per: 1 },
    Cost { unit: Unit::FetchServed, name: "fetches served", instructions: 14_711, per: 1 },
    Cost { unit: Unit::ByteServed, name: "KiB read for followers", instructions: 1_408, per: KIB },
    Cost { unit: Unit::FetchSent, name: "fetches sent", instructions: 6_072, per: 1 },
    Cost { unit: Unit::ByteCopied, name: "KiB that followers append", instructions: 3_378, per: KIB },
    Cost { unit: Unit::DeviceRequest, name: "requests to the device", instructions: 5_138, per: 1 },
    Cost { unit: Unit::Message, name: "messages between cores", instructions: 4_067, per: 1 },
];

/// A number for each `Unit`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountedWork([u64; COSTS.len()]);

impl CountedWork {
    pub fn of_empty_turn() -> CountedWork {
        let mut work = CountedWork::default();
        work.add(Unit::Turn, 1);
        work
    }

    pub fn add(&mut self, unit: Unit, count: u64) {
        self.0[unit as usize] += count;
    }

    pub fn plus(self, other: CountedWork) -> CountedWork {
        CountedWork(std::array::from_fn(|unit| self.0[unit] + other.0[unit]))
    }

    pub fn since(self, earlier: CountedWork) -> CountedWork {
        CountedWork(std::array::from_fn(|unit| self.0[unit] - earlier.0[unit]))
    }

    pub fn time(&self, instructions_per_us: u64) -> Duration {
        let instructions: u64 =
            COSTS.iter().map(|cost| self.0[cost.unit as usize] * cost.instructions / cost.per).sum();
        Duration::from_nanos((instructions * 1000).div_ceil(instructions_per_us))
    }

    /// The name and the amount of each kind of work.
    pub fn amounts(&self) -> impl Iterator<Item = (&'static str, f64)> {
        COSTS.iter().map(|cost| (cost.name, self.0[cost.unit as usize] as f64 / cost.per as f64))
    }
}
