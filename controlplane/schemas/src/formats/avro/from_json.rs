//! JSON as a value of Avro. It never tries a second branch of a union on the same list or object, so its time is linear.

use super::logical::{TimeType, parse_decimal, show_decimal};
use super::types::{DEFAULT, branch_name, definition, is_plain_union};
use crate::error::{Result, SchemaFailure};
use crate::limits::{DEPTH_MAX, MEMORY_MAX, too_deep, too_much_memory};
use apache_avro::schema::{Names, RecordSchema};
use apache_avro::types::Value;
use apache_avro::{Decimal, Schema, Uuid};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value as Json};

/// A double keeps so many digits of any number that the user has written.
const EXACT_DIGITS: usize = f64::DIGITS as usize;

struct Conversion<'a> {
    names: &'a Names,
    /// The steps to the present field.
    path: String,
    depth: usize,
    /// Defaults can contain defaults, so a small input can grow without end.
    memory: usize,
    /// A default has its bytes as the characters up to U+00FF, and not in Base64.
    is_in_default: bool,
}

pub fn convert(names: &Names, schema: &Schema, json: &Json) -> Result<Value> {
    Conversion { names, path: String::new(), depth: 0, memory: 0, is_in_default: false }.value(schema, json)
}

impl Conversion<'_> {
    fn value(&mut self, schema: &Schema, json: &Json) -> Result<Value> {
        match (definition(self.names, schema), json) {
            (Schema::Record(record), Json::Object(object)) => self.record(record, object),
            (Schema::Array(array), Json::Array(items)) => {
                let items = items.iter().enumerate();
                let items = items.map(|(index, item)| self.inner(&format!("[{index}]"), &array.items, item));
                items.collect::<Result<_>>().map(Value::Array)
            }
            (Schema::Map(map), Json::Object(entries)) => {
                let entries = entries.iter();
                let entries =
                    entries.map(|(key, it)| Ok((key.clone(), self.inner(&format!(".{key}"), &map.types, it)?)));
                entries.collect::<Result<_>>().map(Value::Map)
            }
            (Schema::Union(union), _) => {
                let (index, content) = self.branch(union.variants(), json)?;
                Ok(Value::Union(index as u32, Box::new(self.value(&union.variants()[index], content)?)))
            }
            (schema, _) => self.scalar(schema, json).map_err(|reason| SchemaFailure::in_field(&self.path, reason)),
        }
    }

    fn inner(&mut self, step: &str, schema: &Schema, json: &Json) -> Result<Value> {
        self.memory += size_of::<(String, Value)>() + step.len() + json.as_str().map_or(0, str::len);
        if self.memory > MEMORY_MAX {
            return Err(too_much_memory());
        }
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        let length = self.path.len();
        self.path.push_str(step);
        self.depth += 1;
        let value = self.value(schema, json);
        self.depth -= 1;
        self.path.truncate(length);
        value
    }

    fn record(&mut self, record: &RecordSchema, object: &Map<String, Json>) -> Result<Value> {
        if let Some(name) = object.keys().find(|name| !record.lookup.contains_key(*name)) {
            let known: Vec<&str> = record.fields.iter().map(|field| field.name.as_str()).collect();
            let reason = format!("{} has no such field; it has {}", record.name.name(), known.join(", "));
            return Err(SchemaFailure::in_field(&format!("{}.{name}", self.path), reason));
        }
        let was_in_default = self.is_in_default;
        let mut values = Vec::new();
        for field in &record.fields {
            let step = format!(".{}", field.name);
            let given = object.get(&field.name);
            let Some(json) = given.or_else(|| field.custom_attributes.get(DEFAULT)) else {
                return Err(SchemaFailure::in_field(
                    &format!("{}{step}", self.path),
                    "it is missing, and has no default",
                ));
            };
            self.is_in_default = was_in_default || given.is_none();
            values.push((field.name.clone(), self.inner(&step, &field.schema, json)?));
        }
        self.is_in_default = was_in_default;
        Ok(Value::Record(values))
    }

    /// The index of the branch that `json` names or fits first, and its content.
    fn branch<'j>(&self, branches: &[Schema], json: &'j Json) -> Result<(usize, &'j Json)> {
        let is_plain = is_plain_union(branches);
        let fitting = branches.iter().position(|branch| self.fits(branch, json));
        let entry = json.as_object().filter(|it| it.len() == 1 && !self.is_in_default).and_then(|it| it.iter().next());
        let named = entry.and_then(|(name, content)| {
            Some((branches.iter().position(|branch| branch_name(branch) == *name)?, content))
        });
        // The only branch explains a misfit better than the union can.
        let only = branches.iter().position(|branch| is_plain && !matches!(branch, Schema::Null));
        match (named, fitting.or(only)) {
            (Some(named), _) if !is_plain || fitting.is_none() || self.wraps_map(&branches[named.0], named.1) => {
                Ok(named)
            }
            (_, Some(index)) => Ok((index, json)),
            (_, None) => {
                let names: Vec<String> = branches.iter().map(branch_name).collect();
                let reason = format!(r#"{} fits none of {}; write {{"TYPE":VALUE}}"#, shown(json), names.join(", "));
                Err(SchemaFailure::in_field(&self.path, reason))
            }
        }
    }

    /// Whether `content` is the map itself, because it cannot be one of its values.
    fn wraps_map(&self, branch: &Schema, content: &Json) -> bool {
        let takes_objects =
            |it| matches!(definition(self.names, it), Schema::Record(_) | Schema::Map(_) | Schema::Union(_));
        matches!(branch, Schema::Map(map) if content.is_object() && !takes_objects(&map.types))
    }

    /// Looks only at the outermost level.
    fn fits(&self, schema: &Schema, json: &Json) -> bool {
        match (definition(self.names, schema), json) {
            (Schema::Record(record), Json::Object(object)) => {
                let mut required = record.fields.iter().filter(|field| !field.custom_attributes.contains_key(DEFAULT));
                object.keys().all(|name| record.lookup.contains_key(name))
                    && required.all(|field| object.contains_key(&field.name))
            }
            (Schema::Array(_), Json::Array(_)) | (Schema::Map(_), Json::Object(_)) => true,
            (_, Json::Array(_) | Json::Object(_)) => false,
            (schema, _) => self.scalar(schema, json).is_ok(),
        }
    }

    fn scalar(&self, schema: &Schema, json: &Json) -> std::result::Result<Value, String> {
        let time = TimeType::of(schema);
        let whole = || json.as_i64().or_else(|| time?.parse(json.as_str()?));
        let value = match schema {
            Schema::Null => json.as_null().map(|()| Value::Null),
            Schema::Boolean => json.as_bool().map(Value::Boolean),
            Schema::Int | Schema::Date | Schema::TimeMillis => {
                whole().and_then(|it| it.try_into().ok()).map(Value::Int)
            }
            _ if time.is_some() => whole().map(Value::Long),
            Schema::Long => whole().map(Value::Long),
            Schema::Float => {
                let number = fraction(json).filter(|it| (*it as f32).is_finite() == it.is_finite());
                number.map(|it| Value::Float(it as f32))
            }
            Schema::Double => fraction(json).map(Value::Double),
            Schema::String => json.as_str().map(|text| Value::String(text.to_owned())),
            Schema::Bytes => self.bytes(json).map(Value::Bytes),
            Schema::Fixed(fixed) => self.bytes(json).filter(|it| it.len() == fixed.size).map(Value::Bytes),
            Schema::Enum(choice) => {
                let index = choice.symbols.iter().position(|symbol| json == symbol);
                index.map(|index| Value::Enum(index as u32, String::new()))
            }
            Schema::Uuid(_) if self.is_in_default => {
                self.bytes(json).and_then(|bytes| Uuid::from_slice(&bytes).ok()).map(Value::Uuid)
            }
            Schema::Uuid(_) => json.as_str().and_then(|text| text.parse().ok()).map(Value::Uuid),
            Schema::Decimal(decimal) if self.is_in_default => {
                // The way through the text applies the limits.
                let default = self.bytes(json).and_then(|bytes| Decimal::new(bytes).ok());
                let text = default.map(|it| show_decimal(&it, decimal)).transpose()?;
                text.map(|text| parse_decimal(&text, decimal)).transpose()?.map(Value::Decimal)
            }
            Schema::Decimal(decimal) => {
                exact_text(json).map(|text| parse_decimal(&text, decimal)).transpose()?.map(Value::Decimal)
            }
            _ => None,
        };
        let what = if self.is_in_default { "its default " } else { "" };
        value.ok_or_else(|| format!("{what}{} is not {}", shown(json), expectation(schema)))
    }

    fn bytes(&self, json: &Json) -> Option<Vec<u8>> {
        let text = json.as_str()?;
        match self.is_in_default {
            true => text.chars().map(|character| u8::try_from(character).ok()).collect(),
            false => BASE64_STANDARD.decode(text).ok(),
        }
    }
}

fn fraction(json: &Json) -> Option<f64> {
    match json.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => json.as_f64(),
    }
}

/// A string, or a number that cannot have lost digits in the parser.
fn exact_text(json: &Json) -> Option<String> {
    let Json::Number(number) = json else { return json.as_str().map(str::to_owned) };
    let text = number.to_string();
    let mantissa = text.split('e').next().unwrap_or_default().trim_matches(['-', '0', '.']);
    (!number.is_f64() || mantissa.bytes().filter(u8::is_ascii_digit).count() <= EXACT_DIGITS).then_some(text)
}

fn shown(json: &Json) -> String {
    match json {
        Json::Array(_) => "a list".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::String(text) if text.len() > 60 => "a long string".to_owned(),
        _ => json.to_string(),
    }
}

fn expectation(schema: &Schema) -> String {
    let text = match schema {
        _ if let Some(time) = TimeType::of(schema) => time.example(),
        Schema::Enum(choice) => return format!("one of {}", choice.symbols.join(", ")),
        Schema::Fixed(fixed) => return format!("{} bytes in Base64", fixed.size),
        Schema::Null => "null",
        Schema::Boolean => "true or false",
        Schema::Int => "a whole number of 32 bits",
        Schema::Long => "a whole number of 64 bits",
        Schema::Float => "a float",
        Schema::Double => "a number",
        Schema::String => "a string",
        Schema::Bytes => "bytes in Base64",
        Schema::Uuid(_) => "a UUID",
        Schema::Decimal(_) => r#"a decimal in quotes, such as "12.50""#,
        Schema::Array(_) => "a list",
        _ => "an object",
    };
    text.to_owned()
}
