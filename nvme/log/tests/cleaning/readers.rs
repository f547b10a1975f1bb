//! Readers of the simulation. A fetch finds its batches at one time and reads them later, as a slow response does.
//! Whatever a pass has done in between, it must get the batches that the log had at first.

use super::harness::violation;
use super::model::{ModelLog, decode, difference};
use super::modelled_node::ModelledNode;
use base::*;
use pollux_nvme_log::*;
use std::rc::Rc;
use std::time::Duration;

/// The lease time of the stores.
pub const LEASE_TIME: Duration = Duration::from_secs(2);
/// Most reads before a fetch has found its batches.
const READS_MAX: usize = 1000;

pub struct Fetch {
    partition: PartitionId,
    from: Offset,
    /// The log when the batches were found, and the number of its truncations.
    model: Rc<ModelLog>,
    cuts: u64,
    found_at: Monotonic,
    position: LogPosition,
    len: usize,
    /// Empty if the fetch has let its parts go, and knows only their position.
    parts: Vec<Part>,
}

/// Waits for a read. Returns `None` if the device has failed it, or the bytes were deleted.
fn wait(
    node: &mut ModelledNode,
    core: usize,
    ticket: ReadTicket,
    may_be_gone: impl Fn(&ModelledNode) -> bool,
) -> Option<Vec<u8>> {
    match node.wait_read(core, ticket) {
        Ok(bytes) => Some(bytes),
        Err(ReadError::Device(_)) => None,
        Err(ReadError::Gone) if may_be_gone(node) => None,
        Err(error) => violation(format!("a reader gets an error: {error}")),
    }
}

fn release(store: &mut Store, parts: impl IntoIterator<Item = Part>) {
    for part in parts {
        if let Part::Device(stretch) = part {
            store.release(stretch);
        }
    }
}

impl Fetch {
    /// Finds at most `max` bytes from an offset on. Returns `None` if there are none.
    pub fn locate(node: &mut ModelledNode, partition: PartitionId, from: Offset, max: usize) -> Option<Fetch> {
        for _ in 0..READS_MAX {
            let ((core, slot), (model, cuts), now) = (node.find(partition)?, node.model(partition)?, node.now());
            let upper = node.store(core).partition(slot).durable_end();
            let [start, _, end] = model.offsets();
            let first = model.batches_from(from).first().filter(|batch| batch.header().last_offset() < upper);
            match node.store(core).locate(now, slot, from, upper, max) {
                Located::OutOfRange if from < start || from > end => return None,
                Located::Nothing if first.is_none() => return None,
                Located::NeedsRead(plan) => {
                    let ticket = node.store(core).read(plan);
                    // The caller of `locate` asks again if a pass has replaced the extent meanwhile.
                    wait(node, core, ticket, |_| true)?;
                }
                Located::Found(parts, pollux_nvme_log::FoundSpan { position, .. }) => {
                    let (len, found_at) = (parts.iter().map(Part::len).sum(), now.monotonic);
                    return Some(Fetch { partition, from, model, cuts, found_at, position, len, parts });
                }
                other => {
                    violation(format!("a fetch of {from}..{upper} from {partition} finds {other:?}, not {first:?}"))
                }
            }
        }
        violation(format!("a fetch at {from} of {partition} needs ever more reads"))
    }

    /// Ends the leases, and keeps only the position.
    pub fn let_go(&mut self, node: &mut ModelledNode) {
        if let Some((core, _)) = node.find(self.partition) {
            release(node.store(core), self.parts.drain(..));
        }
    }

    /// Returns whether the bytes may have left the log for another reason than a pass, or the lease is over.
    fn is_void(&self, node: &ModelledNode) -> bool {
        let is_kept =
            |(model, cuts): (Rc<ModelLog>, u64)| cuts == self.cuts && model.offsets()[0] == self.model.offsets()[0];
        !node.model(self.partition).is_some_and(is_kept) || node.now().monotonic.since(self.found_at) >= LEASE_TIME
    }

    /// Reads the batches and compares them. Returns the offset behind them, unless the read has failed for a good
    /// reason.
    pub fn finish(mut self, node: &mut ModelledNode) -> Option<Offset> {
        if self.is_void(node) {
            self.let_go(node);
            return None;
        }
        let is_swapped = node.model(self.partition)?.0.offsets()[1] != self.model.offsets()[1];
        let is_on_device = self.parts.iter().any(|part| matches!(part, Part::Device(_)));
        let (bytes, kind) = match self.parts.is_empty() {
            true => (self.read_by_position(node)?, Some("positions read after a swap")),
            false => {
                let parts = std::mem::take(&mut self.parts).into_iter().map(|part| (0..part.len(), part));
                (self.read_parts(node, parts.collect())?, is_on_device.then_some("stretches read after a swap"))
            }
        };
        let (found, expected) = (decode(&bytes), self.model.batches_from(self.from));
        if let Some(difference) = difference(&found, &expected[..found.len().min(expected.len())]) {
            violation(format!("in a fetch from {} of {}, {difference}", self.from, self.partition));
        }
        node.tally().count(kind.filter(|_| is_swapped).unwrap_or("other fetches compared"));
        found.last().map(|batch| batch.header().next_offset())
    }

    fn read_parts(&self, node: &mut ModelledNode, parts: Vec<(std::ops::Range<usize>, Part)>) -> Option<Vec<u8>> {
        let (core, _) = node.find(self.partition)?;
        let (mut parts, mut all) = (parts.into_iter(), Vec::new());
        while let Some((range, part)) = parts.next() {
            let bytes = match part {
                Part::Memory(bytes) => Some(bytes.to_vec()),
                Part::Device(stretch) => {
                    let ticket = node.store(core).read_leased(stretch);
                    wait(node, core, ticket, |node| self.is_void(node))
                }
            };
            let Some(bytes) = bytes else {
                release(node.store(core), parts.map(|(_, part)| part));
                return None;
            };
            all.extend_from_slice(&bytes[range]);
        }
        Some(all)
    }

    fn read_by_position(&self, node: &mut ModelledNode) -> Option<Vec<u8>> {
        let mut all = Vec::new();
        while all.len() < self.len {
            let ((core, slot), now) = (node.find(self.partition).filter(|_| !self.is_void(node))?, node.now());
            let position = LogPosition(self.position.0 + all.len() as u64);
            match node.store(core).relocate(now, slot, position, self.len - all.len()) {
                Relocated::Found(parts) => {
                    all.extend(self.read_parts(node, parts.into_iter().map(|(part, range)| (range, part)).collect())?);
                }
                Relocated::NeedsRead(plan) => {
                    let ticket = node.store(core).read(plan);
                    wait(node, core, ticket, |node| self.is_void(node))?;
                }
                Relocated::Gone => violation(format!("{position:?} of {} is gone for a reader", self.partition)),
            }
        }
        Some(all)
    }
}

/// Reads a whole log, while the node goes on.
pub fn consume(node: &mut ModelledNode, partition: PartitionId, max: usize) {
    let mut next = node.log(partition).map(Partition::log_start);
    while let Some(from) = next {
        next = Fetch::locate(node, partition, from, max).and_then(|fetch| fetch.finish(node));
    }
}

/// Compares what the store tells about transactions and timestamps. It skips answers that need a read.
pub fn compare_lookups(node: &mut ModelledNode, id: PartitionId, random: &mut Random) {
    let (Some((core, slot)), Some((model, _))) = (node.find(id), node.model(id)) else { return };
    let store = node.store(core);
    let log = store.partition(slot);
    if [log.log_start(), log.dirty_offset(), log.end()] != model.offsets() {
        violation(format!("{id} does not have the offsets {:?}", model.offsets()));
    }
    if let Some(batch) = model.misjudged_transaction(store, slot) {
        violation(format!(
            "{id} has the aborted transactions {:?}, and {batch:?}",
            store.aborted(slot, Offset::ZERO..log.end())
        ));
    }
    let headers: Vec<_> = model.visible().iter().map(|batch| batch.header()).collect();
    let Some(chosen) = headers.get(random.below(headers.len() as u64 + 1) as usize) else { return };
    let first = headers.iter().find(|header| header.max_timestamp >= chosen.max_timestamp).expect("the chosen one");
    let found = store.locate_time(slot, chosen.max_timestamp);
    if found.is_ok_and(|from| from.is_none_or(|from| from > first.last_offset())) {
        violation(format!("a search in {id} for the time of {first:?} begins at {found:?}"));
    }
    // Below the end, the answer comes from the index of an extent. Batches that have left the log can spoil that.
    let is_index_exact = log.extents().map(|extent| extent.state().len).sum::<u64>() == log.size();
    let upper = if is_index_exact { chosen.next_offset() } else { log.end() };
    let below = headers.iter().rev().filter(|header| header.last_offset() < upper);
    let largest = below.map(|header| (header.max_timestamp, header.base_offset)).max_by_key(|(time, _)| *time);
    let is_all_visible = log.segments().next().is_some_and(|(first, _)| first.base == log.log_start());
    let found = store.largest_timestamp(slot, upper);
    if is_all_visible && upper <= log.durable_end() && found.is_ok_and(|found| found != largest) {
        let segments: Vec<_> = log.segments().collect();
        violation(format!("the largest timestamp of {id} below {upper} is {found:?}, not {largest:?}: {segments:?}"));
    }
    node.tally().count("searches by time compared");
}
