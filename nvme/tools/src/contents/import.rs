//! `import`: fills an empty partition from a segment file of Apache Kafka. It stores all batches or none (nvme/README.md
//! rule 18).

use crate::access::inspect::open_for_writing;
use crate::access::session::{Clock, LostState, Session, log_opening, new_generation};
use crate::access::source::SystemClock;
use crate::contents::export::TransferSummary;
use crate::error::{ToolError, system};
use base::{DeviceName, LeaderEpoch, Offset, PartitionId};
use batch::{BatchError, BatchView, CheckedBatch};
use nvme_device::QueueOptions;
use nvme_format::Generation;
use nvme_log::{AppendError, AppendMode, ChangeError, ImportGuard, LogConfig, LogEvent, LogSlot};
use nvme_plan::Namespace;
use std::io::Read;

/// Bytes of one read from the segment file.
const READ_BYTES: u64 = 1 << 20;

/// Appends the batches of a segment file to a partition that has no records. Batches keep their offsets, so a compacted
/// log keeps its gaps. If this fails or is killed, the partition has all batches or none.
pub fn import(name: &DeviceName, partition: PartitionId, segment: &mut dyn Read) -> Result<TransferSummary, ToolError> {
    let device = open_for_writing(name)?;
    let mut queue = device.attach(&QueueOptions::default()).map_err(system("a queue of the device"))?;
    let clock = SystemClock::start();
    import_device(&mut queue, &mut || clock.now(), partition, segment, [new_generation()?, new_generation()?])
}

/// As `import`, on an open device. The first generation is for the import, and the second for undoing it.
pub fn import_device<N: Namespace>(
    queue: &mut N,
    clock: Clock<'_>,
    partition: PartitionId,
    segment: &mut dyn Read,
    [importing, undoing]: [Generation; 2],
) -> Result<TransferSummary, ToolError> {
    let (mut session, opened) = Session::open(queue, &mut *clock, LostState::Refuse, importing)?;
    log_opening(&opened);
    let existing = session.store().find(partition).map(|slot| session.store().partition(slot));
    if existing.is_some_and(|log| log.end() > Offset::ZERO || log.suspect_from().is_some()) {
        session.stop()?;
        return Err(ToolError::Exists(partition));
    }
    match import_under_guard(&mut session, partition, segment) {
        Ok(done) => session.stop().map(|()| done).map_err(|error| ToolError::ImportUnconfirmed(Box::new(error))),
        Err(error) => {
            // Any opening removes the records. This one only leaves the namespace clean. A clean stop before it could
            // wait for ever, because its checkpoint needs space.
            let undone =
                session.abandon().and_then(|()| Session::open(queue, clock, LostState::Refuse, undoing)?.0.stop());
            if let Err(error) = undone {
                tracing::warn!(%error, "cannot undo the import now; the next start does");
            }
            Err(error)
        }
    }
}

/// Returns an error only while the guard is still there, or before anything was stored.
fn import_under_guard<N: Namespace>(
    session: &mut Session<'_, N>,
    partition: PartitionId,
    segment: &mut dyn Read,
) -> Result<TransferSummary, ToolError> {
    let guard = ImportGuard::new(partition, session.superblock());
    let guard = create(session, guard.id(), guard.created_at())?;
    // A checkpoint may hold records before the journal does, so the guard must be durable first. This change is durable
    // after the guard's creation, and has an event.
    session.change(ChangeError::Pressure, |store, _| store.set_log_start(guard, Offset::ZERO))?.map_err(refusal)?;
    session.wait_for(|event| matches!(event, LogEvent::LogStartMoved { slot, .. } if slot == guard).then_some(()))?;

    let mut target = Target::find_or_create(session, partition)?;
    target.append_all(session, segment)?;
    session.run_until(|store| store.partition(target.slot).durable_end() == store.partition(target.slot).end())?;
    // The last checkpoint and the next start need space too.
    session.write_checkpoint()?;
    session.change(ChangeError::Pressure, |store, _| store.delete(guard))?.map_err(refusal)?;
    Ok(target.done)
}

fn create<N: Namespace>(session: &mut Session<'_, N>, id: PartitionId, created_at: i64) -> Result<LogSlot, ToolError> {
    let created =
        session.change(ChangeError::Pressure, |store, now| store.create(now, id, created_at, LogConfig::default()));
    created?.map_err(refusal)
}

fn refusal(error: ChangeError) -> ToolError {
    match error {
        ChangeError::Full => ToolError::Full,
        error => ToolError::Invalid(error.to_string()),
    }
}

/// The partition that gets the batches.
struct Target {
    slot: LogSlot,
    /// The leader epoch that all batches get. Without one, they keep their own.
    epoch: Option<LeaderEpoch>,
    done: TransferSummary,
}

impl Target {
    fn find_or_create<N: Namespace>(session: &mut Session<'_, N>, id: PartitionId) -> Result<Target, ToolError> {
        let done = TransferSummary::default();
        let Some(slot) = session.store().find(id) else {
            return Ok(Target { slot: create(session, id, ImportGuard::NEW_TARGET)?, epoch: None, done });
        };
        // The topic was created for the import, and its leader may have started an epoch. Later epochs must not follow
        // earlier ones, so all batches get the newest one.
        let newest = session.store().partition(slot).epochs().latest();
        Ok(Target { slot, epoch: Some(newest.map_or(LeaderEpoch(0), |newest| newest.epoch)), done })
    }

    fn append_all<N: Namespace>(
        &mut self,
        session: &mut Session<'_, N>,
        segment: &mut dyn Read,
    ) -> Result<(), ToolError> {
        let mut bytes = Vec::new();
        while (&mut *segment).take(READ_BYTES).read_to_end(&mut bytes)? > 0 {
            let mut used = 0;
            while used < bytes.len() {
                let size = match BatchView::parse(&bytes[used..]) {
                    Ok((batch, _)) => batch.size(),
                    Err(BatchError::Incomplete { .. }) => break,
                    Err(error) => return Err(self.damage(error)),
                };
                self.append(session, &mut bytes[used..used + size])?;
                used += size;
            }
            bytes.drain(..used);
            session.discard_events();
        }
        if bytes.is_empty() {
            return Ok(());
        }
        let TransferSummary { batches, bytes, .. } = self.done;
        Err(ToolError::Damaged(format!(
            "the file ends inside a batch: it is cut off, or the length of the batch at byte {bytes} is damaged. Get an \
             intact file. To give up all that follows, cut it to its first {bytes} bytes, which hold {batches} complete \
             batches"
        )))
    }

    fn append<N: Namespace>(&mut self, session: &mut Session<'_, N>, bytes: &mut [u8]) -> Result<(), ToolError> {
        let slot = self.slot;
        let base = BatchView::parse(bytes).map_err(|error| self.damage(error))?.0.base_offset();
        if base < Offset::ZERO {
            return Err(self.damage(format!("its base offset {base} is negative")));
        }
        if let Some(epoch) = self.epoch {
            batch::stamp_offset(bytes, base, epoch);
        }
        let (batch, _) = CheckedBatch::check(bytes).map_err(|error| self.damage(error))?;
        if self.done.batches == 0 && base > Offset::ZERO {
            // The log starts at the first offset of the segment.
            session.change(ChangeError::Pressure, |store, _| store.restart_at(slot, base))?.map_err(refusal)?;
        }
        let mode = AppendMode::Follower;
        match session.change(AppendError::Pressure, |store, now| store.append_batch(now, slot, &batch, mode))? {
            Ok(_) => self.done = self.done.with(batch.header()),
            Err(AppendError::Full) => return Err(ToolError::Full),
            Err(error) => return Err(self.damage(format!("offset {base}: {error}"))),
        }
        Ok(())
    }

    /// The next batch of the file cannot be stored.
    fn damage(&self, reason: impl std::fmt::Display) -> ToolError {
        ToolError::Damaged(format!("the batch at byte {} of the file is refused: {reason}", self.done.bytes))
    }
}
