//! Estimates the depth and the memory of a message before the library builds it.
//!
//! The library has no limit on memory, and its limit on depth begins anew in each `Any`.

use crate::error::{Result, SchemaError};
use crate::limits::{MEMORY_MAX, MESSAGE_DEPTH_MAX, too_much_memory};
use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Kind, MessageDescriptor, Value};

const VALUE_BYTES: usize = size_of::<Value>();
/// The library keeps the fields of a message in a B-tree, whose first node has room for eleven.
const MESSAGE_BYTES: usize = 12 * VALUE_BYTES;
const ANY: &str = "google.protobuf.Any";
const ANY_TYPE_FIELD: u32 = 1;
const ANY_VALUE_FIELD: u32 = 2;

struct Measure {
    memory: usize,
}

pub fn ensure_within_limits(message: &MessageDescriptor, mut data: &[u8]) -> Result<()> {
    Measure { memory: 0 }.message(Some(message), &mut data, 1)
}

impl Measure {
    /// Reads to the end of the data or of the group. An unknown group has no descriptor.
    fn message(&mut self, message: Option<&MessageDescriptor>, data: &mut &[u8], depth: usize) -> Result<()> {
        if depth > MESSAGE_DEPTH_MAX {
            let reason = format!("its messages are nested more deeply than the limit of {MESSAGE_DEPTH_MAX} levels");
            return Err(SchemaError::new(reason));
        }
        self.add(if data.is_empty() { 0 } else { MESSAGE_BYTES })?;
        let any = message.filter(|message| message.full_name() == ANY);
        let mut any_type: &[u8] = &[];
        let mut any_value: &[u8] = &[];
        while !data.is_empty() {
            let (number, wire_type) = decode_key(data).map_err(SchemaError::new)?;
            let kind = message.and_then(|message| kind_of(message, number));
            self.add(VALUE_BYTES)?;
            match wire_type {
                WireType::Varint => drop(decode_varint(data).map_err(SchemaError::new)?),
                WireType::ThirtyTwoBit => drop(take(data, 4)?),
                WireType::SixtyFourBit => drop(take(data, 8)?),
                WireType::StartGroup => self.message(kind.as_ref().and_then(Kind::as_message), data, depth + 1)?,
                WireType::EndGroup => break,
                WireType::LengthDelimited => {
                    let length = decode_varint(data).map_err(SchemaError::new)?;
                    let content = take(data, length)?;
                    self.content(kind, content, depth)?;
                    match number {
                        ANY_TYPE_FIELD => any_type = content,
                        ANY_VALUE_FIELD => any_value = content,
                        _ => {}
                    }
                }
            }
        }
        let Some(any) = any.filter(|_| !any_value.is_empty()) else { return Ok(()) };
        let url = String::from_utf8_lossy(any_type);
        let name = url.rsplit('/').next().unwrap_or_default();
        let inner = any.parent_pool().get_message_by_name(name);
        let inner = inner.ok_or_else(|| SchemaError::new(format!("an Any holds {name:?}, which the schema lacks")))?;
        self.add(any_value.len())?;
        self.message(Some(&inner), &mut any_value, depth + 1)
    }

    fn content(&mut self, kind: Option<Kind>, mut content: &[u8], depth: usize) -> Result<()> {
        let packed_values = match kind {
            Some(Kind::Message(inner)) => return self.message(Some(&inner), &mut content, depth + 1),
            None | Some(Kind::String | Kind::Bytes) => return self.add(content.len()),
            Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => content.len() / 8,
            Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => content.len() / 4,
            Some(_) => content.iter().filter(|byte| byte.is_ascii()).count(),
        };
        self.add(packed_values * VALUE_BYTES)
    }

    fn add(&mut self, bytes: usize) -> Result<()> {
        self.memory += bytes;
        if self.memory > MEMORY_MAX { Err(too_much_memory()) } else { Ok(()) }
    }
}

fn kind_of(message: &MessageDescriptor, number: u32) -> Option<Kind> {
    message.get_field(number).map(|field| field.kind()).or_else(|| Some(message.get_extension(number)?.kind()))
}

fn take<'a>(data: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let taken = usize::try_from(length).ok().and_then(|length| data.split_off(..length));
    taken.ok_or_else(|| SchemaError::new("it ends inside of a field"))
}
