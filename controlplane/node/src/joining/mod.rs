//! Refuses a cluster that this node cannot serve, before its broker registers (controlplane/CLUSTER.md rule 10).
//!
//! Most checks concern clusters of Apache Kafka, and stop only a new node. One that has served there gets a warning:
//! its replicas may be needed, and a refusal would turn a restart into an outage.

mod obstacles;
#[cfg(test)]
mod tests;

use crate::metadata::features::unsupported_level;
use crate::metadata::pipeline::MetadataPipeline;
use crate::network::controller_software::ControllerSoftware;
use crate::surroundings::SharedParts;
use obstacles::JoiningBroker;

/// A message names so many obstacles, and counts the others.
const LISTED_MAX: usize = 50;
const OLDER_QUORUM: &str = "a controller of this cluster runs Apache Kafka older than 4.4, so Pollux cannot join its \
                            quorum. Start this node with process.roles=broker, or upgrade the controllers to 4.4 first";

pub(crate) struct JoinChecks {
    /// The broker has never tried to register.
    is_new_broker: bool,
    has_checked_levels: bool,
    has_checked_broker: bool,
}

/// Which roles know that the image has all that was committed at the start. An older image may have obstacles that
/// were removed later.
#[derive(Clone, Copy)]
pub(crate) struct CaughtUp {
    pub broker: bool,
    pub controller: bool,
}

impl JoinChecks {
    pub fn new(is_new_broker: bool) -> JoinChecks {
        JoinChecks { is_new_broker, has_checked_levels: false, has_checked_broker: false }
    }

    /// Why the node has to stop.
    pub fn refusal(&mut self, shared: &SharedParts, caught_up: CaughtUp) -> Option<String> {
        // A node learns the software of a controller before it fetches records. So the log of a refused node stays
        // empty, and its next start is refused too.
        if shared.sockets.controller_software() == ControllerSoftware::OlderKafka
            && shared.metadata.quorum().log_end().offset.0 == 0
            && shared.settings.current().cluster().is_controller
        {
            return Some(OLDER_QUORUM.to_owned());
        }
        let is_current = caught_up.broker || caught_up.controller || shared.metadata.is_controller();
        let mut reasons = Vec::from_iter(is_current.then(|| missing_authorizer(&shared.metadata)).flatten());
        if is_current && !std::mem::replace(&mut self.has_checked_levels, true) {
            let levels = shared.metadata.image().features.all_levels();
            reasons.extend(levels.filter_map(|(name, level)| unsupported_level(&name, level)));
        }
        if caught_up.broker && !std::mem::replace(&mut self.has_checked_broker, true) {
            let obstacles = obstacles_in_kafka(shared);
            if self.is_new_broker {
                reasons.extend(obstacles);
            } else if let Some(obstacles) = listed(obstacles) {
                tracing::warn!(obstacles, "this broker cannot serve all of its cluster; a new one would not start");
            }
        }
        listed(reasons)
    }
}

fn obstacles_in_kafka(shared: &SharedParts) -> Vec<String> {
    let is_kafka = shared.sockets.controller_software() != ControllerSoftware::Pollux;
    let Some(hello) = shared.link.hello().filter(|_| is_kafka) else { return Vec::new() };
    let broker = JoiningBroker {
        node: hello.node_id,
        listeners: &hello.listeners,
        settings: shared.settings.current(),
        image: shared.metadata.image(),
        active_controller: shared.metadata.quorum().leader(),
    };
    broker.obstacles()
}

/// Without an authorizer, this node would be a way around the ACLs of the others. That holds for a controller too,
/// because it checks the requests that brokers forward.
fn missing_authorizer(metadata: &MetadataPipeline) -> Option<String> {
    let count = metadata.image().acls.len();
    (count > 0 && !metadata.rules().authorizer().is_enabled() && metadata.has_other_nodes()).then(|| {
        format!(
            "the cluster has {count} ACLs, but this node has no authorizer, so it would allow every request. Set \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users, or delete \
             the ACLs with kafka-acls"
        )
    })
}

fn listed(mut reasons: Vec<String>) -> Option<String> {
    let count = reasons.len();
    if count <= 1 {
        return reasons.pop();
    }
    if count > LISTED_MAX {
        reasons.truncate(LISTED_MAX);
        reasons.push(format!("and {} more", count - LISTED_MAX));
    }
    Some(format!("this node cannot serve its cluster, for {count} reasons:\n{}", reasons.join("\n")))
}
