//! This node's copy of the metadata log, and what the node builds from it.

pub(crate) mod effective_settings;
pub(crate) mod features;
pub(crate) mod initial;
pub(crate) mod pipeline;
mod quorum_config;
pub(crate) mod start_error;
pub(crate) mod startup;
pub(crate) mod stored_image;
