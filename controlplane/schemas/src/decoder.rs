//! From the bytes of a key or a value to JSON.

use crate::documents::SchemaFormat;
use crate::error::{Result, SchemaError};
use crate::framing::{Frame, RecordPart, SchemaFraming};
use crate::registry::{SchemaChoice, SchemaRegistry};
use crate::schema::{Schema, SchemaFile, SchemaLabel};
use client::records::Header;

const NO_ID: &str = "it does not begin with a schema id";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedData {
    /// One line, with the fields in the schema's order. Its numbers may have more digits than a double keeps.
    pub json: String,
    pub schema: SchemaLabel,
}

/// A clone is cheap, and shares the cache.
#[derive(Clone)]
pub struct SchemaDecoder(Source);

#[derive(Clone)]
enum Source {
    Registry(SchemaRegistry),
    File(SchemaFile, Option<SchemaFraming>),
}

impl SchemaDecoder {
    pub fn of_registry(registry: SchemaRegistry) -> SchemaDecoder {
        SchemaDecoder(Source::Registry(registry))
    }

    /// Uses this schema whatever id a record has. Without `framing`, each record shows whether it has an id.
    pub fn of_file(file: SchemaFile, framing: Option<SchemaFraming>) -> SchemaDecoder {
        SchemaDecoder(Source::File(file, framing))
    }

    /// Returns `None` for what needs no schema from the registry: a key without an id, or a value that is plain text.
    pub fn decode(&self, part: RecordPart, bytes: &[u8], headers: &[Header]) -> Result<Option<DecodedData>> {
        let in_header = Frame::in_header(part, bytes, headers)?;
        match &self.0 {
            Source::Registry(registry) => match in_header.or_else(|| Frame::in_prefix(bytes)) {
                Some(frame) => decode_framed(&registry.find(&frame.schema)?.schema, &frame).map(Some),
                None if part == RecordPart::Key || is_text(bytes) => Ok(None),
                None => Err(SchemaError::new(NO_ID)),
            },
            Source::File(file, framing) => match in_header {
                Some(frame) => decode_in_file(file, &frame).map(Some),
                None => decode_framed_or_bare(file, *framing, bytes).map(Some),
            },
        }
    }
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(|it: char| it.is_control() && !it.is_whitespace()))
}

fn decode_framed_or_bare(file: &SchemaFile, framing: Option<SchemaFraming>, bytes: &[u8]) -> Result<DecodedData> {
    let bare = || decode_data(&file.schema, &file.chosen_indexes()?, bytes);
    match (framing, Frame::in_prefix(bytes)) {
        (Some(SchemaFraming::Bare), _) | (None, None) => bare(),
        (Some(SchemaFraming::Confluent), None) => Err(SchemaError::new(NO_ID)),
        // Of the three formats, only Avro can begin with the byte 0.
        (None, Some(frame)) if file.schema.format() == SchemaFormat::Avro => {
            match (decode_in_file(file, &frame), bare()) {
                (Ok(_), Ok(_)) => Err(SchemaError::new(
                    "it fits the schema with an id and without one; add --framing confluent or --framing bare",
                )),
                (Err(_), Ok(bare)) => Ok(bare),
                (framed, Err(_)) => framed,
            }
        }
        (_, Some(frame)) => decode_in_file(file, &frame),
    }
}

/// A message that the user has named counts more than the indexes, because the file may have another order.
fn decode_in_file(file: &SchemaFile, frame: &Frame<'_>) -> Result<DecodedData> {
    decode_frame(&file.schema, frame, file.indexes.as_deref())
}

fn decode_framed(schema: &Schema, frame: &Frame<'_>) -> Result<DecodedData> {
    decode_frame(schema, frame, None).map_err(|error| error.within(format!("it does not fit {}", frame.schema)))
}

fn decode_frame(schema: &Schema, frame: &Frame<'_>, chosen: Option<&[usize]>) -> Result<DecodedData> {
    let (indexes, data) = frame.content(schema.format() == SchemaFormat::Protobuf)?;
    let mut decoded = decode_data(schema, chosen.unwrap_or(&indexes), data)?;
    match &frame.schema {
        SchemaChoice::Id(id) => decoded.schema.id = Some(*id),
        SchemaChoice::Guid(guid) => decoded.schema.guid = Some(guid.clone()),
        SchemaChoice::Subject { .. } => {}
    }
    Ok(decoded)
}

fn decode_data(schema: &Schema, indexes: &[usize], data: &[u8]) -> Result<DecodedData> {
    Ok(DecodedData { schema: schema.label(indexes)?, json: schema.decode(indexes, data)? })
}
