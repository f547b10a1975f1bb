//! The text of a schema, and of the schemas that it refers to.

use crate::error::{Result, SchemaError};
use crate::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX, too_large_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SchemaFormat {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone)]
pub(crate) struct Document {
    /// The name of a reference in a registry, or the path of a file.
    pub name: String,
    pub text: String,
}

#[derive(Clone)]
pub(crate) struct Documents {
    pub root: Document,
    references: Vec<Document>,
}

impl Document {
    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.text)
            .map_err(|error| SchemaError::new(format!("{} is not valid JSON: {error}", self.name)))
    }
}

impl Documents {
    pub fn new(root: Document) -> Result<Documents> {
        let documents = Documents { root, references: Vec::new() };
        documents.ensure_small()?;
        Ok(documents)
    }

    pub fn add(&mut self, reference: Document) -> Result<()> {
        self.references.push(reference);
        self.ensure_small()
    }

    fn ensure_small(&self) -> Result<()> {
        let is_small = self.references.len() <= REFERENCES_MAX && self.size() <= SCHEMA_BYTES_MAX;
        if is_small { Ok(()) } else { Err(too_large_schema()) }
    }

    pub fn size(&self) -> usize {
        self.all().map(|document| document.name.len() + document.text.len()).sum()
    }

    pub fn references(&self) -> &[Document] {
        &self.references
    }

    pub fn all(&self) -> impl Iterator<Item = &Document> {
        self.references.iter().chain([&self.root])
    }

    pub fn named(&self, name: &str) -> Option<&Document> {
        self.references.iter().find(|document| document.name == name)
    }

    /// The reference whose name ends most like `path`. So the file `proto/shop/money.proto` serves as `shop/money.proto`.
    pub fn nearest(&self, path: &str) -> Option<&Document> {
        let likeness = |document: &&Document| {
            document.name.rsplit('/').zip(path.rsplit('/')).take_while(|(ours, theirs)| ours == theirs).count()
        };
        self.named(path).or_else(|| self.references.iter().filter(|it| likeness(it) > 0).max_by_key(likeness))
    }
}
