//! Copies a local segment to the store (controlplane/tier/README.md#the-objects). Dropping the future cancels the copy.

mod upload;

pub(crate) use upload::COPY_BYTES_MAX;
pub use upload::SegmentUpload;

use crate::bucket::Bucket;
use base::{Offset, ProducerId};
use bytes::Bytes;
use futures_util::future::{LocalBoxFuture, try_join};
use futures_util::{StreamExt, stream};
use tier_format::{Layout, PartitionHistory, SegmentProvenance};
use tier_link::frame::PAYLOAD_BYTES_MAX;
use tier_link::{CopyOrder, IndexedAbort, LOCAL_READS_MAX, LocalAnswer, LocalRequest, SnapshotProducer};

/// One segment at the core that has it.
pub trait Source {
    /// Returns the answer with its payload. While the store is slow, a copy does not poll its open requests.
    fn ask(&self, request: LocalRequest) -> LocalBoxFuture<'_, Result<(LocalAnswer, Bytes), String>>;
}

/// After success, all objects are durable. A failure can leave any of them behind.
pub async fn copy_segment(
    bucket: &dyn Bucket,
    layout: Layout,
    cluster_id: &str,
    order: &CopyOrder,
    source: &dyn Source,
) -> Result<(), String> {
    let segment = &order.segment;
    let (producers, aborted) = try_join(read_producers(source), read_aborted(source, segment.base)).await?;
    let state = PartitionHistory { producers, epochs: order.epochs.clone(), aborted };
    let provenance = SegmentProvenance {
        layout,
        cluster_id: cluster_id.to_owned(),
        segment: segment.clone(),
        partition_count: order.partition_count,
        leader_epoch: order.leader_epoch,
    };
    let pieces = stream::iter((0..segment.bytes).step_by(PAYLOAD_BYTES_MAX))
        .map(|position| read_piece(source, position, (segment.bytes - position).min(PAYLOAD_BYTES_MAX as u32)))
        .buffered(LOCAL_READS_MAX);
    let upload = SegmentUpload::send_log(bucket, provenance, order.index_interval, pieces.boxed_local()).await?;
    upload.finish(&state).await
}

async fn read_piece(source: &dyn Source, position: u32, length: u32) -> Result<Bytes, String> {
    let request = LocalRequest::Bytes { position, length };
    match source.ask(request).await? {
        (LocalAnswer::Bytes, piece) if piece.len() == length as usize => Ok(piece),
        _ => Err(wrong_answer(request)),
    }
}

async fn read_producers(source: &dyn Source) -> Result<Vec<SnapshotProducer>, String> {
    let mut producers = Vec::new();
    let mut page_start = Some(ProducerId(0));
    while let Some(from) = page_start {
        let request = LocalRequest::Producers { from };
        let LocalAnswer::Producers(page) = source.ask(request).await?.0 else { return Err(wrong_answer(request)) };
        producers.extend(page.producers);
        page_start = page.next;
    }
    Ok(producers)
}

async fn read_aborted(source: &dyn Source, base: Offset) -> Result<Vec<IndexedAbort>, String> {
    let mut aborted = Vec::new();
    let mut page_start = Some(base);
    while let Some(from) = page_start {
        let request = LocalRequest::Aborted { from };
        let LocalAnswer::Aborted { transactions, next } = source.ask(request).await?.0 else {
            return Err(wrong_answer(request));
        };
        aborted.extend(transactions);
        page_start = next;
    }
    Ok(aborted)
}

fn wrong_answer(request: LocalRequest) -> String {
    format!("the answer of the data plane does not fit the request {request:?}")
}
