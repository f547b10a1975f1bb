//! Schemas from texts and from the samples.

use schemas::{RecordPart, SchemaDecoder, SchemaEncoder, SchemaFailure, SchemaFile, SchemaFraming};
use std::path::{Path, PathBuf};

pub const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden");

pub fn sample_path(name: &str) -> PathBuf {
    Path::new(GOLDEN).join("schemas").join(name)
}

pub fn sample(extension: &str, message: Option<&str>) -> SchemaFile {
    let customer = sample_path(&format!("customer.{extension}"));
    SchemaFile::read(&sample_path(&format!("order.{extension}")), &[customer], message).unwrap()
}

/// Each file has a name and a text. The first one is the root.
pub fn read(files: &[(&str, &str)]) -> Result<SchemaFile, SchemaFailure> {
    let folder = tempfile::tempdir().unwrap();
    let paths: Vec<PathBuf> = files.iter().map(|(name, _)| folder.path().join(name)).collect();
    paths.iter().zip(files).for_each(|(path, (_, text))| std::fs::write(path, text).unwrap());
    SchemaFile::read(&paths[0], &paths[1..], None)
}

#[track_caller]
pub fn schema(name: &str, text: &str) -> SchemaFile {
    read(&[(name, text)]).unwrap()
}

pub fn encode(file: &SchemaFile, json: &str) -> Result<Vec<u8>, SchemaFailure> {
    SchemaEncoder::of_file(file, None)?.encode(RecordPart::Value, json.as_bytes(), &mut Vec::new())
}

pub fn decode(file: &SchemaFile, bytes: &[u8]) -> Result<String, SchemaFailure> {
    let decoder = SchemaDecoder::of_file(file.clone(), Some(SchemaFraming::Bare));
    Ok(decoder.decode(RecordPart::Value, bytes, &[])?.expect("a file always applies").json)
}

/// The JSON and the bytes stand for each other.
#[track_caller]
pub fn assert_same(file: &SchemaFile, json: &str, bytes: &[u8]) {
    assert_eq!(decode(file, bytes).as_deref(), Ok(json));
    assert_eq!(encode(file, json).as_deref(), Ok(bytes), "{json}");
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T, SchemaFailure>, reason: &str) {
    let error = result.err().unwrap_or_else(|| panic!("it is accepted, despite {reason:?}")).to_string();
    assert!(error.contains(reason), "{reason:?} is missing in {error:?}");
}

pub fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}
