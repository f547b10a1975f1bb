//! Who may do what, and how much: ACLs, quotas and the audit log (dataplane/SECURITY.md).
//!
//! Both processes use this crate. `Acls` and `Quotas` are values that the metadata carries. A handler gets the `Rights`
//! of its request from the `Authorizer`. The crate knows neither sockets nor the bodies of requests. Invariant: a handler
//! can ask only for a right that `checks.rs` names for its API. Tests: beside the code. `tests/` compares decisions and
//! throttle times with Kafka's own classes.
#![forbid(unsafe_code)]

mod acl;
pub mod audit;
mod authorizer;
mod caller;
mod checks;
mod quota;
mod shared_map;

pub use acl::acls::Acls;
pub use acl::host::{check_acl_host, java_host_address};
pub use acl::terms::{AclOperation, AclResource, AclResourceType};
pub use authorizer::{Authorizer, Rights};
pub use caller::Caller;
pub use checks::{checks_of, rights_text};
pub use quota::ledger::{QuotaLedger, QuotaUse};
pub use quota::quotas::{Quota, QuotaKey, QuotaKind, Quotas};
pub use quota::sampled_rate::QuotaWindows;
pub use shared_map::SharedMap;
