//! What a driver needs to run a workload.

use crate::dialect::Dialect;
use crate::requests::{REPLICAS_MAX, move_leaders};
use crate::{History, ModelClient, Shared, Situations, VersionedRequest};
use base::{NodeId, Random};
use std::time::Duration;

/// A driver calls the methods in the order in which they stand here. All workloads can share one cluster and one
/// `History`, because their topics, groups and transactional ids differ.
pub trait Workload {
    fn name(&self) -> &'static str;

    /// Lines of the form `key=value`. If two workloads name one key, either value will do.
    fn broker_settings(&self) -> Vec<String>;

    /// The driver runs these one after the other, each until it is done.
    fn setup(&mut self) -> Vec<Participant>;

    /// These run side by side, under faults.
    fn clients(&mut self) -> Vec<Participant>;

    /// Causes one fault of the clients.
    fn disturb(&mut self) {}

    /// The faults have ended.
    fn calm(&mut self, _: &History) {}

    /// The driver waits for this and for `Carrier::has_advanced_since`. Then it calls `History::end_workload`, and waits
    /// for `Carrier::is_at_rest`.
    fn has_recovered(&self, _: &History) -> bool {
        true
    }

    /// The driver runs these one after the other. They use only Kafka's protocol. An audit can be repeated.
    fn audit(&mut self) -> Vec<Participant>;

    /// What the workload has counted outside the `History`.
    fn situations(&self) -> Situations {
        Situations::default()
    }
}

/// What a workload knows of its cluster and of the run.
#[derive(Clone, Debug)]
pub struct WorkloadSite {
    pub brokers: Vec<NodeId>,
    /// The partitions of each coordinator's topic.
    pub coordinator_partitions: u32,
    /// Operators spread their changes over this time.
    pub time_with_faults: Duration,
    /// The longest pause between two requests of a client of records.
    pub pause_max: Duration,
    /// Operators may reassign partitions.
    pub moves_replicas: bool,
}

impl WorkloadSite {
    /// The settings that every workload needs.
    pub fn broker_settings(&self) -> Vec<String> {
        let replicas = self.replicas();
        let mut settings = vec![format!("default.replication.factor={replicas}")];
        for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            settings.push(format!("{topic}.num.partitions={}", self.coordinator_partitions));
            settings.push(format!("{topic}.replication.factor={replicas}"));
        }
        for key in ["min.insync.replicas", "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"] {
            settings.push(format!("{key}={}", replicas / 2 + 1));
        }
        settings
    }

    pub(crate) fn replicas(&self) -> usize {
        self.brokers.len().min(REPLICAS_MAX)
    }

    /// An operator's task that gives a topic other leaders, if the site allows that.
    pub(crate) fn some_move(&self, topic: &str, partitions: u32, random: &mut Random) -> Option<Vec<VersionedRequest>> {
        (self.moves_replicas && self.brokers.len() > 1).then(|| move_leaders(topic, partitions, &self.brokers, random))
    }
}

/// A client, and how its carrier treats it.
#[derive(Debug)]
pub struct Participant {
    pub(crate) name: String,
    pub(crate) client: Box<dyn ModelClient>,
    pub(crate) dialect: Dialect,
    /// This broker gets the requests that need no leader and no coordinator.
    pub(crate) broker: Option<NodeId>,
    /// The client never ends, because the audit needs it.
    pub(crate) stays: bool,
    /// The client may have nothing to do, so its workload checks its progress in another way.
    pub(crate) is_occasional: bool,
    /// When this is set, the carrier drops all connections.
    pub(crate) disconnects: Option<Shared<bool>>,
}

impl Participant {
    pub fn new(name: impl Into<String>, client: impl ModelClient + 'static) -> Participant {
        Participant { name: name.into(), ..Participant::from(Box::new(client) as Box<dyn ModelClient>) }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn speaking(self, dialect: Dialect) -> Participant {
        Participant { dialect, ..self }
    }

    pub fn at(self, broker: NodeId) -> Participant {
        Participant { broker: Some(broker), ..self }
    }

    pub fn staying(self) -> Participant {
        Participant { stays: true, ..self }
    }

    pub fn occasional(self) -> Participant {
        Participant { is_occasional: true, ..self }
    }
}

impl From<Box<dyn ModelClient>> for Participant {
    fn from(client: Box<dyn ModelClient>) -> Participant {
        let name = "a client of the driver".to_owned();
        Participant {
            name,
            client,
            dialect: Dialect::Plain,
            broker: None,
            stays: false,
            is_occasional: false,
            disconnects: None,
        }
    }
}
