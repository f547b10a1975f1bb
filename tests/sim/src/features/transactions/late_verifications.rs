//! Writes wait for their transaction coordinator while their transaction aborts, and the next one begins with the same
//! epoch. The audit finds a write that has become a part of that next transaction.

use crate::multi_node::World;
use crate::multi_node::fabric::RETRANSMISSION_MAX;
use base::Random;
use std::time::Duration;
use wire::ApiKey;
use workloads::Errand;
use workloads::{Checked, impatient_producer};

/// Enough for a few round trips and commits in a healthy cluster.
const STEP_TIME: Duration = Duration::from_millis(600);

/// The workload must have ended, and the network must lose no packet.
pub fn delay_verifications(world: &mut World, random: Random) -> Checked<()> {
    tracing::info!("FAULT late verifications");
    // The last transactions of the workload may have left requests behind.
    while world.history.take_delayed().is_some() {}
    let producer = impatient_producer(
        &world.scenario.workload,
        &mut world.history,
        STEP_TIME,
        STEP_TIME + RETRANSMISSION_MAX,
        random,
    );
    world.add_client(producer);
    world.run_until("the writes of an impatient producer", |world| world.history.has_delayed())?;
    world.fabric.stall_between_brokers(Some(ApiKey::AddPartitionsToTxn));
    while let Some(write) = world.history.take_delayed() {
        // The second copy stands for a retry on a new connection.
        world.add_client(Box::new(Errand::send(write.clone())));
        world.add_client(Box::new(Errand::send(write)));
    }
    world.run_for(2 * STEP_TIME)?;
    world.fabric.stall_between_brokers(None);
    world.run_clients("the commit of an impatient producer")
}
