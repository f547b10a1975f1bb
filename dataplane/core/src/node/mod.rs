//! What core 0 does for the whole node. `node_services.rs` composes the parts.

pub(crate) mod acceptor;
mod address_rates;
pub(crate) mod assignment_distributor;
mod cleaner_news;
pub(crate) mod cleaner_schedule;
pub(crate) mod connection_quotas;
pub(crate) mod control_plane_link;
pub(crate) mod coordinator_requests;
pub(crate) mod core_balance;
pub(crate) mod core_loads;
mod drives;
pub(crate) mod effective_settings;
mod health_link;
mod host_limits;
mod leader_link;
mod link_messages;
mod mover;
pub(crate) mod node_services;
mod placements;
pub(crate) mod producer_id_supply;
pub(crate) mod services_options;
mod share_link;
mod tier_calls;
