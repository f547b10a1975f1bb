//! A directory for remote segments, in the layout of Kafka's `LocalTieredStorage`.

use crate::error::Result;
use crate::scratch_folder;
use crate::secured_run::texts_of;
use base::SortedMap;
use std::fs;
use std::path::PathBuf;

/// Of `__remote_log_metadata`.
pub const METADATA_PARTITIONS: u8 = 5;
/// A random id has so many characters in a name, with the hyphen before it.
const ID_LENGTH: usize = 23;

pub struct TierDirectory(tempfile::TempDir);

/// The object with the batches of a remote segment. The other objects differ from it in their suffix.
pub struct SegmentFile {
    pub base_offset: i64,
    pub path: PathBuf,
}

impl TierDirectory {
    pub fn new() -> Result<TierDirectory> {
        Ok(TierDirectory(scratch_folder("tier")?))
    }

    /// The settings with which Apache Kafka and Pollux use this directory, and do not wait long between their steps.
    pub fn broker_settings(&self) -> SortedMap<String, String> {
        let plugin = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
        let directory = self.0.path().to_string_lossy();
        let mut settings = tiering_settings();
        settings.extend(texts_of(&[("remote.log.storage.manager.class.name", plugin), ("rsm.config.dir", &directory)]));
        settings
    }

    /// It has a folder for each partition.
    pub fn root(&self) -> PathBuf {
        self.0.path().join("kafka-tiered-storage")
    }

    /// All files of a partition such as `orders-0`, in the order of their offsets. A broker may delete them meanwhile.
    pub fn files(&self, partition: &str) -> Vec<PathBuf> {
        let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
        let is_wanted = |name: &str| name.strip_prefix(partition).is_some_and(|id| id.len() == ID_LENGTH);
        let folders = entries(self.root());
        let wanted = folders.filter(|folder| is_wanted(&folder.file_name().to_string_lossy()));
        let mut files: Vec<_> = wanted.flat_map(|folder| entries(folder.path())).map(|file| file.path()).collect();
        files.sort();
        files
    }

    pub fn segments(&self, partition: &str) -> Vec<SegmentFile> {
        let parse = |path: PathBuf| {
            let base_offset = path.file_name()?.to_str()?.strip_suffix(".log")?.split('-').next()?.parse().ok()?;
            Some(SegmentFile { base_offset, path })
        };
        self.files(partition).into_iter().filter_map(parse).collect()
    }
}

/// The settings that switch tiered storage on, without those of a store.
pub fn tiering_settings() -> SortedMap<String, String> {
    texts_of(&[
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.metadata.manager.listener.name", "PLAINTEXT"),
        ("rlmm.config.remote.log.metadata.topic.replication.factor", "1"),
        ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", &METADATA_PARTITIONS.to_string()),
        ("remote.log.manager.task.interval.ms", "200"),
    ])
}
