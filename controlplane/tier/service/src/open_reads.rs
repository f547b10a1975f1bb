//! The requests of the cores that have no answer yet. Each is a task.

use crate::output::{Outbox, ServiceOutput};
use crate::read::{Answered, Readers};
use crate::runtime::Runtime;
use base::{ConnectionId, Offset, PartitionId, SortedMap};
use futures_util::future::AbortHandle;
use std::cell::RefCell;
use std::rc::Rc;
use tier_link::{RemoteRequest, TierToCore};

/// The most abandoned reads that go on. Of further ones, only the downloads that have begun go on.
const ABANDONED_MAX: usize = 128;

pub(crate) type RequestKey = (ConnectionId, u64);
type Target = (PartitionId, Offset);

struct OpenRead {
    task: AbortHandle,
    /// Only a request for records has one.
    target: Option<Target>,
}

pub(crate) struct OpenReads {
    readers: Rc<Readers>,
    outbox: Outbox,
    awaited: RefCell<SortedMap<RequestKey, OpenRead>>,
    /// One abandoned read of each offset goes on. So a consumer gets its records in the end, even if they take longer
    /// than any of its fetches waits.
    abandoned: RefCell<SortedMap<Target, RequestKey>>,
}

impl OpenReads {
    pub fn new(readers: Rc<Readers>, outbox: Outbox) -> OpenReads {
        OpenReads { readers, outbox, awaited: RefCell::default(), abandoned: RefCell::default() }
    }

    pub fn count(&self) -> usize {
        self.awaited.borrow().len()
    }

    pub fn begin(self: &Rc<Self>, runtime: &Runtime, key: RequestKey, partition: PartitionId, request: RemoteRequest) {
        let target = if let RemoteRequest::Records(it) = &request { Some((partition, it.lineage.from)) } else { None };
        let reads = self.clone();
        let task = runtime.spawn(Box::pin(async move {
            let answered = reads.readers.answer(partition, request).await;
            reads.finish(key, answered);
        }));
        self.awaited.borrow_mut().insert(key, OpenRead { task, target });
    }

    fn finish(&self, key: RequestKey, answered: Answered) {
        if self.awaited.borrow_mut().remove(&key).is_none() {
            // A store that hangs or is busy fails only after the fetch has stopped waiting.
            if answered.is_err() {
                self.readers.account(&answered);
            }
            return self.abandoned.borrow_mut().retain(|_, abandoned| *abandoned != key);
        }
        self.readers.account(&answered);
        let (result, payload) = match answered {
            Ok((answer, payload)) => (Ok(answer), payload),
            Err(error) => (Err(error), Vec::new()),
        };
        let (connection, id) = key;
        self.outbox.borrow_mut().push_back(ServiceOutput::Core {
            connection,
            message: TierToCore::Answer { id, result },
            payload,
        });
    }

    pub fn abandon(&self, key: RequestKey) {
        let Some(read) = self.awaited.borrow_mut().remove(&key) else { return };
        let mut abandoned = self.abandoned.borrow_mut();
        match read.target {
            Some(target) if abandoned.len() < ABANDONED_MAX && !abandoned.contains_key(&target) => {
                abandoned.insert(target, key);
            }
            _ => read.task.abort(),
        }
    }

    pub fn close(&self, connection: ConnectionId) {
        for (_, read) in self.awaited.borrow_mut().extract_if((connection, 0)..=(connection, u64::MAX), |_, _| true) {
            read.task.abort();
        }
    }
}
