//! A file in /dev/shm that stands in for a drive.

use std::fs::File;
use std::io::{self, BufWriter, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// A file of zeroes. It is deleted with this value.
#[derive(Debug)]
pub struct MemoryFile {
    path: PathBuf,
    bytes: u64,
}

impl MemoryFile {
    /// Creates a sparse file. It takes memory only for the pages that are written.
    pub fn new(bytes: u64) -> io::Result<MemoryFile> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let file = MemoryFile { path: format!("/dev/shm/pollux-drive-{}-{number}", std::process::id()).into(), bytes };
        File::create(&file.path)?.set_len(bytes)?;
        Ok(file)
    }

    /// Writes zeroes to all pages, so that no measurement waits for the kernel to find new ones.
    pub fn fill(&self) -> io::Result<()> {
        let mut file = BufWriter::with_capacity(1 << 20, File::options().write(true).open(&self.path)?);
        io::copy(&mut io::repeat(0).take(self.bytes), &mut file)?;
        file.into_inner().map(drop).map_err(io::IntoInnerError::into_error)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/shm")]
    fn a_filled_file_has_all_its_pages_and_ends_with_its_value() {
        let file = MemoryFile::new(3 << 20).unwrap();
        let path = file.path().to_owned();
        let sizes = || path.metadata().map(|found| (found.len(), found.blocks() * 512 >= found.len())).ok();
        assert_eq!(sizes(), Some((3 << 20, false)));
        file.fill().unwrap();
        assert_eq!(sizes(), Some((3 << 20, true)));
        drop(file);
        assert_eq!(sizes(), None);
    }
}
