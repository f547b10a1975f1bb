//! The runtime of coordinators: loads the records of one partition into a state machine, appends its new records, and
//! undoes refused ones. It is like Kafka's CoordinatorRuntime, and serves all three coordinators.

mod budget;
mod context;
mod replay;
mod settings;
mod shard;
mod state_machine;
mod timers;
mod write_queue;

pub(crate) use budget::AT_ONCE;
pub(crate) use context::{ShardContext, SharedByShards};
pub(crate) use settings::{ShardSettings, millis, read_bytes};
pub(crate) use shard::Shard;
pub(crate) use state_machine::{
    AppliedRecord, BatchOwner, EncodedRecord, OperationContext, OperationOutcome, RecordPosition, StateMachine,
};
pub(crate) use timers::Timers;
pub(crate) use write_queue::batch_bytes;
