//! Questions about the types of a parsed schema.

use apache_avro::Schema;
use apache_avro::schema::{Name, Names};
use std::collections::HashMap;

/// Under this attribute, a field keeps its default.
pub const DEFAULT: &str = "pollux.default";

/// `usize::MAX` for a type that contains itself. `known` has the levels of each name that was met.
pub fn levels<'a>(names: &'a Names, schema: &'a Schema, known: &mut HashMap<&'a Name, usize>) -> usize {
    let inner = match schema {
        Schema::Array(array) => levels(names, &array.items, known),
        Schema::Map(map) => levels(names, &map.types, known),
        Schema::Union(union) => union.variants().iter().map(|it| levels(names, it, known)).max().unwrap_or(0),
        Schema::Record(record) => record.fields.iter().map(|it| levels(names, &it.schema, known)).max().unwrap_or(0),
        Schema::Ref { name } if let Some(count) = known.get(name) => *count,
        Schema::Ref { name } => {
            known.insert(name, usize::MAX);
            let count = names.get(name).map_or(usize::MAX, |named| levels(names, named, known));
            known.insert(name, count);
            count
        }
        _ => 0,
    };
    inner.saturating_add(1)
}

/// The definition of a type that `schema` only names.
pub fn definition<'a>(names: &'a Names, schema: &'a Schema) -> &'a Schema {
    if let Schema::Ref { name } = schema { names.get(name).unwrap_or(schema) } else { schema }
}

/// The name of a branch of a union in Avro's JSON encoding.
pub fn branch_name(schema: &Schema) -> String {
    let name = match schema {
        _ if let Some(name) = schema.name() => return name.fullname(None),
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::Bytes | Schema::Decimal(_) => "bytes",
        Schema::String => "string",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        // The other logical types that `parsing` keeps are all times.
        _ => "long",
    };
    name.to_owned()
}

/// Whether the JSON of a value shows its branch, because the union has only one besides null.
pub fn is_plain_union(branches: &[Schema]) -> bool {
    branches.iter().filter(|branch| !matches!(branch, Schema::Null)).nth(1).is_none()
}
