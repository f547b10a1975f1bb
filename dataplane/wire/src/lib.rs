//! Kafka's messages: the structs of every message and record of Kafka 4.4 in every version, headers, APIs and error
//! codes.
//!
//! Everything that speaks Kafka's protocol uses it: sessions, the quorum, the controller, the coordinators, and clients
//! in tests. It knows neither sockets nor partitions, and does not look inside record batches. Invariants: no bytes
//! from a peer cause a panic, or an allocation out of proportion to their length. Decoding and encoding give the same
//! bytes. The structs are generated from `schema/` by `codegen/`. Tests: `tests/` compares every message and version
//! with an independent encoder, with bytes that Apache Kafka wrote, and with the crate kafka-protocol.
#![forbid(unsafe_code)]

mod api;
mod error_code;
mod error_set;
mod evictable_bytes;
mod fetch_response_reader;
mod fetch_response_writer;
mod header;
mod log_records;
mod produce_response_draft;
mod refusals;

pub use api::{ApiKey, Request, Response};
pub use codec::{
    ArrayView, BytesView, DecodeError, Decoder, EncodeError, KafkaString, Message, MessageVersion, MessageView,
    ReadView, TextView, UnknownTags, VersionRange, Wire,
};
pub use error_code::ErrorCode;
pub use error_set::ErrorSet;
pub use evictable_bytes::EvictableBytes;
pub use fetch_response_reader::read_fetch_response;
pub use fetch_response_writer::{FetchResponseHead, FetchResponseWriter};
pub use header::{
    HeaderError, RequestHeaderView, encode_request, encode_response, put_request_header, put_response_header,
    read_response_header,
};
pub use log_records::{
    GroupRecordKey, GroupRecordValue, MetadataRecordKind, RemoteLogRecordKind, RequestKind, ResponseKind,
    ShareStateRecordKey, ShareStateRecordValue, TransactionRecordKey, TransactionRecordValue,
};
pub use produce_response_draft::ProduceResponseDraft;
pub use refusals::refused_markers;

/// What generated modules import.
mod prelude {
    pub(crate) use base::Uuid;
    pub(crate) use bytes::{Bytes, BytesMut};
    pub(crate) use codec::{
        ArrayView, BytesView, DecodeError, Decoder, EncodeError, KafkaString, Message, MessageVersion, MessageView,
        NullableStruct, ReadView, TagWriter, TextView, UnknownTags, VersionRange, Wire, present, put_tagged_struct,
        read_tagged_struct,
    };
}

/// Each message, and a module for each with the structs inside it.
// The generated code does not follow lints about style.
#[allow(clippy::all, unused_imports, unused_variables)]
pub mod messages {
    use crate::api::apis;
    use crate::log_records::{record_keys, record_kinds, record_values};
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}
