//! A safe interface to the GSS-API of MIT Kerberos (dataplane/SECURITY.md#kerberos).
//!
//! `Gssapi::load` opens the system's library at its first call, so a build needs neither the library nor its headers.
//! Each function may read files, and some wait for DNS or a KDC. Invariants: only the mechanism Kerberos 5 is used, the
//! replay cache is on, and no handle of the library goes to another thread. Tests: `security/kerberos` in the tests of
//! `pollux`.

mod bindings;
mod context;
mod credentials;
mod error;
mod keytab;
mod library;
mod names;
mod owned;

pub use context::{Accepted, SavedContext, SecurityContext};
pub use credentials::{GssCredentials, Keytab, MemoryCache};
pub use error::GssError;
pub use library::Gssapi;
pub use names::{Service, name_of_address};
