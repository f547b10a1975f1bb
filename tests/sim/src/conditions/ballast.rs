//! Fills the namespace of one broker with a topic that has no other replica, keeps it full, and gives the space back.

use super::operator::{SuperUser, is_served};
use super::requests::{append, creation};
use crate::multi_node::World;
use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
use crate::multi_node::true_wall;
use base::{Monotonic, NodeId, WallMillis};
use sasl::SaslClient;
use std::time::Duration;
use wire::ErrorCode;
use workloads::{Checked, VersionedRequest};

pub const FULL_NAMESPACES: &str = "full namespaces";
/// The first partition takes most of the space with large batches. The others take the small extents that are left.
pub const BALLAST_PARTITIONS: i32 = 12;
const LARGE_BATCH_BYTES: usize = 900_000;
const SMALL_BATCH_BYTES: usize = 30_000;
/// Faults may keep the ballast from filling the namespace. It gives up after this time.
pub const FILLING_TIME_MAX: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The first filling begins so soon that some logs of the workloads have no extent yet.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);
/// The records are so old that a short retention removes them under every wall clock.
const AGE_MS: i64 = 3_600_000;

pub struct BallastPlan {
    pub topic: String,
    pub node: NodeId,
    pub full_for: Duration,
    /// Gives the space back.
    pub release: VersionedRequest,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Filling { partition: i32 },
    Full,
    Released,
}

pub struct Ballast {
    plan: BallastPlan,
    operator: Steered<SuperUser>,
    login: Option<SaslClient>,
    phase: Phase,
    releases_at: Monotonic,
    pause: Duration,
}

impl Ballast {
    pub fn start(world: &mut World, plan: BallastPlan) -> Steered<Ballast> {
        let operator = SuperUser::start(world);
        operator.borrow_mut().order(creation(&plan.topic, BALLAST_PARTITIONS, Some(plan.node)));
        world.add_probe(Ballast {
            plan,
            operator,
            login: world.scenario.security.operator_login(),
            phase: Phase::Filling { partition: 0 },
            releases_at: world.time() + FILLING_TIME_MAX,
            pause: RETRY_PAUSE,
        })
    }

    pub fn node(&self) -> NodeId {
        self.plan.node
    }

    pub fn is_filling(&self) -> bool {
        matches!(self.phase, Phase::Filling { .. })
    }

    pub fn is_full(&self) -> bool {
        self.phase == Phase::Full
    }

    pub fn is_gone(&self) -> bool {
        self.phase == Phase::Released && self.operator.borrow().is_idle()
    }

    pub fn release(&mut self) {
        if std::mem::replace(&mut self.phase, Phase::Released) != Phase::Released {
            tracing::info!("FAULT ends with {:?}", self.plan.release.body);
            self.operator.borrow_mut().order(self.plan.release.clone());
        }
    }
}

impl Probe for Ballast {
    fn pause(&self) -> Duration {
        self.pause
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        self.pause = RETRY_PAUSE;
        if self.releases_at <= sight.time {
            self.release();
        }
        let Phase::Filling { partition } = self.phase else { return None };
        if sight.leader(&self.plan.topic, partition) != Some(self.plan.node) {
            self.pause = LOOK_INTERVAL;
            return None;
        }
        let value = vec![0; if partition == 0 { LARGE_BATCH_BYTES } else { SMALL_BATCH_BYTES }];
        let timestamp = WallMillis(true_wall(sight.time).0 - AGE_MS);
        Some(Call::new(self.plan.node, self.login.clone(), append(&self.plan.topic, partition, &value, timestamp)))
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        let Phase::Filling { partition } = &mut self.phase else { return Ok(()) };
        if matches!(outcome, Outcome::Failed(ErrorCode::KafkaStorageError)) {
            *partition += 1;
        } else if !is_served(call, &outcome)? {
            return Ok(());
        }
        self.pause = Duration::ZERO;
        if *partition == BALLAST_PARTITIONS {
            tracing::info!(time = ?sight.time.since(Monotonic::ZERO), node = call.node.0, "FAULT the namespace is full");
            sight.observer.situations().count(FULL_NAMESPACES);
            self.phase = Phase::Full;
            self.releases_at = sight.time + self.plan.full_for;
        }
        Ok(())
    }
}
