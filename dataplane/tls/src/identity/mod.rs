//! Whom a certificate names, and whether to believe it.

pub(crate) mod certificate;
mod host_names;
mod java_name;
mod path_rules;
pub(crate) mod principal_rules;
mod purpose;
pub(crate) mod revocation;
mod revocation_list;
mod trust;
pub(crate) mod verifier;
mod web_rules;
