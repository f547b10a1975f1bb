//! The kinds of faults, and how often each has occurred.

use base::Monotonic;

/// A run has so many rounds of faults, healing and a check of all records.
pub const ROUNDS: u64 = 2;

/// A fault that the simulator can cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimFault {
    Kill,
    PowerLoss,
    /// The process dies, and dies again while it opens its namespace.
    RecoveryCrash,
    PlaneDeath,
    CleanStop,
    /// A write fails.
    DeviceFails,
    /// Reads fail while the namespace is opened.
    OpeningFails,
}

impl SimFault {
    const ALL: [SimFault; 7] = [
        SimFault::RecoveryCrash,
        SimFault::PowerLoss,
        SimFault::PlaneDeath,
        SimFault::Kill,
        SimFault::DeviceFails,
        SimFault::CleanStop,
        SimFault::OpeningFails,
    ];

    /// Picks one fault for each round. Four seeds in a row have all kinds.
    pub fn of_seed(seed: u64) -> Vec<SimFault> {
        (0..ROUNDS).map(|round| SimFault::ALL[((seed * ROUNDS + round) % 7) as usize]).collect()
    }
}

/// A fault that will be forced as soon as possible.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    pub fault: SimFault,
    pub since: Monotonic,
    /// How often this fault had occurred before.
    pub before: u32,
    /// The opening crashes after so many turns.
    pub turns: u64,
}

/// How often each fault has occurred.
#[derive(Clone, Debug, Default)]
pub struct FaultCounts {
    pub kills: u32,
    pub power_losses: u32,
    pub recovery_crashes: u32,
    pub clean_stops: u32,
    pub stopped_namespaces: u32,
    pub refused_openings: u32,
    pub plane_deaths: u32,
    pub client_resets: u32,
    pub clock_steps: u32,
    pub growths_refused: u32,
    /// Blocks by which the namespace has grown.
    pub blocks_grown: u64,
    pub opened: u32,
    pub audits: u32,
}

impl FaultCounts {
    /// Faults that ended a process or stopped the device.
    pub fn faults(&self) -> u32 {
        self.kills + self.plane_deaths + self.refused_openings
    }

    pub fn of(&self, fault: SimFault) -> u32 {
        match fault {
            SimFault::Kill => self.kills,
            SimFault::PowerLoss => self.power_losses,
            SimFault::RecoveryCrash => self.recovery_crashes,
            SimFault::PlaneDeath => self.plane_deaths,
            SimFault::CleanStop => self.clean_stops,
            SimFault::DeviceFails => self.stopped_namespaces,
            SimFault::OpeningFails => self.refused_openings,
        }
    }

    /// All counts by name.
    pub fn list(&self) -> Vec<(&'static str, u64)> {
        let counts = [
            ("kills", self.kills),
            ("power losses", self.power_losses),
            ("crashes inside a recovery", self.recovery_crashes),
            ("clean stops", self.clean_stops),
            ("stopped namespaces", self.stopped_namespaces),
            ("refused openings", self.refused_openings),
            ("deaths of the control plane", self.plane_deaths),
            ("connections reset by clients", self.client_resets),
            ("steps of the wall clock", self.clock_steps),
            ("refused growths", self.growths_refused),
            ("openings", self.opened),
            ("audits", self.audits),
        ];
        let counts = counts.into_iter().map(|(name, count)| (name, u64::from(count)));
        counts.chain([("blocks grown", self.blocks_grown)]).collect()
    }
}
