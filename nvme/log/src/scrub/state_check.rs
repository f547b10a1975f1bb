//! Checks and repairs one place of the checkpoint, or the superblock. No round may run meanwhile: it would write such places
//! and free them.

use super::transfer::{Step, Transfer};
use crate::api::{BlockClass, LogEvent, LogSlot};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::damage::place::DamagedPlace;
use crate::resources::Resources;
use base::{BLOCK_SIZE, Block, BlockRange, ShardId, Uuid};
use nvme_format::BlockMap;
use nvme_format::place::{BlobPlace, PagePlace};
use nvme_format::region::RegionMap;
use nvme_format::root::{Root, RootReading};
use nvme_format::superblock::{self, SuperblockReading};
use std::sync::{Arc, Weak};

/// Names a place. Where it lies is looked up when its check begins.
#[derive(Clone)]
pub enum StatePlace {
    Superblock,
    Roots,
    /// The directory, or one of its parts.
    Directory(usize),
    ViewPage(usize),
    Blob(LogSlot),
    /// A strong reference would keep the checkpoints from freeing the page.
    Page(LogSlot, Weak<PagePlace>),
}

impl StatePlace {
    /// The places that belong to no partition.
    pub fn of_core(shard: ShardId, checkpointer: &Checkpointer) -> Vec<StatePlace> {
        let view = (0..checkpointer.view().place().map_or(0, |view| view.pages.len())).map(StatePlace::ViewPage);
        let directory = (0..checkpointer.storage().directory().len()).map(StatePlace::Directory);
        let superblock = (shard == ShardId(0)).then_some(StatePlace::Superblock);
        view.chain(directory).chain([StatePlace::Roots]).chain(superblock).collect()
    }

    /// The page of a partition whose first copy begins at this block.
    pub fn page_at(start: Block, checkpointer: &Checkpointer) -> Option<StatePlace> {
        let storage = checkpointer.storage();
        let mut states = std::iter::successors(storage.state_after(None), |(slot, _)| storage.state_after(Some(*slot)));
        states.find_map(|(slot, state)| {
            let page = state.pages.iter().find(|page| page.copies[0].blocks.start() == start)?;
            Some(StatePlace::Page(slot, Arc::downgrade(page)))
        })
    }

    pub fn of_partition(slot: LogSlot, checkpointer: &Checkpointer) -> Vec<StatePlace> {
        let pages = checkpointer.storage().state(slot).into_iter().flat_map(|state| &state.pages);
        pages.map(|page| StatePlace::Page(slot, Arc::downgrade(page))).chain([StatePlace::Blob(slot)]).collect()
    }
}

pub struct StateCheck {
    namespace: Uuid,
    map: RegionMap,
    place: StatePlace,
    phase: Phase,
}

enum Phase {
    New,
    /// These copies are read, one after the other. Roots and superblocks have none, since they contain their CRCs.
    Reading(Vec<BlobPlace>),
    Repairing(BlockClass),
}

fn single_blocks(blocks: impl IntoIterator<Item = Block>) -> BlockMap {
    blocks.into_iter().map(|block| BlockRange::new(block, 1)).collect()
}

impl StateCheck {
    pub fn new(namespace: Uuid, map: RegionMap, place: StatePlace) -> StateCheck {
        StateCheck { namespace, map, place, phase: Phase::New }
    }

    pub fn into_place(self) -> StatePlace {
        self.place
    }

    /// `done` is the transfer that the last step has asked for.
    pub fn step(&mut self, done: Option<Transfer>, checkpointer: &mut Checkpointer, resources: &mut Resources) -> Step {
        assert!(!checkpointer.is_running(), "rounds are held off");
        let Some(done) = done else { return self.begin(checkpointer, resources.shard) };
        let copies = match std::mem::replace(&mut self.phase, Phase::New) {
            Phase::New => unreachable!("a transfer has a phase"),
            Phase::Reading(copies) => copies,
            Phase::Repairing(class) => {
                resources.events.push(LogEvent::Repaired { class });
                return Step::Done;
            }
        };
        let mut rest = done.bytes();
        let intact = copies.iter().map(|copy| {
            let blocks = rest.split_off(..copy.blocks.bytes() as usize).expect("each copy was read");
            copy.find_in(blocks).map(|_| blocks)
        });
        let intact: Vec<Option<&[u8]>> = intact.collect();
        if let StatePlace::Page(slot, page) = &self.place {
            let Resources { partitions, damage, events, .. } = resources;
            // The checkpoint alone may hold a page that its partition has dropped.
            match partitions.get(*slot).filter(|_| intact == [None, None] && page.strong_count() > 1) {
                Some(partition) => damage.add(*slot, DamagedPlace::page(partition, page.clone()), events),
                None => damage.remove(*slot, &|place| place.is_page(page), events),
            }
        }
        match (&self.place, &intact[..]) {
            (StatePlace::Superblock, _) => return self.check_superblock(done.bytes(), resources),
            (StatePlace::Roots, _) if !self.has_roots(done.bytes(), checkpointer, resources.shard) => {
                checkpointer.rewrite_all(BlockClass::Root);
            }
            _ if !intact.contains(&None) => {}
            (StatePlace::Directory(_), _) => checkpointer.rewrite_all(BlockClass::Directory),
            (StatePlace::Blob(_), _) => checkpointer.rewrite_all(BlockClass::Blob),
            (_, [Some(good), None]) => return self.repair(BlockClass::Page, copies[1].blocks.clone(), good.to_vec()),
            (_, [None, Some(good)]) => return self.repair(BlockClass::Page, copies[0].blocks.clone(), good.to_vec()),
            (StatePlace::ViewPage(_), _) => checkpointer.drop_view(),
            _ => resources.events.push(LogEvent::Unrepaired { class: BlockClass::Page }),
        }
        Step::Done
    }

    fn begin(&mut self, checkpointer: &Checkpointer, shard: ShardId) -> Step {
        let (storage, view) = (checkpointer.storage(), checkpointer.view().place());
        let copies = match &self.place {
            StatePlace::Superblock | StatePlace::Roots => Some(Vec::new()),
            StatePlace::Directory(index) => storage.directory().get(*index).map(|place| vec![place.clone()]),
            StatePlace::ViewPage(index) => view.and_then(|view| view.pages.get(*index)).map(|it| it.copies.to_vec()),
            StatePlace::Blob(slot) => storage.state(*slot).map(|state| state.copies.clone()),
            StatePlace::Page(_, page) => page.upgrade().map(|page| page.copies.to_vec()),
        };
        let Some(copies) = copies else { return Step::Done };
        let blocks = match self.place {
            StatePlace::Superblock => single_blocks(self.map.superblock_copies()),
            StatePlace::Roots => single_blocks([0, 1].map(|slot| self.map.root(shard, slot))),
            _ => copies.iter().flat_map(|copy| copy.blocks.ranges()).collect(),
        };
        self.phase = Phase::Reading(copies);
        Step::Transfer(Transfer::read(blocks, None))
    }

    fn repair(&mut self, class: BlockClass, blocks: BlockMap, bytes: Vec<u8>) -> Step {
        self.phase = Phase::Repairing(class);
        Step::Transfer(Transfer::write(blocks, bytes, None))
    }

    fn has_roots(&self, blocks: &[u8], checkpointer: &Checkpointer, shard: ShardId) -> bool {
        let newest = checkpointer.newest();
        (0..).zip(blocks.chunks(BLOCK_SIZE)).all(|(slot, block)| match Root::read(block, self.namespace, shard, slot) {
            RootReading::Present(root) => slot != newest.slot || root.checkpoint == newest.checkpoint,
            RootReading::Empty => slot != newest.slot && newest.checkpoint < 2,
            RootReading::Unreadable => false,
        })
    }

    fn check_superblock(&mut self, blocks: &[u8], resources: &mut Resources) -> Step {
        let copies = std::array::from_fn(|copy| &blocks[copy * BLOCK_SIZE..][..BLOCK_SIZE]);
        let SuperblockReading::Present { superblock, differing } = superblock::read(copies) else {
            resources.events.push(LogEvent::Unrepaired { class: BlockClass::Superblock });
            return Step::Done;
        };
        // Intact copies differ while the `SuperblockWriter` updates them. It then writes the damaged ones too.
        let is_updating = differing.iter().any(|copy| superblock::media_format(copies[*copy], *copy).is_some());
        if differing.is_empty() || is_updating {
            return Step::Done;
        }
        let blocks = single_blocks(differing.iter().map(|copy| self.map.superblock_copies()[*copy]));
        let bytes = differing.iter().flat_map(|copy| superblock.encode(*copy)).collect();
        self.repair(BlockClass::Superblock, blocks, bytes)
    }
}
