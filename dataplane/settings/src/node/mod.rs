//! Turns the items of a configuration into the options of a node, and checks them.

pub(crate) mod applied_users;
pub(crate) mod balancing;
pub(crate) mod binding;
pub(crate) mod budgets;
pub(crate) mod cluster;
pub(crate) mod cluster_id;
pub(crate) mod cluster_rules;
pub(crate) mod data_directory;
pub(crate) mod drives;
pub(crate) mod group_rules;
pub(crate) mod internal_replicas;
pub(crate) mod kafka_settings;
pub(crate) mod listener_list;
pub(crate) mod listeners;
pub(crate) mod maintenance;
pub(crate) mod moved_listener;
pub(crate) mod options;
pub(crate) mod port_device;
pub(crate) mod ports;
pub(crate) mod refill;
pub(crate) mod replication;
pub(crate) mod security_rules;
pub(crate) mod unserved;
