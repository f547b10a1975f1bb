//! The file, pipe or terminal that the records come from.

use crate::waiting::{is_transient, wait_for};
use rustix::event::PollFlags;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;
use terminal::{CommandError, CommandResult};

const READ_BYTES: usize = 64 << 10;

pub(super) struct Input {
    file: File,
    is_typed: bool,
    /// Only a regular file has one.
    size: Option<u64>,
    buffer: Vec<u8>,
}

impl Input {
    pub fn open(path: Option<&Path>) -> CommandResult<Input> {
        let path = path.filter(|path| *path != Path::new("-"));
        let name = path.unwrap_or(Path::new("the standard input")).display();
        let explain = |error: io::Error| CommandError::Failed(format!("cannot read {name}: {error}"));
        let file = path.map_or_else(|| io::stdin().as_fd().try_clone_to_owned().map(File::from), File::open);
        let file = file.map_err(explain)?;
        let metadata = file.metadata().map_err(explain)?;
        if metadata.is_dir() {
            return Err(explain(io::ErrorKind::IsADirectory.into()));
        }
        let size = metadata.is_file().then_some(metadata.len());
        Ok(Input { is_typed: file.is_terminal(), file, size, buffer: vec![0; READ_BYTES] })
    }

    pub fn is_typed(&self) -> bool {
        self.is_typed
    }

    pub fn size(&self) -> Option<u64> {
        self.size
    }

    /// Returns `None` if nothing arrives in `wait`, and no bytes at the end.
    pub fn read(&mut self, wait: Duration) -> io::Result<Option<&[u8]>> {
        if wait_for(&self.file, PollFlags::IN, wait)?.is_empty() {
            return Ok(None);
        }
        match self.file.read(&mut self.buffer) {
            Err(error) if is_transient(&error) => Ok(None),
            count => Ok(Some(&self.buffer[..count?])),
        }
    }
}
