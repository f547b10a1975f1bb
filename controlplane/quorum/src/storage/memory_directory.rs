//! The quorum's files in memory, for simulations and tests. Every step is durable at once. `tests/common/disk.rs` has a
//! directory that loses what was not synced.

use crate::event::{DiskFailed, QuorumEvent};
use crate::storage::disk::{DirectoryReader, DiskRead, FileName, Step};
use base::{FileError, SortedMap};
use bytes::Bytes;
use std::io::ErrorKind;
use std::path::Path;

#[derive(Clone, Debug, Default)]
pub struct MemoryDirectory {
    files: SortedMap<FileName, Vec<u8>>,
}

impl MemoryDirectory {
    /// Panics if a step writes, truncates or renames a missing file, or leaves a hole. The quorum asks for neither.
    pub fn apply(&mut self, steps: &[Step]) {
        for step in steps {
            match step {
                Step::CreateFolder | Step::Sync(_) | Step::SyncFolder(_) => {}
                Step::Create(file) => drop(self.files.insert(*file, Vec::new())),
                Step::Write { file, position, bytes } => {
                    let (content, from) = (self.existing(file), *position as usize);
                    assert!(from <= content.len(), "a write of {file} leaves a hole");
                    content.resize(content.len().max(from + bytes.len()), 0);
                    content[from..from + bytes.len()].copy_from_slice(bytes);
                }
                Step::Truncate { file, length } => self.existing(file).resize(*length as usize, 0),
                Step::Rename { from, to } => {
                    let content = self.files.remove(from).expect("a renamed file exists");
                    self.files.insert(*to, content);
                }
                Step::Remove(file) => drop(self.files.remove(file)),
            }
        }
    }

    /// Does a read, and returns the event with its result.
    pub fn answer(&self, read: &DiskRead) -> QuorumEvent {
        let result = self.read(read.file, read.position, read.length as usize);
        let result = result.map(Bytes::from).map_err(|error| DiskFailed(error.to_string()));
        QuorumEvent::ReadDone { ticket: read.ticket, result }
    }

    pub fn files(&self) -> &SortedMap<FileName, Vec<u8>> {
        &self.files
    }

    /// Creates or replaces a file, as another program would.
    pub fn put(&mut self, file: FileName, content: Vec<u8>) {
        self.files.insert(file, content);
    }

    fn existing(&mut self, file: &FileName) -> &mut Vec<u8> {
        self.files.get_mut(file).expect("a file is created before it is changed")
    }
}

impl DirectoryReader for MemoryDirectory {
    fn list(&self) -> Result<Vec<(FileName, u64)>, FileError> {
        Ok(self.files.iter().map(|(file, content)| (*file, content.len() as u64)).collect())
    }

    fn read(&self, file: FileName, position: u64, length: usize) -> Result<Vec<u8>, FileError> {
        let missing = || FileError::new("reading", Path::new(&file.to_string()), ErrorKind::NotFound.into());
        let content = self.files.get(&file).ok_or_else(missing)?;
        let from = usize::try_from(position).unwrap_or(usize::MAX).min(content.len());
        Ok(content[from..from.saturating_add(length).min(content.len())].to_vec())
    }
}
