//! Writes a fetch response topic by topic and partition by partition, without a struct for the whole response. The
//! records are not copied into it: they are sent from where they are in memory.

use crate::ApiKey;
use crate::header::{put_response_header, put_size};
use crate::messages::fetch_response::{self, FetchResponse, NodeEndpoint, PartitionData};
use base::Uuid;
use bytes::{BufMut, BytesMut};
use codec::{EncodeError, Message, MessageVersion, TagWriter, UnknownTags, Wire, put_length, put_string};

/// From this version on, a fetch response names topics by id.
pub(crate) const TOPIC_IDS_SINCE: i16 = 13;
/// From this version on, a fetch response has addresses of leaders.
const ENDPOINTS_SINCE: i16 = 16;

/// Writes a response to Fetch. The number of topics, and of partitions in each topic, is written before them. Until
/// `finish` has succeeded, `out` has only a part of the response.
pub struct FetchResponseWriter<'a> {
    out: &'a mut BytesMut,
    v: MessageVersion,
    start: usize,
    topics_left: usize,
    partitions_left: usize,
    /// Bytes of records, which are not in `out`.
    record_bytes: usize,
}

/// The fields of a fetch response before its topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchResponseHead {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub session_id: i32,
}

impl<'a> FetchResponseWriter<'a> {
    #[inline]
    pub fn begin(
        out: &'a mut BytesMut,
        version: i16,
        correlation_id: i32,
        head: FetchResponseHead,
        topics: usize,
    ) -> Result<FetchResponseWriter<'a>, EncodeError> {
        let unsupported = EncodeError::UnsupportedVersion { message: FetchResponse::NAME, version };
        let v = FetchResponse::message_version(version).ok_or(unsupported)?;
        let start = out.len();
        out.put_i32(0);
        put_response_header(out, ApiKey::Fetch, version, correlation_id)?;
        out.put_i32(head.throttle_time_ms);
        if version >= 7 {
            out.put_i16(head.error_code);
            out.put_i32(head.session_id);
        } else if head.session_id != 0 {
            return Err(v.lacks("FetchResponse.SessionId"));
        }
        put_length(out, Some(topics), v.flexible)?;
        Ok(FetchResponseWriter { out, v, start, topics_left: topics, partitions_left: 0, record_bytes: 0 })
    }

    /// Starts a topic. The version decides whether its name or its id is written.
    #[inline]
    pub fn topic(&mut self, name: &str, id: Uuid, partitions: usize) -> Result<(), EncodeError> {
        assert_eq!(self.partitions_left, 0, "the topic before has all partitions that were announced");
        self.topics_left = self.topics_left.checked_sub(1).expect("no more topics than were announced");
        match self.v.version >= TOPIC_IDS_SINCE {
            true => id.write(self.out, self.v)?,
            false => put_string(self.out, Some(name), self.v.flexible)?,
        }
        put_length(self.out, Some(partitions), self.v.flexible)?;
        self.partitions_left = partitions;
        self.end_topic();
        Ok(())
    }

    /// Writes a partition that has `records` bytes of records. Returns the position at which the records belong.
    /// `data.records` is ignored. A partition without records has an empty record set and not null, which clients do
    /// not accept.
    #[inline]
    pub fn partition(&mut self, data: &PartitionData, records: usize) -> Result<usize, EncodeError> {
        self.partitions_left = self.partitions_left.checked_sub(1).expect("no more partitions than were announced");
        let (v, out) = (self.v, &mut *self.out);
        out.put_i32(data.partition_index);
        out.put_i16(data.error_code);
        out.put_i64(data.high_watermark);
        out.put_i64(data.last_stable_offset);
        if v.version >= 5 {
            out.put_i64(data.log_start_offset);
        }
        data.aborted_transactions.write(out, v)?;
        if v.version >= 11 {
            out.put_i32(data.preferred_read_replica);
        } else if data.preferred_read_replica != -1 {
            return Err(v.lacks("FetchResponse.PartitionData.PreferredReadReplica"));
        }
        put_length(out, Some(records), v.flexible)?;
        let position = out.len();
        self.record_bytes += records;
        let tagged = [
            (0, data.diverging_epoch != fetch_response::EpochEndOffset::default()),
            (1, data.current_leader != fetch_response::LeaderIdAndEpoch::default()),
            (2, data.snapshot_id != fetch_response::SnapshotId::default()),
        ];
        if v.flexible {
            let mut tags = TagWriter::new(out, &data.unknown_tags);
            for (tag, _) in tagged.iter().filter(|(_, set)| *set) {
                let at = tags.open(*tag)?;
                match tag {
                    0 => data.diverging_epoch.write(tags.out(), v)?,
                    1 => data.current_leader.write(tags.out(), v)?,
                    _ => data.snapshot_id.write(tags.out(), v)?,
                }
                tags.close(at);
            }
            tags.finish()?;
        } else if tagged.iter().any(|(_, set)| *set) {
            return Err(v.lacks("FetchResponse.PartitionData"));
        }
        self.end_topic();
        Ok(position)
    }

    /// As `partition`, for one without an error, aborted transactions or tagged fields. `offsets` are its high
    /// watermark, last stable offset and log start. Its list of aborted transactions is null unless it `lists_aborted`.
    #[inline]
    pub fn usual_partition(
        &mut self,
        index: i32,
        offsets: [i64; 3],
        lists_aborted: bool,
        records: usize,
    ) -> Result<usize, EncodeError> {
        let [high_watermark, last_stable_offset, log_start_offset] = offsets;
        if !self.v.flexible {
            let data = PartitionData {
                partition_index: index,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                aborted_transactions: lists_aborted.then(Vec::new),
                ..PartitionData::default()
            };
            return self.partition(&data, records);
        }
        self.partitions_left = self.partitions_left.checked_sub(1).expect("no more partitions than were announced");
        let mut fields = [0; 35];
        fields[..4].copy_from_slice(&index.to_be_bytes());
        fields[6..14].copy_from_slice(&high_watermark.to_be_bytes());
        fields[14..22].copy_from_slice(&last_stable_offset.to_be_bytes());
        fields[22..30].copy_from_slice(&log_start_offset.to_be_bytes());
        fields[30] = u8::from(lists_aborted);
        // No preferred read replica.
        fields[31..].fill(0xff);
        self.out.extend_from_slice(&fields);
        put_length(self.out, Some(records), true)?;
        let position = self.out.len();
        self.record_bytes += records;
        self.out.extend_from_slice(&[0]);
        self.end_topic();
        Ok(position)
    }

    /// Behind the last partition of a topic, writes the tagged fields of the topic, of which there are none.
    #[inline]
    fn end_topic(&mut self) {
        if self.partitions_left == 0 && self.v.flexible {
            self.out.put_u8(0);
        }
    }

    /// Completes the response: writes its tagged fields, and its size in front. The size includes the records.
    #[inline]
    pub fn finish(self, endpoints: &Vec<NodeEndpoint>) -> Result<(), EncodeError> {
        assert_eq!((self.topics_left, self.partitions_left), (0, 0), "everything that was announced has been written");
        if self.v.version < ENDPOINTS_SINCE && !endpoints.is_empty() {
            return Err(self.v.lacks("FetchResponse.NodeEndpoints"));
        }
        if self.v.flexible {
            let mut tags = TagWriter::new(self.out, &UnknownTags::NONE);
            if !endpoints.is_empty() {
                let at = tags.open(0)?;
                endpoints.write(tags.out(), self.v)?;
                tags.close(at);
            }
            tags.finish()?;
        }
        put_size(self.out, self.start, self.record_bytes)
    }
}
