//! Delivers the committed log to the state machines that are built from it: first the latest snapshot, then every
//! committed batch in order. Batches come from memory if they are there, else from the files.
//!
//! Also tells the state machines who leads. This replica's own leadership is told after everything before its epoch has
//! been delivered, so that a new controller begins with complete state.

use crate::event::{Delivery, DiskFailed, Leadership, QuorumFault};
use crate::ids::SnapshotId;
use crate::log::BatchLocation;
use crate::outbox::Outbox;
use crate::records;
use crate::replicated_log::ReplicatedLog;
use crate::storage::batch_reader::{BatchReader, PIECE};
use crate::storage::disk::Ticket;
use base::Offset;
use bytes::Bytes;

/// The next data to deliver.
#[derive(Debug, Default)]
enum Position {
    /// The latest snapshot, or the start of the log if there is none.
    #[default]
    Start,
    Snapshot {
        id: SnapshotId,
        size: u64,
        reader: BatchReader,
    },
    /// The batch that begins with this offset.
    Log(Offset),
}

#[derive(Debug, Default)]
pub(crate) struct CommitFeed {
    position: Position,
    /// A read that is on its way.
    read: Option<(Ticket, BatchReader)>,
    /// The last leadership that the state machines were told.
    leadership: Option<Leadership>,
    /// Size of all batches of the log delivered so far.
    bytes: u64,
}

impl CommitFeed {
    /// Delivers what is committed and in memory, begins to read what is not, and tells a change of leadership.
    /// `leadership` is `Leader` or `Follower`.
    pub(crate) fn poll(&mut self, leadership: Leadership, log: &ReplicatedLog, out: &mut Outbox) {
        if let Some(last @ Leadership::Leader { epoch, .. }) = self.leadership
            && last != leadership
        {
            self.leadership = None;
            out.deliver(Delivery::Leadership(Leadership::Resigned { epoch }));
        }
        while !out.has_failed() && self.read.is_none() && self.advance(log, out) {}
        let is_complete = match leadership {
            Leadership::Leader { start, .. } => self.delivered().is_some_and(|end| end > start),
            _ => true,
        };
        if is_complete && self.leadership != Some(leadership) {
            self.leadership = Some(leadership);
            out.deliver(Delivery::Leadership(leadership));
        }
    }

    /// The end of the log that the state machines have; `None` before and during a snapshot.
    pub(crate) fn delivered(&self) -> Option<Offset> {
        match &self.position {
            Position::Log(next) => Some(*next),
            Position::Start | Position::Snapshot { .. } => None,
        }
    }

    pub(crate) fn delivered_bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the read with this ticket belongs here.
    pub(crate) fn is_reading(&self, ticket: Ticket) -> bool {
        self.read.as_ref().is_some_and(|(own, _)| *own == ticket)
    }

    /// Takes the result of the read that is on its way.
    pub(crate) fn on_read(&mut self, result: Result<Bytes, DiskFailed>, log: &ReplicatedLog, out: &mut Outbox) {
        let Some((_, mut reader)) = self.read.take() else { return };
        if !log.stored().is_valid(&reader) {
            return;
        }
        let batches = match result.map_err(|error| error.to_string()).and_then(|bytes| reader.absorb(&bytes)) {
            Ok(batches) => batches,
            Err(error) => match &self.position {
                // A later snapshot has replaced the one that was being read.
                Position::Snapshot { id, .. } if log.stored().snapshot(*id).is_none() => {
                    self.position = Position::Start;
                    return;
                }
                _ => {
                    let (file, position, _) = reader.next_piece();
                    return out.fail(QuorumFault::Unreadable(format!("{file} at {position}: {error}")));
                }
            },
        };
        match &self.position {
            Position::Log(_) if batches.is_empty() => self.read(reader, out),
            Position::Log(_) => {
                self.deliver_batches(batches, log, out);
            }
            Position::Snapshot { .. } => self.deliver_snapshot(reader, batches, out),
            Position::Start => (),
        }
    }

    /// Takes one step towards the high watermark. Returns false if there is nothing to do now.
    fn advance(&mut self, log: &ReplicatedLog, out: &mut Outbox) -> bool {
        let Some(high_watermark) = log.high_watermark() else { return false };
        match &self.position {
            Position::Start => self.start(log, out),
            Position::Snapshot { reader, .. } => self.read(reader.clone(), out),
            Position::Log(next) if *next >= high_watermark => return false,
            // A snapshot has replaced the log here.
            Position::Log(next) if *next < log.stored().start() => self.position = Position::Start,
            Position::Log(next) => match log.stored().locate(*next, PIECE) {
                BatchLocation::Memory(batches) => return self.deliver_batches(batches, log, out),
                BatchLocation::File(reader) => self.read(reader, out),
                BatchLocation::Nowhere => panic!("committed offset {next} is not in the log"),
            },
        }
        true
    }

    fn start(&mut self, log: &ReplicatedLog, out: &mut Outbox) {
        self.position = match log.stored().latest_state() {
            Some(id) => {
                out.deliver(Delivery::SnapshotBegin { id });
                let size = log.stored().snapshot(id).expect("the log has its latest snapshot").size;
                Position::Snapshot { id, size, reader: BatchReader::of_snapshot(id) }
            }
            None => Position::Log(log.stored().start()),
        };
    }

    fn read(&mut self, reader: BatchReader, out: &mut Outbox) {
        self.read = Some((out.read(reader.next_piece()), reader));
    }

    /// Delivers the batches below the high watermark. Returns whether there was one.
    fn deliver_batches(&mut self, batches: Vec<Bytes>, log: &ReplicatedLog, out: &mut Outbox) -> bool {
        let mut any = false;
        for bytes in batches {
            match records::decode(&bytes) {
                Ok(batch) if Some(batch.last_offset) >= log.high_watermark() => break,
                Ok(batch) => {
                    self.position = Position::Log(batch.last_offset.plus(1));
                    self.bytes += u64::from(batch.size);
                    out.deliver(Delivery::Committed(batch));
                    any = true;
                }
                Err(error) => {
                    out.fail(QuorumFault::Unreadable(error));
                    return false;
                }
            }
        }
        any
    }

    /// Delivers a part of the snapshot. `next` reads the following part.
    fn deliver_snapshot(&mut self, next: BatchReader, batches: Vec<Bytes>, out: &mut Outbox) {
        let Position::Snapshot { id, size, reader } = &mut self.position else { return };
        for bytes in batches {
            match records::decode(&bytes) {
                // The header and the footer have no metadata records.
                Ok(batch) if batch.records.is_empty() => (),
                Ok(batch) => out.deliver(Delivery::SnapshotBatch(batch)),
                Err(error) => return out.fail(QuorumFault::Unreadable(error)),
            }
        }
        let (_, position, _) = next.next_piece();
        *reader = next;
        if position >= *size {
            out.deliver(Delivery::SnapshotEnd { id: *id });
            self.position = Position::Log(id.offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicated_log::tests::{append, empty_log};
    use base::LeaderEpoch;

    #[test]
    fn leadership_is_told_after_the_first_batch_of_the_epoch() {
        let (mut out, mut feed) = (Outbox::default(), CommitFeed::default());
        let mut log = empty_log(1, &mut out);
        let leads = Leadership::Leader { epoch: LeaderEpoch(1), start: Offset(0) };
        append(&mut log, 1, &mut out);
        feed.poll(leads, &log, &mut out);
        assert_eq!(out.take().deliveries, [], "nothing is committed");
        log.commit_to(Offset(1));
        feed.poll(leads, &log, &mut out);
        let deliveries = out.take().deliveries;
        assert!(matches!(&deliveries[..], [Delivery::Committed(_), last] if *last == Delivery::Leadership(leads)));
        assert_eq!(feed.delivered(), Some(Offset(1)));
        let follows = Leadership::Follower { epoch: LeaderEpoch(2), leader: None };
        feed.poll(follows, &log, &mut out);
        let resigned = Leadership::Resigned { epoch: LeaderEpoch(1) };
        assert_eq!(out.take().deliveries, [resigned, follows].map(Delivery::Leadership));
        feed.poll(follows, &log, &mut out);
        assert_eq!(out.take().deliveries, []);
    }
}
