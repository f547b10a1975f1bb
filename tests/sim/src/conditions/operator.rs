//! A super user that carries out admin requests in their order, and repeats each until it has succeeded.

use crate::multi_node::World;
use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
use base::NodeId;
use sasl::SaslClient;
use std::collections::VecDeque;
use std::time::Duration;
use wire::ErrorCode;
use workloads::{Checked, VersionedRequest, Violation};

const PAUSE: Duration = Duration::from_millis(100);
/// Enough for a healthy data plane to apply a view.
const VIEW_TIME: Duration = Duration::from_secs(1);
/// An earlier try has succeeded.
const REPETITIONS: [ErrorCode; 3] =
    [ErrorCode::TopicAlreadyExists, ErrorCode::UnknownTopicOrPartition, ErrorCode::ResourceNotFound];

pub struct SuperUser {
    /// It asks the first.
    brokers: Vec<NodeId>,
    login: Option<SaslClient>,
    orders: VecDeque<VersionedRequest>,
}

impl SuperUser {
    pub fn start(world: &mut World) -> Steered<SuperUser> {
        let login = world.scenario.security.operator_login();
        world.add_probe(SuperUser { brokers: world.scenario.brokers.clone(), login, orders: VecDeque::new() })
    }

    pub fn order(&mut self, request: VersionedRequest) {
        self.orders.push_back(request);
    }

    pub fn is_idle(&self) -> bool {
        self.orders.is_empty()
    }
}

impl Probe for SuperUser {
    fn pause(&self) -> Duration {
        PAUSE
    }

    fn next_call(&mut self, _: &mut Sight<'_>) -> Option<Call> {
        Some(Call::new(self.brokers[0], self.login.clone(), self.orders.front()?.clone()))
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        if matches!(outcome, Outcome::Failed(error) if REPETITIONS.contains(&error)) || is_served(call, &outcome)? {
            self.orders.pop_front();
        }
        self.brokers.rotate_left(1);
        Ok(())
    }
}

/// For a call with all rights. A result after which a client would give up is a violation.
pub fn is_served(call: &Call, outcome: &Outcome) -> Checked<bool> {
    match outcome {
        Outcome::Served(_) => Ok(true),
        Outcome::Lost => Ok(false),
        // The brokers of a new topic are fenced.
        Outcome::Failed(ErrorCode::InvalidReplicaAssignment | ErrorCode::InvalidReplicationFactor) => Ok(false),
        Outcome::Failed(error) if error.is_retriable() => Ok(false),
        _ => Err(Violation(format!(
            "node {} answers a super user's {} with {outcome:?}",
            call.node.0,
            call.request.body.api()
        ))),
    }
}

/// Runs until the requests are in force on all nodes of a healthy cluster.
pub fn administer(world: &mut World, goal: &str, requests: Vec<VersionedRequest>) -> Checked<()> {
    let operator = SuperUser::start(world);
    operator.borrow_mut().orders.extend(requests);
    world.run_until(goal, |_| operator.borrow().is_idle())?;
    let offsets = |world: &World| -> Vec<_> {
        world
            .machines
            .iter()
            .map(|machine| machine.status(world.time()).map(|status| status.published_offset))
            .collect()
    };
    let newest = offsets(world).into_iter().max();
    world.run_until(goal, |world| offsets(world).into_iter().min() >= newest)?;
    world.run_for(VIEW_TIME)
}
