//! How a record names its schema, in the formats of Confluent's serializers.
//!
//! The id is the byte 0 and four bytes, or the byte 1 and a GUID. For Protobuf, the indexes of the message follow it.
//! All this stands before the data, or in a header.

use crate::error::{Result, SchemaError};
use crate::limits::MESSAGE_DEPTH_MAX;
use crate::registry::SchemaChoice;
use apache_avro::Uuid;
use client::records::Header;
use prost_reflect::prost::encoding::{decode_varint, encode_varint};

const ID_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

/// What the records of a `SchemaFile` look like.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaFraming {
    /// A schema id comes before the data
    Confluent,
    /// There is only the data
    Bare,
}

impl RecordPart {
    pub fn name(self) -> &'static str {
        match self {
            RecordPart::Key => "key",
            RecordPart::Value => "value",
        }
    }

    pub(crate) fn header_name(self) -> &'static [u8] {
        match self {
            RecordPart::Key => b"__key_schema_id",
            RecordPart::Value => b"__value_schema_id",
        }
    }
}

/// A key or a value that names its schema.
pub(crate) struct Frame<'a> {
    pub schema: SchemaChoice,
    /// The bytes after the id.
    rest: &'a [u8],
    /// The data, if the id is in a header.
    separate_data: Option<&'a [u8]>,
}

impl<'a> Frame<'a> {
    pub fn in_header(part: RecordPart, data: &'a [u8], headers: &'a [Header]) -> Result<Option<Frame<'a>>> {
        let header = headers.iter().rfind(|header| header.key == part.header_name());
        let Some(id) = header.and_then(|header| header.value.as_deref()) else { return Ok(None) };
        let frame = match id.split_first_chunk::<17>() {
            Some(([GUID_MAGIC, guid @ ..], rest)) => {
                let schema = SchemaChoice::Guid(Uuid::from_bytes(*guid).to_string());
                Some(Frame { schema, rest, separate_data: None })
            }
            _ => Frame::in_prefix(id),
        };
        let name = part.header_name().escape_ascii();
        let frame = frame.ok_or_else(|| SchemaError::new(format!("the header {name} has no schema id")))?;
        Ok(Some(Frame { separate_data: Some(data), ..frame }))
    }

    /// A registry has no id 0. So a small number in eight bytes, which is a common key, is no frame.
    pub fn in_prefix(bytes: &'a [u8]) -> Option<Frame<'a>> {
        let ([ID_MAGIC, id @ ..], rest) = bytes.split_first_chunk::<5>()? else { return None };
        let id = u32::try_from(i32::from_be_bytes(*id)).ok().filter(|id| *id > 0)?;
        Some(Frame { schema: SchemaChoice::Id(id), rest, separate_data: None })
    }

    /// The indexes of the message, and the data.
    pub fn content(&self, has_indexes: bool) -> Result<(Vec<usize>, &'a [u8])> {
        let mut rest = self.rest;
        let indexes = if has_indexes { read_indexes(&mut rest) } else { Some(Vec::new()) };
        let indexes = indexes.ok_or_else(|| SchemaError::new("the indexes of its message are damaged"))?;
        Ok((indexes, self.separate_data.unwrap_or(rest)))
    }
}

/// A count and so many numbers, all in zigzag. The count 0 stands for the first message of the file.
fn read_indexes(bytes: &mut &[u8]) -> Option<Vec<usize>> {
    let mut number = || usize::try_from(decode_varint(bytes).ok().filter(|zigzag| zigzag % 2 == 0)? / 2).ok();
    match number()? {
        0 => Some(vec![0]),
        count @ ..=MESSAGE_DEPTH_MAX => (0..count).map(|_| number()).collect(),
        _ => None,
    }
}

pub(crate) fn id_bytes(id: u32, indexes: &[usize]) -> Vec<u8> {
    with_indexes([&[ID_MAGIC][..], &id.to_be_bytes()].concat(), indexes)
}

pub(crate) fn guid_bytes(guid: &str, indexes: &[usize]) -> Result<Vec<u8>> {
    let guid = Uuid::try_parse(guid).map_err(|_| SchemaError::new(format!("{guid} is no GUID")))?;
    Ok(with_indexes([&[GUID_MAGIC][..], guid.as_bytes()].concat(), indexes))
}

/// Only Protobuf has indexes.
fn with_indexes(mut bytes: Vec<u8>, indexes: &[usize]) -> Vec<u8> {
    match indexes {
        [] => {}
        [0] => bytes.push(0),
        _ => [indexes.len()].iter().chain(indexes).for_each(|number| encode_varint(2 * *number as u64, &mut bytes)),
    }
    bytes
}
