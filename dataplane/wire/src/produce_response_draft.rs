//! Writes the response to a Produce request before its batches are appended, as if all of them were. The offsets are
//! filled in later. So the usual response needs no struct, and no memory if the draft is used again.

use crate::messages::ProduceResponse;
use base::Uuid;
use bytes::{BufMut, BytesMut};
use codec::{Decoder, Message, put_length, put_string};

const SIZE_BYTES: usize = 4;
const INDEX_BYTES: usize = 4;
/// From this version on, a partition has its log start offset.
const LOG_START_SINCE: i16 = 5;
/// From this version on, a partition has an error message and errors of single records.
const RECORD_ERRORS_SINCE: i16 = 8;
/// From this version on, topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;

/// Where the fields of a partition are, counted from its error code.
const BASE_OFFSET_AT: usize = 2;
const APPEND_TIME_AT: usize = 10;
const LOG_START_AT: usize = 18;
/// A partition in a flexible version, with the index 0. It has no errors of records, no message and no tagged fields.
const FLEXIBLE_PARTITION: [u8; INDEX_BYTES + LOG_START_AT + 11] = {
    let mut bytes = [0; INDEX_BYTES + LOG_START_AT + 11];
    bytes[INDEX_BYTES + LOG_START_AT + 8] = 1;
    bytes
};

/// The frame of a response. Its parts have to be written in the order of the methods.
#[derive(Clone, Debug, Default)]
pub struct ProduceResponseDraft {
    version: i16,
    correlation_id: i32,
    frame: BytesMut,
    /// Where the error code of each partition is.
    partitions: Vec<usize>,
}

impl ProduceResponseDraft {
    /// Begins a response, and forgets the last one.
    #[inline(always)]
    pub fn begin(&mut self, version: i16, correlation_id: i32, topics: usize) {
        (self.version, self.correlation_id) = (version, correlation_id);
        self.partitions.clear();
        self.frame.clear();
        self.frame.put_i32(0);
        self.frame.put_i32(correlation_id);
        self.end_struct();
        self.put_count(topics);
    }

    /// Begins a topic. The version decides whether its name or its id is written.
    #[inline(always)]
    pub fn begin_topic(&mut self, name: &str, id: Uuid, partitions: usize) {
        let flexible = self.is_flexible();
        match self.version >= TOPIC_IDS_SINCE {
            true => self.frame.put_slice(&id.to_bytes()),
            false => put_string(&mut self.frame, Some(name), flexible).expect("a topic has a short name"),
        }
        self.put_count(partitions);
    }

    #[inline(always)]
    pub fn partition(&mut self, index: i32) {
        self.partitions.push(self.frame.len() + INDEX_BYTES);
        if self.is_flexible() {
            let mut bytes = FLEXIBLE_PARTITION;
            bytes[..INDEX_BYTES].copy_from_slice(&index.to_be_bytes());
            return self.frame.put_slice(&bytes);
        }
        self.frame.put_i32(index);
        // The error code, and the fields that `set_appended` fills in.
        let numbers = if self.version >= LOG_START_SINCE { LOG_START_AT + 8 } else { LOG_START_AT };
        self.frame.put_bytes(0, numbers);
        if self.version >= RECORD_ERRORS_SINCE {
            // No errors of records, and no message.
            self.frame.put_slice(&[0, 0, 0, 0, 0xFF, 0xFF]);
        }
    }

    #[inline]
    pub fn end_topic(&mut self) {
        self.end_struct();
    }

    #[inline(always)]
    pub fn end(&mut self) {
        self.frame.put_i32(0);
        self.end_struct();
        let size = (self.frame.len() - SIZE_BYTES) as i32;
        self.frame[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    }

    /// Fills in the offsets of a partition. `partition` counts the partitions of all topics.
    #[inline]
    pub fn set_appended(&mut self, partition: usize, base_offset: i64, append_time_ms: i64, log_start: i64) {
        let at = self.partitions[partition];
        self.put_at(at + BASE_OFFSET_AT, base_offset);
        self.put_at(at + APPEND_TIME_AT, append_time_ms);
        if self.version >= LOG_START_SINCE {
            self.put_at(at + LOG_START_AT, log_start);
        }
    }

    /// The whole response, with its size in front.
    #[inline]
    pub fn frame(&self) -> &[u8] {
        &self.frame
    }

    #[inline]
    pub fn version(&self) -> i16 {
        self.version
    }

    #[inline]
    pub fn correlation_id(&self) -> i32 {
        self.correlation_id
    }

    /// The response as a struct, for errors, which make it longer.
    pub fn to_response(&self) -> ProduceResponse {
        let mut decoder = Decoder::new(&self.frame);
        let header = SIZE_BYTES + size_of_val(&self.correlation_id) + usize::from(self.is_flexible());
        decoder.take(header).expect("the response begins with its header");
        ProduceResponse::decode(&mut decoder, self.version).expect("the draft is a whole response")
    }

    #[inline]
    fn is_flexible(&self) -> bool {
        ProduceResponse::FLEXIBLE_SINCE.is_some_and(|since| self.version >= since)
    }

    /// A flexible struct ends with the number of its tagged fields.
    #[inline]
    fn end_struct(&mut self) {
        if self.is_flexible() {
            self.frame.put_u8(0);
        }
    }

    #[inline]
    fn put_count(&mut self, count: usize) {
        let flexible = self.is_flexible();
        put_length(&mut self.frame, Some(count), flexible).expect("a request has fewer elements than 2^31");
    }

    #[inline]
    fn put_at(&mut self, at: usize, value: i64) {
        self.frame[at..at + 8].copy_from_slice(&value.to_be_bytes());
    }
}
