//! What an operator's command asks a node about itself, where Kafka's protocol has no request for it.
//!
//! An *inquiry* travels in a tagged field of DescribeConfigs, and so does its answer. Apache Kafka and older releases
//! ignore the field, and answer the request as usual. `client` asks, `node` checks the rights, and `daemon` answers.
//! This crate also has the rules that several of them share: for log levels, and for overridden settings.
//! Invariants: only a request with an inquiry gets an answer. No answer has a secret or a record.
//! Tests: beside the code, and `controlplane/pollux/tests/insight`.
#![forbid(unsafe_code)]

mod log_levels;
mod messages;
mod overrides;

pub use log_levels::{LogLevel, LogLevels, ROOT_LOGGER};
pub use messages::{
    CLIENT_WATCH_MAX, ClientIdentity, ClientList, ClientTraffic, Inquiry, InquiryAnswer, LISTED_CLIENTS_MAX,
    LISTED_DEFECTS_MAX, LeaderDefect, ListenerCertificate, NodeReport, ProcessLog,
};
pub use overrides::{OverriddenSetting, SettingLayer};
