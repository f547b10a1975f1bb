//! The log directories of a node. Pollux calls each of them a drive.

use base::SortedMap;
use std::path::{Path, PathBuf};

/// A single drive is the data directory itself. Several lie beside it, so that the metadata outlives each of them.
pub(crate) fn paths(data: &Path, drives: usize) -> Vec<PathBuf> {
    if drives <= 1 {
        return vec![data.to_owned()];
    }
    (1..=drives).map(|number| data.with_extension(number.to_string())).collect()
}

/// Kafka's settings for these directories.
pub(crate) fn settings(data: &Path, log_dirs: &[PathBuf]) -> SortedMap<String, String> {
    let names: Vec<String> = log_dirs.iter().map(|path| path.display().to_string()).collect();
    let mut settings = SortedMap::from([("log.dirs".to_owned(), names.join(","))]);
    if log_dirs != [data] {
        settings.insert("metadata.log.dir".to_owned(), data.display().to_string());
    }
    settings
}
