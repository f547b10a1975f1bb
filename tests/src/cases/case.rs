//! A conformance case and its surroundings.

use crate::jvm::Runner;
use crate::node::{BrokerOptions, BrokerProcess};
use crate::raw::RawConnection;
use crate::{Fault, Result};
pub use harness::Skip;
use serde_json::Value;
use std::cell::RefCell;
use std::net::SocketAddr;
use wire::ApiKey;

/// The broker, the clients and the names that a case uses.
pub struct CaseContext<'a> {
    pub broker: &'a mut dyn BrokerProcess,
    /// A `RefCell`, so that a case can borrow the other fields at the same time.
    pub java: &'a RefCell<Runner>,
    /// Prefix of every name that the case creates. It is removed from the result.
    pub prefix: String,
    /// APIs that all brokers of this run have.
    pub served: &'a [ApiKey],
    /// Cases about size run at full size.
    pub long: bool,
}

impl CaseContext<'_> {
    pub fn address(&self) -> SocketAddr {
        self.broker.address()
    }

    pub fn raw(&self) -> RawConnection {
        RawConnection::new(self.address())
    }

    /// Starts another node of the same kind for this case alone, for other settings or restarts.
    pub fn own_node(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        self.broker.another(options)
    }

    pub fn name(&self, plain: &str) -> String {
        format!("{}{plain}", self.prefix)
    }
}

type Run = Box<dyn Fn(&mut CaseContext<'_>) -> Result<Value> + Send + Sync>;

pub struct Case {
    pub name: String,
    pub run: Run,
    /// The files and folders below `tests` that decide what Apache Kafka answers. Without any, Kafka always runs the case.
    pub sources: Vec<&'static str>,
}

impl Case {
    pub fn new(
        name: impl Into<String>,
        run: impl Fn(&mut CaseContext<'_>) -> Result<Value> + Send + Sync + 'static,
    ) -> Case {
        Case { name: name.into(), run: Box::new(run), sources: Vec::new() }
    }

    pub(crate) fn defined_in(self, sources: &[&'static str]) -> Case {
        Case { sources: sources.to_vec(), ..self }
    }
}

/// Apache Kafka cannot run this case, for this reason. Then Pollux runs the case alone, and must complete it.
#[derive(Debug)]
pub struct KafkaCannotRun(pub String);

impl std::fmt::Display for KafkaCannotRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for KafkaCannotRun {}

/// Returns the reason if the case ended with `Skip`.
pub fn skipped(fault: &Fault) -> Option<&str> {
    fault.downcast_ref::<Skip>().map(|skip| skip.0.as_str())
}
