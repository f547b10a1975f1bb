//! The clients of a cluster. Each is a `ModelClient`, which sees the cluster as one broker. Its `Carrier` finds the
//! leaders and coordinators. The transactional clients are those of `tests/workloads`.

mod admin;
mod carrier;
mod committer;
mod connections;
mod consumer;
mod errand;
mod pace;
mod producer;
mod routes;
mod splitting;

pub use admin::{TopicSetup, delete_records_request, move_and_elect};
pub use carrier::{Carrier, Surroundings};
pub use consumer::Consumer;
pub use errand::Errand;
pub use pace::Pace;
pub use producer::{ACKS_ALL, produce_request, produce_to};
pub use routes::Subject;

use super::checks::{Log, SharedLedger, Topic};
use super::scenario::ClusterScenario;
use base::Random;
use producer::{Guarantee, Producer};
use workloads::ModelClient;

/// The clients that use no transactions.
pub fn record_clients(
    scenario: &ClusterScenario,
    ledger: &SharedLedger,
    random: &mut Random,
) -> Vec<Box<dyn ModelClient>> {
    let pause_max = scenario.workload.pause_max;
    let mut pace = || Pace::new(pause_max, Random::from_seed(random.next_u64()));
    let mut clients: Vec<Box<dyn ModelClient>> = vec![
        Box::new(admin::Admin::new(scenario.brokers.clone(), ledger.clone(), pace())),
        Box::new(Consumer::new(ledger.clone(), pace())),
        Box::new(committer::Committer::new(pace())),
    ];
    for log in Log::all() {
        let guarantees: &[Guarantee] = match log.topic {
            Topic::Kept => &[Guarantee::Idempotent, Guarantee::LeaderOnly],
            Topic::Keyed => &[Guarantee::Idempotent],
            // A replica that never had a deleted batch cannot recognise its duplicate.
            Topic::Trimmed => &[Guarantee::AllReplicas],
            Topic::Staged => &[],
            Topic::Unclean => &[Guarantee::LeaderOnly],
        };
        for guarantee in guarantees {
            clients.push(Box::new(Producer::new(log, *guarantee, ledger.clone(), pace())));
        }
    }
    clients
}
