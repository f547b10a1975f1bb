//! Encodes a request that is given as JSON. It leaves out the fields that a version lacks, so one text serves for all.

use crate::Result;
use crate::raw::schema;
use base::{ProducerEpoch, ProducerId, Sequence, SortedMap, Uuid, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use bytes::{BufMut, BytesMut};
use serde_json::{Value, json};
use wire::ApiKey;
use wire_codegen::{Field, FieldType, MessageSchema, Primitive};

/// Stands for the id of a topic that does not exist.
const NO_SUCH_ID: Uuid = Uuid(0x1234_5678_9ABC_4DEF_8123_4567_89AB_CDEF);
const TIME: WallMillis = WallMillis(1_700_000_000_000);

/// The random values that a broker has chosen.
#[derive(Default)]
pub(crate) struct Chosen {
    pub topic_ids: SortedMap<String, Uuid>,
    /// Of the newest delegation token, in hexadecimal digits.
    pub hmac: String,
}

pub(crate) fn encode(api: ApiKey, version: i16, body: &Value, chosen: &Chosen) -> Result<BytesMut> {
    let message = schema().find(&format!("{}Request", api.name())).ok_or("each API has a schema")?;
    let mut out = BytesMut::new();
    let encoded = Encoder { message, version, chosen }.fields(&message.fields, body, &mut out);
    encoded.map(|()| out).map_err(|fault| format!("{api} {body}: {fault}").into())
}

struct Encoder<'a> {
    message: &'a MessageSchema,
    version: i16,
    chosen: &'a Chosen,
}

impl Encoder<'_> {
    fn is_flexible(&self) -> bool {
        self.message.flexible.contains(self.version)
    }

    /// `given` is an object, or an array in the order of the schema.
    fn fields(&self, fields: &[Field], given: &Value, out: &mut BytesMut) -> Result<()> {
        let mut names = given.as_object().into_iter().flat_map(|object| object.keys());
        if let Some(unknown) = names.find(|name| fields.iter().all(|field| field.name != **name)) {
            return Err(format!("there is no field {unknown}").into());
        }
        let mut tagged = SortedMap::new();
        for (at, field) in fields.iter().enumerate().filter(|(_, field)| field.versions.contains(self.version)) {
            match (field.tag, given.get(&field.name).or(given.get(at))) {
                (Some(tag), Some(value)) => self.value(&field.kind, value, tagged.entry(tag).or_default())?,
                (Some(_), None) => {}
                (None, Some(value)) => self.field(field, value, out)?,
                (None, None) => self.field(field, &default(field), out)?,
            }
        }
        if self.is_flexible() {
            put_varint(tagged.len(), out);
            for (tag, bytes) in tagged {
                put_varint(tag as usize, out);
                put_varint(bytes.len(), out);
                out.put(bytes);
            }
        }
        Ok(())
    }

    fn field(&self, field: &Field, value: &Value, out: &mut BytesMut) -> Result<()> {
        if matches!(field.kind, FieldType::Struct(_)) && field.nullable.contains(self.version) && !value.is_null() {
            out.put_i8(1);
        }
        self.value(&field.kind, value, out)
    }

    /// Encodes `[NAME, VERSION, BODY]`, a message that another one carries as bytes.
    fn embedded(&self, value: &Value) -> Result<BytesMut> {
        let message = value[0].as_str().and_then(|name| schema().find(name)).ok_or("no such message")?;
        let version = value[1].as_i64().ok_or("no version")?.try_into()?;
        let mut out = BytesMut::new();
        out.put_i16(version);
        Encoder { message, version, chosen: self.chosen }.fields(&message.fields, &value[2], &mut out)?;
        Ok(out)
    }

    fn value(&self, kind: &FieldType, value: &Value, out: &mut BytesMut) -> Result<()> {
        match kind {
            FieldType::Primitive(primitive) => self.primitive(*primitive, value, out)?,
            FieldType::Struct(_) if value.is_null() => out.put_i8(-1),
            FieldType::Struct(name) => {
                self.fields(&self.message.find_struct(name).ok_or("a struct is declared")?.fields, value, out)?;
            }
            FieldType::Array(element) => {
                self.length(value.as_array().map(Vec::len), 4, out);
                value.as_array().into_iter().flatten().try_for_each(|one| self.value(element, one, out))?;
            }
        }
        Ok(())
    }

    fn primitive(&self, primitive: Primitive, value: &Value, out: &mut BytesMut) -> Result<()> {
        let number = || value.as_i64().ok_or_else(|| format!("{value} is no integer"));
        let text = value.as_str();
        match primitive {
            Primitive::Bool => out.put_u8(u8::from(value == true)),
            Primitive::Int8 => out.put_int(number()?, 1),
            Primitive::Int16 | Primitive::Uint16 => out.put_int(number()?, 2),
            Primitive::Int32 | Primitive::Uint32 => out.put_int(number()?, 4),
            Primitive::Int64 => out.put_i64(number()?),
            Primitive::Float64 => out.put_f64(value.as_f64().unwrap_or(f64::NAN)),
            Primitive::Uuid => {
                let id = |topic: &str| self.chosen.topic_ids.get(topic).copied().or_else(|| topic.parse().ok());
                out.put_u128(text.map_or(0, |topic| id(topic).unwrap_or(NO_SUCH_ID).0));
            }
            Primitive::String => self.bytes(text.map(str::as_bytes), 2, out),
            Primitive::Bytes if value.is_null() => self.bytes(None, 4, out),
            Primitive::Bytes if value.is_array() => self.bytes(Some(&self.embedded(value)?), 4, out),
            Primitive::Bytes => {
                let digits = text.unwrap_or_default().replace("hmac", &self.chosen.hmac).replace(' ', "");
                let bytes = (0..digits.len() / 2).map(|at| u8::from_str_radix(&digits[2 * at..][..2], 16));
                self.bytes(Some(&bytes.collect::<std::result::Result<Vec<u8>, _>>()?), 4, out);
            }
            Primitive::Records if value.is_object() => self.bytes(Some(&described_batch(value)?.build()), 4, out),
            Primitive::Records => {
                let mut batch = BatchBuilder::new();
                batch.append(TIME, None, text.map(str::as_bytes), &[]);
                if text == Some("transactional") {
                    batch = crate::transactional::RawProducer::claiming("open", 1 << 40, 0).batch(0);
                }
                self.bytes(Some(&batch.build()), 4, out);
            }
        }
        Ok(())
    }

    fn bytes(&self, bytes: Option<&[u8]>, width: usize, out: &mut BytesMut) {
        self.length(bytes.map(<[u8]>::len), width, out);
        out.put(bytes.unwrap_or_default());
    }

    /// `width` is the size of the length in versions that are not flexible.
    fn length(&self, length: Option<usize>, width: usize, out: &mut BytesMut) {
        match self.is_flexible() {
            true => put_varint(length.map_or(0, |length| length + 1), out),
            false => out.put_int(length.map_or(-1, |length| length as i64), width),
        }
    }
}

/// Builds the batch `{"Count": RECORDS, "AgeMs": AGE, "Transaction": [PRODUCER, EPOCH, SEQUENCE]}`. The last two are
/// optional. `Idempotent` may replace `Transaction`. Without an age, `LaterMs` is added to a fixed time.
fn described_batch(description: &Value) -> Result<BatchBuilder> {
    let mut batch = BatchBuilder::new();
    let transaction = description.get("Transaction");
    if let Some(producer) = transaction.or(description.get("Idempotent")) {
        let (id, epoch, sequence) = serde_json::from_value(producer.clone())?;
        let base_sequence = Some(Sequence(sequence));
        batch.transactional(transaction.is_some()).producer(BatchProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence,
        });
    }
    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let fixed = WallMillis(TIME.0 + description["LaterMs"].as_i64().unwrap_or(0));
    let time = description["AgeMs"].as_i64().map_or(fixed, |age| WallMillis(now - age));
    for number in 0..description["Count"].as_u64().ok_or("a batch needs a count")? {
        batch.append(time, None, Some(number.to_string().as_bytes()), &[]);
    }
    Ok(batch)
}

fn default(field: &Field) -> Value {
    let declared = field.default.as_deref().and_then(|text| serde_json::from_str(text).ok());
    declared.unwrap_or_else(|| match field.kind {
        FieldType::Array(_) | FieldType::Struct(_) => json!([]),
        FieldType::Primitive(Primitive::String) => json!(""),
        FieldType::Primitive(_) => json!(0),
    })
}

fn put_varint(mut value: usize, out: &mut BytesMut) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}
