//! The messages between cores. Their types say which component of the receiving core handles them.

use access::QuotaUse;
use arena::Parcel;
use base::{CoreId, ListenerId, PartitionId, Uuid};
use handoff::{ClusterNews, Command, Internal, Outcome, ProposedIsr, RefusedBatch, ShareCommand};
use link::{
    DriveSpace, PartitionAssignment, PartitionRemoval, RepairOrder, ReplicaReport, ShareAnswer, ShareCall,
    StoredPartition, TierCall, TierToControlPlane, ToControlPlane, USAGE_PAGE_ITEMS, UsageCursor, VerificationMessage,
    Vitals,
};
use net::StreamId;
use nvme_log::{MovingLog, PassError, PassOptions, PassReport, SlabPoolReply, SlabPoolRequest, StopReason};
use partition::{CopyId, CopyMessage, CopyNews, MovingPartition};
use session::{MovingConnection, ShareSessionNote};
use settings::BrokerSettings;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use view::View;

/// `D` is a client's connection on its way to another core.
pub enum CoreMessage<D> {
    /// To the core that owns the partitions.
    Command(Command),
    /// The answer to a command, to the core that sent it.
    Outcome(Outcome),
    /// A client that core 0 has admitted, from the core that accepted it to the core that is to serve it.
    Client(NewClient<D>),
    /// A connection that another core has served.
    MovedClient(Box<MovedClient<D>>),
    Settings(Box<BrokerSettings>),
    Clients(ClientsMessage),
    Storage(StorageMessage),
    /// From core 0. Answered by `ToControlPlane::Usage`.
    ReadUsage(UsageCursor),
    /// From core 0. Answered by `NodeMessage::Examined`.
    Examine,
    Move(MoveMessage),
    /// To core 0.
    Node(NodeMessage),
}

/// The steps of a partition's move between two cores, in their order (dataplane/DRIVES.md#moves-between-cores).
pub enum MoveMessage {
    /// From core 0. Answered by `MoveNews::Load`. The core sends itself the rest of a long survey.
    Survey { slot: usize, load: CoreLoad },
    /// From core 0 to the old core. Answered by `MoveNews::Stays` or by the steps below.
    Leave { partition: PartitionId, to: CoreId },
    /// The same for a new core on another drive, which has the future replica.
    Switch { copy: CopyId, to: CoreId },
    /// From the old core to the new one.
    Arrive { from: CoreId, partition: Box<(MovingPartition, MovingLog)> },
    /// The same after a `Switch`. The old log is deleted for good.
    Promote { from: CoreId, id: PartitionId, partition: Box<MovingPartition> },
    /// From the new core to the old one, together with `MoveNews::Served`. Answered by `MoveNews::Forgotten`.
    Served,
    /// From core 0 to the new core.
    Forgotten,
    /// The partition belongs to this core, even if it has left before. An assignment that says so may still be on its way.
    Owns(PartitionId),
}

/// To core 0.
pub enum MoveNews {
    Load(CoreId, CoreLoad),
    Stays,
    Served,
    /// No checkpoint of the old core has the partition.
    Forgotten,
}

/// The work of a core since the last survey, in units of about 2 us.
#[derive(Clone, Debug, Default)]
pub struct CoreLoad {
    pub total: u64,
    /// The partitions with the most work that may move, the busiest first.
    pub hottest: Vec<(PartitionId, u64)>,
}

/// A client that no core serves yet. `S` is its stream, that stream on its way to another core, or an `Arrival`.
#[derive(Clone, Copy, Debug)]
pub struct NewClient<S = StreamId> {
    pub stream: S,
    pub listener: ListenerId,
    pub peer: Option<SocketAddr>,
}

/// Names a new client in the whole node: the core that has accepted it, and its stream there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub core: CoreId,
    pub stream: StreamId,
}

/// What core 0 has decided about a new client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Core 0 counts the client as a connection of this core from now on.
    ServeOn(CoreId),
    Refuse,
}

/// A connection on its way between two cores.
#[derive(Debug)]
pub struct MovedClient<D> {
    pub from: CoreId,
    pub stream: D,
    pub connection: MovingConnection,
}

/// To the sessions of one core. All but `NameRefusedTopic`, `CutOff`, `QuotaReport` and `ShareSession` come
/// from core 0.
pub enum ClientsMessage {
    /// The answer to `NodeMessage::ClientArrived`.
    Verdict {
        client: NewClient,
        verdict: Verdict,
    },
    /// No core accepts at a listener while it is at a limit on connections.
    ListenerAtLimit {
        listener: ListenerId,
        is_at_limit: bool,
    },
    View(Arc<View>),
    /// The first view in which a partition is on its new core.
    MovedView(Arc<View>),
    ProducerIds {
        first: i64,
        count: u32,
    },
    LinkUp,
    LinkDown,
    /// Bytes of an answer from the control plane. `ForwardAnswer` follows.
    ForwardPart {
        id: u64,
        bytes: bytes::Bytes,
    },
    /// The control plane's answer to a forwarded request, or its end.
    ForwardAnswer {
        id: u64,
        response: Option<bytes::Bytes>,
    },
    /// The control plane has worked for so long on a forwarded request.
    ForwardTime {
        id: u64,
        took: Duration,
    },
    /// The control plane has room for the body of a large request.
    SendBody {
        id: u64,
    },
    /// The answer to a forwarded request waits for other clients. The request takes no credit of the link any more.
    ReleaseCredit {
        id: u64,
    },
    /// The partitions of this core have refused a batch, and know only the id of its topic. The view has the name.
    NameRefusedTopic(Box<RefusedBatch>),
    /// The sender has begun or ceased to lead partitions that are cut off from the cluster.
    CutOff(bool),
    /// See `Sessions::dismiss_waiting`.
    DismissWaiting {
        has_hung_core: bool,
    },
    /// What the sender's clients have used of their quotas.
    QuotaReport(Arc<[QuotaUse]>),
    ShareSession(ShareSessionNote),
    /// Forward all requests that clients have sent so far. Answered by `NodeMessage::SocketsDrained`.
    DrainSockets {
        drain: u64,
    },
}

/// To the storage of one core: from core 0, from another core of its drive, or from one that has refused batches or
/// takes part in a copy.
pub enum StorageMessage {
    /// Answered by `NodeMessage::AssignmentsApplied` when the assignments are applied. Their records are then in the
    /// journal before those of any later append.
    Assign(CoreAssignments),
    /// Report which partitions this core stores. Answered by `NodeMessage::StoredPartitions`, which repeat the number:
    /// a report for an earlier control plane may still be on its way.
    ReportPartitions {
        number: u64,
    },
    RepairOrder(Box<RepairOrder>),
    /// To the first core of the drive.
    SlabRequest(SlabPoolRequest),
    Slabs(SlabPoolReply),
    Copy(Box<CopyMessage>),
    /// The sender has made room in the budget of the drive, and this core is next.
    DriveTurn,
    /// Store the view, so that this node can answer clients after a restart without a control plane.
    SaveView {
        bytes: Vec<u8>,
        metadata_offset: i64,
    },
    /// Whether commits are made durable by one durable write, or by a write and a flush.
    FlushMethod {
        durable_writes: bool,
    },
    /// See `ToDataplane::RaiseDriveEpochs`.
    RaiseDriveEpoch(u64),
    /// A write or a flush failed on some core, so no journal of the namespace may continue.
    NamespaceStopped {
        reason: StopReason,
    },
    /// The last of several drives has failed, so the process has to end.
    NoDriveLeft {
        reason: StopReason,
    },
    Cleaner(CleanerOrder),
    Cluster(ClusterNews),
    /// The transaction coordinator's answer to a question of this core. Without error codes, no answer will come.
    TransactionVerified {
        id: u64,
        error_codes: Vec<i16>,
    },
    ShareAnswer(ShareAnswer),
    /// Answered by `NodeMessage::TierAnswer`.
    TierCall(Box<TierCall>),
    /// The control plane is gone, and answers no question that it got.
    LinkDown,
    /// The partitions of the sender have refused a batch (dataplane/PRODUCE.md#the-first-sequence).
    Refused(Box<RefusedBatch>),
    /// No batch can overtake these any more.
    RefusalsSettled(Arc<[RefusedBatch]>),
    /// Make everything durable and stop. Answered by `NodeMessage::Stopped`.
    Stop,
}

/// From the schedule of the log cleaner on core 0 to the storage of one core.
#[derive(Clone, Copy, Debug)]
pub enum CleanerOrder {
    /// Look for the dirtiest log. Answered by `CleanerNews::Surveyed`.
    Survey,
    /// Begin a pass. Answered by `CleanerNews::PassEnded` or `CleanerNews::PassRefused`.
    Clean { partition: PartitionId, options: PassOptions },
    /// The pass under way has this share of `log.cleaner.io.max.bytes.per.second` now.
    Limit { bytes_per_second: Option<u64> },
}

/// From the storage of one core to the schedule of the log cleaner.
#[derive(Debug)]
pub enum CleanerNews {
    /// The dirtiest of the core's logs that are due for a pass, and its dirty ratio.
    Surveyed(Option<(PartitionId, f64)>),
    PassEnded {
        partition: PartitionId,
        result: Box<Result<PassReport, PassError>>,
    },
    /// The core has begun no pass.
    PassRefused,
}

/// From any core to the services of core 0.
pub enum NodeMessage {
    /// The sender has accepted a client, and keeps it paused until `ClientsMessage::Verdict`.
    ClientArrived {
        client: NewClient<Arrival>,
        is_movable: bool,
    },
    /// A client has left before its verdict came.
    ClientLeft(Arrival),
    AcceptFailed(std::io::Error),
    ConnectionEnded {
        core: CoreId,
        listener: ListenerId,
        peer: Option<SocketAddr>,
    },
    /// A connection has moved to the core that sends this.
    ConnectionMoved {
        from: CoreId,
        to: CoreId,
    },
    ProducerIdsWanted {
        core: CoreId,
    },
    /// A message to the control plane.
    ToControlPlane(Box<ToControlPlane>),
    /// For the control plane of this link. Answered by `ClusterNews::IsrDecisions`.
    ProposeIsr {
        link: u64,
        proposals: Vec<ProposedIsr>,
    },
    /// Answered by `StorageMessage::TransactionVerified`.
    VerifyTransaction(Box<VerificationMessage>),
    /// Each call is answered by `StorageMessage::ShareAnswer`.
    ShareCalls(Vec<ShareCall>),
    TierAnswer(TierToControlPlane),
    /// The body of a large request, for the control plane.
    Body {
        id: u64,
        bytes: Parcel,
    },
    AssignmentsApplied {
        core: CoreId,
        number: u64,
    },
    StoredPartitions {
        core: CoreId,
        number: u64,
        partitions: Vec<StoredPartition>,
        last: bool,
    },
    /// `number` is that of the last `StorageMessage::ReportPartitions`.
    ReplicaReports {
        number: u64,
        directory: Uuid,
        reports: Vec<ReplicaReport>,
    },
    SocketsDrained {
        drain: u64,
    },
    Examined {
        core: CoreId,
        vitals: Box<CoreVitals>,
    },
    /// The drive of this core has become short of space, or has plenty again.
    DriveShort {
        core: CoreId,
        is_short: bool,
    },
    /// The new epoch of the drive of this core is durable.
    DriveEpochRaised {
        core: CoreId,
        epoch: u64,
    },
    DriveFailed {
        core: CoreId,
        reason: StopReason,
    },
    Copy(CopyNews),
    Move(MoveNews),
    /// A coordinator's command names a partition that is on the core `to` now.
    Rerouted {
        partition: PartitionId,
        to: CoreId,
        from: CoreId,
        command: Box<Command>,
    },
    Cleaner {
        core: CoreId,
        news: CleanerNews,
    },
    Stopped,
}

/// One core's answer to `CoreMessage::Examine`.
#[derive(Clone, Debug, Default)]
pub struct CoreVitals {
    pub vitals: Vitals,
    /// From the first core of a drive: its space, and whether that is exhausted.
    pub space: Option<(DriveSpace, bool)>,
}

/// To describe the producers of one outcome takes about as long as to serve so many partitions.
const PRODUCERS_WEIGHT: usize = handoff::PRODUCERS_AN_OUTCOME / 64;

/// A core takes so many news for followers, or uses of quotas, in the time that serving one partition takes.
const NEWS_A_PARTITION: usize = 16;
/// The same for watches of share partitions, and for acknowledged ranges.
const WATCHES_A_PARTITION: usize = 4;
/// The same for the entries of a `UsagePage`.
const USAGES_A_PARTITION: usize = 4;
/// To make or encode the survey of a log takes as long as to serve so many partitions.
const SURVEY_WEIGHT: usize = 4;

/// The same for a step of a copy to another drive.
const COPY_WEIGHT: usize = 32;
/// The same for a slice of the survey of loads.
const SURVEY_SLICE_WEIGHT: usize = 64;

impl<D> CoreMessage<D> {
    /// What the message takes of a turn's budget: one for itself, and one for each partition in it.
    pub fn weight(&self) -> usize {
        1 + match self {
            CoreMessage::Command(command) => partitions_asked(command),
            CoreMessage::Outcome(outcome) => partitions_answered(outcome),
            CoreMessage::Move(MoveMessage::Survey { .. }) => SURVEY_SLICE_WEIGHT,
            CoreMessage::Storage(StorageMessage::Copy(_)) => COPY_WEIGHT,
            CoreMessage::ReadUsage(_) => USAGE_PAGE_ITEMS / USAGES_A_PARTITION,
            CoreMessage::Node(NodeMessage::ToControlPlane(message)) => match &**message {
                ToControlPlane::Usage(page) => page.topics.len() / USAGES_A_PARTITION + page.connections.len() / 2,
                _ => 0,
            },
            CoreMessage::Clients(ClientsMessage::QuotaReport(uses)) => uses.len() / NEWS_A_PARTITION,
            CoreMessage::Node(NodeMessage::StoredPartitions { partitions, .. }) => partitions.len(),
            CoreMessage::Storage(StorageMessage::TransactionVerified { error_codes, .. }) => error_codes.len(),
            CoreMessage::Storage(StorageMessage::RefusalsSettled(batches)) => batches.len(),
            CoreMessage::Storage(StorageMessage::Cluster(ClusterNews::IsrDecisions(decisions))) => decisions.len(),
            CoreMessage::Storage(StorageMessage::TierCall(_)) | CoreMessage::Node(NodeMessage::TierAnswer(_)) => {
                SURVEY_WEIGHT
            }
            _ => 0,
        }
    }
}

fn partitions_asked(command: &Command) -> usize {
    match command {
        Command::Produce(command) => command.entries.len(),
        Command::NoteRefusals(command) => command.batches.len(),
        Command::Fetch(command) => command.entries.len(),
        Command::ListOffsets(command) => command.entries.len(),
        Command::EpochEnds(command) => command.entries.len(),
        Command::DeleteRecords(command) => command.entries.len(),
        Command::DescribeProducers(command) => command.entries.len() + PRODUCERS_WEIGHT,
        Command::DescribeLogs(command) => command.partitions.len(),
        Command::ReadWindow(command) => command.ranges.len(),
        Command::Internal(Internal::WriteMarkers(command)) => command.partitions.len(),
        Command::Share(ShareCommand::Watch { entries, .. } | ShareCommand::Unwatch { entries, .. }) => {
            entries.len() / WATCHES_A_PARTITION
        }
        Command::Share(ShareCommand::Acknowledge { ranges, .. }) => ranges.len() / WATCHES_A_PARTITION,
        Command::Share(_) | Command::ShareAcquire(_) => 1,
        Command::Cancel(_) | Command::FollowerAlive { .. } | Command::Internal(_) => 0,
    }
}

fn partitions_answered(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Produced { entries, .. } => entries.len(),
        Outcome::Fetched { entries, .. } => entries.len(),
        Outcome::FetchProgress { entries, .. } => entries.len(),
        Outcome::FollowerNews { entries, .. } => {
            entries.len() / NEWS_A_PARTITION + entries.iter().filter(|change| change.records.is_some()).count()
        }
        Outcome::PartitionNews(changes) => changes.len(),
        Outcome::OffsetsListed { entries, .. } => entries.len(),
        Outcome::EpochEnds { entries, .. } => entries.len(),
        Outcome::RecordsDeleted { entries, .. } => entries.len(),
        Outcome::ProducersDescribed { entries, .. } => entries.len(),
        Outcome::LogsDescribed { logs, .. } => logs.len(),
        Outcome::MarkersWritten { results, .. } => results.len(),
        Outcome::Window { .. }
        | Outcome::FetchDelayed { .. }
        | Outcome::Divided { .. }
        | Outcome::Rerouted { .. }
        | Outcome::Share(..)
        | Outcome::EndsListed { .. }
        | Outcome::InternalAppended { .. }
        | Outcome::InternalRead { .. } => 0,
    }
}

/// One core's share of the assignments that the control plane sent at once.
#[derive(Clone, Debug)]
pub struct CoreAssignments {
    pub number: u64,
    /// The assignments are complete: partitions that they do not name are strays, which are kept and not served.
    pub image: bool,
    /// So many logs of the core are no strays, but copies of partitions that are on another drive.
    pub spare_copies: usize,
    pub assignments: Vec<PartitionAssignment>,
    pub removals: Vec<PartitionRemoval>,
}
