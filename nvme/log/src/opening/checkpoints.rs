//! Loads a checkpoint for every shard of a lane. The newest checkpoint is tried first, and the previous one only if the newest is
//! not complete.

use super::block_reads::BlockReads;
use super::lost_pages::PageSubstitute;
use super::replayed_shard::{ReplayedShard, ReplayedShards};
use super::report::{OpenError, RecoveryReport};
use crate::device::io_batch::IoBatch;
use base::{BLOCK_SIZE, ColdSort, LaneId, ShardId};
use nvme_format::Superblock;
use nvme_format::checkpoint::CheckpointReader;
use nvme_format::decisions::{CheckpointDecision, CheckpointState, WhichCheckpoint, choose_checkpoint};
use nvme_format::root::{Root, RootReading};

pub struct CheckpointLoader {
    shards: Vec<ShardCheckpoints>,
    reads: BlockReads,
    is_of_older_format: bool,
}

struct ShardCheckpoints {
    shard: ShardId,
    newest: Checkpoint,
    previous: Checkpoint,
}

struct Checkpoint {
    state: CheckpointState,
    root: Option<Root>,
    /// Set while the checkpoint is unread.
    reader: Option<CheckpointReader>,
    loaded: Option<ReplayedShard>,
}

impl CheckpointLoader {
    /// `roots` are the root blocks of all shards, two for each.
    pub fn new(superblock: &Superblock, blocks: u64, roots: &[u8], lane: LaneId) -> CheckpointLoader {
        let mut shards = Vec::new();
        let all = (0..superblock.shards()).map(ShardId).zip(roots.as_chunks::<{ 2 * BLOCK_SIZE }>().0);
        // A namespace of an older media format can have more shards than cores, so a lane may have several.
        for (shard, pair) in all.filter(|(shard, _)| shard.0 % superblock.cores == lane.0) {
            let root = |slot: u8| {
                let block = &pair[usize::from(slot) * BLOCK_SIZE..][..BLOCK_SIZE];
                match Root::read(block, superblock.namespace, shard, slot) {
                    RootReading::Present(root) if root.generation == superblock.generation => Some(root),
                    _ => None,
                }
            };
            let mut roots = [root(0), root(1)];
            roots.cold_sort_by_key(|root| std::cmp::Reverse(root.as_ref().map(|root| root.checkpoint)));
            let [newest, previous] = roots.map(|root| Checkpoint {
                state: if root.is_some() { CheckpointState::Unread } else { CheckpointState::Unreadable },
                reader: root.as_ref().map(|root| CheckpointReader::new(root, superblock.map, blocks)),
                root,
                loaded: None,
            });
            shards.push(ShardCheckpoints { shard, newest, previous });
        }
        CheckpointLoader { shards, reads: BlockReads::default(), is_of_older_format: superblock.is_of_older_format() }
    }

    /// Takes the results of the last reads, and asks for the next ones. Returns false if there are none.
    pub fn read_next(&mut self, io: &mut IoBatch, substitutes: &[PageSubstitute]) -> bool {
        for shard in &mut self.shards {
            if let Some(reader) =
                shard.next_to_read().and_then(|it| it.reader.as_mut()).filter(|_| !self.reads.is_empty())
            {
                reader.take(|place| self.reads.blocks_of(place, io));
            }
            while shard.next_to_read().is_some_and(|checkpoint| checkpoint.load(self.is_of_older_format, substitutes)) {
            }
        }
        io.clear();
        let readers = self.shards.iter_mut().filter_map(|shard| shard.next_to_read()?.reader.as_ref());
        self.reads = BlockReads::new(readers.flat_map(CheckpointReader::next_reads), io);
        !self.reads.is_empty()
    }

    /// Returns whether a shard has no complete checkpoint.
    pub fn has_loss(&self) -> bool {
        self.shards.iter().any(|shard| !matches!(shard.choose(false), CheckpointDecision::Use(_)))
    }

    /// Returns the shards as their checkpoints have them. `accept_loss` is what the operator told `pollux repair`.
    pub fn finish(self, accept_loss: bool, report: &mut RecoveryReport) -> Result<ReplayedShards, OpenError> {
        (report.older_checkpoints, report.unreadable_shards) = (Vec::new(), Vec::new());
        let mut recovered = ReplayedShards::new();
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
                    ReplayedShard::after_loss(shard)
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
    /// Makes the shard if the reader has all that it needs. Returns whether it has.
    fn load(&mut self, is_of_older_format: bool, substitutes: &[PageSubstitute]) -> bool {
        let Some(reader) = self.reader.take_if(|reader| reader.next_reads().next().is_none()) else { return false };
        let read = reader.finish().ok().zip(self.root.clone());
        self.loaded = read.map(|(checkpoint, root)| {
            ReplayedShard::from_checkpoint(root, checkpoint, is_of_older_format, substitutes)
        });
        self.state = match &self.loaded {
            None => CheckpointState::Unreadable,
            Some(shard) if shard.has_unreadable() => CheckpointState::Partial,
            Some(_) => CheckpointState::Complete,
        };
        true
    }

    fn take(&mut self) -> ReplayedShard {
        self.loaded.take().expect("a checkpoint that can be used was loaded")
    }
}
