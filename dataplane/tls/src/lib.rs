//! TLS with Kafka's settings (dataplane/TLS.md).
//!
//! `stores` reads keys, certificates and revocation lists. `identity` decides whom a certificate names, and whether it is trusted.
//! `ServerTls` and `ClientTls` join both into a configuration of rustls. `handshake` and the crate in `records/` serve
//! one connection, without I/O, for `net`. Invariants: no error has a password or a key in its text. Only `RecordLayer` is
//! meant for a loop, because everything else may read files or take a millisecond. Tests: `tests/`.
#![forbid(unsafe_code)]

mod algorithms;
mod config;
mod error;
mod expiry;
mod explain;
mod handshake;
mod identity;
mod java_limits;
mod node_tls;
mod renewing;
mod stores;

pub use config::{ClientTls, ServerTls, server_name};
pub use error::TlsError;
pub use expiry::{CertificateExpiry, ListExpiry, date_warnings};
pub use explain::explain;
pub use handshake::{Established, Handshake};
pub use identity::certificate::Certificate;
pub use identity::principal_rules::PrincipalRules;
pub use java_limits::client_limit_of_java;
pub use node_tls::{NodeTls, Side};
pub use renewing::Renewing;
pub use rustls;
pub use stores::contents::{KeyStore, Passwords};
pub use stores::pem::private_key_from_pem;
pub use stores::{read_key_store, trusted_by_java};
pub use tls_records::{CONTENT_MAX, HEADER_LEN, OVERHEAD_MAX, RECORD_MAX, RecordContent, RecordLayer, record_len};
