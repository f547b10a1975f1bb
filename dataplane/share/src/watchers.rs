//! The ShareFetch requests that watch one share partition, in the order of their arrival.
//!
//! New records wake only the first request for which they are enough. The next one is woken when that request has
//! acquired its part or has ended. So one record does not cost a round trip for each idle consumer.

use crate::outputs::ShareOutputs;
use handoff::{EntryIndex, ShareConsumer, ShareError, ShareOutcome, ShareSupply};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug)]
struct Watcher {
    consumer: Arc<ShareConsumer>,
    index: EntryIndex,
    bytes_min: u32,
    /// The bytes that the request knows of. `None` stands for `ShareSupply::Blocked`.
    reported: Option<u32>,
}

#[derive(Debug, Default)]
pub(crate) struct Watchers {
    queue: VecDeque<Watcher>,
}

impl Watchers {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.queue.capacity() * size_of::<Watcher>()
    }

    /// So many bytes are enough for each request.
    pub(crate) fn enough(&self) -> Option<u32> {
        self.queue.iter().map(|watcher| watcher.bytes_min).max()
    }

    pub(crate) fn add(
        &mut self,
        consumer: Arc<ShareConsumer>,
        index: EntryIndex,
        bytes_min: u32,
        reported: Option<u32>,
    ) {
        debug_assert!(bytes_min > 0);
        self.queue.push_back(Watcher { consumer, index, bytes_min, reported });
    }

    pub(crate) fn remove(&mut self, consumer: &Arc<ShareConsumer>) {
        if let Some(at) = self.position(consumer) {
            self.queue.remove(at);
        }
    }

    /// The request has acquired nothing, and waits again.
    pub(crate) fn reset(&mut self, consumer: &Arc<ShareConsumer>) {
        if let Some(at) = self.position(consumer) {
            self.queue[at].reported = Some(0);
        }
    }

    pub(crate) fn has(&self, consumer: &Arc<ShareConsumer>) -> bool {
        self.position(consumer).is_some()
    }

    fn position(&self, consumer: &Arc<ShareConsumer>) -> Option<usize> {
        self.queue.iter().position(|watcher| Arc::ptr_eq(&watcher.consumer, consumer))
    }

    /// The share partition could deliver so many bytes now.
    pub(crate) fn report(&mut self, bytes: u32, outputs: &mut ShareOutputs) {
        for watcher in &mut self.queue {
            let counted = bytes.min(watcher.bytes_min);
            if watcher.reported == Some(watcher.bytes_min) {
                return;
            }
            if watcher.reported.replace(counted) != Some(counted) {
                let news = ShareOutcome::Supply(watcher.index, ShareSupply::Bytes(counted));
                outputs.answer(Arc::clone(&watcher.consumer), news);
            }
            if counted == watcher.bytes_min {
                return;
            }
        }
    }

    pub(crate) fn fail(self, error: &ShareError, outputs: &mut ShareOutputs) {
        for Watcher { consumer, index, .. } in self.queue {
            outputs.answer(consumer, ShareOutcome::Supply(index, ShareSupply::Failed(error.clone())));
        }
    }
}
