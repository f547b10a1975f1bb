//! SASL: both sides of a login.
#![forbid(unsafe_code)]
