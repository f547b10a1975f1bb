//! Lets the journal and the checkpoints go on without their copies of deleted records
//! (nvme/SPACE.md#copies-in-the-journal).
//!
//! A *renewal* is two checkpoints, of which the first writes every blob. After it, no recovery reads an earlier commit or
//! blob, or the bytes that an earlier truncation has cut off.

use super::extents::add_spare_blocks;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::resources::Resources;
use crate::space::uncleared::CutExtent;
use base::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;

/// So many times `ClearingOptions::delay` lie between two renewals of a busy core.
const BUSY_DELAYS: u32 = 30;
/// Time between two looks at the checkpoints of a renewal.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Cut extents that one turn looks at.
const EXTENTS_A_TURN: usize = 64;

enum Stage {
    None,
    /// The renewal waits for further deletions.
    Planned {
        at: Monotonic,
    },
    Checkpoints {
        last: u64,
        cut: Vec<CutExtent>,
        next_look: Monotonic,
    },
}

pub struct Renewal {
    lease_time: Duration,
    stage: Stage,
    last_began: Option<Monotonic>,
    /// Extents whose cut both checkpoints have, and the time after which no reader asks for the bytes after the cut.
    cut: VecDeque<(Monotonic, CutExtent)>,
}

impl Renewal {
    pub fn new(lease_time: Duration) -> Renewal {
        Renewal { lease_time, stage: Stage::None, last_began: None, cut: VecDeque::new() }
    }

    /// Returns whether a renewal has ended.
    pub fn poll(
        &mut self,
        now: Monotonic,
        delay: Duration,
        is_busy: bool,
        checkpointer: &mut Checkpointer,
        resources: &mut Resources,
    ) -> bool {
        let work = resources.requests.clearing_work();
        let is_early = is_busy && self.last_began.is_some_and(|began| now < began + delay * BUSY_DELAYS);
        match &mut self.stage {
            Stage::None if work.has_copies() => self.stage = Stage::Planned { at: now + delay },
            Stage::None => {}
            Stage::Planned { at } if now < *at => {}
            Stage::Planned { at } if is_early => *at = now + delay,
            Stage::Planned { .. } => {
                self.stage = Stage::Checkpoints { last: checkpointer.renew(), cut: work.take_noted(), next_look: now };
                self.last_began = Some(now);
            }
            Stage::Checkpoints { last, next_look, .. } if checkpointer.newest().checkpoint < *last => {
                *next_look = now + LOOK_INTERVAL.min(delay);
            }
            Stage::Checkpoints { cut, .. } => {
                let unread_from = self.last_began.unwrap_or(now) + self.lease_time;
                self.cut.extend(cut.drain(..).map(|extent| (unread_from, extent)));
                self.stage = Stage::None;
                return true;
            }
        }
        false
    }

    /// When `poll` has something to do.
    pub fn next_deadline(&self, resources: &mut Resources) -> Option<Monotonic> {
        match self.stage {
            Stage::None => resources.requests.clearing_work().has_copies().then_some(Monotonic::ZERO),
            Stage::Planned { at } | Stage::Checkpoints { next_look: at, .. } => Some(at),
        }
    }

    /// Gives the blocks after the cuts to the clearing, as far as their time has come.
    pub fn release_cut_extents(&mut self, now: Monotonic, resources: &mut Resources) {
        let work = resources.requests.clearing_work();
        for _ in 0..EXTENTS_A_TURN {
            let Some((_, cut)) = self.cut.pop_front_if(|(at, _)| *at <= now) else { break };
            let extent = resources.partitions.get(cut.slot).and_then(|log| log.parts().extent(cut.tenancy));
            match extent.filter(|extent| extent.state().len == cut.len) {
                Some(extent) if extent.is_complete() => add_spare_blocks(extent, work),
                // The place of its index is not known yet.
                Some(_) => work.note_cut(cut),
                None => {}
            }
        }
    }

    pub fn next_release(&self) -> Option<Monotonic> {
        self.cut.front().map(|(at, _)| *at)
    }
}
