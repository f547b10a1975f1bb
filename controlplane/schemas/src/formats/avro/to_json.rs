//! A value of Avro as JSON for people. `from_json` reads all of it back.

use super::logical::{TimeType, show_decimal};
use super::types::{branch_name, definition, is_plain_union};
use apache_avro::Schema;
use apache_avro::schema::Names;
use apache_avro::types::Value;
use base::SortedMap;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::ser::Error;
use serde::{Serialize, Serializer};

pub struct Shown<'a> {
    names: &'a Names,
    schema: &'a Schema,
    value: &'a Value,
}

impl<'a> Shown<'a> {
    pub fn new(names: &'a Names, schema: &'a Schema, value: &'a Value) -> Shown<'a> {
        Shown { names, schema: definition(names, schema), value }
    }
}

impl Serialize for Shown<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let shown = |schema, value| Shown::new(self.names, schema, value);
        match (self.schema, self.value) {
            (Schema::Record(record), Value::Record(values)) => {
                let pairs = record.fields.iter().zip(values);
                out.collect_map(pairs.map(|(field, (name, value))| (name, shown(&field.schema, value))))
            }
            (Schema::Array(array), Value::Array(items)) => {
                out.collect_seq(items.iter().map(|item| shown(&array.items, item)))
            }
            (Schema::Map(map), Value::Map(entries)) => {
                let sorted = SortedMap::from_iter(entries);
                out.collect_map(sorted.into_iter().map(|(key, value)| (key, shown(&map.types, value))))
            }
            (Schema::Union(union), Value::Union(index, value)) => {
                let branch = union.get_variant(*index as usize).map_err(Error::custom)?;
                match matches!(branch, Schema::Null) || is_plain_union(union.variants()) {
                    true => shown(branch, value).serialize(out),
                    false => out.collect_map([(branch_name(branch), shown(branch, value))]),
                }
            }
            (schema, value) => serialize_scalar(schema, value, out),
        }
    }
}

fn serialize_scalar<S: Serializer>(schema: &Schema, value: &Value, out: S) -> Result<S::Ok, S::Error> {
    let number = match *value {
        Value::Null => return out.serialize_unit(),
        Value::Boolean(flag) => return out.serialize_bool(flag),
        Value::Float(number) if number.is_finite() => return out.serialize_f32(number),
        Value::Double(number) if number.is_finite() => return out.serialize_f64(number),
        Value::Float(number) => return out.serialize_str(name_of_special(number.into())),
        Value::Double(number) => return out.serialize_str(name_of_special(number)),
        Value::String(ref text) | Value::Enum(_, ref text) => return out.serialize_str(text),
        Value::Bytes(ref bytes) | Value::Fixed(_, ref bytes) => {
            return out.serialize_str(&BASE64_STANDARD.encode(bytes));
        }
        Value::Uuid(uuid) => return out.serialize_str(&uuid.to_string()),
        Value::Decimal(ref decimal) if let Schema::Decimal(schema) = schema => {
            return out.serialize_str(&show_decimal(decimal, schema).map_err(Error::custom)?);
        }
        Value::Int(number) | Value::Date(number) | Value::TimeMillis(number) => i64::from(number),
        Value::Long(number) | Value::TimeMicros(number) => number,
        Value::TimestampMillis(number) | Value::LocalTimestampMillis(number) => number,
        Value::TimestampMicros(number) | Value::LocalTimestampMicros(number) => number,
        Value::TimestampNanos(number) | Value::LocalTimestampNanos(number) => number,
        _ => return Err(Error::custom(format!("the type {} is not supported", branch_name(schema)))),
    };
    match TimeType::of(schema).and_then(|time| time.show(number)) {
        Some(text) => out.serialize_str(&text),
        None => out.serialize_i64(number),
    }
}

/// JSON has no number for these. The names are those of Protobuf's JSON.
fn name_of_special(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}
