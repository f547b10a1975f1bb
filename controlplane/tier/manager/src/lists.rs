//! Keeps the tier process's lists of readable segments equal to the catalog: first a whole list, then its changes.
//! This is the state of one connection.

use crate::metadata::catalog::ListChange;
use crate::metadata::segment_list::SegmentKey;
use crate::tasks::context::TierContext;
use base::{PartitionId, SortedSet};
use tier_link::{ControlToTier, PAGE_ITEMS_MAX, SegmentsPart};

/// One event sends about this many segments and parts.
const EVENT_ITEMS_MAX: usize = 2048;
/// A part takes no further segment once it has this many leader epochs, so that it fits into a message.
const PART_EPOCHS_MAX: usize = 16 << 10;

/// A whole list that takes several parts.
struct OpenList {
    partition: PartitionId,
    last_sent: Option<SegmentKey>,
    /// Changes to what was sent. They follow the last part.
    changes: Vec<SegmentsPart>,
}

#[derive(Default)]
pub(crate) struct SegmentLists {
    /// These wait for their catalog.
    loading: SortedSet<PartitionId>,
    unsent: SortedSet<PartitionId>,
    open: Option<OpenList>,
    /// The tier process has their lists, and gets each change.
    listed: SortedSet<PartitionId>,
    has_listed_all: bool,
}

impl SegmentLists {
    /// The node has a tiered replica of this partition.
    pub fn add(&mut self, partition: PartitionId, has_caught_up: bool) {
        let is_open = self.open.as_ref().is_some_and(|open| open.partition == partition);
        if is_open || self.listed.contains(&partition) || self.unsent.contains(&partition) {
            return;
        }
        if has_caught_up {
            self.loading.remove(&partition);
            self.unsent.insert(partition);
        } else {
            self.loading.insert(partition);
        }
    }

    pub fn forget(&mut self, partition: PartitionId, context: &mut TierContext) {
        self.loading.remove(&partition);
        self.unsent.remove(&partition);
        self.listed.remove(&partition);
        if self.open.take_if(|open| open.partition == partition).is_some() {
            context.out.tell_process(ControlToTier::Segments(empty_part(partition, true)));
        }
        context.out.tell_process(ControlToTier::Forget(partition));
    }

    pub fn on_change(&mut self, partition: PartitionId, change: ListChange, context: &mut TierContext) {
        let open = self.open.as_mut().filter(|open| open.partition == partition);
        let is_followed = open.is_some() || self.listed.contains(&partition);
        let Some(catalog) = context.topic.catalog(partition).filter(|_| is_followed) else { return };
        let mut part = empty_part(partition, false);
        let key = match change {
            ListChange::Same => return,
            ListChange::Replaced => {
                self.listed.remove(&partition);
                self.unsent.insert(partition);
                return;
            }
            ListChange::Added(key) => {
                part.added.extend(catalog.finished().get(key).map(|segment| catalog.to_remote(segment)));
                key
            }
            ListChange::Removed(key) => {
                part.removed.push(key.id);
                key
            }
        };
        match open {
            Some(open) => open.changes.extend((Some(key) <= open.last_sent).then_some(part)),
            None => context.out.tell_process(ControlToTier::Segments(part)),
        }
    }

    pub fn has_work(&self) -> bool {
        self.open.is_some() || !self.unsent.is_empty()
    }

    pub fn advance(&mut self, context: &mut TierContext) {
        let mut items = 0;
        let begin = |partition| OpenList { partition, last_sent: None, changes: Vec::new() };
        while items < EVENT_ITEMS_MAX
            && let Some(mut open) = self.open.take().or_else(|| self.unsent.pop_first().map(begin))
        {
            let part = open.next_part(context);
            let is_last = part.last;
            items += 1 + part.added.len();
            context.out.tell_process(ControlToTier::Segments(part));
            if is_last {
                open.changes.into_iter().for_each(|part| context.out.tell_process(ControlToTier::Segments(part)));
                self.listed.insert(open.partition);
            } else {
                self.open = Some(open);
            }
        }
        if !self.has_listed_all && !self.has_work() && self.loading.is_empty() {
            self.has_listed_all = true;
            context.out.tell_process(ControlToTier::AllListed);
        }
    }
}

impl OpenList {
    fn next_part(&mut self, context: &TierContext) -> SegmentsPart {
        let catalog = context.topic.catalog(self.partition).expect("a list is forgotten when its catalog is emptied");
        let mut part = empty_part(self.partition, true);
        let mut epochs = 0;
        for segment in catalog.finished().after(self.last_sent).filter(|segment| !catalog.is_void(segment)) {
            if part.added.len() == PAGE_ITEMS_MAX || epochs >= PART_EPOCHS_MAX {
                part.last = false;
                break;
            }
            epochs += segment.epochs.len();
            self.last_sent = Some(segment.key());
            part.added.push(catalog.to_remote(segment));
        }
        part
    }
}

fn empty_part(partition: PartitionId, is_whole: bool) -> SegmentsPart {
    SegmentsPart { partition, is_whole, last: true, added: Vec::new(), removed: Vec::new() }
}
