//! What DescribeConfigs answers, and which changes AlterConfigs and CreateTopics accept.

pub(crate) mod alter;
pub(crate) mod client_metrics;
pub(crate) mod describe;
pub(crate) mod reconfigure;
pub(crate) mod resource;
pub(crate) mod validate;
