//! Campaigns in which a cluster changes under load: it grows, repairs its replicas, and balances them.

pub mod decay;
pub mod growth;
pub mod nearest;
