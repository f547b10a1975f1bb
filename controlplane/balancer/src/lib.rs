//! Decides where replicas belong, and steers their reassignments. The commands and the active controller both use it.
//!
//! It does no I/O, and equal input gives equal output. Invariants: only an open broker with room gains a replica, and
//! no setting that an operator has made is changed. controlplane/pollux/docs/balancing.md describes the rules.
#![forbid(unsafe_code)]

mod drives;
mod model;
mod moving;
mod planning;
mod rules;

pub use drives::facts::{DriveContents, DriveMove};
pub use drives::mover::{DriveMover, DriveStep};
pub use drives::plan::{DriveGoal, DrivePlan, DriveShare, plan_drive_moves};
pub use model::{
    BalanceGoal, BrokerFacts, BrokerRole, DiskSpace, Inventory, Move, PartitionFacts, PartitionName, ReplicaState,
};
pub use moving::mover::{MoveFailure, MoveStep, MoveTally, Mover, Observation};
pub use moving::requests::{election_request, reassignment_request, throttle_request};
pub use moving::throttles::{Initiator, StoredThrottles, ThrottleEdit, ThrottleHolder, Throttler};
pub use planning::risks::TopicRisk;
pub use planning::sizes::ReplicaSizes;
pub use planning::{BalancePlan, BrokerShare, Obstacle, plan_assignments, plan_moves};
pub use rules::{Hazard, RecordRules};
