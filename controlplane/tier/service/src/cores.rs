//! Asks the data cores for the segments that are copied.

use crate::copy::Source;
use crate::output::{Outbox, ServiceOutput};
use crate::runtime::Runtime;
use base::{ConnectionId, SortedMap};
use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;
use tier_link::{CopySource, LOCAL_READS_MAX, LocalAnswer, LocalError, LocalRequest, TierToCore};

const LOST: &str = "the connection to the data core has ended";

type Answered = Result<(LocalAnswer, Bytes), String>;

struct Request {
    segment: CopySource,
    request: LocalRequest,
    reply: oneshot::Sender<Answered>,
}

impl Request {
    fn is_read(&self) -> bool {
        matches!(self.request, LocalRequest::Bytes { .. })
    }
}

struct Core {
    connection: ConnectionId,
    outbox: Outbox,
    last_id: u64,
    /// A request stays here until the core has answered, even if its copy has ended.
    open: SortedMap<u64, Request>,
    queued_reads: VecDeque<Request>,
}

impl Core {
    fn ask(&mut self, request: Request) {
        if request.is_read() {
            self.queued_reads.push_back(request);
            self.send_reads();
        } else {
            self.send(request);
        }
    }

    /// The queue moves without the copies, so one that waits for the store delays no other.
    fn send_reads(&mut self) {
        self.queued_reads.retain(|read| !read.reply.is_canceled());
        while self.open.values().filter(|request| request.is_read()).count() < LOCAL_READS_MAX
            && let Some(read) = self.queued_reads.pop_front()
        {
            self.send(read);
        }
    }

    fn send(&mut self, request: Request) {
        self.last_id += 1;
        let message = TierToCore::Request { id: self.last_id, segment: request.segment, request: request.request };
        self.outbox.borrow_mut().push_back(ServiceOutput::Core {
            connection: self.connection,
            message,
            payload: Vec::new(),
        });
        self.open.insert(self.last_id, request);
    }
}

pub(crate) struct Cores {
    runtime: Rc<Runtime>,
    outbox: Outbox,
    timeout: Duration,
    connected: RefCell<SortedMap<ConnectionId, Core>>,
}

/// One segment at the core that has it.
pub(crate) struct CoreSource<'a> {
    cores: &'a Cores,
    connection: ConnectionId,
    segment: CopySource,
}

impl Source for CoreSource<'_> {
    fn ask(&self, request: LocalRequest) -> LocalBoxFuture<'_, Answered> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let request = Request { segment: self.segment, request, reply };
            self.cores.connected.borrow_mut().get_mut(&self.connection).ok_or(LOST)?.ask(request);
            let answered = self.cores.runtime.within(self.cores.timeout, answer).await;
            answered.ok_or("the data core has not answered in time")?.map_err(|_| LOST)?
        })
    }
}

fn explain(error: LocalError) -> &'static str {
    match error {
        LocalError::NotLeader => "the data plane does not lead the partition under the epoch of the copy",
        LocalError::Gone => "the log does not have the segment any more",
        LocalError::Storage => "the segment cannot be read from the device",
    }
}

impl Cores {
    pub fn new(runtime: Rc<Runtime>, outbox: Outbox, timeout: Duration) -> Cores {
        Cores { runtime, outbox, timeout, connected: RefCell::default() }
    }

    pub fn open(&self, connection: ConnectionId) {
        let outbox = self.outbox.clone();
        let core = Core { connection, outbox, last_id: 0, open: SortedMap::new(), queued_reads: VecDeque::new() };
        self.connected.borrow_mut().insert(connection, core);
    }

    pub fn is_open(&self, connection: ConnectionId) -> bool {
        self.connected.borrow().contains_key(&connection)
    }

    pub fn close(&self, connection: ConnectionId) {
        self.connected.borrow_mut().remove(&connection);
    }

    pub fn answered(&self, connection: ConnectionId, id: u64, result: Result<LocalAnswer, LocalError>, payload: Bytes) {
        if let Some(core) = self.connected.borrow_mut().get_mut(&connection)
            && let Some(request) = core.open.remove(&id)
        {
            core.send_reads();
            let _ = request.reply.send(result.map(|answer| (answer, payload)).map_err(|error| explain(error).into()));
        }
    }

    /// Probes all cores, and does not wait for the others once one has the segment.
    pub async fn find(&self, segment: CopySource) -> Result<CoreSource<'_>, String> {
        let probe = async |connection| {
            let source = CoreSource { cores: self, connection, segment };
            source.ask(LocalRequest::Probe).await?;
            Ok::<_, String>(source)
        };
        let mut probes: FuturesUnordered<_> = self.connected.borrow().keys().map(|it| probe(*it)).collect();
        let mut failure = None;
        while let Some(result) = probes.next().await {
            match result {
                Ok(source) => return Ok(source),
                // All cores but one say this, so any other reason tells more.
                Err(reason) if failure.is_some() && reason == explain(LocalError::NotLeader) => {}
                Err(reason) => failure = Some(reason),
            }
        }
        Err(failure.unwrap_or_else(|| "no data core is connected".into()))
    }
}
