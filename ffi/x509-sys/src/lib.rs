//! A safe interface to the validation of certificate paths in AWS-LC (dataplane/TLS.md#certificates).
//!
//! aws-lc-rs links that code, but has no interface to it. Invariants: no certificate changes after it is parsed, and each
//! function leaves the thread's queue of errors empty. Tests: `chains.rs` and `revocation.rs` in the tests of `tls`.

mod bindings;
mod certificate;
mod owned;
mod revocation_list;
mod validation;

pub use certificate::{PublicKeyKind, X509};
pub use revocation_list::X509Crl;
pub use validation::{PathFault, PathRule, validate_path};
