//! The usual response to a follower, which has only records and offsets. It is written into memory that earlier ones have
//! used. `fetch_response.rs` makes all others.

use crate::connection::response_part::ResponsePart;
use crate::connection::response_queue::Reply;
use crate::fetch::follower_memory::FollowerAnswer;
use crate::fetch::partition_response::drain_records;
use crate::outputs::Effects;
use crate::request::RequestInfo;
use arena::Arena;
use base::PartitionId;
use bytes::BytesMut;
use handoff::{FetchedRecords, LeaderOffsets};
use std::collections::VecDeque;
use wire::{EncodeError, FetchResponseHead, FetchResponseWriter};

/// What the response to a follower says.
#[derive(Debug)]
pub struct FollowerResponse {
    pub session_id: i32,
    pub answers: Vec<FollowerAnswer>,
    /// Further partitions, which have only new offsets.
    pub offsets: Vec<(PartitionId, LeaderOffsets)>,
}

impl FollowerResponse {
    pub fn partition_count(&self) -> usize {
        self.answers.len() + self.offsets.len()
    }

    pub fn is_usual(&self) -> bool {
        let is_usual = |records: &FetchedRecords| records.diverging.is_none() && !records.is_moved_to_tier;
        self.answers.iter().all(|(_, answer)| answer.as_ref().is_ok_and(is_usual))
    }

    pub fn record_bytes(&self) -> usize {
        self.answers.iter().flat_map(|(_, answer)| answer).map(|records| records.bytes as usize).sum()
    }
}

#[derive(Debug, Default)]
pub struct UsualResponses {
    /// The partitions of the present response.
    rows: Vec<Row>,
    bytes: BytesMut,
}

#[derive(Debug)]
struct Row {
    id: PartitionId,
    offsets: LeaderOffsets,
    record_bytes: u32,
    /// Where in the bytes of the response the records belong.
    position: usize,
}

impl UsualResponses {
    /// The reply for a response that `is_usual`.
    pub fn reply(
        &mut self,
        arena: &Arena,
        effects: &mut Effects,
        info: RequestInfo,
        mut response: FollowerResponse,
    ) -> Reply {
        self.encode(info, &response).expect("a response has only fields that its version has");
        let memory = &mut effects.follower_memory;
        let bytes = memory.copy(&self.bytes);
        let mut parts = VecDeque::from(effects.spare_parts.take());
        let mut from = 0;
        for (mut records, row) in response.answers.drain(..).flat_map(|(_, answer)| answer).zip(&self.rows) {
            parts.push_back(ResponsePart::Bytes(bytes.slice(from..row.position)));
            from = row.position;
            drain_records(&mut records, |records| parts.push_back(records.open(arena)));
            if let Some(stored) = records.again {
                memory.returning_to(stored.owner).pieces.keep(records.ready);
            }
        }
        parts.push_back(ResponsePart::Bytes(bytes.slice(from..bytes.len())));
        memory.answers.keep(response.answers);
        memory.offsets.keep(response.offsets);
        Reply::Response(parts)
    }

    /// Fills `rows` and `bytes`. Partitions that follow one another and have the same topic are joined.
    fn encode(&mut self, info: RequestInfo, response: &FollowerResponse) -> Result<(), EncodeError> {
        let row = |id, offsets, record_bytes| Row { id, offsets, record_bytes, position: 0 };
        self.rows.clear();
        for (id, answer) in &response.answers {
            let records = answer.as_ref().expect("a usual response has no error");
            self.rows.push(row(*id, records.offsets(), records.bytes));
        }
        self.rows.extend(response.offsets.iter().map(|(id, offsets)| row(*id, *offsets, 0)));
        let is_same = |one: &Row, other: &Row| one.id.topic == other.id.topic;
        let topics = self.rows.chunk_by(is_same).count();
        let throttle_time_ms = info.throttle_ms as i32;
        let head = FetchResponseHead { throttle_time_ms, error_code: 0, session_id: response.session_id };
        self.bytes.clear();
        let mut writer = FetchResponseWriter::begin(&mut self.bytes, info.version, info.correlation_id, head, topics)?;
        for rows in self.rows.chunk_by_mut(is_same) {
            writer.topic("", rows[0].id.topic.0, rows.len())?;
            for row in rows {
                let LeaderOffsets { high_watermark, last_stable_offset, log_start } = row.offsets;
                let offsets = [high_watermark.0, last_stable_offset.0, log_start.0];
                row.position = writer.usual_partition(row.id.index.0, offsets, false, row.record_bytes as usize)?;
            }
        }
        writer.finish(&Vec::new())
    }
}
