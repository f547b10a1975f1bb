//! Finds the aborted transactions of an answer. An entry lies in the index of the segment that has its marker.

use super::copies::{RemoteLog, SEGMENTS_PER_TURN};
use crate::lists::Span;
use crate::runtime::give_turn;
use crate::store::{self, BatchWalk, SegmentView, unless_damaged};
use base::{Offset, ProducerId, SortedMap};
use batch::{BatchHeader, BatchView, EndTransaction};
use tier_format::IndexKind;
use tier_link::{IndexedAbort, RemoteError};

/// A transaction whose abort marker is in the answer, after at least one of its batches.
struct SeenAbort {
    producer: ProducerId,
    first: Offset,
    marker: Offset,
}

/// The transactions that have batches in one answer.
#[derive(Default)]
pub(super) struct Transactions {
    has_any: bool,
    /// Those whose outcome is not known yet, each with its first offset in the answer.
    open: SortedMap<ProducerId, Offset>,
    /// Only in Kafka's objects, whose index has no checksum: what the markers of the answer say.
    seen_aborts: Vec<SeenAbort>,
    last_commits: SortedMap<ProducerId, Offset>,
    aborted: Vec<IndexedAbort>,
}

impl Transactions {
    /// Notes the batch that the walk has just taken.
    pub fn note(&mut self, view: &SegmentView, walk: &BatchWalk, header: &BatchHeader) {
        if !header.attributes.is_transactional() {
            return;
        }
        self.has_any = true;
        let producer = header.producer_id;
        if !header.attributes.is_control() {
            self.open.entry(producer).or_insert(header.base_offset);
        } else if let Some(first) = self.open.remove(&producer)
            && !view.has_checksums()
            && let Ok((batch, _)) = BatchView::parse(&walk.taken(header))
            && let Ok(Some(marker)) = EndTransaction::from_batch(&batch)
        {
            if marker.committed {
                self.last_commits.insert(producer, header.base_offset);
            } else {
                self.seen_aborts.push(SeenAbort { producer, first, marker: header.base_offset });
            }
        }
    }

    /// Reads the index of the answer's own segment. `next` is the offset after the answer.
    pub async fn search_own(&mut self, view: &SegmentView, span: &Span, next: Offset) -> store::Result<()> {
        if !self.has_any {
            return Ok(());
        }
        self.search_index(view, span, next).await?;
        let is_listed = |seen: &SeenAbort| {
            let entry = self.aborted.binary_search_by_key(&seen.marker, |it| it.marker).map(|at| self.aborted[at]);
            entry.is_ok_and(|entry| entry.producer == seen.producer && entry.first <= seen.first)
        };
        let hides_commit = |entry: &IndexedAbort| {
            self.last_commits.get(&entry.producer).is_some_and(|commit| (entry.first..=entry.marker).contains(commit))
        };
        if !self.seen_aborts.iter().all(is_listed) || self.aborted.iter().any(hides_commit) {
            return Err(view.wrong_index(IndexKind::Transactions));
        }
        Ok(())
    }

    /// Goes through the segments after `span`, until no transaction of the answer is open.
    pub async fn search_later(&mut self, log: RemoteLog<'_>, mut span: Span, next: Offset) -> Result<(), RemoteError> {
        let mut passed: u64 = 0;
        while self.has_open() {
            passed += 1;
            // A long transaction would otherwise cost a snapshot for each segment.
            if passed.is_power_of_two() && span.end == span.segment.end {
                self.close_by_snapshot(&log.view(&span), next).await?;
            }
            if !self.has_open() || span.end >= log.lineage.end {
                break;
            }
            if passed.is_multiple_of(SEGMENTS_PER_TURN) {
                give_turn().await;
            }
            // The records of the answer exist, so a hole after them must not look like an offset out of range.
            let copies = log.copies(span.end).map_err(|_| RemoteError::NotReady)?;
            span = log.try_copies(copies, async |view, span| self.search_index(view, span, next).await).await?.0;
        }
        Ok(())
    }

    async fn search_index(&mut self, view: &SegmentView, span: &Span, next: Offset) -> store::Result<()> {
        if !view.segment.may_have_aborts {
            return Ok(());
        }
        let index = view.transaction_index().await?;
        let later = &index[index.partition_point(|entry| entry.marker < span.from)..];
        for entry in later.iter().take_while(|entry| entry.marker < span.end) {
            if entry.first < next {
                self.aborted.push(*entry);
            }
            if entry.marker >= next {
                // A producer has one transaction at a time, so its earlier ones have ended too.
                self.open.remove(&entry.producer);
            }
            if entry.last_stable >= next {
                self.open.clear();
                break;
            }
        }
        Ok(())
    }

    /// A transaction that has ended without an entry in an index was committed.
    async fn close_by_snapshot(&mut self, view: &SegmentView, next: Offset) -> store::Result<()> {
        if let Some(producers) = unless_damaged(view.producers().await)? {
            self.open.retain(|id, _| {
                let producer = producers.binary_search_by_key(id, |it| it.id).ok();
                producer.is_none_or(|at| producers[at].transaction.is_some_and(|first| first < next))
            });
        }
        Ok(())
    }

    pub fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub fn into_aborted(self) -> Vec<IndexedAbort> {
        self.aborted
    }
}
