//! Formats an empty namespace: fills the root blocks with zeroes, then writes the superblock. A namespace that holds
//! anything is left alone, unless the caller says to erase it.

use crate::device::io_batch::IoBatch;
use crate::device::superblocks::{SuperblockSearch, write_superblock};
use arena::Arena;
use base::{Block, BlockRange, NodeId, Random, SortedSet, Uuid};
use nvme_format::contents::END_BLOCKS;
use nvme_format::region::{FormatPlan, RING_DEFAULT, RegionError, RegionMap, superblock_candidates};
use nvme_format::superblock::{CLUSTER_ID_MAX, FlushMethod, Generation, NewerFormat, Superblock, SuperblockReading};
use nvme_format::zeroes::is_zeroes;
use nvme_plan::{Completion, DeviceError, Geometry, Plan};

#[derive(Clone, Debug)]
pub struct FormatOptions {
    pub cluster: String,
    pub node: NodeId,
    /// Kafka's directory id of the namespace.
    pub directory: Uuid,
    pub cpus: u16,
    /// Largest size in bytes that a file may grow to.
    pub bytes_max: u64,
    /// Largest size of a lane's ring in bytes.
    pub ring_bytes: u64,
    /// `None` derives the size of a slab from that of the namespace.
    pub slab_bytes: Option<u64>,
    /// First overwrite the places of superblocks, and those where other software keeps its signatures.
    pub erases: bool,
}

impl FormatOptions {
    pub fn new(cluster: &str, node: NodeId, directory: Uuid, cpus: u16) -> FormatOptions {
        FormatOptions {
            cluster: cluster.to_owned(),
            node,
            directory,
            cpus,
            bytes_max: 0,
            ring_bytes: RING_DEFAULT,
            slab_bytes: None,
            erases: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Region(#[from] RegionError),
    #[error("the cluster id is longer than {CLUSTER_ID_MAX} bytes")]
    ClusterId,
    #[error("the namespace is formatted already")]
    Formatted,
    #[error(
        "the namespace contains data, but no intact superblock: it was not formatted, to protect that data; `pollux format --erase` overwrites it"
    )]
    NotEmpty,
    #[error(transparent)]
    Newer(NewerFormat),
    #[error("{0}")]
    Device(DeviceError),
}

pub struct Formatting {
    io: IoBatch,
    /// Looks for a superblock. `None` when the new one is being written.
    search: Option<SuperblockSearch>,
    /// The results of `io` with both ends of the namespace, without the two outermost blocks, where superblocks may be.
    ends: [usize; 2],
    superblock: Superblock,
}

impl Formatting {
    /// For simulators: the id of the namespace follows from the seed of `random`.
    pub fn new(
        options: FormatOptions,
        geometry: &Geometry,
        arena: Arena,
        random: &mut Random,
    ) -> Result<Formatting, FormatError> {
        Formatting::with_id(options, geometry, arena, Uuid::random(random))
    }

    /// No other namespace may ever have had the id `namespace`.
    pub fn with_id(
        options: FormatOptions,
        geometry: &Geometry,
        arena: Arena,
        namespace: Uuid,
    ) -> Result<Formatting, FormatError> {
        if options.cluster.len() > CLUSTER_ID_MAX {
            return Err(FormatError::ClusterId);
        }
        let plan = FormatPlan {
            blocks: geometry.blocks,
            blocks_max: if geometry.grows { options.bytes_max / base::BLOCK_SIZE as u64 } else { 0 },
            cpus: options.cpus.max(1),
            ring_bytes: options.ring_bytes,
            slab_bytes: options.slab_bytes,
        };
        let superblock = Superblock {
            sequence: 1,
            namespace,
            directory: options.directory,
            cluster: options.cluster,
            node: options.node,
            map: RegionMap::compute(plan)?,
            blocks: geometry.blocks,
            generation: Generation::default(),
            first_sequence: 1,
            cores: 0,
            boot: Uuid::ZERO,
            flush: FlushMethod::Unknown,
            lanes_written: 0,
            ring_blocks_max: plan.ring_blocks_max(),
        };
        let mut io = IoBatch::new(arena, geometry);
        if options.erases {
            erase(geometry.blocks, &mut io);
        }
        let search = Some(SuperblockSearch::new(superblock.blocks, &mut io));
        let ends = [2, geometry.blocks - u64::from(END_BLOCKS)];
        let ends = ends.map(|start| io.read(BlockRange::new(Block(start), END_BLOCKS - 2)));
        Ok(Formatting { io, search, ends, superblock })
    }

    /// Continues as far as possible without waiting for the device. Returns the superblock at the end.
    pub fn poll(&mut self, plan: &mut Plan) -> Option<Result<Superblock, FormatError>> {
        loop {
            match self.io.poll(plan) {
                Err(error) => return Some(Err(FormatError::Device(error))),
                Ok(false) => return None,
                Ok(true) => {}
            }
            let Some(search) = &self.search else { return Some(Ok(self.superblock.clone())) };
            let unread = self.io.copy_error().map(FormatError::Device);
            if let Some(error) = unread.or_else(|| search.readings(&self.io).find_map(|(_, reading)| refusal(&reading)))
            {
                return Some(Err(error));
            }
            // Some file systems leave the places of the superblock empty.
            if self.ends.iter().any(|end| !is_zeroes(self.io.result(*end))) {
                return Some(Err(FormatError::NotEmpty));
            }
            self.search = None;
            let map = &self.superblock.map;
            self.io.zero(map.roots, u64::from(map.shards) * 2);
            self.io.flush();
            write_superblock(&self.superblock, &mut self.io);
        }
    }

    pub fn on_completion(&mut self, completion: Completion) {
        self.io.on_completion(completion);
    }
}

fn erase(blocks: u64, io: &mut IoBatch) {
    let end = u64::from(END_BLOCKS);
    let copies = superblock_candidates(blocks).into_iter().flatten();
    let between: SortedSet<Block> = copies.filter(|block| (end..blocks - end).contains(&block.0)).collect();
    between.into_iter().for_each(|block| io.zero(block, 1));
    // The ends come last. If this is interrupted, they still show that the device is not empty.
    io.flush();
    io.zero(Block(0), end);
    io.zero(Block(blocks - end), end);
    io.flush();
}

/// Returns why a namespace that contains this must not be formatted.
fn refusal(found: &SuperblockReading) -> Option<FormatError> {
    match found {
        SuperblockReading::Empty => None,
        SuperblockReading::Present { .. } => Some(FormatError::Formatted),
        SuperblockReading::Unreadable => Some(FormatError::NotEmpty),
        SuperblockReading::Newer(newer) => Some(FormatError::Newer(*newer)),
    }
}
