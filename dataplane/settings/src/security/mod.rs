//! The settings for TLS, SASL and the authorizer: which values hold on a listener, where secrets come from, and which
//! of Kafka's classes Pollux stands in for. The crates `tls`, `sasl` and `access` give the values their meaning.

pub(crate) mod authorizer;
pub(crate) mod classes;
pub(crate) mod dynamic;
pub(crate) mod java_options;
pub(crate) mod java_pattern;
pub(crate) mod java_proxy;
pub(crate) mod names;
pub(crate) mod properties;
pub(crate) mod protocol;
pub(crate) mod providers;
