//! The registry and the schema files that the operator names at the start. A request can only choose among them.

use crate::failure::Failure;
use clap::ValueEnum;
use client::Properties;
use schemas::{
    RecordPart, RegistryOptions, SchemaChoice, SchemaDecoder, SchemaEncoder, SchemaFile, SchemaFraming, SchemaRegistry,
};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const FORM: &str = "write TOPIC=FILE, and optionally add ,reference=FILE ,message=NAME ,id=ID or ,framing=bare";

#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Avro, Protobuf and JSON Schema")]
pub struct SchemaOptions {
    /// The schema of a topic's values, in a file that ends with .avsc, .proto or .json. It may be repeated. After the
    /// file may follow ,reference=FILE ,message=NAME ,id=ID and ,framing=bare or ,framing=confluent.
    #[arg(long, value_name = "TOPIC=FILE")]
    pub value_schema: Vec<String>,
    /// The same for the keys.
    #[arg(long, value_name = "TOPIC=FILE")]
    pub key_schema: Vec<String>,
    #[command(flatten)]
    pub registry: RegistryOptions,
}

struct TopicSchema {
    topic: String,
    part: RecordPart,
    file: SchemaFile,
    framing: Option<SchemaFraming>,
    /// New records get it.
    id: Option<u32>,
}

pub(crate) struct SchemaSources {
    registry: Option<SchemaRegistry>,
    files: Vec<TopicSchema>,
}

impl SchemaOptions {
    /// Reads all files, as the console will.
    pub fn check(&self) -> Result<(), String> {
        self.open(&Properties::default()).map(drop)
    }

    /// It does not connect to the registry yet.
    pub(crate) fn open(&self, properties: &Properties) -> Result<SchemaSources, String> {
        let registry = match self.registry.open(properties) {
            Ok(registry) => registry,
            Err(error) if self.registry.is_typed() => return Err(error.to_string()),
            // A file of properties or a variable may be meant for other programs.
            Err(error) => {
                tracing::warn!(%error, "the console runs without the schema registry");
                None
            }
        };
        let mut sources = SchemaSources { registry, files: Vec::new() };
        for (part, named) in [(RecordPart::Key, &self.key_schema), (RecordPart::Value, &self.value_schema)] {
            for text in named {
                let schema = TopicSchema::read(part, text).map_err(|reason| format!("the schema {text}: {reason}"))?;
                if sources.file(&schema.topic, part).is_some() {
                    return Err(format!("the {}s of {} have two schemas; name one", part.name(), schema.topic));
                }
                sources.files.push(schema);
            }
        }
        Ok(sources)
    }
}

impl TopicSchema {
    fn read(part: RecordPart, text: &str) -> Result<TopicSchema, String> {
        let mut fields = text.split(',').map(|field| field.split_once('=').ok_or(FORM));
        let (topic, path) = fields.next().ok_or(FORM)??;
        let mut references = Vec::new();
        let mut message = None;
        let mut framing = None;
        let mut id = None;
        for field in fields {
            match field? {
                ("reference", path) => references.push(PathBuf::from(path)),
                ("message", name) => message = Some(name),
                ("framing", name) => {
                    framing = Some(SchemaFraming::from_str(name, true).map_err(|_| "a framing is bare or confluent")?)
                }
                ("id", number) => {
                    let number = number.parse().ok().filter(|number: &i32| *number > 0);
                    id = Some(number.ok_or("an id is a number from 1 to 2147483647")?.unsigned_abs());
                }
                _ => return Err(FORM.to_owned()),
            }
        }
        if topic.is_empty() {
            return Err(FORM.to_owned());
        }
        if id.is_some() && framing == Some(SchemaFraming::Bare) {
            return Err("a bare record has no id; remove id or framing".to_owned());
        }
        let file = SchemaFile::read(Path::new(path), &references, message).map_err(|error| error.to_string())?;
        let framing = framing.or(id.map(|_| SchemaFraming::Confluent));
        Ok(TopicSchema { topic: topic.to_owned(), part, file, framing, id })
    }

    fn encoder(&self) -> Result<SchemaEncoder, Failure> {
        if self.id.is_none() && self.framing != Some(SchemaFraming::Bare) {
            let text = "The console only reads with this schema file. To write, start it with ,id=ID or \
                        ,framing=bare after the name of the file.";
            return Err(Failure::Disabled(text.into()));
        }
        SchemaEncoder::of_file(&self.file, self.id).map_err(Failure::invalid)
    }
}

impl SchemaSources {
    fn file(&self, topic: &str, part: RecordPart) -> Option<&TopicSchema> {
        self.files.iter().find(|schema| schema.topic == topic && schema.part == part)
    }

    /// What the pages may offer for a topic.
    pub fn describe(&self, topic: &str) -> Value {
        let [key, value] = [RecordPart::Key, RecordPart::Value].map(|part| self.file(topic, part).is_some());
        json!({ "registry": self.registry.is_some(), "key_file": key, "value_file": value })
    }

    /// A file counts more than the registry.
    pub fn decoder(&self, topic: &str, part: RecordPart) -> Option<SchemaDecoder> {
        let of_file = self.file(topic, part).map(|schema| SchemaDecoder::of_file(schema.file.clone(), schema.framing));
        of_file.or_else(|| self.registry.clone().map(SchemaDecoder::of_registry))
    }

    /// Without a subject, it takes the topic's file, or else the subject `TOPIC-key` or `TOPIC-value`. This blocks.
    pub fn encoder(
        &self,
        topic: &str,
        part: RecordPart,
        subject: Option<String>,
        message: Option<&str>,
    ) -> Result<SchemaEncoder, Failure> {
        match (self.file(topic, part).filter(|_| subject.is_none()), &self.registry) {
            (Some(_), _) if message.is_some() => Err(Failure::Invalid("Name a message only with a subject.".into())),
            (Some(schema), _) => schema.encoder(),
            (None, Some(registry)) => {
                let name = subject.unwrap_or_else(|| format!("{topic}-{}", part.name()));
                let choice = SchemaChoice::Subject { name, version: None };
                SchemaEncoder::of_registry(registry, &choice, message).map_err(Failure::invalid)
            }
            (None, None) => Err(Failure::Disabled(
                "The console has no schema registry. Start it with --schema-registry or --console-schema-registry."
                    .into(),
            )),
        }
    }
}
