//! Cases in which real applications use transactions and groups. Their sources are in
//! `tests/conformance/applications`.
//!
//! Each case computes the result that it expects, so a run against one broker proves as much as a comparison.

mod campaign;
mod connect;
mod consumers;
mod copier;
mod groups;
mod instance;
mod libraries;
mod records;
mod schemas;
pub(crate) mod share;
mod streams;
mod telemetry;

use crate::Result;
use crate::cases::case::{Case, CaseContext};
use campaign::RunningApplication;
use consumers::Library;
pub use groups::broker_settings;
pub(crate) use groups::quick_rebalances;
pub(crate) use instance::JavaProgram;
pub(crate) use libraries::python_program;
pub(crate) use streams::RestorableStreams;

/// The applications that also run through the faults of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub enum ExactlyOnce {
    /// Kafka's TransactionalMessageCopier
    Copier,
    /// Kafka Streams with exactly_once_v2
    Streams,
    /// The same with the streams protocol. An instance is killed with each node
    StreamsProtocol,
}

pub(crate) fn start(context: &CaseContext<'_>, which: ExactlyOnce) -> Result<Box<dyn RunningApplication>> {
    Ok(match which {
        ExactlyOnce::Copier => Box::new(copier::start(context, copier::Assignment::ByGroup)?),
        ExactlyOnce::Streams => Box::new(streams::start(context, "classic")?),
        ExactlyOnce::StreamsProtocol => Box::new(streams::start(context, "streams")?),
    })
}

/// Returns the cases, the longest first.
pub fn cases() -> Vec<Case> {
    vec![
        Case::new("app/streams", |context| streams::start(context, "classic")?.run()),
        Case::new("app/streams-protocol", |context| streams::start(context, "streams")?.run()),
        Case::new("app/copier/group", |context| copier::start(context, copier::Assignment::ByGroup)?.run()),
        Case::new("app/share/java", share::java),
        Case::new("app/share/python", share::python),
        Case::new("app/connect", connect::file_to_file),
        Case::new("app/copier/assigned", |context| copier::start(context, copier::Assignment::Fixed)?.run()),
        Case::new("app/consumers/java", |context| Library::Java.consume(context)),
        Case::new("app/consumers/python", |context| Library::Python.consume(context)),
        Case::new("app/consumers/go", |context| Library::Go.consume(context)),
        Case::new("app/share/go", share::go),
        Case::new("app/schemas", schemas::serializers),
        Case::new("app/telemetry", telemetry::producers),
        Case::new("app/python", libraries::python),
        Case::new("app/go", libraries::go),
    ]
}
