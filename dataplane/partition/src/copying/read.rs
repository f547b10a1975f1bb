//! Reads the next batches for a future replica, and sends them to its core.

use super::outputs::send;
use super::{Content, CopyAnswer, CopyId, CopyMessage, SourceState};
use crate::effects::Context;
use crate::read::log_read::LogRead;
use crate::read::pieces::whole_batches;
use base::{CoreId, Offset};
use nvme_log::{Located, LogSlot, ReadError};
use std::ops::Range;

#[derive(Debug)]
pub(crate) struct CopyRead {
    pub(super) copy: CopyId,
    pub(super) target: CoreId,
    pub(super) log: LogSlot,
    /// After a further cut, other records may have these offsets.
    pub(super) cuts: u64,
    pub(super) offsets: Range<Offset>,
    pub(super) bytes_max: u32,
}

impl CopyRead {
    /// Returns true when the read is done, and answers it then. A log that is deleted needs no answer.
    pub(crate) fn advance(&self, context: &mut Context<'_>, read: &mut LogRead) -> bool {
        if !context.store.is_open(self.log) {
            return true;
        }
        let Some(content) = self.read(context, read) else { return false };
        let answer = CopyAnswer { source: SourceState::of(context.store.partition(self.log)), content };
        send(context.effects, self.target, CopyMessage::Answer(self.copy, Box::new(answer)));
        true
    }

    fn read(&self, context: &mut Context<'_>, read: &mut LogRead) -> Option<Content> {
        loop {
            if read.is_to_locate() {
                if context.store.partition(self.log).cuts() != self.cuts || read.count_locate().is_err() {
                    return Some(Content::Records(Vec::new()));
                }
                let Range { start, end } = self.offsets;
                match context.store.locate(context.now, self.log, start, end, self.bytes_max as usize) {
                    Located::OutOfRange => return Some(Content::Records(Vec::new())),
                    Located::Nothing => return Some(Content::Unreadable),
                    Located::NeedsRead(plan) => read.read_index(context, plan),
                    Located::Found(parts, ..) => read.read_batches(context, parts),
                }
            }
            match read.take()? {
                (pieces, None) => {
                    let Some((length, _)) = whole_batches(&pieces) else { return Some(Content::Unreadable) };
                    let mut bytes = Vec::with_capacity(length);
                    pieces
                        .iter()
                        .for_each(|piece| bytes.extend_from_slice(&piece[..piece.len().min(length - bytes.len())]));
                    return Some(Content::Records(bytes));
                }
                (_, Some(ReadError::Gone)) => {}
                (_, Some(_)) => return Some(Content::Unreadable),
            }
        }
    }
}
