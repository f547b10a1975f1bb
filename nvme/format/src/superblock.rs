//! The superblock: the ids of a namespace, the map of its regions, and the current generation of its journals.

use crate::block_map::BLOCKS_MAX;
use crate::codec::{FieldReader, Malformed, Sink, Stored, stored};
use crate::crc;
use crate::decisions::{SuperblockCopies, SuperblockDecision, ValidCopies, judge_superblock};
use crate::region::{RegionMap, SUPERBLOCK_COPIES};
use crate::zeroes::is_zeroes;
use base::{BLOCK_SIZE, Block, NodeId, Uuid};

const MAGIC: u64 = u64::from_le_bytes(*b"POLLUXSB");
/// The version of the whole media format. Each opening writes it, so that an older executable refuses the namespace: it
/// would take newer records and blobs for damage. Version 2 has compacted logs, and version 3 has transactions. Version 4
/// has extents that grow, and state in pages. Version 5 has logs whose older records are remote. Version 6
/// has commits that share blocks.
pub const MEDIA_FORMAT: u32 = 6;
/// The oldest version that this code can read.
const MEDIA_FORMAT_MIN: u32 = 1;
/// Longest cluster id in bytes. Kafka's tools make ids of 22 characters.
pub const CLUSTER_ID_MAX: usize = 64;
/// The lowest bits of `Superblock::sequence` count the updates within an epoch of the drive.
const UPDATE_BITS: u32 = 20;
/// Leaves room for 2^63 further updates.
const EPOCH_MAX: u64 = u64::MAX >> (UPDATE_BITS + 1);

/// 128 random bits, new at every start of a node. Commits and roots of another generation do not count. Zero until the
/// first start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Generation(pub u128);

/// A later release has opened the namespace, and has raised it to this media format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the namespace has media format {0}, and this executable reads only formats up to {MEDIA_FORMAT}: a newer release \
     of Pollux has opened it; the namespace was not changed; use a release whose `pollux version` shows media format \
     {0} or higher"
)]
pub struct NewerFormat(pub u32);

/// The faster way to make a commit durable on this device, once it has been measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FlushMethod {
    #[default]
    Unknown = 0,
    /// Each write is durable by itself (RWF_DSYNC or FUA).
    DurableWrite = 1,
    WriteThenFlush = 2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superblock {
    /// Rises with every update of the superblock. Its upper bits are the `epoch`.
    pub sequence: u64,
    pub namespace: Uuid,
    pub directory: Uuid,
    pub cluster: String,
    pub node: NodeId,
    pub map: RegionMap,
    /// Size of the namespace at the last update. A namespace never shrinks.
    pub blocks: u64,
    pub generation: Generation,
    /// Sequence of the first commit of every lane in this generation.
    pub first_sequence: u64,
    /// Number of cores in this generation. Lane `i mod cores` has the journal of shard `i`.
    pub cores: u16,
    /// The host's boot id at the last start. If it has changed, the power may have been off.
    pub boot: Uuid,
    pub flush: FlushMethod,
    /// In the rings of the lanes below this number, every block has been written at least once.
    pub lanes_written: u16,
    /// The size that a ring has if the journal has room for it. Zero in a generation of media format 3 or older.
    pub ring_blocks_max: u64,
}

stored! {
    Generation { 0 };
    Superblock {
        sequence, namespace, directory, cluster, node, map, blocks, generation, first_sequence, cores, boot, flush,
        lanes_written, ring_blocks_max,
    } if Superblock::is_sound;
}

impl Stored<'_> for FlushMethod {
    fn encode(&self, sink: &mut impl Sink) {
        (*self as u8).encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<FlushMethod, Malformed> {
        let methods = [FlushMethod::Unknown, FlushMethod::DurableWrite, FlushMethod::WriteThenFlush];
        methods.get(usize::from(reader.read::<u8>()?)).copied().ok_or(Malformed)
    }
}

impl Superblock {
    /// Encodes one of the four copies. The block contains the number of the copy, so a copy in the wrong place is not
    /// valid.
    pub fn encode(&self, copy: usize) -> Vec<u8> {
        assert!(copy < SUPERBLOCK_COPIES && self.cluster.len() <= CLUSTER_ID_MAX);
        crc::encode_block(Superblock::head(MEDIA_FORMAT, copy), |sink| Stored::encode(self, sink))
    }

    pub(crate) fn decode(block: &[u8], copy: usize) -> Result<Superblock, Malformed> {
        let mut reader = crc::open_block(block)?;
        let head: ((u64, u32), (u32, u32)) = reader.read()?;
        if !(MEDIA_FORMAT_MIN..=MEDIA_FORMAT).any(|version| head == Superblock::head(version, copy)) {
            return Err(Malformed);
        }
        let superblock = reader.read()?;
        reader.end()?;
        Ok(superblock)
    }

    /// The epoch of the drive, by which a member of a cluster knows an older copy (dataplane/DRIVES.md#older-copies).
    /// An opening keeps it. Zero if it was never raised.
    pub fn epoch(&self) -> u64 {
        self.sequence >> UPDATE_BITS
    }

    /// The update that raises the epoch.
    pub fn with_epoch(&self, epoch: u64) -> Superblock {
        Superblock { sequence: (epoch.min(EPOCH_MAX) << UPDATE_BITS).max(self.sequence + 1), ..self.clone() }
    }

    /// Returns whether the checkpoints and the journal of this generation are of media format 3 or older.
    pub fn is_of_older_format(&self) -> bool {
        self.ring_blocks_max == 0
    }

    /// The number of shards in this generation: one for each core. Older formats use all that have roots.
    pub fn shards(&self) -> u16 {
        if self.is_of_older_format() { self.map.shards } else { self.cores }
    }

    /// Returns what each copy begins with.
    fn head(version: u32, copy: usize) -> ((u64, u32), (u32, u32)) {
        ((MAGIC, version), (copy as u32, BLOCK_SIZE as u32))
    }

    fn is_sound(&self) -> bool {
        self.cluster.len() <= CLUSTER_ID_MAX
            && self.cores <= self.map.lanes
            && self.shards() <= self.map.shards
            && self.blocks < BLOCKS_MAX
            && self.ring_blocks_max < BLOCKS_MAX
    }
}

/// Returns the media format that a block names, if it is an intact copy of a superblock with this number. Every format
/// keeps the head and the checksum of the superblock as they are, so that older executables can name it.
pub fn media_format(block: &[u8], copy: usize) -> Option<u32> {
    let head: ((u64, u32), (u32, u32)) = crc::open_block(block).ok()?.read().ok()?;
    let ((_, format), _) = head;
    (head == Superblock::head(format, copy)).then_some(format)
}

pub(crate) fn newer_format(block: &[u8], copy: usize) -> Option<NewerFormat> {
    media_format(block, copy).filter(|format| *format > MEDIA_FORMAT).map(NewerFormat)
}

/// What the four copies of the superblock say about a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SuperblockReading {
    /// Nothing was ever stored. The namespace may be formatted.
    Empty,
    /// Copies whose numbers are in `differing` must be written again before the next update.
    Present { superblock: Box<Superblock>, differing: Vec<usize> },
    /// The namespace holds something else, or a damaged superblock. It must not be formatted.
    Unreadable,
    /// This executable must neither read nor format the namespace.
    Newer(NewerFormat),
}

/// Reads the four copies. The superblock with the highest sequence of which two copies are equal counts.
pub fn read(blocks: [&[u8]; SUPERBLOCK_COPIES]) -> SuperblockReading {
    let newer_among = |copies: [usize; 2]| copies.into_iter().find_map(|copy| newer_format(blocks[copy], copy));
    // Copies 0 and 2 are in blocks 0 and 1. The places of the others may hold a client's record that looks like them.
    if let Some(newer) = newer_among([0, 2]) {
        return SuperblockReading::Newer(newer);
    }
    let decode = |(number, block): (usize, &&[u8])| Superblock::decode(block, number).ok();
    let copies: Vec<Option<Superblock>> = blocks.iter().enumerate().map(decode).collect();
    let agreed = (1..SUPERBLOCK_COPIES).filter(|number| copies[..*number].contains(&copies[*number]));
    if let Some(superblock) = agreed.filter_map(|number| copies[number].as_ref()).max_by_key(|copy| copy.sequence) {
        let differing = (0..SUPERBLOCK_COPIES).filter(|number| copies[*number].as_ref() != Some(superblock)).collect();
        return SuperblockReading::Present { superblock: Box::new(superblock.clone()), differing };
    }
    if let Some(newer) = newer_among([1, 3]) {
        return SuperblockReading::Newer(newer);
    }
    let valid: Vec<&Superblock> = copies.iter().flatten().collect();
    let valid = match valid[..] {
        [] => ValidCopies::None,
        [one] if one.generation == Generation::default() => ValidCopies::OneOfFormat,
        _ => ValidCopies::Others,
    };
    let is_damaged = |(copy, block): (&Option<Superblock>, &[u8])| copy.is_none() && !is_zeroes(block);
    let damaged = copies.iter().zip(blocks).any(is_damaged);
    match judge_superblock(SuperblockCopies::Different { valid, damaged }) {
        SuperblockDecision::Unformatted => SuperblockReading::Empty,
        _ => SuperblockReading::Unreadable,
    }
}

/// The blocks of the four copies, in the order of the copies' numbers.
pub type CopyBlocks = [Block; SUPERBLOCK_COPIES];

/// Returns where the other copies are, according to the copies in blocks 0 and 1, whose places never change. So the
/// superblock is found although the namespace was enlarged after its format.
pub fn copies_named_at_start(start: [&[u8]; 2]) -> Vec<CopyBlocks> {
    let mut named = Vec::new();
    for (copy, block) in [0, 2].into_iter().zip(start) {
        let places = Superblock::decode(block, copy).map(|superblock| superblock.map.superblock_copies());
        named.extend(places.ok().filter(|places| !named.contains(places)));
    }
    named
}

/// Returns whether blocks 0 and 1 show that the namespace of this generation was erased, or overwritten with another
/// one. Damage does not count, because the other copies make up for it.
pub fn is_overwritten(start: [&[u8]; 2], own: Generation) -> bool {
    let intact = [0, 2].into_iter().zip(start).filter_map(|(copy, block)| Superblock::decode(block, copy).ok());
    let generations = Vec::from_iter(intact.map(|superblock| superblock.generation));
    start.into_iter().all(is_zeroes) || !(generations.is_empty() || generations.contains(&own))
}

/// Chooses among all places that were read in a namespace of `blocks`. Returns the index of the chosen places and what
/// their copies say.
pub fn choose(
    blocks: u64,
    looked_at: impl IntoIterator<Item = (CopyBlocks, SuperblockReading)>,
) -> (usize, SuperblockReading) {
    let mut best = (SuperblockDecision::Unformatted, 0, SuperblockReading::Empty);
    for (index, (places, reading)) in looked_at.into_iter().enumerate() {
        let decision = match &reading {
            SuperblockReading::Empty => SuperblockDecision::Unformatted,
            SuperblockReading::Unreadable | SuperblockReading::Newer(_) => SuperblockDecision::Refuse,
            SuperblockReading::Present { superblock, differing } => {
                let map = &superblock.map;
                let in_place = map.superblock_copies() == places || map.superblocks_end.0 > blocks;
                // Copies 0 and 2 are in blocks 0 and 1.
                let at_start = !(differing.contains(&0) && differing.contains(&2));
                judge_superblock(SuperblockCopies::Equal { in_place, at_start })
            }
        };
        // A newer format explains a refusal better than damage does.
        let is_newer = matches!(reading, SuperblockReading::Newer(_));
        if decision > best.0 || (decision == best.0 && is_newer) {
            let is_unreadable = decision == SuperblockDecision::Refuse && !is_newer;
            let reading = if is_unreadable { SuperblockReading::Unreadable } else { reading };
            best = (decision, index, reading);
        }
    }
    (best.1, best.2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::{FormatPlan, RING_DEFAULT, superblock_candidates};
    use base::SortedMap;

    fn superblock(sequence: u64) -> Superblock {
        let plan =
            FormatPlan { blocks: 1 << 16, blocks_max: 1 << 16, cpus: 2, ring_bytes: RING_DEFAULT, slab_bytes: None };
        Superblock {
            sequence,
            namespace: Uuid(77),
            directory: Uuid(78),
            cluster: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
            node: NodeId(3),
            map: RegionMap::compute(plan).expect("large enough"),
            blocks: 1 << 16,
            generation: Generation(u128::from(sequence) << 64),
            first_sequence: 9,
            cores: 1,
            boot: Uuid(5),
            flush: FlushMethod::WriteThenFlush,
            lanes_written: 1,
            ring_blocks_max: plan.ring_blocks_max(),
        }
    }

    fn reading(copies: [Vec<u8>; 4]) -> SuperblockReading {
        read([&copies[0], &copies[1], &copies[2], &copies[3]])
    }

    #[test]
    fn an_older_format_is_read_and_a_newer_one_is_refused() {
        let copies = |version| {
            [0, 1, 2, 3].map(|copy| {
                crc::encode_block(Superblock::head(version, copy), |sink| Stored::encode(&superblock(1), sink))
            })
        };
        assert!(matches!(reading(copies(1)), SuperblockReading::Present { .. }));
        assert_eq!(reading(copies(MEDIA_FORMAT + 1)), SuperblockReading::Newer(NewerFormat(MEDIA_FORMAT + 1)));
        assert_ne!(copies(1)[0], superblock(1).encode(0), "executables without compaction must refuse it");
    }

    #[test]
    fn the_epoch_outlasts_updates_and_the_sequence_always_rises() {
        assert_eq!(superblock(900).epoch(), 0);
        let raised = superblock(900).with_epoch(30_000_000_007);
        assert_eq!(superblock(raised.sequence + 1000).epoch(), 30_000_000_007);
        assert_eq!(raised.with_epoch(5).sequence, raised.sequence + 1);
        assert_eq!(raised.with_epoch(u64::MAX).epoch(), EPOCH_MAX);
    }

    #[test]
    fn zeroes_or_another_generation_at_the_start_are_no_damage() {
        let own = superblock(2);
        let (zeroes, garbage) = (vec![0; BLOCK_SIZE], vec![0xA5; BLOCK_SIZE]);
        assert!(is_overwritten([&zeroes, &zeroes], own.generation));
        assert!(is_overwritten([&superblock(1).encode(0), &garbage], own.generation));
        assert!(!is_overwritten([&zeroes, &own.encode(2)], own.generation));
        assert!(!is_overwritten([&garbage, &zeroes], own.generation));
    }

    #[test]
    fn a_newer_format_is_named_whatever_its_superblock_holds() {
        let newer = |copy| crc::encode_block(Superblock::head(9, copy), |sink| u128::MAX.encode(sink));
        let old = |copy| superblock(1).encode(copy);
        let garbage = |_| vec![0xA5; BLOCK_SIZE];
        let found_in = |copies: [Vec<u8>; 4]| {
            let places = superblock(1).map.superblock_copies().map(|place| place.0);
            found(1 << 16, &places.into_iter().zip(copies).collect())
        };
        let named = SuperblockReading::Newer(NewerFormat(9));
        assert_eq!(found_in([0, 1, 2, 3].map(newer)), named);
        assert_eq!(found_in([newer(0), newer(1), old(2), old(3)]), named, "an upgrade that was interrupted");
        assert_eq!(found_in([garbage(0), newer(1), garbage(2), newer(3)]), named, "the start is damaged");
        let forged = found_in([old(0), newer(1), old(2), newer(3)]);
        assert!(matches!(forged, SuperblockReading::Present { .. }), "a record cannot lock the namespace");
    }

    /// Goes through every interruption of an update from sequence 1 to 2. Each copy is old, new or garbage, in the
    /// order of the writes.
    #[test]
    fn an_update_cut_anywhere_reads_as_the_old_or_the_new_state() {
        let block = |state: usize, copy: usize| match state {
            0 => superblock(1).encode(copy),
            1 => superblock(2).encode(copy),
            _ => vec![0xA5; BLOCK_SIZE],
        };
        for first in 0..9 {
            let copies = [block(first % 3, 0), block(first / 3, 1), block(0, 2), block(0, 3)];
            let expected = if first == 4 { 2 } else { 1 };
            let SuperblockReading::Present { superblock: read, differing } = reading(copies) else { panic!("{first}") };
            assert_eq!(read.sequence, expected);
            assert_eq!(differing.contains(&0), first % 3 != (expected - 1) as usize);
        }
        for second in 0..9 {
            let copies = [block(1, 0), block(1, 1), block(second % 3, 2), block(second / 3, 3)];
            let SuperblockReading::Present { superblock: read, .. } = reading(copies) else { panic!("{second}") };
            assert_eq!(read.sequence, 2);
        }
    }

    /// Reads the superblock from `stored` as an opening does when the namespace has `blocks` now.
    fn found(blocks: u64, stored: &SortedMap<u64, Vec<u8>>) -> SuperblockReading {
        let zeroes = vec![0; BLOCK_SIZE];
        let block = |at: Block| stored.get(&at.0).unwrap_or(&zeroes).as_slice();
        let mut places = copies_named_at_start([block(Block(0)), block(Block(1))]);
        places.retain(|places| places.iter().all(|place| place.0 < blocks));
        places.extend(superblock_candidates(blocks));
        choose(blocks, places.into_iter().map(|places| (places, read(places.map(block))))).1
    }

    fn stored(superblock: &Superblock, copies: &[usize]) -> SortedMap<u64, Vec<u8>> {
        let places = superblock.map.superblock_copies();
        copies.iter().map(|copy| (places[*copy].0, superblock.encode(*copy))).collect()
    }

    #[test]
    fn the_superblock_is_found_after_the_namespace_was_enlarged() {
        let before = Superblock { blocks: 50_000, ..superblock(3) };
        let plan =
            FormatPlan { blocks: 50_000, blocks_max: 50_000, cpus: 2, ring_bytes: RING_DEFAULT, slab_bytes: None };
        let before = Superblock { map: RegionMap::compute(plan).expect("large enough"), ..before };
        for blocks in [50_000, 60_000, 1 << 19] {
            let SuperblockReading::Present { superblock, differing } = found(blocks, &stored(&before, &[0, 1, 2, 3]))
            else {
                panic!("{blocks}")
            };
            assert_eq!((&*superblock, differing), (&before, vec![]));
        }
        // An update was interrupted after its first pair of copies: neither pair has two equal copies.
        let mut cut = stored(&before, &[0, 1, 2, 3]);
        let after = Superblock { sequence: 4, ..before.clone() };
        cut.extend(stored(&after, &[0, 1]));
        let SuperblockReading::Present { superblock, differing } = found(60_000, &cut) else { panic!("cut") };
        assert_eq!((&*superblock, differing), (&after, vec![2, 3]));
        // A namespace that shrank still has a readable superblock.
        assert!(matches!(found(40_000, &stored(&before, &[0, 1, 2, 3])), SuperblockReading::Present { .. }));
    }

    #[test]
    fn a_record_that_looks_like_a_superblock_does_not_count() {
        let real = superblock(3);
        let small =
            FormatPlan { blocks: 1 << 15, blocks_max: 1 << 15, cpus: 2, ring_bytes: RING_DEFAULT, slab_bytes: None };
        let forged =
            Superblock { sequence: 99, map: RegionMap::compute(small).expect("large enough"), ..superblock(3) };
        let mut medium = stored(&real, &[0, 1, 2, 3]);
        medium.extend(stored(&forged, &[1, 3]));
        let chosen = |medium: &SortedMap<u64, Vec<u8>>| match found(1 << 16, medium) {
            SuperblockReading::Present { superblock, .. } => superblock.sequence,
            other => panic!("{other:?}"),
        };
        assert_eq!(chosen(&medium), 3);
        medium.remove(&1);
        assert_eq!(chosen(&medium), 3);
        medium.remove(&0);
        assert_eq!(chosen(&medium), 3, "the places of the namespace's own size come first");
        assert_eq!(
            found(1 << 16, &stored(&forged, &[0, 1])),
            SuperblockReading::Present { superblock: Box::new(forged), differing: vec![2, 3] }
        );
    }

    /// The checksum is right, but the sizes in bytes would overflow.
    #[test]
    fn impossible_sizes_are_unreadable() {
        let mut slabs = superblock(1);
        slabs.map.slab_blocks = 1 << 40;
        for wrong in [Superblock { blocks: 1 << 60, ..superblock(1) }, slabs] {
            assert_eq!(reading([0, 1, 2, 3].map(|copy| wrong.encode(copy))), SuperblockReading::Unreadable);
        }
    }

    #[test]
    fn empty_and_unreadable_are_told_apart() {
        let zero = || vec![0; BLOCK_SIZE];
        let good = |copy| superblock(1).encode(copy);
        let first = |copy| Superblock { generation: Generation(0), ..superblock(1) }.encode(copy);
        assert_eq!(reading([zero(), zero(), zero(), zero()]), SuperblockReading::Empty);
        assert_eq!(reading([first(0), zero(), zero(), zero()]), SuperblockReading::Empty);
        assert_eq!(reading([good(0), zero(), zero(), zero()]), SuperblockReading::Unreadable);
        assert_eq!(reading([vec![1; BLOCK_SIZE], zero(), zero(), zero()]), SuperblockReading::Unreadable);
        // A copy in the wrong place is not valid.
        assert_eq!(reading([good(1), good(0), zero(), zero()]), SuperblockReading::Unreadable);
        assert!(matches!(reading([good(0), zero(), zero(), good(3)]), SuperblockReading::Present { .. }));
    }
}
