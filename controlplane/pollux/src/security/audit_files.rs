//! The files with the audit log of one process: `NAME.jsonl`, and the older `NAME.jsonl.1` and so on.

use base::private_files;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The files of one process, with the current one.
const FILES: u64 = 4;

pub(super) struct AuditFiles {
    path: PathBuf,
    file_bytes_max: u64,
    /// It stays open, so that clients cannot silence the log by using up all descriptors.
    file: Option<File>,
}

impl AuditFiles {
    /// `bytes_max` is for all files together.
    pub(super) fn new(directory: &Path, name: &str, bytes_max: u64) -> AuditFiles {
        AuditFiles { path: directory.join(format!("{name}.jsonl")), file_bytes_max: bytes_max / FILES, file: None }
    }

    /// The file that has the current name. Another program may have moved or deleted the last one.
    pub(super) fn current(&mut self) -> io::Result<&File> {
        let named = self.path.metadata().map(|found| found.ino()).ok();
        let file = match self.file.take().filter(|file| file.metadata().is_ok_and(|open| Some(open.ino()) == named)) {
            Some(file) => file,
            None => self.open()?,
        };
        Ok(self.file.insert(file))
    }

    fn open(&self) -> io::Result<File> {
        self.path.parent().map(private_files::create_dir_all).transpose()?;
        let mut file = private_files::options().read(true).append(true).create(true).open(&self.path)?;
        // A power cut may have left half a line, which must not spoil the next one.
        let mut last = *b"\n";
        file.read_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        Ok(file)
    }

    /// Appends all of the lines, or none.
    pub(super) fn append(&mut self, lines: &str) -> io::Result<()> {
        if lines.len() as u64 > self.file_bytes_max {
            return Err(io::Error::other("a line is longer than a file may be; raise audit_log_size"));
        }
        if self.current()?.metadata()?.len() + lines.len() as u64 > self.file_bytes_max {
            self.rotate()?;
        }
        let mut file = self.current()?;
        let length = file.metadata()?.len();
        file.write_all(lines.as_bytes()).or_else(|error| file.set_len(length).and(Err(error)))
    }

    fn rotate(&self) -> io::Result<()> {
        let older = |age: u64| self.path.with_extension(format!("jsonl.{age}"));
        for age in (1..FILES - 1).rev().filter(|age| older(*age).exists()) {
            fs::rename(older(age), older(age + 1))?;
        }
        fs::rename(&self.path, older(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_lines_stay_within_the_size() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = AuditFiles::new(folder.path(), "a", 24);
        (10..=30).for_each(|number| files.append(&format!("{number}\n")).unwrap());
        assert!(files.append("too long\n").is_err());
        let read = |end: &str| fs::read_to_string(folder.path().join(format!("a.jsonl{end}"))).unwrap();
        assert_eq!([".3", ".2", ".1", ""].map(read), ["24\n25\n", "26\n27\n", "28\n29\n", "30\n"]);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 4);
    }

    #[test]
    fn a_torn_line_is_ended_and_a_deleted_file_comes_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.jsonl");
        fs::write(&path, "torn").unwrap();
        let mut files = AuditFiles::new(folder.path(), "a", 1000);
        for expected in ["torn\nnew\n", "new\n"] {
            files.append("new\n").unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), expected);
            fs::remove_dir_all(folder.path()).unwrap();
        }
    }
}
