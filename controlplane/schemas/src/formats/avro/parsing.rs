//! Parses a schema with its references, and accepts what registries accept.
//!
//! Registries hold schemas with wrong defaults, and with names such as `my-app.Order`, which the library would refuse.
//! So it gets only what decides the encoding. That also spares it the copy of a type that it makes for each alias.

use super::types::DEFAULT;
use crate::documents::Documents;
use crate::error::{Result, SchemaFailure};
use crate::limits::{DEPTH_MAX, MEMORY_MAX, NAME_BYTES_MAX};
use apache_avro::error::Details;
use apache_avro::validator::{
    self, EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator, SchemaNamespaceValidator,
};
use apache_avro::{AvroResult, Schema, util};
use base::SortedSet;
use serde_json::{Value, json};
use std::sync::Once;

const KEYWORDS: [&str; 11] =
    ["type", "name", "namespace", "fields", "symbols", "items", "values", "size", "logicalType", "precision", "scale"];
/// For one level of JSON, the library may enter a union, a name and a record.
const LIBRARY_LEVELS: usize = 3;

/// A document, ready for the library.
#[derive(Default)]
struct Simplified {
    json: Value,
    /// Names without their namespaces. They only decide the order of the references.
    defined: SortedSet<String>,
    used: SortedSet<String>,
}

/// Returns the references, each after those that it needs, and the root.
pub fn parse(documents: &Documents) -> Result<(Vec<Schema>, Schema)> {
    configure_library();
    let mut texts = SortedSet::new();
    let distinct = documents.references().iter().filter(|document| texts.insert(&document.text));
    let mut waiting = distinct.map(|document| document.json().map(Simplified::new)).collect::<Result<Vec<_>>>()?;
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let is_ready = |it: &Simplified| waiting.iter().all(|other| it.used.is_disjoint(&other.defined));
        let next = waiting.iter().position(is_ready).unwrap_or(0);
        ordered.push(waiting.remove(next).json);
    }
    ordered.push(Simplified::new(documents.root.json()?).json);
    // As the fields of one record, the documents see each other's types, and the root may be a union.
    let fields = ordered.into_iter().enumerate().map(|(index, it)| json!({ "name": format!("f{index}"), "type": it }));
    let all = json!({ "type": "record", "name": "__all_documents", "fields": fields.collect::<Value>() });
    let all = Schema::parse(all).map_err(|error| explain(error.details()).within(&documents.root.name))?;
    let Schema::Record(all) = all else { unreachable!("a record is parsed as a record") };
    let mut schemas: Vec<Schema> = all.fields.into_iter().map(|field| field.schema).collect();
    let root = schemas.pop().expect("the last field is the root");
    Ok((schemas, root))
}

fn explain(details: &Details) -> SchemaFailure {
    match details {
        Details::ParsePrimitive(name) => {
            SchemaFailure::new(format!("neither it nor one of its references defines the type {name}"))
        }
        _ => SchemaFailure::new(details),
    }
}

impl Simplified {
    fn new(mut json: Value) -> Simplified {
        let mut simplified = Simplified::default();
        simplified.simplify(&mut json);
        simplified.used = &simplified.used - &simplified.defined;
        Simplified { json, ..simplified }
    }

    fn simplify(&mut self, schema: &mut Value) {
        let short = |name: &str| name.rsplit('.').next().unwrap_or(name).to_owned();
        let object = match schema {
            Value::String(name) => return self.used.extend([short(name)]),
            Value::Array(branches) => return branches.iter_mut().for_each(|branch| self.simplify(branch)),
            Value::Object(object) => object,
            _ => return,
        };
        let text = |key| object.get(key).and_then(Value::as_str).unwrap_or_default();
        self.defined.insert(short(text("name")));
        let keeps_logical_type = is_shown_specially(text("type"), text("logicalType"));
        object.retain(|key, _| KEYWORDS.contains(&key.as_str()) && (key != "logicalType" || keeps_logical_type));
        for (key, value) in object {
            match (key.as_str(), value) {
                ("type" | "items" | "values", inner) => self.simplify(inner),
                ("fields", Value::Array(fields)) => fields.iter_mut().for_each(|field| self.simplify_field(field)),
                _ => {}
            }
        }
    }

    fn simplify_field(&mut self, field: &mut Value) {
        let Value::Object(field) = field else { return };
        let default = field.remove("default");
        field.retain(|key, _| key == "name" || key == "type");
        field.extend(default.map(|default| (DEFAULT.to_owned(), default)));
        if let Some(schema) = field.get_mut("type") {
            self.simplify(schema);
        }
    }
}

/// Any other logical type shows as the type beneath it.
fn is_shown_specially(base: &str, logical: &str) -> bool {
    match base {
        "int" | "long" => logical == "date" || logical.starts_with("time") || logical.starts_with("local-timestamp"),
        "bytes" => logical == "decimal",
        "fixed" => logical == "decimal" || logical == "uuid",
        _ => false,
    }
}

/// The library keeps these choices for the whole process.
fn configure_library() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        util::max_allocation_bytes(MEMORY_MAX);
        util::max_decode_recursion_depth(LIBRARY_LEVELS * (DEPTH_MAX + 1));
        let is_first = validator::set_schema_name_validator(Box::new(AnyName)).is_ok()
            && validator::set_schema_namespace_validator(Box::new(AnyName)).is_ok()
            && validator::set_enum_symbol_name_validator(Box::new(AnyName)).is_ok()
            && validator::set_record_field_name_validator(Box::new(AnyName)).is_ok();
        debug_assert!(is_first, "no other code uses the library");
    });
}

struct AnyName;

fn ensure_short(name: &str) -> AvroResult<()> {
    if name.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(Details::InvalidSchemaName(format!("of {} bytes", name.len()), ".{0,1024}").into())
}

impl SchemaNameValidator for AnyName {
    /// Returns where the name begins after its namespace.
    fn validate(&self, name: &str) -> AvroResult<usize> {
        ensure_short(name).map(|()| name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl SchemaNamespaceValidator for AnyName {
    fn validate(&self, namespace: &str) -> AvroResult<()> {
        ensure_short(namespace)
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, symbol: &str) -> AvroResult<()> {
        ensure_short(symbol)
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<()> {
        ensure_short(name)
    }
}
