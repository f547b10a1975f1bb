//! What the handler of a request knows of its sender. It can go to a helper thread with the request.

use access::{Quota, Rights};

#[derive(Clone, Debug)]
pub struct Requester {
    pub rights: Rights,
    /// `NodeContext::rules_version` when the rights were taken.
    pub rules_version: u64,
    pub quotas: ClientQuotas,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ClientQuotas {
    pub produce: Option<Quota>,
    pub fetch: Option<Quota>,
    pub request: Option<Quota>,
}
