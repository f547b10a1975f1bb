//! The file that says that the settings of a node are meant as Kafka reads them. Directories of release 0.1.0 lack it.

use base::FileError;
use std::fs::File;
use std::path::Path;

const KAFKA_READING_FILE: &str = "kafka-reading";

pub fn has_reading_mark(directory: &Path) -> bool {
    directory.join(KAFKA_READING_FILE).exists()
}

/// The steps that format a directory sync it before they write `meta.properties`, so call this before them.
pub fn write_reading_mark(directory: &Path) -> Result<(), FileError> {
    let path = directory.join(KAFKA_READING_FILE);
    File::create(&path).map(drop).map_err(FileError::on("writing", &path))
}
