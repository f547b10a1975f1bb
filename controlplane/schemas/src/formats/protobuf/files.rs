//! Parses a file of Protobuf and its imports. An import is looked up among the documents, and never on a disk.

use super::built_in;
use crate::documents::{Document, Documents};
use crate::error::{Result, SchemaError};
use crate::limits::{NAME_BYTES_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX, too_large_schema};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

/// The options that change the encoding or the JSON, or that a schema needs to be valid.
const NEEDED_OPTIONS: [&str; 3] = ["packed", "map_entry", "allow_alias"];

struct Importer<'a> {
    documents: &'a Documents,
    /// It begins with the files in `google/protobuf`.
    pool: DescriptorPool,
    /// The files whose imports are being added.
    open: Vec<String>,
    /// One document can serve under many names.
    parsed_files: usize,
    parsed_bytes: usize,
}

/// The messages of the root file, each with its indexes.
pub fn root_messages(documents: &Documents) -> Result<Vec<(Vec<usize>, MessageDescriptor)>> {
    let root = &documents.root;
    let mut importer =
        Importer { documents, pool: DescriptorPool::global(), open: Vec::new(), parsed_files: 0, parsed_bytes: 0 };
    let (file, is_text) = parse(root)?;
    let mut names = Vec::new();
    list_messages(&file.message_type, file.package(), &[], is_text, &mut names);
    importer.add(&root.name, file)?;
    if let Some(entry) = importer.pool.all_messages().find(|it| it.is_map_entry() && !is_valid_map_entry(it)) {
        return Err(SchemaError::new(format!("{}: {} is no valid entry of a map", root.name, entry.full_name())));
    }
    let found = |(indexes, name): (Vec<usize>, String)| Some((indexes, importer.pool.get_message_by_name(&name)?));
    Ok(names.into_iter().filter_map(found).collect())
}

impl Importer<'_> {
    fn add(&mut self, name: &str, mut file: FileDescriptorProto) -> Result<()> {
        self.open.push(name.to_owned());
        file.dependency.iter().try_for_each(|import| self.import(name, import))?;
        self.open.pop();
        file.name = Some(name.to_owned());
        simplify_file(&mut file);
        self.pool.add_file_descriptor_proto(file).map_err(|error| match error.line() {
            Some(line) => SchemaError::new(format!("{name}:{}: {error}", line + 1)),
            None => SchemaError::new(format!("{name}: {error}")),
        })
    }

    fn import(&mut self, importer: &str, name: &str) -> Result<()> {
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if self.open.iter().any(|open| open == name) {
            return Err(SchemaError::new(format!("{name} imports itself through {importer}")));
        }
        let built_in = built_in::source(name).map(|text| Document { name: name.to_owned(), text });
        let document = self.documents.named(name).or(built_in.as_ref()).or_else(|| self.documents.nearest(name));
        let missing = || SchemaError::new(format!("{importer} imports {name}, which is not among its references"));
        let document = document.ok_or_else(missing)?;
        self.parsed_files += 1;
        self.parsed_bytes += document.text.len();
        if self.parsed_files > 2 * REFERENCES_MAX || self.parsed_bytes > 2 * SCHEMA_BYTES_MAX {
            return Err(too_large_schema().within(importer));
        }
        self.add(name, parse(document)?.0)
    }
}

/// Some serializers register a descriptor in Base64. Also returns whether the document is the usual text.
fn parse(document: &Document) -> Result<(FileDescriptorProto, bool)> {
    let Document { name, text } = document;
    let descriptor = BASE64_STANDARD.decode(text).ok().and_then(|bytes| FileDescriptorProto::decode(&bytes[..]).ok());
    let is_text = descriptor.is_none();
    let file = descriptor.map_or_else(|| protox_parse::parse(name, text), Ok).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or(text);
        SchemaError::new(format!("{name}:{}: {error}", before.matches('\n').count() + 1))
    })?;
    if file.package().len() + longest_name(&file.message_type) > NAME_BYTES_MAX {
        return Err(SchemaError::new(format!("{name}: a message's name exceeds the limit of {NAME_BYTES_MAX} bytes")));
    }
    Ok((file, is_text))
}

fn longest_name(messages: &[DescriptorProto]) -> usize {
    messages.iter().map(|message| 1 + message.name().len() + longest_name(&message.nested_type)).max().unwrap_or(0)
}

/// The indexes count the messages that the schema declares. In a text, the entry of a `map<>` is not among them.
fn list_messages(
    messages: &[DescriptorProto],
    scope: &str,
    outer: &[usize],
    is_text: bool,
    found: &mut Vec<(Vec<usize>, String)>,
) {
    let is_implied = |message: &DescriptorProto| is_text && message.options.as_ref().is_some_and(|it| it.map_entry());
    for (index, message) in messages.iter().filter(|message| !is_implied(message)).enumerate() {
        let name = if scope.is_empty() { message.name().to_owned() } else { format!("{scope}.{}", message.name()) };
        let indexes = [outer, &[index]].concat();
        list_messages(&message.nested_type, &name, &indexes, is_text, found);
        found.push((indexes, name));
    }
}

/// A schema can give any message the option `map_entry`, and the library trusts it.
fn is_valid_map_entry(entry: &MessageDescriptor) -> bool {
    let single = |number| entry.get_field(number).filter(|field| !field.is_list() && !field.is_map());
    let is_key = |kind| !matches!(kind, Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_));
    single(1).is_some_and(|key| is_key(key.kind())) && single(2).is_some()
}

/// Removes services and custom options. They say nothing about records, and need definitions that registries leave out.
fn simplify_file(file: &mut FileDescriptorProto) {
    file.options = None;
    file.service.clear();
    file.extension.retain(|field| !field.extendee().contains("google.protobuf."));
    file.extension.iter_mut().flat_map(|it| &mut it.options).for_each(|it| keep_needed(&mut it.uninterpreted_option));
    file.enum_type.iter_mut().for_each(simplify_enum);
    file.message_type.iter_mut().for_each(simplify_message);
}

fn simplify_message(message: &mut DescriptorProto) {
    message.options.iter_mut().for_each(|options| keep_needed(&mut options.uninterpreted_option));
    let fields = message.field.iter_mut().chain(&mut message.extension);
    fields.flat_map(|field| &mut field.options).for_each(|options| keep_needed(&mut options.uninterpreted_option));
    message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    message.extension_range.iter_mut().for_each(|range| range.options = None);
    message.enum_type.iter_mut().for_each(simplify_enum);
    message.nested_type.iter_mut().for_each(simplify_message);
}

fn simplify_enum(choice: &mut EnumDescriptorProto) {
    choice.options.iter_mut().for_each(|options| keep_needed(&mut options.uninterpreted_option));
    choice.value.iter_mut().for_each(|value| value.options = None);
}

fn keep_needed(options: &mut Vec<UninterpretedOption>) {
    options.retain(|option| match &option.name[..] {
        [name] => !name.is_extension && NEEDED_OPTIONS.contains(&name.name_part.as_str()),
        _ => false,
    });
}
