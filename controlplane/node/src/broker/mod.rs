//! This node's broker as the controller sees it: its life cycle, its ISR changes, the directories of its replicas and
//! its producer ids. Their requests have connections of their own, so that the requests of clients cannot delay a
//! heartbeat.

pub(crate) mod custody;
mod heartbeats;
mod isr_proposals;
pub(crate) mod life_cycle;
mod lineage;
pub(crate) mod loading;
mod older_copies;
mod registration_decision;
pub(crate) mod requests;
mod run_file;
pub(crate) mod run_record;
pub(crate) mod unserved_tail;

use crate::admin::client_request::ClientRequest;
use crate::balancing::relay::messages::{Order, orders_from_tags};
use crate::dataplane::link_end::Caller;
use crate::drives::{Drives, alter_request};
use crate::network::controller_client::{ControllerCall, ControllerClient};
use crate::surroundings::Surroundings;
use access::{AclOperation, AclResource};
use base::{Monotonic, Uuid};
use bytes::Bytes;
use custody::{Custody, RepairStatistics};
use image::Publication;
use inquiry::{LISTED_DEFECTS_MAX, LeaderDefect};
use isr_proposals::IsrProposals;
use life_cycle::{BrokerAction, BrokerContext, BrokerStep, LifeCycle};
use link::{ForwardedRequest, IMAGE_ITEMS_MAX, IsrProposal, ReplicaReport, ToDataplane};
use mistakes::Mistake;
use requests::producer_id_block;
use settings::BrokerSettings;
use std::time::Duration;
use wire::{RequestKind, ResponseKind};

/// The pause after a request for producer ids has failed.
const PRODUCER_IDS_PAUSE: Duration = Duration::from_millis(100);

/// Who gets a block of producer ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerIdUser {
    Dataplane,
    Coordinators,
}

/// What the rest of the node has to do for the broker.
#[derive(Debug)]
pub(crate) enum BrokerOutput {
    /// Replace the file of the data plane's run, and call `LifeCycle::on_run_stored` when it is durable.
    StoreRun(Bytes),
    /// Send the data plane hello and its images, and from then on every change.
    Serve { incarnation: Uuid },
    /// The controller has accepted a heartbeat, and the broker is not fenced.
    SessionRenewed,
    /// A block for the transaction coordinators.
    ProducerIds { first: i64, count: u32 },
    /// Ask brokers for the controller, which may have no route to them.
    Relay(Vec<Order>),
    /// The control plane cannot continue.
    Fail(String),
    /// The node must not run with these settings.
    Refuse(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    LifeCycle(BrokerStep),
    Isr,
    Directories,
    ProducerIds(ProducerIdUser),
}

struct BrokerCall {
    purpose: Purpose,
    request: RequestKind,
}

impl ControllerCall for BrokerCall {
    fn request(&self) -> &RequestKind {
        &self.request
    }

    fn awaits_records(&self) -> bool {
        let is_step = matches!(self.purpose, Purpose::LifeCycle(step) if step != BrokerStep::Heartbeat);
        (is_step && !Mistake::RestartTrustsLocalImage.is_made()) || self.purpose == Purpose::Directories
    }
}

pub(crate) struct Broker {
    life_cycle: LifeCycle,
    controller: ControllerClient<BrokerCall>,
    proposals: IsrProposals,
    custody: Custody,
    /// These responses follow the orders that they cause, so that the next DescribeLogDirs shows the future replicas.
    unanswered: Vec<(Caller, ResponseKind)>,
    /// One entry for each block of producer ids that has not been asked for yet.
    wanted_blocks: Vec<ProducerIdUser>,
    blocks_paused_until: Option<Monotonic>,
    outputs: Vec<BrokerOutput>,
}

impl Broker {
    pub fn new(life_cycle: LifeCycle, settings: &BrokerSettings) -> Broker {
        let client_id = format!("broker-{}", life_cycle.identity().node());
        Broker {
            custody: Custody::new(life_cycle.is_first_start()),
            life_cycle,
            // A heartbeat that is lost leaves time for another within the session.
            controller: ControllerClient::new(client_id, session_timeout(settings) / 2),
            proposals: IsrProposals::default(),
            unanswered: Vec::new(),
            wanted_blocks: Vec::new(),
            blocks_paused_until: None,
            outputs: Vec::new(),
        }
    }

    pub fn life_cycle(&self) -> &LifeCycle {
        &self.life_cycle
    }

    pub fn life_cycle_mut(&mut self) -> &mut LifeCycle {
        &mut self.life_cycle
    }

    pub fn propose_isr(&mut self, proposals: Vec<IsrProposal>) {
        self.proposals.add(proposals);
    }

    /// The reports concern the copies on this drive.
    pub fn on_reports(&mut self, directory: Uuid, reports: Vec<ReplicaReport>) {
        self.custody.on_reports(directory, reports);
    }

    pub fn on_publication(&mut self, publication: &Publication, drives: &Drives) {
        self.custody.on_publication(self.life_cycle.identity().node(), publication, drives);
    }

    /// Takes an AlterReplicaLogDirs.
    pub fn alter_log_dirs(&mut self, from: &ForwardedRequest, request: ClientRequest, node: &mut Surroundings<'_>) {
        let ClientRequest { caller, sender, body } = request;
        let RequestKind::AlterReplicaLogDirs(body) = body else { unreachable!("the caller has looked at the API") };
        let protocol = node.settings.security_protocol(&from.listener_name);
        let requester = node.metadata.rules().requester(caller.api, &sender, protocol);
        let response = if requester.rights.allows(AclOperation::Alter, AclResource::Cluster) {
            alter_request::alter(node.link.drives_mut(), &body, node.metadata.image())
        } else {
            alter_request::denial(&body)
        };
        self.unanswered.push((caller, response.into()));
    }

    pub fn repair_statistics(&self) -> RepairStatistics {
        self.custody.statistics()
    }

    /// The defects of this node's replicas that keep clients from reading or writing.
    pub fn leader_defects(&self, own: base::NodeId, topics: &image::TopicsImage) -> Vec<LeaderDefect> {
        let leads = |id| topics.partition(id).is_some_and(|partition| partition.leader == Some(own));
        let felt = self.custody.defects().filter(|(id, kind)| *kind != link::DefectKind::Stale && leads(*id));
        let listed = felt.take(LISTED_DEFECTS_MAX).map(|(id, kind)| LeaderDefect {
            topic_id: id.topic.0.to_string(),
            partition: id.index.0,
            is_suspect: kind == link::DefectKind::Suspect,
        });
        listed.collect()
    }

    /// The broker asks until it gets the blocks.
    pub fn allocate_producer_ids(&mut self, user: ProducerIdUser, blocks: u32) {
        self.wanted_blocks.extend(std::iter::repeat_n(user, blocks as usize));
    }

    /// The data plane has disconnected. The next one says anew what it needs.
    pub fn on_link_lost(&mut self, node: &mut Surroundings<'_>) {
        let of_dataplane = [Purpose::Isr, Purpose::Directories, Purpose::ProducerIds(ProducerIdUser::Dataplane)];
        self.controller.cancel(node.sockets, |call| of_dataplane.contains(&call.purpose));
        self.proposals = IsrProposals::default();
        self.custody.on_link_lost();
        self.unanswered.clear();
        self.wanted_blocks.retain(|user| *user != ProducerIdUser::Dataplane);
        let actions = self.life_cycle.on_link_lost(node.metadata.image());
        self.carry_out(actions, node);
    }

    /// Returns true if anything happened. Call `take_outputs` afterwards.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let actions = context(node).map(|context| self.life_cycle.advance(&context)).unwrap_or_default();
        let mut has_work = !actions.is_empty();
        self.carry_out(actions, node);
        has_work |= self.advance_custody(node);
        self.unanswered.drain(..).for_each(|(caller, response)| node.link.respond(caller, &response));
        let (identity, epoch) = (self.life_cycle.identity(), self.life_cycle.epoch());
        if let Some(request) =
            self.proposals.next_request(identity.node(), epoch.filter(|_| node.link.is_initialized()), now)
        {
            self.controller.call(BrokerCall { purpose: Purpose::Isr, request: request.into() }, now);
        }
        self.blocks_paused_until = self.blocks_paused_until.filter(|until| *until > now);
        if let (Some(epoch), None) = (epoch, self.blocks_paused_until) {
            for purpose in self.wanted_blocks.drain(..).map(Purpose::ProducerIds) {
                self.controller.call(BrokerCall { purpose, request: identity.producer_ids(epoch).into() }, now);
            }
        }
        has_work |= self.controller.advance(node.metadata, node.sockets, node.now);
        for (call, result) in self.controller.take_results() {
            self.on_result(call.purpose, result.ok(), node);
        }
        has_work
    }

    /// Returns true if the life cycle has a next step.
    fn advance_custody(&mut self, node: &mut Surroundings<'_>) -> bool {
        let has_drive = node.link.hello().is_some_and(|hello| hello.working_drives().next().is_some());
        let epoch = self.life_cycle.epoch().filter(|_| has_drive);
        let older = node.link.hello().map(|hello| self.life_cycle.older_drives(hello)).unwrap_or_default();
        if let Some(request) = self.custody.advance(epoch, &older, node) {
            let call = BrokerCall { purpose: Purpose::Directories, request: request.into() };
            self.controller.call(call, node.now.monotonic);
        }
        if self.custody.take_wish_for_unclean_registration() {
            self.life_cycle.register_unclean();
            return true;
        }
        // If the registration is gone or the device has failed, the heartbeats deal with that.
        let own = node.metadata.image().cluster.broker(self.life_cycle.identity().node());
        let own = own.filter(|own| Some(own.epoch.0) == epoch);
        if let Some(run) =
            self.life_cycle.end_first_start_if(|| own.is_some_and(|own| self.custody.has_placed_all(own)))
        {
            self.outputs.push(BrokerOutput::StoreRun(run));
            return true;
        }
        self.life_cycle.end_placing_if(|| own.is_none_or(|own| !own.fenced || self.custody.has_placed_all(own)))
    }

    pub fn take_outputs(&mut self) -> Vec<BrokerOutput> {
        std::mem::take(&mut self.outputs)
    }

    /// Responses that wait for their records.
    pub fn held(&self) -> usize {
        self.controller.held()
    }

    /// Without a data plane, the life cycle can do nothing.
    pub fn next_deadline(&self, has_dataplane: bool) -> Option<Monotonic> {
        Monotonic::earliest([
            self.life_cycle.next_deadline().filter(|_| has_dataplane),
            self.controller.next_deadline(),
            self.proposals.next_deadline(),
            self.custody.next_deadline().filter(|_| has_dataplane),
            self.blocks_paused_until,
        ])
    }

    fn carry_out(&mut self, actions: Vec<BrokerAction>, node: &mut Surroundings<'_>) {
        for action in actions {
            match action {
                BrokerAction::Request(step, request) => {
                    // The response to an earlier request must not pass for the response to this one.
                    self.controller.cancel(node.sockets, |call| matches!(call.purpose, Purpose::LifeCycle(_)));
                    let call = BrokerCall { purpose: Purpose::LifeCycle(step), request: *request };
                    self.controller.call(call, node.now.monotonic);
                }
                BrokerAction::RenewSession => {
                    node.link.send(ToDataplane::SessionRenewed);
                    self.outputs.push(BrokerOutput::SessionRenewed);
                }
                BrokerAction::RaiseDriveEpochs(epoch) => node.link.send(ToDataplane::RaiseDriveEpochs(epoch)),
                BrokerAction::RefuseDataplane(reason) => node.link.refuse(reason),
                BrokerAction::StoreRun(content) => self.outputs.push(BrokerOutput::StoreRun(content)),
                BrokerAction::Serve { incarnation } => self.outputs.push(BrokerOutput::Serve { incarnation }),
                BrokerAction::Fail(error) => self.outputs.push(BrokerOutput::Fail(error)),
                BrokerAction::Refuse(reason) => self.outputs.push(BrokerOutput::Refuse(reason)),
            }
        }
    }

    fn on_result(&mut self, purpose: Purpose, response: Option<ResponseKind>, node: &mut Surroundings<'_>) {
        let now = node.now.monotonic;
        match purpose {
            Purpose::LifeCycle(step) => {
                if let Some(ResponseKind::BrokerHeartbeat(response)) = &response
                    && !response.unknown_tags.is_empty()
                {
                    self.outputs.push(BrokerOutput::Relay(orders_from_tags(&response.unknown_tags)));
                }
                let actions = context(node).map(|context| self.life_cycle.on_result(step, response.as_ref(), &context));
                self.carry_out(actions.unwrap_or_default(), node);
            }
            Purpose::Isr => {
                let response = if let Some(ResponseKind::AlterPartition(it)) = &response { Some(it) } else { None };
                for answers in self.proposals.on_response(response, now).chunks(IMAGE_ITEMS_MAX) {
                    node.link.send(ToDataplane::IsrAnswers(answers.to_vec()));
                }
            }
            Purpose::Directories => match &response {
                Some(ResponseKind::AssignReplicasToDirs(response)) => self.custody.on_response(Some(response), node),
                _ => self.custody.on_response(None, node),
            },
            Purpose::ProducerIds(user) => match (response.as_ref().and_then(producer_id_block), user) {
                (Some((first, count)), ProducerIdUser::Coordinators) => {
                    self.outputs.push(BrokerOutput::ProducerIds { first, count });
                }
                (Some((first, count)), ProducerIdUser::Dataplane) => {
                    node.link.send(ToDataplane::ProducerIds { first, count })
                }
                (None, _) => {
                    self.wanted_blocks.push(user);
                    self.blocks_paused_until = Some(now + PRODUCER_IDS_PAUSE);
                }
            },
        }
    }
}

/// `None` while no data plane is connected.
fn context<'a>(node: &'a Surroundings<'_>) -> Option<BrokerContext<'a>> {
    Some(BrokerContext {
        now: node.now.monotonic,
        hello: node.link.hello()?,
        stored: node.link.stored(),
        is_served: node.link.is_initialized(),
        image: node.metadata.image(),
        settings: node.settings,
        has_other_nodes: node.metadata.has_other_nodes(),
        has_caught_up: node.metadata.has_caught_up(),
        dataplane_is_silent: node.link.is_silent(),
        drives: node.link.drives(),
    })
}

pub(crate) fn session_timeout(settings: &BrokerSettings) -> Duration {
    Duration::from_millis(u64::try_from(settings.typed().broker_session_timeout_ms).unwrap_or(0))
}
