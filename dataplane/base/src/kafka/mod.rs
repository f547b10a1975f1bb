//! Ids, names and values that Kafka defines.

pub mod ids;
pub mod internal_topics;
pub(crate) mod java_hash;
pub(crate) mod principal;
pub mod producer_id_stock;
pub mod setting_values;
pub mod topic_name;
pub mod uuid;
