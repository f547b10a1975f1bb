//! Takes the messages of the control plane and of the cores, and starts a task for each order and each request.

use crate::copy::{COPY_BYTES_MAX, copy_segment};
use crate::cores::Cores;
use crate::delete::delete_segment;
use crate::open_reads::OpenReads;
use crate::options::{Buckets, ServiceOptions};
use crate::output::{Outbox, ServiceOutput};
use crate::read::Readers;
use crate::runtime::{Budget, Executor};
use crate::store::Store;
use base::{ConnectionId, Monotonic, Now, SortedMap};
use bytes::Bytes;
use futures_util::future::{AbortHandle, LocalBoxFuture};
use std::cell::RefCell;
use std::rc::Rc;
use std::task::Context;
use std::time::Duration;
use tier_link::frame::PAYLOAD_BYTES_MAX;
use tier_link::{
    ControlToTier, CopyOrder, CopySource, CoreToTier, ReadStatistics, RemoteRequest, RemoteSegment,
    TIER_PROTOCOL_VERSION, TierToControl,
};

/// How often idle readers and cache entries are looked for, while there are any.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// All copies together take at most this part of the node's memory. One copy may always run.
const COPIES_PART: u64 = 8;

/// The caller closes the connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    #[error(
        "the peer speaks version {0}, and the tier process version {TIER_PROTOCOL_VERSION}: restart the whole node"
    )]
    Version(u16),
    #[error("the connection did not begin with a greeting")]
    NoHello,
    #[error("a core has asked for {0} bytes, which do not fit into one frame")]
    TooManyBytes(u32),
}

/// Call `poll` after messages, when its waker fires, and at `next_deadline`. Then take all of `next_output`.
pub struct TierService {
    executor: Executor,
    buckets: Buckets,
    outbox: Outbox,
    store: Rc<Store>,
    readers: Rc<Readers>,
    reads: Rc<OpenReads>,
    cores: Rc<Cores>,
    copy_memory: Budget,
    /// `None` while the control plane is not connected.
    cluster_id: Option<Rc<str>>,
    /// Copies and deletions.
    orders: Rc<RefCell<SortedMap<u64, AbortHandle>>>,
    sweep_at: Option<Monotonic>,
}

fn check_version(version: u16) -> Result<(), ProtocolError> {
    if version == TIER_PROTOCOL_VERSION { Ok(()) } else { Err(ProtocolError::Version(version)) }
}

impl TierService {
    pub fn new(options: ServiceOptions, buckets: Buckets) -> TierService {
        let executor = Executor::default();
        let outbox = Outbox::default();
        let store = Rc::new(Store::new(options, buckets.read.clone(), executor.runtime().clone()));
        let readers = Rc::new(Readers::new(store.clone()));
        TierService {
            reads: Rc::new(OpenReads::new(readers.clone(), outbox.clone())),
            cores: Rc::new(Cores::new(executor.runtime().clone(), outbox.clone(), options.request_timeout)),
            copy_memory: Budget::new(options.node_memory_bytes / COPIES_PART),
            executor,
            buckets,
            outbox,
            store,
            readers,
            cluster_id: None,
            orders: Rc::default(),
            sweep_at: None,
        }
    }

    pub fn control_message(&mut self, message: ControlToTier) -> Result<(), ProtocolError> {
        if let ControlToTier::Hello { protocol_version, cluster_id } = &message {
            check_version(*protocol_version)?;
            self.control_lost();
            self.cluster_id = Some(cluster_id.as_str().into());
        }
        let cluster_id = self.cluster_id.clone().ok_or(ProtocolError::NoHello)?;
        match message {
            ControlToTier::Hello { .. } => {}
            ControlToTier::Limits(limits) => self.readers.set_limits(limits),
            ControlToTier::Segments(part) => self.store.lists.borrow_mut().apply(part),
            ControlToTier::Forget(partition) => self.store.lists.borrow_mut().forget(partition),
            ControlToTier::AllListed => self.store.lists.borrow_mut().forget_outdated(),
            ControlToTier::Copy { task, order } => self.begin_order(task, self.copy(cluster_id, *order)),
            ControlToTier::Delete { task, segment } => self.begin_order(task, self.delete(*segment)),
            ControlToTier::Cancel { task } => {
                if let Some(order) = self.orders.borrow_mut().remove(&task) {
                    order.abort();
                    self.tell_control(TierToControl::Done { task, result: Err("it was cancelled".into()) });
                }
            }
            // The process answers it, because only that knows the errors of the store.
            ControlToTier::Probe => {}
            ControlToTier::ReadStatistics => {
                let waiting_reads = self.reads.count() as u64;
                self.tell_control(TierToControl::Statistics(ReadStatistics {
                    waiting_reads,
                    failing_partitions: self.readers.failing_partitions(),
                    ..self.store.statistics()
                }));
            }
        }
        Ok(())
    }

    /// Ends copies and deletions without an answer. Reads go on.
    pub fn control_lost(&mut self) {
        self.cluster_id = None;
        self.orders.take().values().for_each(AbortHandle::abort);
        self.outbox.borrow_mut().retain(|output| !matches!(output, ServiceOutput::Control(_)));
        self.store.lists.borrow_mut().outdate();
    }

    /// The caller numbers the connections, and never uses a number twice.
    pub fn core_message(
        &mut self,
        connection: ConnectionId,
        message: CoreToTier,
        payload: Bytes,
    ) -> Result<(), ProtocolError> {
        match message {
            CoreToTier::Hello { protocol_version, .. } => {
                check_version(protocol_version)?;
                self.cores.open(connection);
            }
            _ if !self.cores.is_open(connection) => return Err(ProtocolError::NoHello),
            CoreToTier::Request { request: RemoteRequest::Bytes { length, .. }, .. }
                if length as usize > PAYLOAD_BYTES_MAX =>
            {
                return Err(ProtocolError::TooManyBytes(length));
            }
            CoreToTier::Request { id, partition, request } => {
                let runtime = self.executor.runtime();
                self.sweep_at.get_or_insert(runtime.now() + SWEEP_INTERVAL);
                self.reads.begin(runtime, (connection, id), partition, request);
            }
            CoreToTier::Abandon { id } => self.reads.abandon((connection, id)),
            CoreToTier::Answer { id, result } => self.cores.answered(connection, id, result, payload),
        }
        Ok(())
    }

    pub fn core_lost(&mut self, lost: ConnectionId) {
        self.cores.close(lost);
        self.reads.close(lost);
        self.outbox
            .borrow_mut()
            .retain(|output| !matches!(output, ServiceOutput::Core { connection, .. } if *connection == lost));
    }

    pub fn poll(&mut self, now: Now, context: &mut Context<'_>) {
        self.executor.poll(now.monotonic, context);
        if self.sweep_at.is_some_and(|at| at <= now.monotonic) {
            let is_idle = self.readers.sweep() && self.reads.count() == 0;
            self.sweep_at = (!is_idle).then_some(now.monotonic + SWEEP_INTERVAL);
        }
    }

    pub fn next_output(&mut self) -> Option<ServiceOutput> {
        self.outbox.borrow_mut().pop_front()
    }

    /// It is the time of the last `poll` if a task can go on at once.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.executor.next_deadline(), self.sweep_at])
    }

    fn tell_control(&self, message: TierToControl) {
        self.outbox.borrow_mut().push_back(ServiceOutput::Control(message));
    }

    fn begin_order(&self, task: u64, work: LocalBoxFuture<'static, Result<(), String>>) {
        let orders = self.orders.clone();
        let outbox = self.outbox.clone();
        let handle = self.executor.runtime().spawn(Box::pin(async move {
            let result = work.await;
            orders.borrow_mut().remove(&task);
            outbox.borrow_mut().push_back(ServiceOutput::Control(TierToControl::Done { task, result }));
        }));
        let earlier = self.orders.borrow_mut().insert(task, handle);
        debug_assert!(earlier.is_none(), "the control plane numbers its tasks");
    }

    fn copy(&self, cluster_id: Rc<str>, order: CopyOrder) -> LocalBoxFuture<'static, Result<(), String>> {
        let bucket = self.buckets.copy.clone();
        let layout = self.store.options.layout;
        let cores = self.cores.clone();
        let memory = self.copy_memory.enqueue(u64::from(order.segment.bytes).min(COPY_BYTES_MAX));
        Box::pin(async move {
            let _memory = memory.granted().await;
            let RemoteSegment { partition, base, end, .. } = order.segment;
            let source = cores.find(CopySource { partition, leader_epoch: order.leader_epoch, base, end }).await?;
            copy_segment(&*bucket, layout, &cluster_id, &order, &source).await
        })
    }

    fn delete(&self, segment: RemoteSegment) -> LocalBoxFuture<'static, Result<(), String>> {
        let bucket = self.buckets.delete.clone();
        let layout = self.store.options.layout;
        Box::pin(async move { delete_segment(&*bucket, layout, &segment).await })
    }
}
