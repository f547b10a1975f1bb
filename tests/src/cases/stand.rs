//! One set of brokers, on which one thread runs its cases.

use super::traps::groups::coordinated;
use crate::jvm::Runner;
use crate::node::{BrokerOptions, BrokerProcess};
use crate::raw::RawConnection;
use crate::reference::Kafka;
use crate::{Result, raw_share, transactional};
use std::cell::RefCell;

/// The brokers that are compared, and the JVM for Kafka's clients and tools.
pub struct ComparedBrokers {
    pub brokers: Vec<Box<dyn BrokerProcess>>,
    pub java: RefCell<Runner>,
    /// The options of an Apache Kafka that starts when the first case needs it.
    pub deferred_kafka: Option<BrokerOptions>,
}

impl ComparedBrokers {
    pub(super) fn wait_for_coordinators(&self) -> Result<()> {
        self.brokers.iter().try_for_each(|broker| wait_for_coordinators(broker.as_ref()))
    }

    /// Starts the deferred Kafka, if there is one. It becomes the first broker.
    pub(super) fn start_kafka(&mut self) -> Result<()> {
        let Some(options) = self.deferred_kafka.take() else { return Ok(()) };
        self.brokers.insert(0, Box::new(Kafka::start_new(&options)?));
        wait_for_coordinators(self.brokers[0].as_ref())
    }

    pub fn stop(self) -> Result<()> {
        for mut broker in self.brokers {
            broker.stop()?;
        }
        self.java.into_inner().finish()
    }
}

/// Waits until the broker has its internal topics, and has loaded all their partitions. Otherwise a result would depend
/// on the cases before it, and on how fast a broker loads.
fn wait_for_coordinators(broker: &dyn BrokerProcess) -> Result<()> {
    let mut raw = RawConnection::new(broker.address());
    transactional::wait_for_coordinators(&mut raw)?;
    raw_share::wait_for_coordinators(&mut raw)?;
    // Consecutive characters have consecutive hashes, so these groups cover every partition.
    ('0'..='z').try_for_each(|group| coordinated(&mut raw, &group.to_string()))
}
