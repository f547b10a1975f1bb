//! Work that is too long for the event loop, such as an assignor. The caller runs it elsewhere and reports its result.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// Names a job until its result arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId(pub u64);

/// Each kind of coordinator has its own type of results.
type AnyValue = Arc<dyn Any + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Heartbeats wait for it.
    Assignor,
    /// A client decides how long it takes, so no assignor should have to wait behind it.
    Pattern,
}

/// A pure computation that owns its input. Jobs may run on any thread, and end in any order.
#[derive(Clone)]
pub struct CoordinatorJob {
    id: JobId,
    kind: JobKind,
    work: Arc<dyn Fn() -> AnyValue + Send + Sync>,
}

impl CoordinatorJob {
    pub(crate) fn new<T: Any + Send + Sync>(
        id: JobId,
        kind: JobKind,
        work: impl Fn() -> T + Send + Sync + 'static,
    ) -> CoordinatorJob {
        CoordinatorJob { id, kind, work: Arc::new(move || Arc::new(work())) }
    }

    pub(crate) fn id(&self) -> JobId {
        self.id
    }

    pub fn kind(&self) -> JobKind {
        self.kind
    }

    pub fn run(self) -> JobResult {
        JobResult { id: self.id, value: (self.work)() }
    }
}

impl fmt::Debug for CoordinatorJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}

impl PartialEq for CoordinatorJob {
    fn eq(&self, other: &CoordinatorJob) -> bool {
        self.id == other.id
    }
}

#[derive(Clone, Debug)]
pub struct JobResult {
    id: JobId,
    value: AnyValue,
}

impl JobResult {
    pub(crate) fn id(&self) -> JobId {
        self.id
    }

    pub(crate) fn into_value<T: Any + Clone + Send + Sync>(self) -> T {
        Arc::unwrap_or_clone(self.value.downcast().expect("a result goes to the shard that has started its job"))
    }
}
