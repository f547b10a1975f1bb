//! Runs a control plane with a disk in memory and a simulated data plane.

pub mod cluster;
pub mod disk;
pub mod peer;
pub mod plane;

use base::{Monotonic, NodeId, Now, Principal, Random, SortedMap, Uuid, WallMillis};
use bytes::{Bytes, BytesMut};
use disk::MemoryDisk;
use link::{ForwardedRequest, ToControlPlane, ToDataplane};
use plane::Plane;
use pollux_node::{
    ControlPlane, ControlPlaneEvent, ControlPlaneJob, ControlPlaneOptions, ControlPlaneOutputs, ControlPlaneStartError,
    ControlPlaneStatus, DiskWork, ExitReason, NetworkWork, format_steps,
};
use settings::NodeConfig;
use std::collections::VecDeque;
use std::time::Duration;
use wire::{ApiKey, Decoder, Request, ResponseKind};

pub const CLUSTER: &str = "VAZU95LYRcG9RbcNAfiwLA";
pub const NODE: NodeId = NodeId(1);
pub const LISTENER: &str = "PLAINTEXT";

pub fn options(overrides: &[&str]) -> ControlPlaneOptions {
    let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
    let settings = NodeConfig::laptop(&overrides).expect("a configuration").broker;
    ControlPlaneOptions { node: NODE, settings }
}

pub fn formatted() -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    disk.files.apply(&format_steps(CLUSTER, NODE, Uuid(0x5000), &Default::default(), Now::default()));
    disk
}

/// A control plane with its files. The data plane may be connected.
pub struct World {
    pub node: ControlPlane,
    pub disk: MemoryDisk,
    pub plane: Option<Plane>,
    pub now: Now,
    pub end: Option<ExitReason>,
    pub refused: Option<String>,
    /// While this is set, no disk work is done.
    pub disk_stalls: bool,
    /// While this is set, no job runs.
    pub jobs_stall: bool,
    /// What the node wants done on its sockets.
    pub network: VecDeque<NetworkWork>,
    /// What the node has sent to the tier process.
    pub tier: Vec<tier_link::ControlToTier>,
    /// Of the client whose requests are forwarded.
    pub principal: Principal,
    pub client_id: String,
    pub disk_work: VecDeque<DiskWork>,
    jobs: VecDeque<ControlPlaneJob>,
    forwards: u64,
    options: ControlPlaneOptions,
}

impl World {
    pub fn new() -> World {
        World::start(options(&[]), formatted(), Now { monotonic: Monotonic(1), wall: WallMillis(1_700_000_000_000) })
            .expect("a formatted directory")
    }

    pub fn start(options: ControlPlaneOptions, disk: MemoryDisk, now: Now) -> Result<World, ControlPlaneStartError> {
        let mut world = World::load(options, disk, now)?;
        world.event(ControlPlaneEvent::Time);
        world.settle();
        Ok(world)
    }

    fn load(options: ControlPlaneOptions, disk: MemoryDisk, now: Now) -> Result<World, ControlPlaneStartError> {
        let random = Random::from_seed(now.monotonic.0);
        let (node, _) = ControlPlane::load(options.clone(), &disk.files, disk.run_file.as_deref(), now, random)?;
        Ok(World {
            node,
            disk,
            plane: None,
            now,
            end: None,
            refused: None,
            disk_stalls: false,
            jobs_stall: false,
            jobs: VecDeque::new(),
            network: VecDeque::new(),
            tier: Vec::new(),
            disk_work: VecDeque::new(),
            principal: Principal::anonymous(),
            client_id: "client".to_owned(),
            forwards: 0,
            options,
        })
    }

    /// Starts with a data plane that is connected and has applied all metadata.
    pub fn served() -> World {
        let mut world = World::new();
        world.connect(Plane::new(1));
        world.settle();
        assert!(world.status().ready, "{:?}", world.status());
        world
    }

    pub fn status(&self) -> ControlPlaneStatus {
        self.node.status(self.now)
    }

    pub fn connect(&mut self, plane: Plane) {
        let hello = plane.hello();
        let inventory = plane.inventory();
        self.plane = Some(plane);
        self.event(ControlPlaneEvent::Message(hello));
        inventory.into_iter().for_each(|message| self.event(ControlPlaneEvent::Message(message)));
    }

    pub fn plane(&mut self) -> &mut Plane {
        self.plane.as_mut().expect("a data plane is connected")
    }

    /// Loses the connection. The data plane continues.
    pub fn disconnect(&mut self) -> Plane {
        let plane = self.plane.take().expect("a data plane is connected");
        self.event(ControlPlaneEvent::LinkLost);
        plane
    }

    /// Kills the control plane and starts another one with its files.
    pub fn restart_node(mut self) -> World {
        let plane = self.plane.take();
        let now = Now { monotonic: self.now.monotonic + Duration::from_secs(1), wall: self.now.wall };
        let mut world = World::start(self.options, self.disk, now).expect("the files are whole");
        if let Some(plane) = plane {
            world.connect(plane.reconnected());
            world.settle();
        }
        world
    }

    /// As `restart_node`, but no disk work is done yet, and no data plane is connected.
    pub fn restart_node_stalled(self) -> World {
        let now = Now { monotonic: self.now.monotonic + Duration::from_secs(1), wall: self.now.wall };
        let mut world = World::load(self.options, self.disk, now).expect("the files are whole");
        world.disk_stalls = true;
        world.event(ControlPlaneEvent::Time);
        world
    }

    pub fn event(&mut self, event: ControlPlaneEvent) {
        let outputs = self.node.handle(event, self.now);
        self.take(outputs);
    }

    fn take(&mut self, outputs: ControlPlaneOutputs) {
        self.disk_work.extend(outputs.disk);
        self.jobs.extend(outputs.jobs);
        self.network.extend(outputs.network);
        self.tier.extend(outputs.tier);
        if let Some(plane) = &mut self.plane {
            outputs.messages.into_iter().for_each(|down| plane.take(down));
        }
        if let Some(why) = outputs.disconnect {
            self.refused = Some(why);
            self.plane = None;
            self.event(ControlPlaneEvent::LinkLost);
        }
        self.end = self.end.take().or(outputs.exit);
    }

    pub fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Lets disk, data plane and jobs do all their work.
    pub fn settle(&mut self) {
        while self.step() {}
    }

    /// Does one piece of disk work, passes one message from the data plane, or runs one job. False if there is none.
    pub fn step(&mut self) -> bool {
        let work = if self.disk_stalls { None } else { self.disk_work.pop_front() };
        if let Some(work) = work {
            let event = self.disk.run(work);
            self.event(event);
        } else if let Some(message) = self.plane.as_mut().and_then(Plane::work) {
            self.event(ControlPlaneEvent::Message(message));
        } else if let Some(job) = self.jobs.pop_front_if(|_| !self.jobs_stall) {
            self.event(ControlPlaneEvent::JobDone(job.run()));
        } else {
            return false;
        }
        true
    }

    /// Lets time pass from one deadline of the control plane to the next.
    pub fn pass(&mut self, time: Duration) {
        let end = self.now.monotonic + time;
        let start = self.now;
        loop {
            let next = self.node.next_deadline().map_or(end, |at| at.max(self.now.monotonic).min(end));
            self.now.monotonic = next;
            self.now.wall = WallMillis(start.wall.0 + next.since(start.monotonic).as_millis() as i64);
            self.event(ControlPlaneEvent::Time);
            self.settle();
            if next >= end {
                return;
            }
            if self.node.next_deadline().is_some_and(|at| at <= self.now.monotonic) {
                // With a deadline that stays in the past, the main loop would never sleep.
                self.event(ControlPlaneEvent::Time);
                self.settle();
                let still = self.node.next_deadline().filter(|at| *at <= self.now.monotonic);
                assert!(still.is_none(), "a deadline stays in the past: {still:?} at {:?}", self.now.monotonic);
            }
        }
    }

    /// Forwards a request without waiting for its answer.
    pub fn forward<R: Request>(&mut self, version: i16, request: &R) -> u64 {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).expect("the request fits its version");
        self.forward_bytes(R::API.code(), version, body.freeze())
    }

    pub fn forward_bytes(&mut self, api_key: i16, api_version: i16, body: Bytes) -> u64 {
        self.forwards += 1;
        let id = self.forwards;
        let is_large = body.len() > link::WHOLE_REQUEST_BYTES_MAX;
        let body_bytes = body.len() as u32;
        let body = if is_large {
            self.plane().bodies.insert(id, body);
            Bytes::new()
        } else {
            body
        };
        let forward = ForwardedRequest {
            id,
            connection: base::ConnectionId(7),
            listener: base::ListenerId(0),
            listener_name: LISTENER.to_owned(),
            principal: self.principal.to_string(),
            token_authenticated: self.principal.is_token_authenticated(),
            client_host: "/127.0.0.1".to_owned(),
            client_port: None,
            api_key,
            api_version,
            correlation_id: 1000 + id as i32,
            client_id: Some(self.client_id.clone()),
            client_software_name: String::new(),
            client_software_version: String::new(),
            body,
        };
        let request = Box::new(forward);
        self.event(ControlPlaneEvent::Message(if is_large {
            ToControlPlane::ForwardLarge { request, body_bytes }
        } else {
            ToControlPlane::Forward(request)
        }));
        id
    }

    /// The decoded response to a request, if it has come.
    pub fn answer(&mut self, id: u64, api: ApiKey, version: i16) -> Option<ResponseKind> {
        let bytes = self.plane().answers.remove(&id)?.expect("the connection is not closed");
        let mut decoder = Decoder::shared(&bytes);
        let correlation = wire::read_response_header(&mut decoder, api, version).expect("a header");
        assert_eq!(correlation, 1000 + id as i32);
        let response = ResponseKind::decode(api, version, &mut decoder).expect("a response");
        decoder.finish().expect("nothing follows");
        Some(response)
    }

    /// Sends a request and returns its response.
    pub fn ask<R: Request>(&mut self, version: i16, request: &R) -> R::Response
    where
        R::Response: TryFromKind,
    {
        let id = self.forward(version, request);
        self.settle();
        let response = self.answer(id, R::API, version).expect("an answer");
        R::Response::from_kind(response)
    }

    pub fn is_closed(&mut self, id: u64) -> bool {
        self.plane().answers.remove(&id) == Some(None)
    }
}

pub trait TryFromKind {
    fn from_kind(kind: ResponseKind) -> Self;
}

macro_rules! from_kind {
    ($($variant:ident $response:ident;)*) => {
        $(impl TryFromKind for wire::messages::$response {
            fn from_kind(kind: ResponseKind) -> Self {
                match kind {
                    ResponseKind::$variant(response) => response,
                    other => panic!("{:?} is another response", other.api()),
                }
            }
        })*
    };
}

from_kind! {
    AlterPartitionReassignments AlterPartitionReassignmentsResponse;
    AlterReplicaLogDirs AlterReplicaLogDirsResponse;
    CreateTopics CreateTopicsResponse;
    DeleteTopics DeleteTopicsResponse;
    CreatePartitions CreatePartitionsResponse;
    DescribeConfigs DescribeConfigsResponse;
    IncrementalAlterConfigs IncrementalAlterConfigsResponse;
    AlterConfigs AlterConfigsResponse;
    ListConfigResources ListConfigResourcesResponse;
    FindCoordinator FindCoordinatorResponse;
    DescribeQuorum DescribeQuorumResponse;
    UpdateFeatures UpdateFeaturesResponse;
    UnregisterBroker UnregisterBrokerResponse;
    UnregisterController UnregisterControllerResponse;
    AddRaftVoter AddRaftVoterResponse;
    RemoveRaftVoter RemoveRaftVoterResponse;
    InitProducerId InitProducerIdResponse;
    AddOffsetsToTxn AddOffsetsToTxnResponse;
    OffsetCommit OffsetCommitResponse;
    OffsetFetch OffsetFetchResponse;
    JoinGroup JoinGroupResponse;
    SyncGroup SyncGroupResponse;
    Heartbeat HeartbeatResponse;
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatResponse;
    StreamsGroupHeartbeat StreamsGroupHeartbeatResponse;
    ListGroups ListGroupsResponse;
    CreateAcls CreateAclsResponse;
    DeleteAcls DeleteAclsResponse;
    AlterUserScramCredentials AlterUserScramCredentialsResponse;
    AlterClientQuotas AlterClientQuotasResponse;
    CreateDelegationToken CreateDelegationTokenResponse;
    RenewDelegationToken RenewDelegationTokenResponse;
    DescribeDelegationToken DescribeDelegationTokenResponse;
}

/// Counts messages by their kind.
pub fn count_downs(downs: &[ToDataplane]) -> SortedMap<&'static str, usize> {
    let mut counts = SortedMap::new();
    for down in downs {
        let name = match down {
            ToDataplane::Hello(_) => "hello",
            ToDataplane::Assignments(_) => "assignments",
            ToDataplane::View(_) => "view",
            ToDataplane::Answer { .. } => "answer",
            ToDataplane::AnswerPart { .. } => "part",
            ToDataplane::IsrAnswers(_) => "ISR answers",
            ToDataplane::SessionRenewed => "session renewed",
            ToDataplane::SendBody { .. } => "body wanted",
            ToDataplane::RequestTime { .. } => "time",
            ToDataplane::ReadUsage { .. } | ToDataplane::CountErrors { .. } => "metrics",
            ToDataplane::Share(_) => "share",
            ToDataplane::Tier(_) => "tier",
            ToDataplane::RepairOrders(_) => "repair",
            ToDataplane::MoveOrders(_) => "moves",
            ToDataplane::ReleaseCredit { .. } => "in hand",
            ToDataplane::InternalAppendPart { .. } => "part of an append",
            ToDataplane::InternalAppend(_) => "append",
            ToDataplane::InternalRead(_) => "read",
            ToDataplane::ProducerIds { .. } => "producer ids",
            ToDataplane::Stop => "stop",
            ToDataplane::Ping(_) => "ping",
            ToDataplane::Failover(_) => "failover",
            ToDataplane::RaiseDriveEpochs(_) => "drive epochs",
            ToDataplane::DrainSockets(_) => "read all",
            ToDataplane::TransactionVerified { .. } => "verified",
            ToDataplane::WriteMarkers(_) => "markers",
        };
        *counts.entry(name).or_default() += 1;
    }
    counts
}
