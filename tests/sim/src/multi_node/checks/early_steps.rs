//! Counts the early steps of a control plane as situations. Its own counts begin anew with each process.

use base::health::Illness;
use node::HealthStatus;
use workloads::Situations;

pub const EARLY_SHRINKS: &str = "early ISR shrinks";

#[derive(Debug, Default)]
pub struct EarlySteps {
    seen: HealthStatus,
}

impl EarlySteps {
    pub fn count(&mut self, health: &HealthStatus, situations: &mut Situations) {
        if *health == self.seen {
            return;
        }
        for ((name, now), (_, before)) in counts(health).into_iter().zip(counts(&self.seen)) {
            situations.count_if(now > before, &name);
        }
        self.seen = health.clone();
    }
}

fn counts(health: &HealthStatus) -> Vec<(String, u64)> {
    let handovers = |illness: Illness| {
        (format!("handovers: {}", illness.name()), health.handovers.get(&illness).copied().unwrap_or(0))
    };
    let others = [
        ("early elections", health.early_elections),
        ("resignations for a hung disk", health.resignations),
        ("fences that an ill broker asked for", health.self_fences),
    ];
    Illness::ALL.map(handovers).into_iter().chain(others.map(|(name, count)| (name.to_owned(), count))).collect()
}

pub fn early_step_names() -> impl Iterator<Item = String> {
    counts(&HealthStatus::default()).into_iter().map(|(name, _)| name).chain([EARLY_SHRINKS.to_owned()])
}
