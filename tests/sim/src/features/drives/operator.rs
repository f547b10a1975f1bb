//! An operator who keeps moving replicas of all topics between drives, and often changes a move that is under way.

use crate::conditions::operator::is_served;
use crate::conditions::requests::move_to_drive;
use crate::multi_node::index_of;
use crate::multi_node::probe::{Call, Outcome, Probe, Sight};
use crate::node::LogRole;
use base::{NodeId, PartitionId, Random};
use sasl::SaslClient;
use std::time::Duration;
use wire::ErrorCode;
use workloads::{Checked, VersionedRequest, pick, some_time};

pub const CANCELLED: &str = "requests that cancel a move between drives";
pub const REDIRECTED: &str = "requests that give a move another drive";

pub struct Mover {
    /// Those with several drives.
    brokers: Vec<NodeId>,
    login: Option<SaslClient>,
    /// Zero while it moves nothing by itself.
    pub pause_max: Duration,
    pause: Duration,
    /// It asks for this next.
    pub wish: Option<(NodeId, PartitionId, usize)>,
    /// Any other request that it has to send once.
    pub errand: Option<(NodeId, VersionedRequest)>,
    random: Random,
}

impl Mover {
    pub fn new(brokers: Vec<NodeId>, login: Option<SaslClient>, random: Random) -> Mover {
        Mover { brokers, login, pause_max: Duration::ZERO, pause: Duration::ZERO, wish: None, errand: None, random }
    }

    fn some_wish(&mut self, sight: &mut Sight<'_>) -> Option<(NodeId, PartitionId, usize)> {
        let node = pick(&mut self.random, &self.brokers);
        let broker = sight.machines[index_of(node)].data_plane()?;
        let role = if self.random.chance(1, 3) { LogRole::Spare } else { LogRole::Current };
        let logs = Vec::from_iter(broker.logs().filter(|it| it.role == role).map(|it| it.log.id()));
        let id = pick(&mut self.random, Some(&logs).filter(|logs| !logs.is_empty())?);
        let to = self.random.below(broker.drives.len() as u64) as usize;
        if let Some((current, future)) = broker.drive_of(id, LogRole::Current).zip(broker.drive_of(id, LogRole::Spare))
        {
            sight.observer.situations().count_if(to != future, if to == current { CANCELLED } else { REDIRECTED });
        }
        Some((node, id, to))
    }
}

impl Probe for Mover {
    fn pause(&self) -> Duration {
        self.pause.max(Duration::from_millis(20))
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        self.pause = some_time(&mut self.random, self.pause_max);
        if let Some((node, request)) = self.errand.take() {
            return Some(Call::new(node, self.login.clone(), request));
        }
        let is_wished = self.wish.is_some();
        let (node, id, to) =
            self.wish.take().or_else(|| (!self.pause_max.is_zero()).then(|| self.some_wish(sight))?)?;
        let metadata = sight.observer.metadata();
        tracing::info!(node = node.0, to, "MOVE {}", metadata.name(id));
        let request = move_to_drive(metadata.topic_name(id), id.index.0, to);
        // The connection of the last call may have ended long ago.
        Some(Call {
            timeout: Duration::from_millis(500),
            connects_anew: is_wished,
            ..Call::new(node, self.login.clone(), request)
        })
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        tracing::debug!(node = call.node.0, "MOVE ends with {outcome:?}");
        if matches!(outcome, Outcome::Failed(ErrorCode::ReplicaNotAvailable)) {
            return Ok(());
        }
        is_served(call, &outcome).map(drop)
    }
}
