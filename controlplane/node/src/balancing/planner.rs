//! Asks the brokers for their sizes, and then has a plan made.

use super::plan_job::{FinishedPlan, PlanJob};
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use crate::surroundings::Surroundings;
use balancer::{BrokerRole, ReplicaSizes};
use base::{Monotonic, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;
use wire::messages::DescribeLogDirsRequest;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

struct SizesOf(NodeId);

impl PeerRequest for SizesOf {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        ApiKey::DescribeLogDirs
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok(DescribeLogDirsRequest { topics: None, ..Default::default() }.into())
    }
}

enum Stage {
    Idle,
    Asking { job: Box<PlanJob>, unanswered: usize },
    Computing { is_wanted: bool },
    Done(FinishedPlan),
}

pub(super) struct Planner {
    brokers: PeerClient<SizesOf>,
    stage: Stage,
    /// No plan follows the answers.
    only_measures: bool,
}

impl Default for Planner {
    fn default() -> Planner {
        Planner {
            brokers: PeerClient::new("balancer".to_owned(), REQUEST_TIMEOUT),
            stage: Stage::Idle,
            only_measures: false,
        }
    }
}

impl Planner {
    pub fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    pub fn begin(&mut self, roles: BTreeMap<i32, BrokerRole>, evens_out: bool, node: &Surroundings<'_>) {
        debug_assert!(self.is_idle());
        let image = node.metadata.controller().image().clone();
        let listener = node.settings.cluster().inter_broker_listener;
        let mut unanswered = 0;
        for broker in image.cluster.brokers.values().filter(|broker| broker.is_active()) {
            let Some(endpoint) = broker.endpoints.iter().find(|endpoint| endpoint.name == listener.as_str()) else {
                report_unmeasured(broker.id, &format!("it has no listener {listener}"));
                continue;
            };
            let address = PeerAddress { host: endpoint.host.clone(), port: endpoint.port };
            self.brokers.send(address, SizesOf(broker.id), node.now.monotonic);
            unanswered += 1;
        }
        let job = Box::new(PlanJob { image, roles, directories: BTreeMap::new(), evens_out });
        self.stage = Stage::Asking { job, unanswered };
        self.only_measures = false;
    }

    /// Asks for the sizes that `take_sizes` returns.
    pub fn measure(&mut self, node: &Surroundings<'_>) {
        self.begin(BTreeMap::new(), false, node);
        self.only_measures = true;
    }

    pub fn take_sizes(&mut self) -> Option<ReplicaSizes> {
        let sizes = match &self.stage {
            Stage::Asking { job, unanswered: 0 } if self.only_measures => job.sizes(),
            _ => return None,
        };
        self.stage = Stage::Idle;
        Some(sizes)
    }

    /// Lets a measurement go on.
    pub fn abandon_plan(&mut self, sockets: &mut Sockets) {
        if !self.only_measures {
            self.abandon(sockets);
        }
    }

    pub fn abandon(&mut self, sockets: &mut Sockets) {
        self.brokers.abandon(sockets, |_| true);
        self.stage = match self.stage {
            Stage::Computing { .. } => Stage::Computing { is_wanted: false },
            _ => Stage::Idle,
        };
    }

    pub fn advance(&mut self, sockets: &mut Sockets, now: Monotonic) {
        for (SizesOf(broker), response) in self.brokers.advance(sockets, now) {
            let Stage::Asking { job, unanswered } = &mut self.stage else { unreachable!("nothing was asked") };
            *unanswered -= 1;
            match response {
                Some(ResponseKind::DescribeLogDirs(response)) => match response.error_code {
                    0 => _ = job.directories.insert(broker.0, response.results),
                    code => report_unmeasured(broker, &ErrorCode::name_of(code).to_string()),
                },
                _ => report_unmeasured(broker, "it does not answer"),
            }
        }
    }

    pub fn take_job(&mut self) -> Option<Box<PlanJob>> {
        match std::mem::replace(&mut self.stage, Stage::Computing { is_wanted: true }) {
            Stage::Asking { job, unanswered: 0 } if !self.only_measures => return Some(job),
            other => self.stage = other,
        }
        None
    }

    pub fn on_planned(&mut self, plan: FinishedPlan) {
        if let Stage::Computing { is_wanted } = self.stage {
            self.stage = if is_wanted { Stage::Done(plan) } else { Stage::Idle };
        }
    }

    pub fn take_plan(&mut self) -> Option<FinishedPlan> {
        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Done(plan) => return Some(plan),
            other => self.stage = other,
        }
        None
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.brokers.next_deadline()
    }
}

fn report_unmeasured(broker: NodeId, reason: &str) {
    tracing::warn!(
        %broker,
        reason,
        "balancing cannot read the sizes of a broker, and gives it no replicas. Check that this node has the brokers' \
         inter.broker.listener.name with its security settings, and the right to describe the cluster"
    );
}
