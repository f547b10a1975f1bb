//! SCRAM (RFC 5802) as Kafka speaks it.

pub(crate) mod keys;
