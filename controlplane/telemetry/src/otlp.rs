//! Reads gauges and sums from OpenTelemetry's `MetricsData`, version 1.
//!
//! The reader walks the fields with prost and counts them. A generated decoder has no such limit: it would build a
//! struct of a hundred bytes for each two bytes of a hostile push.

use crate::limits::FIELDS_MAX;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::borrow::Cow;
use std::rc::Rc;

// Field numbers from `metrics.proto`, `resource.proto` and `common.proto`. Each name begins with its message.
const DATA_RESOURCE_METRICS: u32 = 1;
const RESOURCE_METRICS_RESOURCE: u32 = 1;
const RESOURCE_METRICS_SCOPES: u32 = 2;
const RESOURCE_ATTRIBUTES: u32 = 1;
const SCOPE_METRICS: u32 = 2;
const METRIC_NAME: u32 = 1;
const METRIC_GAUGE: u32 = 5;
const METRIC_SUM: u32 = 7;
const GAUGE_OR_SUM_POINTS: u32 = 1;
const SUM_TEMPORALITY: u32 = 2;
const SUM_IS_MONOTONIC: u32 = 3;
const POINT_DOUBLE: u32 = 4;
const POINT_INTEGER: u32 = 6;
const POINT_ATTRIBUTES: u32 = 7;
const ATTRIBUTE_KEY: u32 = 1;
const ATTRIBUTE_VALUE: u32 = 2;
const VALUE_TEXT: u32 = 1;
const VALUE_BOOLEAN: u32 = 2;
const VALUE_INTEGER: u32 = 3;
const VALUE_DOUBLE: u32 = 4;

const TEMPORALITY_DELTA: u64 = 1;

#[derive(Debug, thiserror::Error)]
pub(crate) enum OtlpError {
    #[error("the metrics have more than {FIELDS_MAX} fields")]
    TooManyFields,
    #[error("the metrics have a protobuf group, which OTLP does not use")]
    Group,
    #[error(transparent)]
    Encoding(#[from] prost::DecodeError),
    #[error(transparent)]
    Text(#[from] std::str::Utf8Error),
}

pub(crate) type Attribute<'a> = (&'a str, Cow<'a, str>);

pub(crate) struct DataPoint<'a> {
    pub name: &'a str,
    pub resource: Rc<[Attribute<'a>]>,
    pub attributes: Vec<Attribute<'a>>,
    pub value: f64,
    /// The value is the change since the last push.
    pub is_delta: bool,
    pub is_monotonic: bool,
}

#[derive(Default)]
pub(crate) struct PushedMetrics<'a> {
    pub points: Vec<DataPoint<'a>>,
    /// Metrics of other types, and points without a value.
    pub skipped: usize,
}

pub(crate) fn decode(bytes: &[u8]) -> Result<PushedMetrics<'_>, OtlpError> {
    let mut reader = Reader { fields_left: FIELDS_MAX, metrics: PushedMetrics::default() };
    for of_resource in reader.fields(bytes)?.repeated(DATA_RESOURCE_METRICS) {
        let of_resource = reader.fields(of_resource)?;
        let resource = reader.fields(of_resource.bytes(RESOURCE_METRICS_RESOURCE).unwrap_or_default())?;
        let resource = reader.attributes(&resource, RESOURCE_ATTRIBUTES)?.into();
        for scope in of_resource.repeated(RESOURCE_METRICS_SCOPES) {
            for metric in reader.fields(scope)?.repeated(SCOPE_METRICS) {
                reader.metric(metric, &resource)?;
            }
        }
    }
    Ok(reader.metrics)
}

#[derive(Clone, Copy)]
enum Field<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
}

/// The fields of one message with their numbers. If a single field occurs again, the last one counts.
struct Fields<'a>(Vec<(u32, Field<'a>)>);

impl<'a> Fields<'a> {
    fn last<T>(&self, read: impl Fn((u32, Field<'a>)) -> Option<T>) -> Option<T> {
        self.0.iter().copied().rev().find_map(read)
    }

    fn repeated(&self, wanted: u32) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter_map(move |field| match *field {
            (number, Field::Bytes(bytes)) if number == wanted => Some(bytes),
            _ => None,
        })
    }

    fn bytes(&self, wanted: u32) -> Option<&'a [u8]> {
        self.repeated(wanted).last()
    }

    fn text(&self, wanted: u32) -> Result<&'a str, OtlpError> {
        Ok(str::from_utf8(self.bytes(wanted).unwrap_or_default())?)
    }

    fn varint(&self, wanted: u32) -> u64 {
        let found = self.last(|field| match field {
            (number, Field::Varint(value)) if number == wanted => Some(value),
            _ => None,
        });
        found.unwrap_or(0)
    }
}

struct Reader<'a> {
    fields_left: usize,
    metrics: PushedMetrics<'a>,
}

impl<'a> Reader<'a> {
    fn fields(&mut self, mut rest: &'a [u8]) -> Result<Fields<'a>, OtlpError> {
        let mut fields = Vec::new();
        while !rest.is_empty() {
            self.fields_left = self.fields_left.checked_sub(1).ok_or(OtlpError::TooManyFields)?;
            let (number, wire_type) = decode_key(&mut rest)?;
            if wire_type == WireType::StartGroup {
                return Err(OtlpError::Group);
            }
            let before = rest;
            skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
            let mut encoded = &before[..before.len() - rest.len()];
            let field = match wire_type {
                WireType::Varint => Field::Varint(decode_varint(&mut encoded)?),
                WireType::SixtyFourBit => Field::Fixed64(encoded.try_into().expect("eight bytes were skipped")),
                WireType::LengthDelimited => {
                    let length = decode_varint(&mut encoded)?;
                    debug_assert_eq!(length, encoded.len() as u64);
                    Field::Bytes(encoded)
                }
                _ => continue,
            };
            fields.push((number, field));
        }
        Ok(Fields(fields))
    }

    fn metric(&mut self, bytes: &'a [u8], resource: &Rc<[Attribute<'a>]>) -> Result<(), OtlpError> {
        let metric = self.fields(bytes)?;
        let name = metric.text(METRIC_NAME)?;
        let sum = metric.bytes(METRIC_SUM);
        let Some(data) = sum.or(metric.bytes(METRIC_GAUGE)) else {
            self.metrics.skipped += 1;
            return Ok(());
        };
        let data = self.fields(data)?;
        let is_delta = sum.is_some() && data.varint(SUM_TEMPORALITY) == TEMPORALITY_DELTA;
        let is_monotonic = sum.is_some() && data.varint(SUM_IS_MONOTONIC) != 0;
        for point in data.repeated(GAUGE_OR_SUM_POINTS) {
            let point = self.fields(point)?;
            let value = point.last(|field| match field {
                (POINT_DOUBLE, Field::Fixed64(bytes)) => Some(f64::from_le_bytes(bytes)),
                (POINT_INTEGER, Field::Fixed64(bytes)) => Some(i64::from_le_bytes(bytes) as f64),
                _ => None,
            });
            let Some(value) = value else {
                self.metrics.skipped += 1;
                continue;
            };
            let attributes = self.attributes(&point, POINT_ATTRIBUTES)?;
            let resource = Rc::clone(resource);
            self.metrics.points.push(DataPoint { name, resource, attributes, value, is_delta, is_monotonic });
        }
        Ok(())
    }

    fn attributes(&mut self, message: &Fields<'a>, number: u32) -> Result<Vec<Attribute<'a>>, OtlpError> {
        message.repeated(number).map(|bytes| self.attribute(bytes)).collect()
    }

    /// The value is empty if it is a list, a map or bytes.
    fn attribute(&mut self, bytes: &'a [u8]) -> Result<Attribute<'a>, OtlpError> {
        let attribute = self.fields(bytes)?;
        let value = self.fields(attribute.bytes(ATTRIBUTE_VALUE).unwrap_or_default())?;
        let printed = value.last(|field| match field {
            (VALUE_BOOLEAN, Field::Varint(value)) => Some((value != 0).to_string()),
            (VALUE_INTEGER, Field::Varint(value)) => Some(value.cast_signed().to_string()),
            (VALUE_DOUBLE, Field::Fixed64(bytes)) => Some(format!("{:?}", f64::from_le_bytes(bytes))),
            _ => None,
        });
        Ok((attribute.text(ATTRIBUTE_KEY)?, printed.map_or(Cow::Borrowed(value.text(VALUE_TEXT)?), Cow::Owned)))
    }
}
