//! Loads a checkpoint for every shard: the roots, the directories that they name, and the partitions.
//!
//! The newest checkpoint is tried first, and the previous one only if the newest is not complete.

use super::recovered_shard::{RecoveredShard, RecoveredShards};
use super::report::{OpenError, RecoveryReport};
use crate::device::io_batch::IoBatch;
use base::{BLOCK_SIZE, Block, BlockRange, PartitionId, ShardId};
use nvme_format::Superblock;
use nvme_format::decisions::{CheckpointDecision, CheckpointState, WhichCheckpoint, choose_checkpoint};
use nvme_format::directory::{BlobPlace, Directory};
use nvme_format::region::RegionMap;
use nvme_format::root::{Root, RootReading};

/// Longest read in blocks for which neighbouring blobs are combined.
const READ_BLOCKS_MAX: u64 = 256;

pub struct CheckpointLoader {
    shards: Vec<ShardCheckpoints>,
    /// Reads in flight: for each directory, the index of the shard and the number of the result.
    directory_reads: Vec<(usize, usize)>,
    blob_reads: Vec<BlobRead>,
    map: RegionMap,
    blocks: u64,
}

struct ShardCheckpoints {
    shard: ShardId,
    newest: Checkpoint,
    previous: Checkpoint,
}

struct Checkpoint {
    state: CheckpointState,
    root: Option<Root>,
    directory: Option<Directory>,
    loaded: Option<RecoveredShard>,
}

/// A blob in flight. Its blocks begin at `skip` in the bytes of the result.
struct BlobRead {
    /// Index of the shard.
    shard: usize,
    /// `None` for the metadata snapshot.
    partition: Option<PartitionId>,
    place: BlobPlace,
    result: usize,
    skip: usize,
}

impl CheckpointLoader {
    /// `roots` are the root blocks of all shards, two for each.
    pub fn new(superblock: &Superblock, blocks: u64, roots: &[u8]) -> CheckpointLoader {
        let mut shards = Vec::new();
        for (shard, pair) in (0..superblock.map.shards).map(ShardId).zip(roots.chunks_exact(2 * BLOCK_SIZE)) {
            let root = |slot: u8| {
                let block = &pair[usize::from(slot) * BLOCK_SIZE..][..BLOCK_SIZE];
                match Root::read(block, superblock.namespace, shard, slot) {
                    RootReading::Present(root) if root.generation == superblock.generation => Some(root),
                    _ => None,
                }
            };
            let mut roots = [root(0), root(1)];
            roots.sort_by_key(|root| std::cmp::Reverse(root.map(|root| root.checkpoint)));
            let [newest, previous] = roots.map(Checkpoint::new);
            shards.push(ShardCheckpoints { shard, newest, previous });
        }
        let (directory_reads, blob_reads) = (Vec::new(), Vec::new());
        CheckpointLoader { shards, directory_reads, blob_reads, map: superblock.map, blocks }
    }

    /// Asks for the directories of the checkpoints to try next. Returns false if there are none to try.
    pub fn read_directories(&mut self, io: &mut IoBatch) -> bool {
        let mut loading = false;
        for (index, shard) in self.shards.iter_mut().enumerate() {
            let Some(checkpoint) = shard.next_to_read().filter(|it| it.directory.is_none()) else {
                continue;
            };
            let root = checkpoint.root.expect("a checkpoint without a root is unreadable");
            match directory_range(&root) {
                Some(range) => self.directory_reads.push((index, io.read(range))),
                None => checkpoint.directory = Some(Directory { shard: root.shard, ..Directory::default() }),
            }
            loading = true;
        }
        loading
    }

    pub fn take_directories(&mut self, io: &IoBatch) {
        for (index, result) in std::mem::take(&mut self.directory_reads) {
            let checkpoint = self.shards[index].next_to_read().expect("the checkpoint is being loaded");
            let root = checkpoint.root.expect("a checkpoint without a root is unreadable");
            checkpoint.directory = decode_directory(&root, io.result(result), self.map, self.blocks);
            if checkpoint.directory.is_none() {
                checkpoint.state = CheckpointState::Unreadable;
            }
        }
    }

    /// Asks for the partitions that the new directories name. Returns false if all checkpoints to try were loaded.
    /// Blobs that are close to each other are read together.
    pub fn read_partitions(&mut self, io: &mut IoBatch) -> bool {
        let mut loading = false;
        for (index, shard) in self.shards.iter_mut().enumerate() {
            let Some(checkpoint) = shard.next_to_read() else { continue };
            let (Some(directory), Some(root)) = (&checkpoint.directory, checkpoint.root) else { continue };
            checkpoint.loaded = Some(RecoveredShard::from_checkpoint(root, directory));
            loading = true;
            let view = directory.view.map(|view| (None, view.place));
            let partitions = directory.partitions.iter().map(|(id, place)| (Some(*id), *place));
            for (partition, place) in partitions.chain(view) {
                self.blob_reads.push(BlobRead { shard: index, partition, place, result: 0, skip: 0 });
            }
        }
        self.blob_reads.sort_by_key(|blob| (blob.place.block, blob.place.at));
        let mut from = 0;
        while from < self.blob_reads.len() {
            let start = self.blob_reads[from].place.block.0;
            let mut end = start;
            let mut to = from;
            while let Some(blob) = self.blob_reads.get(to) {
                let last = blob.place.blocks().end().0;
                if to > from && (blob.place.block.0 > end || last - start > READ_BLOCKS_MAX) {
                    break;
                }
                end = end.max(last);
                to += 1;
            }
            let result = io.read(BlockRange::new(Block(start), (end - start) as u32));
            for blob in &mut self.blob_reads[from..to] {
                blob.result = result;
                blob.skip = (blob.place.block.0 - start) as usize * BLOCK_SIZE;
            }
            from = to;
        }
        loading
    }

    pub fn take_partitions(&mut self, io: &IoBatch) {
        let mut damaged = vec![false; self.shards.len()];
        for blob in std::mem::take(&mut self.blob_reads) {
            let checkpoint = self.shards[blob.shard].next_to_read().expect("the checkpoint is being loaded");
            let shard = checkpoint.loaded.as_mut().expect("the checkpoint is being loaded");
            let bytes = blob.place.find_in(&io.result(blob.result)[blob.skip..]);
            let loaded = bytes.is_some_and(|bytes| match blob.partition {
                Some(id) => shard.load_partition(id, bytes, blob.place).is_ok(),
                None => shard.load_view(bytes, blob.place).is_ok(),
            });
            // A lost metadata snapshot costs nothing else: the control plane sends it again.
            if let (false, Some(id)) = (loaded, blob.partition) {
                shard.note_unreadable(id);
            }
            damaged[blob.shard] |= !loaded;
        }
        for (shard, damaged) in self.shards.iter_mut().zip(damaged) {
            if let Some(checkpoint) = shard.next_to_read().filter(|checkpoint| checkpoint.loaded.is_some()) {
                checkpoint.state = if damaged { CheckpointState::Partial } else { CheckpointState::Complete };
            }
        }
    }

    /// Returns the shards as their checkpoints have them. `accept_loss` is what the operator told `pollux repair`.
    pub fn finish(self, accept_loss: bool, report: &mut RecoveryReport) -> Result<RecoveredShards, OpenError> {
        (report.older_checkpoints, report.unreadable_shards) = (Vec::new(), Vec::new());
        let mut recovered = RecoveredShards::new();
        for mut checkpoints in self.shards {
            let shard = checkpoints.shard;
            let loaded = match checkpoints.choose(accept_loss) {
                CheckpointDecision::Use(WhichCheckpoint::Newest) => {
                    let mut loaded = checkpoints.newest.take();
                    loaded.set_previous_root(checkpoints.previous.root);
                    loaded
                }
                CheckpointDecision::Use(WhichCheckpoint::Previous) => {
                    report.older_checkpoints.push(shard);
                    checkpoints.previous.take()
                }
                CheckpointDecision::UsePartial(which) => checkpoints.get(which).take(),
                CheckpointDecision::StartEmpty => {
                    report.unreadable_shards.push(shard);
                    RecoveredShard::after_loss(shard)
                }
                CheckpointDecision::Refuse => return Err(OpenError::ShardUnreadable { shard }),
                CheckpointDecision::Read(_) => unreachable!("all checkpoints to try were read"),
            };
            recovered.insert(shard, loaded);
        }
        Ok(recovered)
    }
}

impl ShardCheckpoints {
    fn choose(&self, accept_loss: bool) -> CheckpointDecision {
        choose_checkpoint(self.newest.state, self.previous.state, accept_loss)
    }

    fn get(&mut self, which: WhichCheckpoint) -> &mut Checkpoint {
        match which {
            WhichCheckpoint::Newest => &mut self.newest,
            WhichCheckpoint::Previous => &mut self.previous,
        }
    }

    /// Returns the checkpoint to try next, if the shard needs one.
    fn next_to_read(&mut self) -> Option<&mut Checkpoint> {
        match self.choose(false) {
            CheckpointDecision::Read(which) => Some(self.get(which)),
            _ => None,
        }
    }
}

impl Checkpoint {
    fn new(root: Option<Root>) -> Checkpoint {
        let state = if root.is_some() { CheckpointState::Unread } else { CheckpointState::Unreadable };
        Checkpoint { state, root, directory: None, loaded: None }
    }

    fn take(&mut self) -> RecoveredShard {
        self.loaded.take().expect("a checkpoint that can be used was loaded")
    }
}

/// Returns the blocks of the directory that the root names, or `None` if the shard was empty.
pub fn directory_range(root: &Root) -> Option<BlockRange> {
    root.directory_place().map(|place| place.blocks())
}

/// Decodes the directory that the root names from the blocks that were read. Returns `None` if it is damaged.
pub fn decode_directory(root: &Root, read: &[u8], map: RegionMap, blocks: u64) -> Option<Directory> {
    let directory = Directory::decode(root.directory_place()?.find_in(read)?, root.shard).ok()?;
    is_possible(&directory, map, blocks).then_some(directory)
}

/// Checks that the directory's extents lie in slabs, do not overlap, and hold every blob. A directory that contradicts
/// itself counts as unreadable even if its checksum is right.
fn is_possible(directory: &Directory, map: RegionMap, blocks: u64) -> bool {
    let slabs = map.slabs_within(blocks);
    let mut storage: Vec<BlockRange> = directory.storage.iter().map(|extent| extent.whole()).collect();
    storage.sort_by_key(|range| range.start);
    let disjoint = storage.windows(2).all(|pair| pair[0].end() <= pair[1].start);
    let inside = directory.storage.iter().all(|extent| {
        let slab = map.slab_of(extent.start).filter(|slab| slab.0 < slabs);
        let ends_in = slab.is_some_and(|slab| extent.whole().end().0 <= map.slab_start(slab).0 + map.slab_blocks);
        ends_in && !extent.whole().overlaps(map.end_copies())
    });
    let view = directory.view.map(|view| view.place);
    let held = directory.partitions.iter().map(|(_, place)| *place).chain(view).all(|place| {
        let index = storage.partition_point(|range| range.start <= place.block);
        let holder = index.checked_sub(1).map(|index| storage[index]);
        holder.is_some_and(|holder| place.blocks().end() <= holder.end())
    });
    disjoint && inside && held && directory.slabs.iter().all(|slab| slab.0 < slabs)
}
