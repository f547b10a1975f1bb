//! JSON Schema. Reading needs no schema, so the validator is compiled only for writing.
//!
//! References can make a validation take exponential time, and the library has no limit for that. But it calls back for
//! the keyword `format`. So each subschema gets the format `STEP`, whose callback counts the steps and watches the stack.

use super::isolation::{STACK_BYTES, abandon, isolated};
use super::json_text::json_value;
use crate::documents::{Document, Documents};
use crate::error::{Result, SchemaError};
use crate::limits::{
    JSON_PATH_BYTES_MAX, JSON_PATTERNS_MAX, JSON_REFS_MAX, NAME_BYTES_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX,
    VALIDATION_STEPS_BASE, VALIDATION_STEPS_PER_BYTE, too_large_schema,
};
use boon::{CompileError, Compiler, Draft, Format, InstanceToken, SchemaIndex, Schemas, UrlLoader, ValidationError};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::error::Error;
use std::sync::OnceLock;

const BASE_URL: &str = "schema://local/";
const STEP: &str = "pollux-step";
/// The rest of the stack is for a chain of `JSON_REFS_MAX` references, in which draft 7 ignores each `format`.
const STACK_USE_MAX: usize = STACK_BYTES / 16;

thread_local! {
    static STEPS_LEFT: Cell<usize> = const { Cell::new(0) };
    static STACK_START: Cell<usize> = const { Cell::new(0) };
}

pub struct JsonSchema {
    documents: Documents,
    title: Option<String>,
    is_string: bool,
    validator: OnceLock<Result<(Schemas, SchemaIndex)>>,
}

impl JsonSchema {
    pub(crate) fn parse(documents: Documents) -> Result<JsonSchema> {
        let root = documents.root.json()?;
        Ok(JsonSchema {
            documents,
            title: root["title"].as_str().filter(|title| title.len() <= NAME_BYTES_MAX).map(str::to_owned),
            is_string: root["type"] == "string",
            validator: OnceLock::new(),
        })
    }

    pub fn title(&self) -> Option<String> {
        self.title.clone()
    }

    pub fn is_string(&self) -> bool {
        self.is_string
    }

    pub fn ensure_valid(&self) -> Result<()> {
        self.validator().map(drop)
    }

    pub fn validate(&self, json: &str) -> Result<()> {
        let (schemas, root) = self.validator()?;
        let value = json_value(json)?;
        isolated(|| {
            STEPS_LEFT.set(VALIDATION_STEPS_BASE + VALIDATION_STEPS_PER_BYTE * json.len());
            STACK_START.set(stack_position());
            schemas.validate(&value, *root).map_err(|error| explain(&error))
        })
    }

    fn validator(&self) -> Result<&(Schemas, SchemaIndex)> {
        let compile = || isolated(|| compile(&self.documents)).map_err(|error| error.within(&self.documents.root.name));
        self.validator.get_or_init(compile).as_ref().map_err(SchemaError::clone)
    }
}

fn compile(documents: &Documents) -> Result<(Schemas, SchemaIndex)> {
    let ids = documents.all().map(|document| {
        let json = document.json()?;
        Ok(json["$id"].as_str().or(json["id"].as_str()).map(|id| id.trim_end_matches('#').to_owned()))
    });
    let loader = Loader { ids: ids.collect::<Result<_>>()?, documents: documents.clone(), tally: RefCell::default() };
    let mut compiler = Compiler::new();
    // It replaces the library's loader, which would read any file that a schema names.
    compiler.use_loader(Box::new(loader));
    compiler.set_default_draft(Draft::V7);
    compiler.enable_format_assertions();
    compiler.register_format(Format { name: STEP, func: step });
    let mut schemas = Schemas::new();
    match compiler.compile(BASE_URL, &mut schemas) {
        Ok(root) => Ok((schemas, root)),
        Err(CompileError::LoadUrlError { src, .. }) => Err(SchemaError::new(src)),
        Err(CompileError::ValidationError { src, .. }) => Err(explain(&src).within("it is no valid JSON Schema")),
        Err(error) => Err(SchemaError::new(format!("{error:#}").replace(BASE_URL, ""))),
    }
}

fn step(_: &Value) -> std::result::Result<(), Box<dyn Error>> {
    if STEPS_LEFT.get() == 0 || stack_position().abs_diff(STACK_START.get()) > STACK_USE_MAX {
        abandon(SchemaError::new("its validation exceeds the limit of steps; simplify the references of the schema"));
    }
    STEPS_LEFT.set(STEPS_LEFT.get() - 1);
    Ok(())
}

fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// Of all causes, the first one at the deepest field says most.
fn explain(error: &ValidationError<'_, '_>) -> SchemaError {
    let mut best: Option<&ValidationError<'_, '_>> = None;
    let mut open = vec![error];
    while let Some(cause) = open.pop() {
        let depth = cause.instance_location.tokens.len();
        if cause.causes.is_empty() && best.is_none_or(|best| depth > best.instance_location.tokens.len()) {
            best = Some(cause);
        }
        open.extend(cause.causes.iter().rev());
    }
    let best = best.unwrap_or(error);
    let steps = best.instance_location.tokens.iter().map(|token| match token {
        InstanceToken::Prop(name) => format!(".{name}"),
        InstanceToken::Item(index) => format!("[{index}]"),
    });
    SchemaError::in_field(&steps.collect::<String>(), &best.kind)
}

/// Serves the documents that are already there, and opens nothing.
struct Loader {
    documents: Documents,
    /// The `$id` of each document.
    ids: Vec<Option<String>>,
    tally: RefCell<Tally>,
}

/// What has been loaded. Relative references can load one document under ever new URLs.
#[derive(Default)]
struct Tally {
    documents: usize,
    bytes: usize,
    refs: usize,
    patterns: usize,
    path_bytes: usize,
}

/// What a value in a schema is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Schema,
    /// An object with a schema for each name.
    Names,
    Data,
}

impl Loader {
    fn find(&self, url: &str) -> Option<&Document> {
        let root = &self.documents.root;
        let mut with_ids = self.documents.all().zip(&self.ids);
        let by_id = with_ids.find(|(_, id)| id.as_deref() == Some(url)).map(|(document, _)| document);
        let is_root = url == BASE_URL || url.rsplit('/').next() == root.name.rsplit('/').next();
        by_id.or_else(|| self.documents.nearest(url)).or(is_root.then_some(root))
    }
}

impl UrlLoader for Loader {
    fn load(&self, url: &str) -> std::result::Result<Value, Box<dyn Error>> {
        let name = url.strip_prefix(BASE_URL).unwrap_or(url);
        let found = if url == BASE_URL { Some(&self.documents.root) } else { self.find(url) };
        let document = found.ok_or_else(|| format!("it refers to {name}, which is not among its references"))?;
        let mut tally = self.tally.borrow_mut();
        tally.documents += 1;
        tally.bytes += document.text.len();
        if tally.documents > 2 * REFERENCES_MAX || tally.bytes > 2 * SCHEMA_BYTES_MAX {
            return Err(too_large_schema().into());
        }
        let mut json = document.json()?;
        tally.add_steps(&mut json, Place::Schema, url.len())?;
        if tally.refs > JSON_REFS_MAX || tally.patterns > JSON_PATTERNS_MAX {
            Err(format!("it exceeds the limit of {JSON_REFS_MAX} times $ref or {JSON_PATTERNS_MAX} patterns"))?;
        }
        Ok(json)
    }
}

impl Tally {
    /// A reference may point anywhere, so each object counts as a schema unless a keyword says otherwise.
    fn add_steps(&mut self, json: &mut Value, place: Place, path_length: usize) -> Result<()> {
        self.path_bytes += path_length;
        if self.path_bytes > JSON_PATH_BYTES_MAX {
            return Err(SchemaError::new(format!("its paths exceed the limit of {} MiB", JSON_PATH_BYTES_MAX >> 20)));
        }
        let object = match json {
            Value::Array(items) => {
                return items.iter_mut().try_for_each(|item| self.add_steps(item, place, path_length));
            }
            Value::Object(object) => object,
            _ => return Ok(()),
        };
        if place == Place::Schema {
            object.retain(|key, _| key != "default" && key != "examples");
            if object.get("format").is_none_or(Value::is_string) {
                object.insert("format".to_owned(), STEP.into());
            }
        }
        for (key, value) in object {
            match (key.as_str(), &*value) {
                ("$ref" | "$dynamicRef" | "$recursiveRef", Value::String(_)) if place == Place::Data => {
                    return Err(SchemaError::new(format!("{key} inside of const or enum is not supported")));
                }
                ("$ref" | "$dynamicRef" | "$recursiveRef", Value::String(_)) => self.refs += 1,
                ("pattern", Value::String(_)) => self.patterns += 1,
                ("patternProperties", Value::Object(patterns)) => self.patterns += patterns.len(),
                _ => {}
            }
            let inner = match (place, key.as_str()) {
                (Place::Data, _) | (Place::Schema, "const" | "enum" | "dependentRequired" | "$vocabulary") => {
                    Place::Data
                }
                (Place::Schema, "properties" | "patternProperties" | "definitions" | "$defs") => Place::Names,
                (Place::Schema, "dependencies" | "dependentSchemas") => Place::Names,
                _ => Place::Schema,
            };
            self.add_steps(value, inner, path_length + key.len())?;
        }
        Ok(())
    }
}
