//! Groups of every kind, as an operator sees and changes them.

mod deletion;
mod members;
mod model;
mod offsets;
mod seek;
mod storing;
mod views;

pub use deletion::{delete_group, delete_group_offsets};
pub use members::describe_memberships;
pub use model::{Group, GroupKind, GroupOffset, GroupSummary, Member, PartitionsByName, Tasks};
pub use offsets::{StoredOffset, StoredOffsets, stored_offsets};
pub use seek::{OffsetMove, Seek, SeekPlan, SeekTarget, apply_seek, plan_seek};
pub use storing::{NewOffset, store_offsets};
pub use views::{add_lags, describe_groups, group_details, list_groups, total_lag};
