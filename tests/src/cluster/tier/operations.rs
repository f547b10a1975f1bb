//! Follows the uploads and deletions in `__remote_log_metadata`, which has one partition here.

use super::client::{END, Isolation, TopicClient};
use crate::Result;
use crate::node::succeeded;
use base::{SortedMap, Uuid};
use batch::Batches;
use std::net::SocketAddr;
use tier_manager::{SegmentState, TIER_TOPIC, TierRecord};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    Upload,
    Deletion,
}

#[derive(Clone, Debug)]
pub struct Operation {
    pub kind: OperationKind,
    pub segment: Uuid,
    pub topic: String,
    pub broker: i32,
    /// Milliseconds since 1970.
    pub began: i64,
}

pub struct Operations {
    client: TopicClient,
    next_offset: i64,
    started: Vec<Operation>,
    finished_at: SortedMap<(OperationKind, Uuid), i64>,
}

impl Operations {
    pub fn new(nodes: &[SocketAddr]) -> Operations {
        let client = TopicClient::new(nodes, TIER_TOPIC);
        Operations { client, next_offset: 0, started: Vec::new(), finished_at: SortedMap::new() }
    }

    /// Reads the topic up to its end.
    pub fn catch_up(&mut self) -> Result<()> {
        let end = self.client.offset(END)?;
        while self.next_offset < end {
            let fetched = self.client.fetch(self.next_offset, Isolation::Uncommitted)?;
            succeeded("Fetch", Some(fetched.error_code))?;
            for batch in Batches::new(&fetched.records.unwrap_or_default()) {
                let batch = batch?;
                for record in batch.records().ok_or("a batch is compressed")? {
                    self.note(TierRecord::decode(record?.value.unwrap_or_default())?);
                }
                self.next_offset = batch.next_offset().0;
            }
        }
        Ok(())
    }

    fn note(&mut self, record: TierRecord) {
        let update = match record {
            TierRecord::Segment(it) => {
                return self.note(TierRecord::update(&it, SegmentState::CopyStarted, it.broker, it.copied_at));
            }
            TierRecord::Update(update) => update,
            TierRecord::PartitionDeletion(_) | TierRecord::Snapshot(_) => return,
        };
        let kind = match update.state {
            SegmentState::CopyStarted | SegmentState::CopyFinished => OperationKind::Upload,
            SegmentState::DeleteStarted | SegmentState::DeleteFinished => OperationKind::Deletion,
        };
        let segment = update.id.0;
        if matches!(update.state, SegmentState::CopyFinished | SegmentState::DeleteFinished) {
            self.finished_at.entry((kind, segment)).or_insert(update.time);
        } else {
            self.started.push(Operation {
                kind,
                segment,
                topic: update.topic_name,
                broker: update.broker.0,
                began: update.time,
            });
        }
    }

    /// The newest operation of this kind that began after `since` and has not finished.
    pub fn running(&self, kind: OperationKind, since: i64) -> Option<&Operation> {
        self.started.iter().rev().find(|it| it.kind == kind && it.began >= since && self.ran_at(it, i64::MAX))
    }

    /// Whether its broker had not recorded the end of an operation at this time.
    pub fn ran_at(&self, operation: &Operation, time: i64) -> bool {
        self.finished_at.get(&(operation.kind, operation.segment)).is_none_or(|end| *end > time)
    }

    pub fn finished(&self, kind: OperationKind) -> usize {
        self.finished_at.keys().filter(|(other, _)| *other == kind).count()
    }
}
