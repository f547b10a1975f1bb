//! SASL: both sides of a login.
#![forbid(unsafe_code)]

mod scram;
mod secrets;

pub use scram::keys::{ScramMechanism, salted_password, scram_credential, token_hmac};
pub use secrets::{random_text, secrets_are_equal};
