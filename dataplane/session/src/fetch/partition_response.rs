//! What the response to a Fetch says about one partition.

use crate::cluster::client_view::ClientView;
use crate::connection::response_part::ResponsePart;
use crate::fetch::fetch_session::{PartitionKey, ResponseSummary, SentOffsets};
use arena::{Arena, Parcel};
use base::NodeId;
use handoff::{FetchedRecords, LeaderOffsets, StoredRange};
use wire::messages::fetch_response::{AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, PartitionData};
use wire::{EncodeError, ErrorCode, FetchResponseWriter};

/// Records of one partition, not yet opened by the core that sends them.
#[derive(Debug)]
pub enum Records {
    /// The first bytes of the parcel, as many as the range has, and where they are stored.
    Cached(Parcel, StoredRange),
    Stored(StoredRange),
}

impl Records {
    /// Opens the records on this core.
    #[inline]
    pub fn open(self, arena: &Arena) -> ResponsePart {
        match self {
            Records::Cached(parcel, range) => {
                let (records, length) = (arena.open(parcel), range.length as usize);
                let records = if length < records.len() { records.slice(0..length) } else { records };
                ResponsePart::Cached(records, range)
            }
            Records::Stored(range) => ResponsePart::Stored(range),
        }
    }
}

#[derive(Debug)]
pub struct PartitionResponse {
    index: i32,
    offsets: LeaderOffsets,
    /// `None` if the partition has only offsets and records, as nearly all have.
    unusual: Option<Box<PartitionData>>,
    records: Vec<Records>,
    record_bytes: usize,
}

impl PartitionResponse {
    /// The client has all records.
    #[inline]
    pub fn quiet(index: i32, offsets: LeaderOffsets) -> PartitionResponse {
        PartitionResponse { index, offsets, unusual: None, records: Vec::new(), record_bytes: 0 }
    }

    /// `committed`: the client reads with `read_committed`.
    pub fn new(index: i32, mut records: FetchedRecords, committed: bool) -> PartitionResponse {
        let mut partition = PartitionResponse::quiet(index, records.offsets());
        let redirects = records.diverging.is_some() || records.preferred_replica.is_some();
        if redirects || records.is_moved_to_tier || (committed && !records.aborted.is_empty()) {
            partition.unusual = Some(Box::new(unusual_data(index, &records, committed && !redirects)));
        }
        partition.record_bytes = records.bytes as usize;
        drain_records(&mut records, |records| partition.records.push(records));
        partition
    }

    /// What Kafka sends for a partition that nobody knows: no offsets and no records.
    pub fn unknown(index: i32, error: ErrorCode) -> PartitionResponse {
        PartitionResponse::failed(index, error, Some(Vec::new()))
    }

    /// What Kafka sends for a partition that cannot be read: the same with `null` for the aborted transactions.
    pub fn error(index: i32, error: ErrorCode) -> PartitionResponse {
        PartitionResponse::failed(index, error, None)
    }

    fn failed(index: i32, error: ErrorCode, aborted_transactions: Option<Vec<AbortedTransaction>>) -> Self {
        let data = PartitionData {
            partition_index: index,
            error_code: error.code(),
            high_watermark: -1,
            aborted_transactions,
            ..Default::default()
        };
        PartitionResponse { unusual: Some(Box::new(data)), ..PartitionResponse::quiet(index, LeaderOffsets::default()) }
    }

    #[cfg(test)]
    pub fn with_records(records: Vec<Records>, record_bytes: usize) -> PartitionResponse {
        PartitionResponse { records, record_bytes, ..PartitionResponse::quiet(0, LeaderOffsets::default()) }
    }

    pub fn record_bytes(&self) -> usize {
        self.record_bytes
    }

    pub fn error_code(&self) -> i16 {
        self.unusual.as_ref().map_or(0, |data| data.error_code)
    }

    /// The leader that `add_leader` has named.
    pub fn leader(&self) -> Option<NodeId> {
        self.unusual.as_ref().map(|data| NodeId(data.current_leader.leader_id)).filter(|leader| leader.0 >= 0)
    }

    #[inline]
    pub fn summary(&self) -> ResponseSummary {
        let data = self.unusual.as_deref();
        ResponseSummary {
            has_records: self.record_bytes > 0,
            has_error: self.error_code() != 0,
            redirects: data.is_some_and(|data| data.diverging_epoch.epoch >= 0 || data.preferred_read_replica >= 0),
            offsets: SentOffsets { high_watermark: self.offsets.high_watermark.0, log_start: self.offsets.log_start.0 },
        }
    }

    /// Writes all but the records. Returns these with their position, if there are any.
    #[inline]
    pub fn write(
        &mut self,
        writer: &mut FetchResponseWriter<'_>,
        committed: bool,
    ) -> Result<Option<(usize, Vec<Records>)>, EncodeError> {
        let LeaderOffsets { high_watermark, last_stable_offset, log_start } = self.offsets;
        let offsets = [high_watermark.0, last_stable_offset.0, log_start.0];
        let position = match &self.unusual {
            Some(data) => writer.partition(data, self.record_bytes)?,
            None => writer.usual_partition(self.index, offsets, committed, self.record_bytes)?,
        };
        Ok((self.record_bytes > 0).then(|| (position, std::mem::take(&mut self.records))))
    }

    /// Names the present leader if the error says that there is another one.
    pub fn add_leader(&mut self, cluster: ClientView<'_>, key: &PartitionKey) {
        let has_moved = [ErrorCode::NotLeaderOrFollower.code(), ErrorCode::FencedLeaderEpoch.code()];
        let Some(data) = self.unusual.as_mut().filter(|data| has_moved.contains(&data.error_code)) else { return };
        let Some(partition) = key.topic.find(cluster.view).and_then(|topic| topic.partition(key.index)) else { return };
        data.current_leader = LeaderIdAndEpoch {
            leader_id: partition.leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            ..Default::default()
        };
    }
}

/// Takes the first `records.bytes` bytes out. The list of the ready ones keeps its memory.
pub fn drain_records(records: &mut FetchedRecords, mut take: impl FnMut(Records)) {
    let mut left = records.bytes as usize;
    let mut stored = records.again;
    for parcel in records.ready.drain(..) {
        if left == 0 {
            break;
        }
        let (length, range) = (parcel.len(), stored.expect("records in memory come with their range"));
        stored = Some(range.after(length as u32));
        let count = length.min(left);
        left -= count;
        take(Records::Cached(parcel, range.first(count as u32)));
    }
    for mut range in stored.filter(|it| it.length > 0).into_iter().chain(records.rest.drain(..)) {
        if left == 0 {
            break;
        }
        range.length = range.length.min(left as u32);
        left -= range.length as usize;
        take(Records::Stored(range));
    }
    assert_eq!(left, 0, "the records have as many bytes as the core said");
}

#[cold]
fn unusual_data(index: i32, records: &FetchedRecords, lists_aborted: bool) -> PartitionData {
    let aborted = records.aborted.iter().map(|(producer, first)| AbortedTransaction {
        producer_id: producer.0,
        first_offset: first.0,
        ..Default::default()
    });
    let mut data = PartitionData {
        partition_index: index,
        high_watermark: records.high_watermark.0,
        last_stable_offset: records.last_stable_offset.0,
        log_start_offset: records.log_start.0,
        aborted_transactions: lists_aborted.then(|| aborted.collect()),
        preferred_read_replica: records.preferred_replica.map_or(-1, |node| node.0),
        ..Default::default()
    };
    if records.is_moved_to_tier {
        data.error_code = ErrorCode::OffsetMovedToTieredStorage.code();
        data.last_stable_offset = -1;
    }
    if let Some((epoch, end)) = records.diverging {
        data.diverging_epoch = EpochEndOffset { epoch: epoch.0, end_offset: end.0, ..Default::default() };
    }
    data
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::BufferRef;
    use base::{CoreId, PartitionId};

    /// What a response of `bytes` takes of 100 bytes: for each part, whether it is in memory, its start and its length.
    fn drained(ready: &[usize], bytes: u32) -> Vec<(bool, u64, u32)> {
        let again = StoredRange { owner: CoreId(0), partition: PartitionId::default(), length: 100, location: [0; 6] };
        let ready = ready.iter().map(|length| BufferRef::from_vec(vec![0; *length]).into_parcel()).collect();
        let mut records = FetchedRecords { ready, again: Some(again), bytes, ..FetchedRecords::default() };
        let mut parts = Vec::new();
        drain_records(&mut records, |part| {
            let (Records::Cached(_, range) | Records::Stored(range)) = &part;
            parts.push((matches!(part, Records::Cached(..)), range.location[5], range.length));
        });
        parts
    }

    #[test]
    fn the_bytes_that_are_named_beyond_the_ready_ones_are_read_later() {
        assert_eq!(drained(&[40, 60], 100), [(true, 0, 40), (true, 40, 60)]);
        assert_eq!(drained(&[10, 20], 100), [(true, 0, 10), (true, 10, 20), (false, 30, 70)]);
        assert_eq!(drained(&[], 100), [(false, 0, 100)]);
        assert_eq!(drained(&[10], 45), [(true, 0, 10), (false, 10, 35)]);
        assert_eq!(drained(&[10, 20], 15), [(true, 0, 10), (true, 10, 5)]);
    }
}
