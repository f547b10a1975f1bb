//! Reads the checkpoint that a root names: its directory, the blobs, and the pages that a recovery needs. Where a copy
//! is damaged, it takes the other one. The caller does the I/O, for an opening and for the tools.

use crate::blob::{self, PartitionBlob};
use crate::codec::{FieldReader, Malformed};
use crate::decisions::CheckpointState;
use crate::directory::{Directory, DirectoryEntry};
use crate::older;
use crate::pages::decode_page;
use crate::place::BlobPlace;
use crate::region::RegionMap;
use crate::root::Root;
use base::ShardId;

/// Why a part of a checkpoint cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("its checksum is wrong")]
    Checksum,
    #[error("it is malformed")]
    Malformed,
    #[error("both copies of one of its pages are damaged")]
    Page,
}

impl From<Malformed> for Unusable {
    fn from(_: Malformed) -> Unusable {
        Unusable::Malformed
    }
}

/// A checkpoint whose directory could be read.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    /// It also has the entries of its parts.
    pub directory: Directory,
    /// In the order of the directory's entries.
    pub blobs: Vec<Result<PartitionBlob, Unusable>>,
    /// `None` if the directory names no saved view, or if it cannot be read. The view is only a cache.
    pub view: Option<Vec<u8>>,
}

impl Checkpoint {
    /// All places of the checkpoint but that of the directory, as far as they are known.
    pub fn places(&self) -> impl Iterator<Item = &BlobPlace> {
        let Directory { parts, entries, view, .. } = &self.directory;
        let of_partitions = self.blobs.iter().flatten().flat_map(|blob| &blob.pages).map(|page| &*page.place);
        let pages = of_partitions.chain(view.iter().flat_map(|view| &view.pages));
        parts.iter().chain(entries.iter().flat_map(|entry| &entry.copies)).chain(pages.flat_map(|page| &page.copies))
    }
}

pub fn state_of(checkpoint: &Result<Checkpoint, Unusable>) -> CheckpointState {
    match checkpoint {
        Err(_) => CheckpointState::Unreadable,
        Ok(checkpoint) if checkpoint.blobs.iter().all(Result::is_ok) => CheckpointState::Complete,
        Ok(_) => CheckpointState::Partial,
    }
}

/// Decodes a blob of any media format. `PartitionBlob::fill_lists` completes it.
pub fn decode_blob(bytes: &[u8]) -> Result<PartitionBlob, Malformed> {
    let mut reader = FieldReader::new(bytes);
    let blob = match reader.read()? {
        (blob::MAGIC, blob::VERSION) => PartitionBlob::decode_fields(&mut reader)?,
        (blob::MAGIC, blob::VERSION_TIERED) => {
            let blob = PartitionBlob::decode_fields(&mut reader)?;
            let local_start = Some(reader.read()?).filter(|start| *start > blob.log_start).ok_or(Malformed)?;
            PartitionBlob { local_start, ..blob }
        }
        (blob::MAGIC, layout @ older::BLOB_PLAIN..=older::BLOB_BEGUN) => older::blob(layout, &mut reader)?,
        _ => return Err(Malformed),
    };
    if reader.rest().is_empty() && blob.is_sound() { Ok(blob) } else { Err(Malformed) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Directory,
    DirectoryParts,
    Blobs,
    Pages,
    Done,
}

/// Some bytes that the present stage needs.
struct Wanted {
    /// The copies that were not tried. The last one comes next.
    copies: Vec<BlobPlace>,
    bytes: Option<Vec<u8>>,
}

pub struct CheckpointReader {
    shard: ShardId,
    map: RegionMap,
    /// The size of the namespace.
    blocks: u64,
    stage: Stage,
    wanted: Vec<Wanted>,
    result: Result<Checkpoint, Unusable>,
}

impl CheckpointReader {
    pub fn new(root: &Root, map: RegionMap, blocks: u64) -> CheckpointReader {
        let directory = Directory { shard: root.shard, ..Directory::default() };
        let mut reader = CheckpointReader {
            shard: root.shard,
            map,
            blocks,
            stage: Stage::Directory,
            wanted: Vec::new(),
            result: Ok(Checkpoint { directory, ..Checkpoint::default() }),
        };
        reader.wanted = root.directory.iter().map(|place| reader.want(std::slice::from_ref(place))).collect();
        reader.advance();
        reader
    }

    /// The places to read next. There are none at the end.
    pub fn next_reads(&self) -> impl Iterator<Item = &BlobPlace> {
        self.wanted.iter().filter_map(|wanted| wanted.copies.last())
    }

    /// Takes the contents of the blocks of `next_reads`. `read` returns them for one of these places.
    pub fn take(&mut self, mut read: impl FnMut(&BlobPlace) -> Vec<u8>) {
        for wanted in &mut self.wanted {
            let Some(place) = wanted.copies.pop() else { continue };
            wanted.bytes = place.find_in(&read(&place)).map(<[u8]>::to_vec);
            if wanted.bytes.is_some() {
                wanted.copies.clear();
            }
        }
        self.advance();
    }

    /// Fails if the directory cannot be read.
    pub fn finish(self) -> Result<Checkpoint, Unusable> {
        assert!(self.stage == Stage::Done, "the checkpoint is read to its end");
        self.result
    }

    /// A copy in an impossible place counts as damaged.
    fn want(&self, copies: &[BlobPlace]) -> Wanted {
        let is_possible =
            |copy: &&BlobPlace| copy.blocks.ranges().all(|range| self.map.is_for_data(range, self.blocks));
        Wanted { copies: copies.iter().rev().filter(is_possible).cloned().collect(), bytes: None }
    }

    fn advance(&mut self) {
        while self.stage != Stage::Done && self.next_reads().next().is_none() {
            let found = std::mem::take(&mut self.wanted).into_iter().map(|wanted| wanted.bytes);
            let checkpoint = std::mem::replace(&mut self.result, Err(Unusable::Malformed));
            self.result = checkpoint.and_then(|checkpoint| self.end_stage(checkpoint, found));
            if self.result.is_err() {
                self.stage = Stage::Done;
            }
        }
    }

    /// Decodes what the stage has found, and begins the next one.
    fn end_stage(
        &mut self,
        mut checkpoint: Checkpoint,
        found: impl Iterator<Item = Option<Vec<u8>>>,
    ) -> Result<Checkpoint, Unusable> {
        let Checkpoint { directory, blobs, .. } = &mut checkpoint;
        match self.stage {
            Stage::Directory => {
                for bytes in found {
                    *directory = Directory::decode(&bytes.ok_or(Unusable::Checksum)?, self.shard)?;
                }
                self.wanted = directory.parts.iter().map(|part| self.want(std::slice::from_ref(part))).collect();
                self.stage = Stage::DirectoryParts;
            }
            Stage::DirectoryParts => {
                for bytes in found {
                    directory.entries.append(&mut decode_page(&bytes.ok_or(Unusable::Checksum)?)?);
                }
                self.wanted = directory.entries.iter().map(|entry| self.want(&entry.copies)).collect();
                self.stage = Stage::Blobs;
            }
            Stage::Blobs => {
                *blobs = directory.entries.iter().zip(found).map(|(entry, bytes)| blob_of(entry, bytes)).collect();
                let of_partitions = blobs.iter().flatten().flat_map(PartitionBlob::pages_to_read);
                let of_view = directory.view.iter().flat_map(|view| &view.pages);
                let pages = of_partitions.map(|page| &*page.place).chain(of_view);
                self.wanted = pages.map(|page| self.want(&page.copies)).collect();
                self.stage = Stage::Pages;
            }
            Stage::Pages => {
                take_pages(&mut checkpoint, found);
                self.stage = Stage::Done;
            }
            Stage::Done => unreachable!("no stage follows"),
        }
        Ok(checkpoint)
    }
}

fn blob_of(entry: &DirectoryEntry, bytes: Option<Vec<u8>>) -> Result<PartitionBlob, Unusable> {
    let blob = decode_blob(&bytes.ok_or(Unusable::Checksum)?)?;
    if blob.id == entry.id { Ok(blob) } else { Err(Unusable::Malformed) }
}

fn take_pages(checkpoint: &mut Checkpoint, mut found: impl Iterator<Item = Option<Vec<u8>>>) {
    for result in &mut checkpoint.blobs {
        let Ok(blob) = result else { continue };
        let pages: Vec<Option<Vec<u8>>> = found.by_ref().take(blob.pages_to_read().count()).collect();
        let pages = pages.into_iter().collect::<Option<Vec<_>>>().ok_or(Unusable::Page);
        if let Err(error) = pages.and_then(|pages| Ok(blob.fill_lists(&pages)?)) {
            *result = Err(error);
        }
    }
    let Some(place) = &checkpoint.directory.view else { return };
    let bytes = found.collect::<Option<Vec<_>>>().map(|pages| pages.concat());
    checkpoint.view = bytes.and_then(|bytes| bytes.get(usize::from(place.skipped)..).map(<[u8]>::to_vec));
}
