//! `repair`: lets clients use partitions again that the node refuses, and names the records that are lost.
//!
//! A repair opens the namespace, gives up what cannot be read, and records for each suspect partition that the loss is
//! accepted. Without `accept_loss` all of this happens in an overlay, which shows what would be lost. Unreadable
//! records do not keep a node from starting, and a replica may still have them. They are given up only with `extents`.

use crate::access::inspect::open_for_writing;
use crate::access::overlay::Overlay;
use crate::access::session::{Clock, LostState, Session, log_opening, new_generation};
use crate::access::source::{BlockSource, DeviceSource, SystemClock};
use crate::access::trial::{self, TRIAL_GENERATION, trial_clock};
use crate::checking::partition_check::Indexes;
use crate::error::{ToolError, system};
use crate::layout::image;
use crate::layout::journal_walk;
use crate::repairing::unreadable::{self, Search, UnreadableRecords};
use crate::report::{Loss, REBUILT, RepairReport};
use base::{ColdSort, DeviceName, LaneId, Offset, PartitionId, ShardId, SortedSet};
use nvme_device::QueueOptions;
use nvme_format::Generation;
use nvme_format::journal::JournalRecords;
use nvme_format::record::JournalRecord;
use nvme_log::{ChangeError, OpenError, RecoveryReport};
use nvme_plan::Namespace;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Read all records, and give up those that cannot be read.
    pub extents: bool,
}

/// What a repair would do. `repair_device` does exactly this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairPlan {
    pub report: RepairReport,
    pub(crate) search: Search,
}

/// Repairs the namespace, or shows what would be lost.
pub fn repair(name: &DeviceName, options: RepairOptions, accept_loss: bool) -> Result<RepairReport, ToolError> {
    if !accept_loss {
        return Ok(plan_repair(DeviceSource::open(name)?, options)?.report);
    }
    let device = open_for_writing(name)?;
    let plan = plan_repair(DeviceSource::on(&device)?, options)?;
    if plan.report.losses.is_empty() && plan.search.is_empty() {
        return Ok(plan.report);
    }
    let mut queue = device.attach(&QueueOptions::default()).map_err(system("a queue of the device"))?;
    let clock = SystemClock::start();
    repair_device(&mut queue, &mut || clock.now(), &plan, new_generation()?)
}

/// Finds out what a repair would do, without changing anything.
pub fn plan_repair(source: impl BlockSource + 'static, options: RepairOptions) -> Result<RepairPlan, ToolError> {
    let mut overlay = Overlay::new(source);
    let mut audit = Vec::new();
    let named = named_partitions(&mut overlay)?;
    match trial::try_open(&mut overlay, false) {
        Ok(report) if report.suspects.is_empty() && !options.extents => {
            return Ok(RepairPlan { report: RepairReport::default(), search: Search::default() });
        }
        Ok(report) if report.suspects.is_empty() => {}
        Ok(_) => audit.push("some partitions may have lost records".to_owned()),
        Err(ToolError::Refused(error @ (OpenError::ShardUnreadable { .. } | OpenError::CommitUnreadable { .. }))) => {
            audit.push(format!("the namespace could not be opened: {error}"));
        }
        Err(error) => return Err(error),
    }
    overlay.reset();
    let (mut losses, remaining) = try_giving_up(&mut overlay, &Search::default())?;
    for (shard, partition) in named {
        if losses.contains(&Loss::Shard { shard: shard.0 }) && !remaining.contains(&partition) {
            losses.push(Loss::Partition { partition: partition.to_string() });
        }
    }
    let search = if options.extents { search_records(&mut overlay, &mut audit)? } else { Search::default() };
    losses.extend(search.unreadable.iter().flat_map(UnreadableRecords::losses));
    overlay.ensure_readable()?;
    if losses.iter().any(|loss| matches!(loss, Loss::Offsets { .. })) {
        audit.push("some records could not be read".to_owned());
    }
    audit.extend(search.rebuilt.iter().map(|text| format!("{REBUILT}{text}")));
    let report = RepairReport { accepted: false, losses, left: search.other.clone(), audit };
    Ok(RepairPlan { report, search })
}

/// Finds the unreadable records, and makes sure that the repair will succeed before anything is changed. The overlay holds
/// the namespace as it is after all other losses.
fn search_records(overlay: &mut Overlay, audit: &mut Vec<String>) -> Result<Search, ToolError> {
    let (_, shards) = image::load(overlay)?;
    let search = unreadable::search(overlay, &shards, Indexes::MayChange);
    if search.is_empty() {
        return Ok(search);
    }
    overlay.reset();
    match try_giving_up(overlay, &search) {
        Err(ToolError::Full) => {}
        tried => return tried.map(|_| search),
    }
    overlay.reset();
    try_giving_up(overlay, &Search::default())?;
    let search = unreadable::search(overlay, &shards, Indexes::Stay);
    tracing::warn!(
        "the namespace has no space for new indexes, so this repair also gives up intact records; to lose less, first delete \
         a topic or enlarge the namespace"
    );
    audit.push("the namespace had no space for new indexes".to_owned());
    overlay.reset();
    try_giving_up(overlay, &search).map(|_| search)
}

/// Carries out a plan: gives up what the plan lists as lost. If the device loses more during the repair, the function
/// returns an error. That loss is then already final.
pub fn repair_device<N: Namespace>(
    queue: &mut N,
    clock: Clock<'_>,
    plan: &RepairPlan,
    generation: Generation,
) -> Result<RepairReport, ToolError> {
    let (session, opened) = Session::open(queue, clock, LostState::Accept(&plan.search.substitutes), generation)?;
    log_opening(&opened);
    let (losses, _) = give_up(session, &opened, &plan.search.unreadable)?;
    if let Some(other) = losses.iter().find(|loss| !plan.report.losses.contains(loss)) {
        // The namespace was locked since the plan was made, so only a failing device can cause this.
        let text = format!("the device returns other data at each read; this was lost as well: {other}");
        return Err(ToolError::Damaged(text));
    }
    let mut report = RepairReport { accepted: true, ..plan.report.clone() };
    report.audit.extend(plan.report.losses.iter().map(|loss| format!("given up: {loss}")));
    report.audit.push("a checkpoint was written, and the namespace was closed cleanly".to_owned());
    Ok(report)
}

fn try_giving_up(overlay: &mut Overlay, search: &Search) -> Result<(Vec<Loss>, SortedSet<PartitionId>), ToolError> {
    trial::catch(|| {
        let mut clock = trial_clock();
        let (session, opened) =
            Session::open(overlay, &mut clock, LostState::Accept(&search.substitutes), TRIAL_GENERATION)?;
        give_up(session, &opened, &search.unreadable)
    })
}

/// Accepts every loss, gives up the unreadable records, and stops cleanly. Returns what the
/// opening lost, and the partitions that remain.
fn give_up<N: Namespace>(
    mut session: Session<'_, N>,
    opened: &RecoveryReport,
    unreadable: &[UnreadableRecords],
) -> Result<(Vec<Loss>, SortedSet<PartitionId>), ToolError> {
    let mut losses: Vec<Loss> = opened.unreadable_shards.iter().map(|shard| Loss::Shard { shard: shard.0 }).collect();
    losses.extend(opened.unread_commits.iter().map(|block| Loss::Commit { block: block.0 }));
    let mut suspects: Vec<(PartitionId, Offset)> = session.store().suspects();
    suspects.cold_sort();
    for (id, from) in suspects {
        let slot = session.store().find(id).ok_or(ToolError::NoPartition(id))?;
        let end = session.store().partition(slot).end();
        let accepted = session.change(ChangeError::Pressure, |store, _| store.accept_loss(slot));
        accepted?.map_err(|error| ToolError::Damaged(format!("partition {id}: {error}")))?;
        losses.push(Loss::Records { partition: id.to_string(), from: from.0, end: end.0 });
    }
    for records in unreadable {
        records.give_up(&mut session)?;
    }
    let remaining = session.store().slots().map(|(_, id)| id).collect();
    session.stop()?;
    Ok((losses, remaining))
}

/// Returns all partitions that a checkpoint or the journal names, with their shards.
fn named_partitions(source: &mut Overlay) -> Result<SortedSet<(ShardId, PartitionId)>, ToolError> {
    let (superblock, shards) = image::load(source)?;
    let mut named = SortedSet::new();
    for image in &shards {
        let entries = image.current().into_iter().flat_map(|(_, checkpoint)| checkpoint.entries());
        named.extend(entries.map(|(entry, _)| (image.shard, entry.id)));
    }
    for lane in (0..superblock.cores).map(LaneId) {
        journal_walk::walk(source, &superblock, lane, &shards, &mut |_, payload| {
            for view in JournalRecords::new(payload).map_while(Result::ok) {
                if let JournalRecord::Partition(link, _) = view.record {
                    named.insert((view.shard, link.partition));
                }
            }
        });
    }
    Ok(named)
}
