//! Campaigns in which a cluster changes under load: it grows, repairs its replicas, and balances them.

pub mod balance;
pub mod decay;
pub mod growth;
pub mod nearest;
