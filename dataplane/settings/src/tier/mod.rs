//! The settings of tiered storage: the budgets of a broker, and its object store.

pub(crate) mod budgets;
pub(crate) mod location;
mod plugins;
pub(crate) mod rules;
pub(crate) mod store;
pub(crate) mod texts;
