//! The network keeps single requests for many seconds. They arrive after their repetitions, and after later requests.

use super::CONDITION_WEIGHT;
use crate::feature::Feature;
use crate::multi_node::fabric::{LATE_FROM_CLIENTS, LATE_FROM_NODES, Traffic};
use crate::multi_node::{ClusterScenario, Faults, World};
use crate::part::{Part, Required};
use base::Random;
use std::time::Duration;
use wire::ApiKey;
use workloads::{Checked, pick, some_time};

pub const REQUIRED: Required = Required { usual: &[LATE_FROM_CLIENTS, LATE_FROM_NODES], rare: &[] };

const HOLD_MIN: Duration = Duration::from_secs(2);
const HOLD_MAX: Duration = Duration::from_secs(20);
/// Of clients, and as many of nodes.
const HOLDS_AT_ONCE: usize = 3;

/// Envelope and DeleteShareGroupState are missing. They have no epoch, so as in Kafka, a late one undoes a newer change.
const BETWEEN_NODES: [ApiKey; 16] = [
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::AlterPartition,
    ApiKey::BrokerHeartbeat,
    ApiKey::BrokerRegistration,
    ApiKey::ControllerRegistration,
    ApiKey::AllocateProducerIds,
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::FetchSnapshot,
    ApiKey::UpdateRaftVoter,
    ApiKey::AddPartitionsToTxn,
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
];

struct LateRequests {
    apis: Vec<ApiKey>,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    // As in Kafka, a late marker of the old protocol ends the producer's next transaction. The transactional producer of
    // the share groups may use that protocol too.
    let has_old_protocol = scenario.has(Feature::TransactionsV1) || scenario.has(Feature::ShareGroups);
    let apis = BETWEEN_NODES.into_iter().chain((!has_old_protocol).then_some(ApiKey::WriteTxnMarkers)).collect();
    Box::new(LateRequests { apis, random })
}

impl Part for LateRequests {
    fn fault_weight(&self) -> usize {
        CONDITION_WEIGHT
    }

    /// The fault that follows causes rare requests, and changes what a held one meets.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        for _ in 0..HOLDS_AT_ONCE {
            for traffic in [Traffic::OfClients, Traffic::BetweenNodes(pick(&mut self.random, &self.apis))] {
                world.fabric.hold_next(traffic, HOLD_MIN + some_time(&mut self.random, HOLD_MAX - HOLD_MIN));
            }
        }
        let node = faults.aim(world)?;
        faults.hit(world, node)
    }

    fn calm(&mut self, world: &mut World) -> Checked<()> {
        let last_arrival = world.fabric.end_holds();
        world.run_for(last_arrival.since(world.time()))
    }

    fn count(&mut self, world: &mut World) {
        world.observer.situations().add(&world.fabric.take_situations());
    }
}
