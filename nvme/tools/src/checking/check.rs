//! `check`: reads a namespace without changing it, and predicts what the next start will find.
//!
//! It reads the superblock, the checkpoints and the journal with its own code, and then tries the next opening. If the
//! two disagree, that is a finding too.

use crate::access::overlay::Overlay;
use crate::access::source::{BlockSource, DeviceSource};
use crate::access::trial;
use crate::checking::copies;
use crate::checking::ownership;
use crate::checking::partition_check::{self, Indexes, LogReading, Remedy};
use crate::error::ToolError;
use crate::layout::checkpoint_image::CheckpointImage;
use crate::layout::image::{self, CopyState, ShardImage, SlotState, Superblocks};
use crate::layout::journal_walk::{self, JournalEnd, JournalWalk};
use crate::report::{CheckReport, CheckStatus, Finding, GivenUpOffsets, LaneReport, Severity, SuspectPartition};
use base::{DeviceName, LaneId, Offset, PartitionId};
use nvme_format::blob::PartitionBlob;
use nvme_format::decisions::CheckpointState;
use nvme_format::journal::{CommitKind, JournalRecords};
use nvme_format::superblock::{Generation, Superblock};
use nvme_log::{OpenError, RecoveryReport};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckOptions {
    /// Read only the checkpoints and the journal, and not the records.
    pub quick: bool,
}

/// How many bytes of records were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BytesRead {
    pub done_bytes: u64,
    pub all_bytes: u64,
}

/// Checks a namespace. No node can use it meanwhile.
pub fn check_namespace(
    name: &DeviceName,
    options: CheckOptions,
    progress: &mut dyn FnMut(BytesRead),
) -> Result<CheckReport, ToolError> {
    check_source(DeviceSource::open(name)?, options, progress)
}

pub fn check_source(
    source: impl BlockSource + 'static,
    options: CheckOptions,
    progress: &mut dyn FnMut(BytesRead),
) -> Result<CheckReport, ToolError> {
    let mut overlay = Overlay::new(source);
    let superblocks = image::superblocks(&mut overlay)?;
    let mut report = new_report(&superblocks.superblock, options);
    check_copies(&superblocks, &mut report.findings);
    let superblock = &superblocks.superblock;
    let before = image::shards(&mut overlay, superblock)?;
    let mut walks = Vec::new();
    if superblock.generation != Generation::default() {
        check_roots(&before, &mut report.findings);
        for image in &before {
            if let Some(checkpoint) = image.usable().and_then(|(_, checkpoint)| checkpoint.contents().ok()) {
                copies::check(&mut overlay, image.shard, checkpoint, &mut report.findings);
            }
        }
        walks = walk_lanes(&mut overlay, superblock, &before, &mut report);
    }
    match trial::try_open(&mut overlay, false) {
        Ok(opened) => {
            let (next, after) = image::load(&mut overlay)?;
            predict(&opened, &before, &after, &mut report);
            report.findings.extend(opened.undone_imports.iter().map(undone_import));
            compare(&walks, &opened, &mut report.findings);
            check_state(&mut overlay, &next, &after, &mut report, progress);
        }
        Err(error) => {
            report.prediction.error = Some(error.to_string());
            report.findings.push(Finding::new(Severity::Damage, "opening", error.to_string()));
            // Check the state that a repair would leave, because there is no other.
            overlay.reset();
            match trial::try_open(&mut overlay, true) {
                Ok(_) => {
                    let (next, after) = image::load(&mut overlay)?;
                    check_state(&mut overlay, &next, &after, &mut report, progress);
                }
                Err(ToolError::Refused(OpenError::TwoOwners { partition, blocks })) => {
                    report.findings.extend(ownership::name_owners(partition, blocks, &before));
                }
                Err(_) => {}
            }
        }
    }
    overlay.ensure_readable()?;
    report.status = CheckStatus::of(&report.findings);
    Ok(report)
}

fn undone_import(partition: &PartitionId) -> Finding {
    let text = "an import did not end, and the next start removes its records";
    Finding::new(Severity::Recoverable, format!("partition {partition}"), text).at(*partition, Offset::ZERO)
}

fn new_report(superblock: &Superblock, options: CheckOptions) -> CheckReport {
    CheckReport {
        namespace: superblock.namespace.to_string(),
        directory: superblock.directory.to_string(),
        cluster: superblock.cluster.clone(),
        node: superblock.node.0,
        superblock_sequence: superblock.sequence,
        quick: options.quick,
        ..CheckReport::default()
    }
}

fn check_copies(superblocks: &Superblocks, findings: &mut Vec<Finding>) {
    for (copy, (block, state)) in superblocks.copies.iter().enumerate() {
        let text = match state {
            CopyState::Equal => continue,
            CopyState::Zeroes => "is empty".to_owned(),
            CopyState::Differs => "is damaged or old".to_owned(),
            CopyState::Unreadable(error) => format!("cannot be used ({error})"),
        };
        let text = format!("the copy in block {} {text}; the next start repairs it", block.0);
        findings.push(Finding::new(Severity::Recoverable, format!("superblock copy {copy}"), text));
    }
}

/// Reports damaged roots and checkpoints. Nothing is lost while the other checkpoint of the shard is complete. If
/// neither is complete, the partitions that cannot be read are lost.
fn check_roots(shards: &[ShardImage], findings: &mut Vec<Finding>) {
    for image in shards {
        let severity = match image.usable() {
            Some((_, image)) if image.state() == CheckpointState::Complete => Severity::Recoverable,
            Some(_) => Severity::Suspect,
            None => Severity::Damage,
        };
        let place = |slot: usize| format!("shard {} root {slot}", image.shard);
        for (slot, state) in image.slots.iter().enumerate() {
            match state {
                SlotState::Unreadable => {
                    findings.push(Finding::new(severity, place(slot), "the root block is damaged"));
                }
                SlotState::Current(_, checkpoint) => check_directory(checkpoint, severity, &place(slot), findings),
                SlotState::Empty | SlotState::OtherGeneration(_) => {}
            }
        }
        if image.usable().is_none() && image.current().is_empty() {
            findings.push(Finding::new(
                Severity::Damage,
                format!("shard {}", image.shard),
                "none of its roots can be read",
            ));
        }
    }
}

fn check_directory(image: &CheckpointImage, severity: Severity, place: &str, findings: &mut Vec<Finding>) {
    let checkpoint = match image.contents() {
        Ok(checkpoint) => checkpoint,
        Err(why) => {
            let text = format!("the directory of this checkpoint cannot be used: {why}");
            return findings.push(Finding::new(severity, place, text));
        }
    };
    for (entry, blob) in image.entries() {
        if let Err(why) = blob {
            let (id, block) = (entry.id, entry.copies[0].blocks.start());
            let text = format!("the checkpoint of partition {id} in block {} cannot be used: {why}", block.0);
            findings.push(Finding::new(severity, place, text).at(id, Offset::ZERO));
        }
    }
    if checkpoint.directory.view.is_some() && checkpoint.view.is_none() {
        // The snapshot is only a cache of the metadata log.
        let text = "the metadata snapshot cannot be used: no copy of one of its pages is intact";
        findings.push(Finding::new(Severity::Recoverable, place, text));
    }
}

fn walk_lanes(
    source: &mut Overlay,
    superblock: &Superblock,
    shards: &[ShardImage],
    report: &mut CheckReport,
) -> Vec<JournalWalk> {
    let mut walks = Vec::new();
    for lane in (0..superblock.cores).map(LaneId) {
        let (mut records, mut markers, mut malformed) = (0, 0, Vec::new());
        let walk = journal_walk::walk(source, superblock, lane, shards, &mut |header, payload| {
            markers += u64::from(matches!(header.kind, CommitKind::Marker | CommitKind::Stop));
            for record in JournalRecords::new(payload) {
                match record {
                    Ok(_) => records += 1,
                    Err(_) => malformed.push(header.sequence),
                }
            }
        });
        let place = format!("lane {lane}");
        for sequence in malformed {
            let text = format!("commit {sequence} contains a malformed record");
            report.findings.push(Finding::new(Severity::Damage, &place, text));
        }
        // The trial of the opening tells whether such a block matters.
        report
            .findings
            .extend(walk.bad_block.map(|error| Finding::new(Severity::Recoverable, &place, error.to_string())));
        for gap in &walk.gaps {
            let text = format!(
                "commits {} to {} are damaged, although they were durable (ring position {})",
                gap.sequence,
                gap.resumed_at - 1,
                gap.position
            );
            report.findings.push(Finding::new(Severity::Recoverable, &place, text));
        }
        match walk.end {
            JournalEnd::Stopped | JournalEnd::Quiet | JournalEnd::WholeRing => {}
            // The commit may be whole, and only unreadable.
            JournalEnd::InFlight { .. } if walk.bad_block.is_some() => {}
            // A gap that begins there is reported above.
            JournalEnd::InFlight { sequence } if walk.gaps.iter().any(|gap| gap.sequence == sequence) => {}
            JournalEnd::InFlight { sequence } => {
                let text = format!(
                    "commit {sequence} is incomplete, and no later one says that it was flushed; the journal ends here. \
                     With durability=cache, the records from there on may have been acknowledged"
                );
                report.findings.push(Finding::new(Severity::Recoverable, &place, text));
            }
            JournalEnd::Unreadable(error) => {
                report.findings.push(Finding::new(Severity::Damage, &place, error.to_string()));
            }
        }
        report.lanes.push(LaneReport {
            lane: lane.0,
            first_sequence: walk.first_sequence,
            commits: walk.commits,
            records,
            markers,
            durable: walk.durable,
            next_sequence: walk.next_sequence,
            breaks: walk.gaps.len(),
            end: walk.end.name().to_owned(),
        });
        walks.push(walk);
    }
    walks
}

fn predict(opened: &RecoveryReport, before: &[ShardImage], after: &[ShardImage], report: &mut CheckReport) {
    let prediction = &mut report.prediction;
    prediction.opens = true;
    prediction.clean = opened.clean;
    prediction.commits = opened.commits;
    prediction.partitions = opened.partitions;
    prediction.rejected = opened.rejected.iter().map(|(lane, sequence)| (lane.0, *sequence)).collect();
    for (lane, sequence) in &opened.rejected {
        let text = format!("commit {sequence} refers to data that was lost with the power; it had not been flushed");
        report.findings.push(Finding::new(Severity::Recoverable, format!("lane {lane}"), text));
    }
    for shard in &opened.older_checkpoints {
        let text = "its newest checkpoint cannot be used; the previous one and the journal replace it";
        report.findings.push(Finding::new(Severity::Recoverable, format!("shard {shard}"), text));
        report.prediction.older_checkpoints.push(shard.0);
    }
    if !opened.clean {
        report.findings.push(Finding::new(Severity::Recoverable, "namespace", "the last run did not stop cleanly"));
    }
    for (id, from) in &opened.suspects {
        let find = |shards| image::partitions(shards).find(|blob| blob.id == *id);
        let end = find(after).map_or(*from, |blob| blob.end);
        let was_known = find(before).is_some_and(|blob| blob.suspect.is_some());
        let text = match (from < &end, was_known) {
            (true, _) => format!(
                "all records from offset {from} on are lost: its checkpoint or the commit of its creation is damaged, \
                 or another partition claims its space"
            ),
            (false, true) => format!("records from offset {from} on may be lost, as an earlier start found"),
            (false, false) => format!("records from offset {from} on may be lost, because the journal is damaged"),
        };
        report.findings.push(Finding::new(Severity::Suspect, format!("partition {id}"), text).at(*id, *from));
        report.suspects.push(SuspectPartition { partition: id.to_string(), from: from.0, end: end.0 });
    }
}

/// Compares the results of the two journal readers. If they differ, one of them has a bug.
fn compare(walks: &[JournalWalk], opened: &RecoveryReport, findings: &mut Vec<Finding>) {
    let walked: Vec<(u16, u64, u64)> = (0u16..)
        .zip(walks)
        .flat_map(|(lane, walk)| walk.gaps.iter().map(move |gap| (lane, gap.sequence, gap.resumed_at)))
        .collect();
    let found: Vec<(u16, u64, u64)> =
        opened.damages.iter().map(|damage| (damage.lane.0, damage.sequence, damage.resumed_at)).collect();
    let commits: u64 = walks.iter().map(|walk| walk.commits).sum();
    if walked != found || (opened.rejected.is_empty() && commits != opened.commits) {
        let text = format!(
            "two ways to read the journal had different results, which is a bug: {commits} commits with gaps \
             {walked:?}, and {} commits with gaps {found:?}",
            opened.commits
        );
        findings.push(Finding::new(Severity::Damage, "check", text));
    }
}

/// Checks the state that an opening leaves: the owners of all space, and every partition.
fn check_state(
    source: &mut Overlay,
    superblock: &Superblock,
    shards: &[ShardImage],
    report: &mut CheckReport,
    progress: &mut dyn FnMut(BytesRead),
) {
    for image in shards.iter().filter(|image| image.usable().is_none()) {
        let text = "the checkpoint that the next start writes cannot be read back, which is a bug";
        report.findings.push(Finding::new(Severity::Damage, format!("shard {}", image.shard), text));
    }
    let blocks = source.blocks();
    ownership::check(superblock.map, blocks, shards, &mut report.findings);
    let all_bytes = image::partitions(shards).map(partition_check::bytes_of).sum();
    let mut done_bytes = 0;
    for blob in image::partitions(shards) {
        report.given_up.extend(given_up(blob));
        for page in copies::lost_pages(source, blob) {
            let text = format!("{}; run `pollux repair --extents`", page.text);
            let finding = Finding::new(Severity::Damage, format!("partition {}", blob.id), text);
            report.findings.push(finding.at(blob.id, page.from));
        }
        let faults = if report.quick {
            partition_check::check_blob(blob)
        } else {
            let mut read = BytesRead { done_bytes, all_bytes };
            let LogReading { counts, faults, .. } =
                partition_check::read_all(source, blob, Indexes::MayChange, &mut |_, _, batch| {
                    read.done_bytes += batch.size() as u64;
                    progress(read);
                });
            report.extents += counts.extents;
            report.stretches += counts.stretches;
            report.batches += counts.batches;
            report.bytes += counts.bytes;
            done_bytes += partition_check::bytes_of(blob);
            progress(BytesRead { done_bytes, all_bytes });
            faults
        };
        for fault in faults {
            // Deleted records are no loss, and no replica can repair them.
            if fault.ends_by(blob.local_start) {
                continue;
            }
            let severity = if fault.remedy == Remedy::NewIndex { Severity::Recoverable } else { Severity::Damage };
            let finding = Finding::new(severity, format!("partition {}", blob.id), fault.text);
            report.findings.push(finding.at(blob.id, fault.from));
        }
    }
}

/// Returns the offsets that an operator gave up before. Adjacent ranges are combined.
fn given_up(blob: &PartitionBlob) -> Vec<GivenUpOffsets> {
    let mut offsets: Vec<GivenUpOffsets> = Vec::new();
    for range in blob.all_extents().flat_map(|extent| &extent.given_up).filter(|range| range.next > blob.local_start) {
        let from = range.first.max(blob.local_start).0;
        let to = range.next.0;
        match offsets.last_mut() {
            Some(last) if last.to == from => last.to = to,
            _ => offsets.push(GivenUpOffsets { partition: blob.id.to_string(), from, to }),
        }
    }
    offsets
}
