//! SASL logins for servers and clients: PLAIN, SCRAM, delegation tokens, OAUTHBEARER and GSSAPI
//! (dataplane/SECURITY.md#authentication).
//!
//! `ServerLogin` and `ClientLogin` take whole frames and say what to do next. They do no I/O, wait for no lock, and hand
//! slow work to their caller as a job. Sessions, followers, the control plane and `pollux perf` drive them. Threads of
//! this crate fetch signing keys, access tokens and tickets. Invariants: a failed login never succeeds later, and no
//! error shows a password or a token. Tests: beside the code, `tests/`, and fuzz targets.
#![forbid(unsafe_code)]

mod classes;
mod client;
mod durations;
mod error;
mod jaas;
mod kerberos;
mod mechanism;
mod node;
mod oauth;
mod plain;
mod refreshed;
mod scram;
mod secrets;
mod server;

pub use classes::is_class_of_kafka;
pub use client::SaslClient;
pub use client::login::{ClientJob, ClientJobResult, ClientLogin, ClientStep};
pub use error::SaslError;
pub use jaas::parser::{LoginModule, parse_jaas_config, parse_jaas_file};
pub use mechanism::Mechanism;
pub use node::{NodeSasl, broker_client, check_settings, controller_client, keytab_path, listener_server};
pub use oauth::https::TlsConnector;
pub use oauth::key_set::KeySet;
pub use oauth::validator::ClaimRules;
pub use scram::keys::{ScramMechanism, salted_password, scram_credential, token_hmac};
pub use secrets::random_text;
pub use server::exchange::{Credential, CredentialQuery, ServerJob, ServerJobResult};
pub use server::frames::misplaced_request_reply;
pub use server::login::{Acceptance, Refusal, ServerLogin, ServerStep};
pub use server::strangers::Strangers;
pub use server::{LOGIN_FRAME_BYTES_MAX, LOGIN_RETRY_PAUSE, LOGIN_TIME_MAX, SaslServer};
