//! Builds segments batch by batch.

use base::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Uuid, WallMillis};
use batch::{BatchBuilder, BatchProducer, BatchView, Codec, Compression, EndTransaction};
use tier_format::PartitionHistory;
use tier_link::{EpochOffset, IndexedAbort, RemoteSegment, SegmentId, SegmentOrigin, SnapshotProducer};

pub fn epochs(list: &[(i32, i64)]) -> Vec<EpochOffset> {
    list.iter().map(|&(epoch, offset)| EpochOffset { epoch: LeaderEpoch(epoch), offset: Offset(offset) }).collect()
}

#[derive(Clone)]
pub struct Draft {
    pub segment: RemoteSegment,
    pub log: Vec<u8>,
    pub state: PartitionHistory,
}

impl Draft {
    pub fn at(base: i64) -> Draft {
        let segment = RemoteSegment {
            id: SegmentId(Uuid(1)),
            topic_name: "orders".into(),
            partition: PartitionId::default(),
            base: Offset(base),
            end: Offset(base),
            bytes: 0,
            largest_timestamp: -1,
            epochs: Vec::new(),
            may_have_aborts: false,
            broker: NodeId(1),
            copied_at: 0,
            origin: SegmentOrigin::Pollux,
        };
        Draft { segment, log: Vec::new(), state: PartitionHistory::default() }.epoch(0)
    }

    pub fn epoch(mut self, epoch: i32) -> Draft {
        self.segment.epochs.retain(|entry| entry.offset < self.segment.end);
        self.segment.epochs.extend(epochs(&[(epoch, self.segment.end.0)]));
        self.state.epochs = self.segment.epochs.clone();
        self
    }

    pub fn gap(mut self, offsets: u64) -> Draft {
        self.segment.end = self.segment.end.plus(offsets);
        self
    }

    fn push(mut self, builder: &mut BatchBuilder) -> Draft {
        let bytes =
            builder.base_offset(self.segment.end).leader_epoch(self.segment.epochs.last().unwrap().epoch).build();
        let batch = BatchView::parse_whole(&bytes).unwrap();
        self.segment.end = batch.next_offset();
        self.segment.bytes += bytes.len() as u32;
        self.segment.largest_timestamp = self.segment.largest_timestamp.max(batch.max_timestamp().0);
        self.log.extend_from_slice(&bytes);
        self
    }

    /// Batches of one record, whose timestamp is 1000 plus its offset.
    pub fn batches(self, count: usize, value_bytes: usize) -> Draft {
        (0..count).fold(self, |draft, _| {
            let offset = draft.segment.end.0;
            let value = vec![offset as u8; value_bytes];
            draft.push(BatchBuilder::new().append(WallMillis(1000 + offset), None, Some(&value), &[]))
        })
    }

    pub fn compressed(self, timestamps: &[i64]) -> Draft {
        let mut builder = BatchBuilder::new();
        for timestamp in timestamps {
            builder.append(WallMillis(*timestamp), None, None, &[]);
        }
        self.push(builder.compression(Compression { codec: Codec::Lz4, level: None }))
    }

    /// Sets the producer's entry of the snapshot.
    pub fn producer(mut self, id: i64, transaction: Option<i64>) -> Draft {
        self.state.producers.retain(|producer| producer.id.0 != id);
        self.state.producers.push(SnapshotProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            last_batch: None,
            last_timestamp: 0,
            coordinator_epoch: 0,
            transaction: transaction.map(Offset),
        });
        self
    }

    pub fn begin(self, id: i64) -> Draft {
        let first = self.segment.end.0;
        let producer = BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) };
        let mut builder = BatchBuilder::new();
        builder.producer(producer).transactional(true).append(WallMillis(1), None, None, &[]);
        self.push(&mut builder).producer(id, Some(first))
    }

    fn marker(self, id: i64, committed: bool) -> Draft {
        let marker = EndTransaction { committed, coordinator_epoch: 0 };
        self.push(&mut marker.build(ProducerId(id), ProducerEpoch(0), WallMillis(1))).producer(id, None)
    }

    pub fn commit(self, id: i64) -> Draft {
        self.marker(id, true)
    }

    pub fn abort(mut self, id: i64) -> Draft {
        let open = || self.state.producers.iter().filter_map(|it| Some((it.id.0, it.transaction?)));
        let first = open().find(|(producer, _)| *producer == id).unwrap().1;
        let marker = self.segment.end;
        let others = open().filter(|(producer, _)| *producer != id).map(|(_, first)| first);
        let last_stable = others.min().unwrap_or(marker.plus(1));
        self.state.aborted.push(IndexedAbort { producer: ProducerId(id), first, marker, last_stable });
        self.segment.may_have_aborts = true;
        self.marker(id, false)
    }

    /// The next segment, with the same producers.
    pub fn roll(&self) -> Draft {
        let mut next = Draft::at(self.segment.end.0);
        next.state.producers = self.state.producers.clone();
        next
    }
}
