//! Whom a certificate names, and whether to believe it.

pub(crate) mod certificate;
mod java_name;
pub(crate) mod principal_rules;
pub(crate) mod verifier;
