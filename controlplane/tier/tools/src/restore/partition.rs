//! Copies the planned segments of one partition, in the order of their offsets.

use super::candidates::NO_BROKER;
use super::plan::{Plan, Step};
use super::report::{Gap, RestoredPartition, UnfinishedTransaction};
use super::rewriting::Rewriter;
use super::source::source_error;
use super::target::{START_AGAIN, TargetTopic};
use crate::store::{OpenStore, failed};
use base::{Offset, PartitionId, SortedMap, Uuid};
use batch::Batches;
use batch::restore::empty_batch_at;
use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use std::ops::Range;
use terminal::{CommandError, CommandResult, Progress};
use tier_format::{IndexKind, ObjectKind, parse_producers};
use tier_link::{EpochOffset, RESTORED_EPOCH, RemoteSegment, SegmentId, SegmentOrigin};
use tier_service::SegmentError;

const LAST: SegmentOrigin = SegmentOrigin::Restored { is_last: true };

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Inner = 0,
    Last = 1,
    /// Follows the last step, and aborts the transactions that are open there.
    Markers = 2,
    /// Follows a step in place of the offsets that the source lacks, and aborts the transactions that are open there.
    Gap = 3,
}

pub(super) struct PartitionCopy<'a> {
    pub source: &'a OpenStore,
    pub target: &'a TargetTopic,
    pub progress: &'a Progress,
    pub partition: PartitionId,
    pub plan: &'a Plan,
}

impl PartitionCopy<'_> {
    pub async fn run(self) -> CommandResult<RestoredPartition> {
        let mut copied = self.target.earlier_segments(self.partition);
        let is_done = copied.last().is_some_and(|newest| newest.origin == LAST);
        copied.pop_if(|newest| self.plan.steps.iter().any(|step| self.id(step, Role::Markers) == newest.id));
        let fillers = self.take_fillers(&mut copied)?;
        let (done, mut rewriter) = self.resume(copied.last()).await?;
        self.progress.advance(copied.iter().map(|segment| u64::from(segment.bytes)).sum());
        let start = copied.first().and_then(|first| first.epochs.first()).map_or(self.plan.start, |it| it.offset);
        let steps = if is_done { &self.plan.steps[..done] } else { &self.plan.steps[..] };
        let mut gaps = Vec::new();
        for (index, step) in steps.iter().enumerate() {
            if index >= done {
                copied.push(self.copy(step, start, &mut rewriter).await?);
            }
            let Some(gap) = self.plan.gap_after(index).filter(|_| index + 1 < steps.len()) else { continue };
            let before = copied.iter().rfind(|it| it.id == self.id(step, Role::Inner));
            let state = self.state_after(before.ok_or_else(|| self.source_has_changed())?).await?;
            gaps.push(Gap { start: gap.start.0, end: gap.end.0, aborted_transactions: unfinished(&state) });
            if !fillers.contains(&self.id(step, Role::Gap)) {
                // An earlier run that has gone beyond the gap has had its records.
                if index + 1 < done {
                    gaps.pop();
                    continue;
                }
                self.fill_gap(step, gap, start, state).await?;
            }
            if index + 1 >= done {
                rewriter = Rewriter::default();
            }
        }
        if let Some(step) = steps.last().filter(|_| !is_done && copied.last().is_some_and(|it| it.origin != LAST)) {
            self.abort_open_transactions(step, start, rewriter.clone()).await?;
        }
        Ok(RestoredPartition {
            partition: self.partition.index.0,
            start: start.0,
            end: copied.last().map_or(start, |newest| newest.end).0,
            segments: copied.len(),
            bytes: copied.iter().map(|segment| u64::from(segment.bytes)).sum(),
            aborted_transactions: unfinished(&rewriter),
            gaps,
        })
    }

    /// Takes out the segments with which earlier runs have filled gaps. The source must still have those gaps.
    fn take_fillers(&self, copied: &mut Vec<RemoteSegment>) -> CommandResult<Vec<SegmentId>> {
        let places: SortedMap<_, _> =
            self.plan.steps.iter().zip(0..).map(|(it, at)| (self.id(it, Role::Gap), at)).collect();
        let fillers = copied.extract_if(.., |segment| places.contains_key(&segment.id));
        fillers
            .map(|filler| match self.plan.gap_after(places[&filler.id]) {
                Some(gap) if gap.end == filler.end => Ok(filler.id),
                _ => Err(self.source_has_changed()),
            })
            .collect()
    }

    /// Returns the number of steps that earlier runs have done, and the state after them.
    async fn resume(&self, newest: Option<&RemoteSegment>) -> CommandResult<(usize, Rewriter)> {
        let Some(newest) = newest else { return Ok((0, Rewriter::default())) };
        let is_newest = |step| [Role::Inner, Role::Last].iter().any(|role| self.id(step, *role) == newest.id);
        let position = self.plan.steps.iter().position(is_newest).ok_or_else(|| self.source_has_changed())?;
        Ok((position + 1, self.state_after(newest).await?))
    }

    async fn state_after(&self, restored: &RemoteSegment) -> CommandResult<Rewriter> {
        let snapshot =
            self.target.store.reader(restored).index(IndexKind::Producers, |bytes| parse_producers(&bytes)).await;
        let producers = snapshot.map_err(|error| match error {
            SegmentError::Damaged { .. } => {
                failed(format!("{error}; if an earlier run has used another store, {START_AGAIN}"))
            }
            _ => failed(format!("continuing the earlier restore: {error}")),
        })?;
        Ok(Rewriter::after(producers))
    }

    fn source_has_changed(&self) -> CommandError {
        let index = self.partition.index;
        failed(format!("an earlier restore of partition {index} has used other segments; {START_AGAIN}"))
    }

    /// The same content gets the same id in each run. So a run recognizes the work of earlier ones, and overwrites what
    /// they have left half done.
    fn id(&self, step: &Step, role: Role) -> SegmentId {
        let variant = u128::from(step.end.0.cast_unsigned()) << 2 | role as u128;
        SegmentId(Uuid(step.source.id.0.0 ^ self.partition.topic.0.0 ^ variant))
    }

    fn segment(&self, step: &Step, role: Role, start: Offset) -> RemoteSegment {
        let base = if matches!(role, Role::Markers | Role::Gap) { step.end } else { step.source.base };
        RemoteSegment {
            id: self.id(step, role),
            topic_name: self.target.name().to_owned(),
            partition: self.partition,
            base,
            end: step.end,
            epochs: vec![EpochOffset { epoch: RESTORED_EPOCH, offset: base.max(start) }],
            broker: NO_BROKER,
            origin: SegmentOrigin::Restored { is_last: matches!(role, Role::Last | Role::Markers) },
            ..step.source
        }
    }

    async fn copy(&self, step: &Step, start: Offset, rewriter: &mut Rewriter) -> CommandResult<RemoteSegment> {
        let segment = match step.end < step.source.end || step.end == self.plan.end() {
            true => self.measure(step, start, rewriter.clone()).await?,
            false => self.segment(step, Role::Inner, start),
        };
        let pieces = self.pieces(step, rewriter).inspect_ok(|piece| self.progress.advance(piece.len() as u64));
        let upload = self.target.begin_segment(&segment, pieces.boxed_local()).await?;
        self.target.finish_segment(&segment, upload, &rewriter.end_segment(start)).await?;
        Ok(segment)
    }

    /// Reads a step in advance. Its metadata precedes its objects, and must say how long it is and whether it is last.
    async fn measure(&self, step: &Step, start: Offset, mut rewriter: Rewriter) -> CommandResult<RemoteSegment> {
        let mut bytes = 0;
        let mut largest = None;
        let mut pieces = self.pieces(step, &mut rewriter);
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            bytes += piece.len() as u32;
            largest = largest.max(Batches::new(&piece).flatten().map(|batch| batch.max_timestamp().0).max());
        }
        drop(pieces);
        let is_last = step.end == self.plan.end() && rewriter.open_transactions().next().is_none();
        Ok(RemoteSegment {
            bytes,
            largest_timestamp: largest.filter(|time| *time >= 0).unwrap_or(step.source.largest_timestamp),
            may_have_aborts: rewriter.has_aborts(),
            ..self.segment(step, if is_last { Role::Last } else { Role::Inner }, start)
        })
    }

    fn pieces<'a>(&self, step: &'a Step, rewriter: &'a mut Rewriter) -> LocalBoxStream<'a, Result<Bytes, String>> {
        let key = self.source.layout.key(&step.source, ObjectKind::Log);
        let verified = stream::try_unfold(self.source.reader(&step.source), |mut reader| async {
            Ok(reader.next_batches().await?.map(|batches| (batches, reader)))
        });
        verified
            .map(move |batches| rewriter.rewrite(&batches?, step.end).map_err(|why| SegmentError::damaged(&key, why)))
            .try_take_while(|piece| std::future::ready(Ok(!piece.is_empty())))
            .map_err(|error| source_error(step.source.id, error).to_string())
            .boxed_local()
    }

    async fn abort_open_transactions(&self, step: &Step, start: Offset, rewriter: Rewriter) -> CommandResult {
        let count = rewriter.open_transactions().count() as i64;
        if count == 0 {
            // An earlier run has expected more steps, so it has marked no segment as the last.
            return Err(self.source_has_changed());
        }
        let end = Offset(step.end.0.checked_add(count).ok_or_else(|| failed("the source has impossible offsets"))?);
        self.write_markers(RemoteSegment { end, ..self.segment(step, Role::Markers, start) }, start, rewriter).await
    }

    /// A later marker of a producer must not commit records whose own marker is lost.
    async fn fill_gap(&self, step: &Step, gap: Range<Offset>, start: Offset, rewriter: Rewriter) -> CommandResult {
        if rewriter.open_transactions().count() as i64 > gap.end.0 - gap.start.0 {
            return Err(failed(format!(
                "the gap at offset {} of partition {} is too short for the markers that abort its open transactions; \
                 add --skip-segment={}, {START_AGAIN}",
                gap.start, self.partition.index, step.source.id.0
            )));
        }
        self.write_markers(RemoteSegment { end: gap.end, ..self.segment(step, Role::Gap, start) }, start, rewriter)
            .await
    }

    /// Writes a segment that aborts the open transactions. Without any, it has one empty batch.
    async fn write_markers(&self, segment: RemoteSegment, start: Offset, mut rewriter: Rewriter) -> CommandResult {
        let mut batches = rewriter.abort_markers(segment.base, segment.largest_timestamp);
        let may_have_aborts = !batches.is_empty();
        if batches.is_empty() {
            batches.extend(empty_batch_at(segment.base));
        }
        let log = rewriter.rewrite(&batches, segment.end);
        let segment = RemoteSegment { bytes: batches.len() as u32, may_have_aborts, ..segment };
        let upload = self.target.begin_segment(&segment, stream::iter([log]).boxed_local()).await?;
        self.target.finish_segment(&segment, upload, &rewriter.end_segment(start)).await
    }
}

fn unfinished(rewriter: &Rewriter) -> Vec<UnfinishedTransaction> {
    let open = rewriter.open_transactions();
    open.map(|(id, first)| UnfinishedTransaction { producer_id: id.0, first_offset: first.0 }).collect()
}
