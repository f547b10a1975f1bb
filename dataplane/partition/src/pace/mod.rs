//! The pace of replicas that catch up (dataplane/REPLICATION.md#catching-up). Leaders and followers share these parts.

pub(crate) mod give_way;
pub(crate) mod throttle;
