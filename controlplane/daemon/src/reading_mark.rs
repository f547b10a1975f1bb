//! The file that says that a node was formatted with `reading=kafka`. Directories of older releases lack it.

use base::FileError;
use settings::ConfigReading;
use std::fs::{self, File};
use std::path::Path;

const KAFKA_READING_FILE: &str = "kafka-reading";

/// The reading of a formatted directory.
pub fn formatted_reading(directory: &Path) -> ConfigReading {
    if directory.join(KAFKA_READING_FILE).exists() { ConfigReading::Kafka } else { ConfigReading::Legacy }
}

/// Call this before the steps that format the directory. They sync it before they write `meta.properties`.
pub(crate) fn mark_reading(directory: &Path, reading: ConfigReading) -> Result<(), FileError> {
    let path = directory.join(KAFKA_READING_FILE);
    let marked = match reading {
        _ if formatted_reading(directory) == reading => Ok(()),
        ConfigReading::Kafka => File::create(&path).map(drop),
        // A format that failed half way has left the file.
        ConfigReading::Legacy => fs::remove_file(&path),
    };
    marked.map_err(FileError::on("writing", &path))
}
