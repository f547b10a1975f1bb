//! Adds segments to the new topic: objects in the cluster's store, and records in its metadata.

use crate::metadata::{SegmentRecords, now};
use crate::store::{OpenStore, failed};
use base::{PartitionId, PartitionIndex, TopicId};
use bytes::Bytes;
use client::records::{NewRecord, Producer, ProducerOptions};
use client::{ClientResult, Cluster, TopicMetadata};
use commands::Context;
use futures_util::stream::LocalBoxStream;
use std::cell::RefCell;
use terminal::CommandResult;
use tier_format::{PartitionHistory, SegmentProvenance};
use tier_link::{RESTORED_EPOCH, RemoteSegment};
use tier_manager::{SegmentState, TIER_TOPIC, TierRecord, metadata_partition};
use tier_service::copy::SegmentUpload;

pub(super) const START_AGAIN: &str = "delete the new topic, and restore it again";
/// Kafka's default of `index.interval.bytes`.
const INDEX_INTERVAL: u32 = 4096;

pub(super) struct TargetTopic {
    pub store: OpenStore,
    pub partitions: Vec<PartitionId>,
    name: String,
    cluster_id: String,
    /// As they were when this run began.
    earlier: SegmentRecords,
    writer: RefCell<RecordWriter>,
}

impl TargetTopic {
    pub fn new(context: &mut Context, store: OpenStore, topic: &TopicMetadata) -> CommandResult<TargetTopic> {
        let indexes = topic.partitions.iter().map(|it| PartitionIndex(it.partition));
        let partitions: Vec<_> = indexes.map(|index| PartitionId { topic: TopicId(topic.id), index }).collect();
        let mut writer =
            context.work("Connecting", |cluster| RecordWriter::new(Cluster::connect(cluster.config())?))?;
        Ok(TargetTopic {
            store,
            name: topic.name.clone(),
            cluster_id: writer.cluster.metadata(Some(&[]))?.cluster_id.unwrap_or_default(),
            earlier: SegmentRecords::load(context, Some(&partitions))?,
            partitions,
            writer: RefCell::new(writer),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The segments that earlier runs have finished.
    pub fn earlier_segments(&self, partition: PartitionId) -> Vec<RemoteSegment> {
        self.earlier.of_partition(partition, SegmentState::CopyFinished).collect()
    }

    pub async fn begin_segment(
        &self,
        segment: &RemoteSegment,
        log: LocalBoxStream<'_, Result<Bytes, String>>,
    ) -> CommandResult<SegmentUpload<'_>> {
        match self.earlier.state(segment.partition, segment.id) {
            None => self.writer.borrow_mut().write(segment.partition, &TierRecord::Segment(segment.clone()))?,
            Some(SegmentState::CopyStarted) => {}
            Some(_) => return Err(failed(format!("the cluster has deleted a restored segment; {START_AGAIN}"))),
        }
        let provenance = SegmentProvenance {
            layout: self.store.layout,
            cluster_id: self.cluster_id.clone(),
            segment: segment.clone(),
            partition_count: self.partitions.len() as u32,
            leader_epoch: RESTORED_EPOCH,
        };
        SegmentUpload::send_log(&*self.store.bucket, provenance, INDEX_INTERVAL, log).await.map_err(failed)
    }

    pub async fn finish_segment(
        &self,
        segment: &RemoteSegment,
        upload: SegmentUpload<'_>,
        state: &PartitionHistory,
    ) -> CommandResult {
        let place = format!("partition {}, offset {}", segment.partition.index, segment.base);
        upload.finish(state).await.map_err(|error| failed(format!("{place}: {error}")))?;
        let finished = TierRecord::update(segment, SegmentState::CopyFinished, segment.broker, now());
        Ok(self.writer.borrow_mut().write(segment.partition, &finished)?)
    }
}

struct RecordWriter {
    cluster: Cluster,
    producer: Producer,
    partition_count: usize,
}

impl RecordWriter {
    fn new(mut cluster: Cluster) -> ClientResult<RecordWriter> {
        // A new cluster may still be creating the topic.
        let topic = cluster.retry(|cluster| {
            cluster.topic(TIER_TOPIC).map_err(|error| match error.kind() {
                client::ErrorKind::NotFound => error.retriable(true),
                _ => error,
            })
        })?;
        let producer = Producer::new(&mut cluster, TIER_TOPIC, ProducerOptions::default())?;
        Ok(RecordWriter { cluster, producer, partition_count: topic.partitions.len() })
    }

    fn write(&mut self, about: PartitionId, record: &TierRecord) -> ClientResult<()> {
        let partition = Some(metadata_partition(about, self.partition_count).0);
        let record = NewRecord { partition, value: Some(record.encode().into()), ..NewRecord::default() };
        self.producer.send_one(&mut self.cluster, record).map(drop)
    }
}
