//! `export` and `import`: a partition's batches as a segment file of Apache Kafka, which Kafka's own tools can read.

use crate::error::{ToolError, system};
use crate::inspect::open_for_writing;
use crate::overlay::Overlay;
use crate::partition_check;
use crate::session::Session;
use crate::source::{DeviceSource, SystemClock};
use crate::trial;
use base::{DeviceName, LeaderEpoch, Offset, PartitionId};
use batch::{BatchHeader, BatchView, CheckedBatch};
use nvme_device::QueueOptions;
use nvme_log::{AppendError, AppendMode, ChangeError, LogConfig, LogSlot, Store};
use nvme_plan::Namespace;
use std::io::{Read, Write};
use std::ops::Range;

/// Bytes of one read from the segment file.
const READ_BYTES: usize = 1 << 20;

/// What was exported or imported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct TransferSummary {
    pub batches: u64,
    pub bytes: u64,
    /// First and last offset.
    pub first: Option<i64>,
    pub last: Option<i64>,
}

impl TransferSummary {
    fn with(self, batch: &BatchHeader) -> TransferSummary {
        TransferSummary {
            batches: self.batches + 1,
            bytes: self.bytes + u64::from(batch.size),
            first: self.first.or(Some(batch.base_offset.0)),
            last: Some(batch.last_offset().0),
        }
    }
}

/// Writes all batches that contain offsets of the range to `out`, as a consumer would get them. Fails if one of them is
/// damaged.
pub fn export(
    name: &DeviceName,
    partition: PartitionId,
    offsets: Range<Offset>,
    out: &mut dyn Write,
) -> Result<TransferSummary, ToolError> {
    let mut overlay = Overlay::new(DeviceSource::open(name)?);
    let blob = trial::opened_partition(&mut overlay, partition)?;
    let from = offsets.start.max(blob.log_start);
    let mut done = TransferSummary::default();
    let mut result = Ok(());
    let (_, faults) = partition_check::read_all(&mut overlay, &blob, &mut |_, _, batch| {
        if batch.last_offset() >= from && batch.base_offset() < offsets.end && result.is_ok() {
            result = out.write_all(batch.bytes());
            done = done.with(&batch.header());
        }
    });
    result?;
    overlay.ensure_readable()?;
    match faults.into_iter().find(|fault| fault.from < offsets.end) {
        Some(fault) => Err(ToolError::Damaged(format!("from offset {} on: {}", fault.from, fault.text))),
        None => Ok(done),
    }
}

/// Appends the batches of a segment file to a partition that has no records. Batches keep their offsets, so a compacted
/// log keeps its gaps. If the segment is damaged, the batches before the damage are imported. `seed` is for the random
/// numbers of the new generation.
pub fn import(
    name: &DeviceName,
    partition: PartitionId,
    segment: &mut dyn Read,
    seed: u64,
) -> Result<TransferSummary, ToolError> {
    let device = open_for_writing(name)?;
    let mut queue = device.attach(&QueueOptions::default()).map_err(system("a queue of the device"))?;
    let clock = SystemClock::start();
    let mut now = || clock.now();
    let (mut session, _) = Session::open(&mut queue, &mut now, false, seed)?;
    let (slot, epoch) = match session.store().find(partition) {
        // The topic was created for the import, and its leader may have started an epoch. Later epochs must not follow
        // earlier ones, so all batches get the newest one.
        Some(slot) if has_no_records(session.store(), slot) => {
            let newest = session.store().partition(slot).epochs().latest();
            (slot, Some(newest.map_or(LeaderEpoch(0), |newest| newest.epoch)))
        }
        Some(_) => return Err(ToolError::Exists(partition)),
        None => {
            let config = LogConfig::default();
            let created =
                session.change(ChangeError::Pressure, |store, now| store.create(now, partition, -1, config.clone()));
            (created?.map_err(|error| ToolError::Invalid(error.to_string()))?, None)
        }
    };
    let mut done = TransferSummary::default();
    let mut bytes = Vec::new();
    let result = loop {
        let have = bytes.len();
        bytes.resize(have + READ_BYTES, 0);
        let count = segment.read(&mut bytes[have..])?;
        bytes.truncate(have + count);
        match append_batches(&mut session, (slot, epoch), &mut bytes, &mut done) {
            Ok(used) => drop(bytes.drain(..used)),
            Err(error) => break Err(error),
        }
        if count == 0 {
            let incomplete = || ToolError::Damaged("the last batch of the file is incomplete".into());
            break if bytes.is_empty() { Ok(()) } else { Err(incomplete()) };
        }
    };
    session.run_until(|store| store.partition(slot).durable_end() == store.partition(slot).end())?;
    session.stop()?;
    result.map(|()| done)
}

fn has_no_records(store: &Store, slot: LogSlot) -> bool {
    store.partition(slot).end() == Offset::ZERO && store.partition(slot).suspect_from().is_none()
}

/// Appends the complete batches at the start of `bytes`, and returns their size. They get the leader epoch `epoch`, or
/// keep their own.
fn append_batches<N: Namespace>(
    session: &mut Session<'_, N>,
    (slot, epoch): (LogSlot, Option<LeaderEpoch>),
    bytes: &mut [u8],
    done: &mut TransferSummary,
) -> Result<usize, ToolError> {
    let mut used = 0;
    while used < bytes.len() {
        let (size, base) = match BatchView::parse(&bytes[used..]) {
            Ok((batch, _)) => (batch.size(), batch.base_offset()),
            Err(batch::BatchError::Incomplete { .. }) => break,
            Err(error) => return Err(ToolError::Damaged(error.to_string())),
        };
        let bytes = &mut bytes[used..used + size];
        if let Some(epoch) = epoch {
            batch::stamp_offset(bytes, base, epoch);
        }
        let (batch, _) = CheckedBatch::check(bytes).map_err(|error| ToolError::Damaged(error.to_string()))?;
        if done.batches == 0 && base > Offset::ZERO {
            // The log starts at the first offset of the segment.
            let restarted = session.change(ChangeError::Pressure, |store, _| store.restart_at(slot, base));
            restarted?.map_err(|error| ToolError::Invalid(error.to_string()))?;
        }
        let appended = session
            .change(AppendError::Pressure, |store, now| store.append_batch(now, slot, &batch, AppendMode::Follower));
        appended?.map_err(|error| ToolError::Damaged(format!("at offset {base}: {error}")))?;
        *done = done.with(batch.header());
        used += size;
    }
    Ok(used)
}
