//! Carries out a plan. The caller looks at the cluster and sends the requests.

pub(crate) mod mover;
pub(crate) mod requests;
pub(crate) mod standstill;
pub(crate) mod throttles;
