//! The control plane's directory in memory. All writes are durable at once. The tests of `quorum` simulate power cuts.

use bytes::Bytes;
use pollux_node::{ControlPlaneEvent, DiskWork};
use quorum::{DirectoryReader, FileName, Folder, MemoryDirectory, MetadataDirectory, PARTITION_FOLDER};
use std::path::Path;

/// The position of the CRC in a batch.
const CRC_AT: usize = 17;

#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    pub files: MemoryDirectory,
    pub run_file: Option<Bytes>,
    pub fails: bool,
}

impl MemoryDisk {
    pub fn run(&mut self, work: DiskWork) -> ControlPlaneEvent {
        match work {
            DiskWork::StoreRun(_) if self.fails => ControlPlaneEvent::RunStored(Err("no space".to_owned())),
            DiskWork::StoreRun(content) => {
                self.run_file = Some(content);
                ControlPlaneEvent::RunStored(Ok(()))
            }
            DiskWork::Job(job) if self.fails => {
                let result = Err(quorum::DiskFailed("no space".to_owned()));
                ControlPlaneEvent::Quorum(quorum::QuorumEvent::DiskDone { ticket: job.ticket, result })
            }
            DiskWork::Job(job) => {
                self.files.apply(&job.steps);
                ControlPlaneEvent::Quorum(quorum::QuorumEvent::DiskDone { ticket: job.ticket, result: Ok(()) })
            }
            DiskWork::Read(read) => ControlPlaneEvent::Quorum(self.files.answer(&read)),
        }
    }

    /// Replaces bytes in the records of the metadata log, as if another version had written them.
    pub fn replace_in_log(&mut self, old: &[u8], new: &[u8]) {
        assert_eq!(old.len(), new.len(), "the records keep their size");
        let mut count = 0;
        for (name, content) in self.segments() {
            let mut changed = Vec::with_capacity(content.len());
            for view in batch::Batches::new(&content) {
                let mut bytes = view.expect("the log is whole").bytes().to_vec();
                while let Some(at) = bytes.windows(old.len()).position(|window| window == old) {
                    bytes[at..at + old.len()].copy_from_slice(new);
                    count += 1;
                }
                let crc = batch::BatchView::parse(&bytes).expect("a batch").0.computed_crc();
                bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
                changed.extend(bytes);
            }
            self.files.put(name, changed);
        }
        assert!(count > 0, "nothing was replaced");
    }

    /// Appends a batch to the metadata log, as the quorum would.
    pub fn append_to_log(&mut self, records: &[Bytes]) {
        let (name, mut segment) = self.segments().pop().expect("the log has a segment");
        let last = batch::Batches::new(&segment).last().expect("the segment has a batch").expect("the log is whole");
        let (next, epoch) = (last.next_offset(), last.partition_leader_epoch());
        let mut builder = batch::BatchBuilder::new();
        builder.base_offset(next).leader_epoch(epoch);
        for record in records {
            builder.append(base::WallMillis(1_700_000_000_000), None, Some(record), &[]);
        }
        segment.extend(builder.build());
        self.files.put(name, segment);
    }

    /// Copies of the log's segments, the oldest first.
    fn segments(&self) -> Vec<(FileName, Vec<u8>)> {
        self.files.files().clone().into_iter().filter(|(name, _)| name.to_string().ends_with(".log")).collect()
    }

    /// Reads the files of a real directory.
    pub fn read_from(path: &Path) -> MemoryDisk {
        let files = MetadataDirectory::open(path).expect("a directory");
        let mut disk = MemoryDisk::default();
        for (file, size) in files.list().expect("its files") {
            disk.files.put(file, DirectoryReader::read(&files, file, 0, size as usize).expect("a file"));
        }
        disk
    }

    /// Writes the files to a real directory.
    pub fn write_to(&self, path: &Path) {
        for (file, content) in self.files.files() {
            let folder = match file.folder() {
                Folder::Root => path.to_owned(),
                Folder::Partition => path.join(PARTITION_FOLDER),
            };
            std::fs::create_dir_all(&folder).expect("a folder");
            std::fs::write(folder.join(file.to_string()), content).expect("a file");
        }
    }

    pub fn names(&self) -> impl Iterator<Item = String> {
        self.files.files().keys().map(FileName::to_string)
    }
}
