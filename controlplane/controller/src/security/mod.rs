//! Who may ask the controller for what, and the APIs that say so (controlplane/SECURITY.md).

pub(crate) mod acl_filter;
pub(crate) mod acls;
pub(crate) mod client_quotas;
pub(crate) mod mutation_quota;
pub(crate) mod requester;
pub(crate) mod scram;
pub(crate) mod token_expiry;
pub(crate) mod token_hmacs;
pub(crate) mod tokens;
