//! Reads one whole segment for a tool, with the same checks as for a consumer.

use crate::bucket::Bucket;
use crate::options::ServiceOptions;
use crate::runtime::Executor;
use crate::store::{BatchWalk, Place, Rank, SegmentError, SegmentView, Store};
use base::Monotonic;
use bytes::Bytes;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tier_format::{IndexKind, Layout, ObjectError};
use tier_link::RemoteSegment;

const CACHE_BYTES: u64 = 32 << 20;
/// One call returns about so many bytes.
const STEP_BYTES: u64 = 1 << 20;

/// It has no clock, and relies on the deadlines of the bucket.
pub struct SegmentReader {
    executor: Executor,
    view: SegmentView,
    place: Place,
    read_ahead: u64,
}

/// Runs the downloads while `work` waits for them.
async fn drive<T>(executor: &mut Executor, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let result = work.as_mut().poll(context);
        executor.poll(Monotonic::ZERO, context);
        result
    })
    .await
}

impl SegmentReader {
    /// If the segment lists no epochs, its batches may have any.
    pub fn new(bucket: Rc<dyn Bucket>, layout: Layout, segment: RemoteSegment) -> SegmentReader {
        let executor = Executor::default();
        let options = ServiceOptions::for_network(layout, CACHE_BYTES, Duration::MAX);
        let store = Rc::new(Store::new(options, bucket, executor.runtime().clone()));
        let view = SegmentView::new(&store, &Rc::new(segment)).promised();
        SegmentReader { executor, place: BatchWalk::from_start(&view).place(), view, read_ahead: store.share().ahead }
    }

    /// The next whole batches, verified. `None` at the end. After an error, the next call tries the same ones again.
    pub async fn next_batches(&mut self) -> Result<Option<Bytes>, SegmentError> {
        let start = self.place;
        self.view.prefetch(start.position..start.position + self.read_ahead);
        let mut walk = BatchWalk::new(&self.view, start);
        let taking = async {
            while walk.place().position < start.position + STEP_BYTES
                && let Some(header) = walk.peek().await?
            {
                walk.take(&header).await?;
            }
            Ok::<_, SegmentError>(walk.place())
        };
        self.place = drive(&mut self.executor, taking).await?;
        let range = start.position..self.place.position;
        self.view.leave(range.clone(), Rank::Spent);
        Ok((!range.is_empty()).then(|| walk.into_run().joined(range)))
    }

    /// Reads an index, verifies it if the segment has checksums, and parses it.
    pub async fn index<T>(
        &mut self,
        kind: IndexKind,
        parse: impl FnOnce(Bytes) -> Result<T, ObjectError>,
    ) -> Result<T, SegmentError> {
        let is_empty = kind == IndexKind::Transactions && !self.view.segment.may_have_aborts;
        let bytes =
            if is_empty { Bytes::new() } else { drive(&mut self.executor, self.view.index_bytes(kind)).await? };
        parse(bytes).map_err(|error| SegmentError::damaged(&self.view.index_key(kind), error))
    }
}
