//! Ordinary Produce requests that cannot take the direct path, mostly because other cores lead their partitions. That is
//! the usual case on a server. Each core gets one command for up to `BATCHES_AT_ONCE` batches, which stay where they were
//! received. The lists of a command come back with its outcome, unless that is sent at once, and serve later commands.

use crate::limits::{BATCHES_AT_ONCE, SPARE_COMMANDS_MAX};
use crate::produce::ordinary_produce::OrdinaryProduce;
use crate::request::Request;
use base::CoreId;
use handoff::{Acks, Command, EntryIndex, PendingRequestId, Produce, ProduceEntry, Produced};
use std::sync::Arc;

/// The memory of Produce commands.
#[derive(Debug, Default)]
pub struct CommandLists {
    spare: Vec<(Vec<ProduceEntry>, Vec<Produced>)>,
    /// For each core, the index of the command that takes its next batch of the present request.
    open: Vec<Option<usize>>,
}

impl CommandLists {
    /// Keeps the emptied lists of a command.
    fn recycle(&mut self, entries: Vec<ProduceEntry>, answers: Vec<Produced>) {
        debug_assert!(entries.is_empty() && answers.is_empty());
        if self.spare.len() < SPARE_COMMANDS_MAX {
            self.spare.push((entries, answers));
        }
    }
}

/// Sends all batches of a request to their cores.
pub fn send_commands(
    CommandLists { spare, open }: &mut CommandLists,
    commands: &mut Vec<(CoreId, Command)>,
    request_id: PendingRequestId,
    produce: &OrdinaryProduce,
    acks: Acks,
    request: &Request,
) {
    let (frame, version) = (&request.frame, request.info.version);
    let is_sampled = request.info.is_sampled();
    let deadline = produce.deadline().expect("the request has just begun");
    let text =
        |at: std::ops::Range<u32>| Arc::from(String::from_utf8_lossy(&frame[at.start as usize..at.end as usize]));
    let transactional_id: Option<Arc<str>> = produce.transactional_id().map(text);
    open.clear();
    for (index, batch) in (0..).map(EntryIndex).zip(produce.batches()) {
        let core = usize::from(batch.core.0);
        if core >= open.len() {
            open.resize(core + 1, None);
        }
        let place = &mut open[core];
        let at = *place.get_or_insert_with(|| {
            let (entries, answers) = spare.pop().unwrap_or_default();
            let transactional_id = transactional_id.clone();
            let command =
                Produce { request_id, acks, is_sampled, version, deadline, transactional_id, entries, answers };
            commands.push((batch.core, Command::Produce(command)));
            commands.len() - 1
        });
        let (_, Command::Produce(Produce { entries, .. })) = &mut commands[at] else {
            unreachable!("the command was made for this request")
        };
        let records = Some(frame.slice(batch.records.clone()).into_parcel());
        entries.push(ProduceEntry { index, partition: batch.partition, records, restore_at: None });
        if entries.len() == BATCHES_AT_ONCE {
            *place = None;
        }
    }
}

/// Takes the outcome of a command. `spent` was its list of entries.
pub fn on_produced(
    lists: &mut CommandLists,
    produce: &mut OrdinaryProduce,
    mut answers: Vec<Produced>,
    spent: Vec<ProduceEntry>,
) {
    for answer in answers.drain(..) {
        produce.on_answer(answer);
    }
    lists.recycle(spent, answers);
}
