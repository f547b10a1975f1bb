//! The lines of a scenario that look at the remote segments of a topic's partition 0, or give them a fault.

use super::metadata_topic::{self, COPY_FINISHED, DELETE_FINISHED, DELETE_STARTED};
use crate::node::NODE_PATIENCE;
use crate::node::tier_directory::TierDirectory;
use crate::raw::RawConnection;
use crate::{Result, wait};
use base::Uuid;
use rustix::fs::{CWD, Mode, mkfifoat};
use std::fs;
use std::path::PathBuf;
use wire::messages::RemoteLogSegmentMetadataRecord;

pub(crate) struct StoredTopic<'a> {
    pub directory: &'a TierDirectory,
    pub name: String,
    pub id: Uuid,
}

impl StoredTopic<'_> {
    /// `tests/conformance/README.md` explains the verbs.
    pub fn apply(&self, raw: &mut RawConnection, verb: &str, numbers: &[i64]) -> Result<()> {
        match (verb, numbers) {
            ("has", offsets) => wait::until_success("the objects", NODE_PATIENCE, || self.ensure_segments(offsets)),
            ("loses", [offset]) => Ok(fs::remove_file(self.object(*offset)?)?),
            ("stalls", [offset]) => {
                let path = self.object(*offset)?;
                fs::remove_file(&path)?;
                Ok(mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR)?)
            }
            ("refuses", []) => {
                fs::create_dir_all(self.directory.root())?;
                Ok(fs::write(self.folder(), "")?)
            }
            ("recovers", [offset]) => {
                wait::until_success("a second attempt", NODE_PATIENCE, || match &self.attempts(raw, *offset)?[..] {
                    [first, second, ..] if first.remote_log_segment_id != second.remote_log_segment_id => Ok(()),
                    attempts => Err(format!("the attempts are {attempts:?}").into()),
                })?;
                Ok(fs::remove_file(self.folder())?)
            }
            ("forgets", [offset]) => {
                let segment = self.attempts(raw, *offset)?.pop().ok_or("the segment has no metadata")?;
                metadata_topic::write_updates(raw, &segment, &[DELETE_STARTED, DELETE_FINISHED])
            }
            ("forks", [offset, epoch]) => self.add_foreign_segment(raw, *offset, i32::try_from(*epoch)?),
            _ => Err(format!("a store has no verb {verb} for {} numbers", numbers.len()).into()),
        }
    }

    fn partition(&self) -> String {
        format!("{}-0", self.name)
    }

    fn folder(&self) -> PathBuf {
        self.directory.root().join(format!("{}-{}", self.partition(), self.id))
    }

    fn object(&self, offset: i64) -> Result<PathBuf> {
        let mut segments = self.directory.segments(&self.partition()).into_iter();
        Ok(segments.find(|segment| segment.base_offset == offset).ok_or("the store has no such segment")?.path)
    }

    /// Fails unless the store has these segments, and no file of another one.
    fn ensure_segments(&self, offsets: &[i64]) -> Result<()> {
        let segments = self.directory.segments(&self.partition());
        let files = self.directory.files(&self.partition());
        let has_segment = |file: &PathBuf| segments.iter().any(|one| one.path.file_prefix() == file.file_prefix());
        if segments.iter().map(|segment| &segment.base_offset).eq(offsets) && files.iter().all(has_segment) {
            return Ok(());
        }
        Err(format!("the store has {:?}", files.iter().filter_map(|file| file.file_name()).collect::<Vec<_>>()).into())
    }

    fn attempts(&self, raw: &mut RawConnection, offset: i64) -> Result<Vec<RemoteLogSegmentMetadataRecord>> {
        let mut copies = metadata_topic::started_copies(raw, self.id)?;
        copies.retain(|copy| copy.start_offset == offset);
        Ok(copies)
    }

    /// Adds what a leader leaves behind that has lost an unclean election. The objects are empty, so a read would fail.
    fn add_foreign_segment(&self, raw: &mut RawConnection, offset: i64, epoch: i32) -> Result<()> {
        let mut segment = self.attempts(raw, offset)?.pop().ok_or("the segment has no metadata")?;
        segment.remote_log_segment_id.id.0 ^= 1;
        segment.segment_leader_epochs[0].leader_epoch = epoch;
        for suffix in ["log", "index", "timeindex", "snapshot", "leader_epoch_checkpoint"] {
            fs::write(self.folder().join(format!("{offset:020}-{}.{suffix}", segment.remote_log_segment_id.id)), "")?;
        }
        metadata_topic::write_segment(raw, &segment)?;
        metadata_topic::write_updates(raw, &segment, &[COPY_FINISHED])
    }
}
