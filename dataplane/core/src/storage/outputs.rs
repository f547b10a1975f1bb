//! Sends what the partitions of a core have produced: outcomes to other cores, jobs to helpers, and news to core 0.

use crate::context::CoreContext;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::{ClientsMessage, CoreMessage, NodeMessage, StorageMessage};
use crate::storage::leader_report::{count_replicas, log_cut_off};
use crate::storage::partition_report::send_replica_reports;
use crate::storage::transaction_report::{count_transactions, verification_message};
use base::Uuid;
use counters::{Counter, Histogram};
use handoff::PartitionNotice;
use net::Streams;
use offload::Offload;
use partition::{CopyOutput, PartitionOutputs};
use std::sync::Arc;

/// `report_number` is that of the last request for a report, and `drive` that of the core.
#[inline(always)]
pub(super) fn send(
    core: &mut CoreContext<impl Streams, impl Offload>,
    outputs: &mut PartitionOutputs,
    report_number: u64,
    drive: Uuid,
) {
    let counts = &mut outputs.counts;
    for (counter, count) in [
        (Counter::ProduceBatches, &mut counts.batches),
        (Counter::ProduceBytes, &mut counts.bytes),
        (Counter::ProduceRefused, &mut counts.refused),
        (Counter::Recompressed, &mut counts.recompressed),
        (Counter::FetchWaits, &mut counts.fetch_waits),
    ] {
        if *count > 0 {
            core.counters.add(counter, std::mem::take(count));
        }
    }
    if let Some(counts) = counts.transactions.take() {
        count_transactions(&core.counters, &counts);
    }
    if let Some(counts) = counts.replicas.take() {
        count_replicas(&core.counters, &counts);
    }
    for (appended_at, batches) in counts.append_times.drain(..) {
        let took = core.now.monotonic.since(appended_at) + core.watchdog.elapsed();
        core.counters.page().record_many(Histogram::Append, took, batches);
    }
    if outputs.is_empty() {
        return;
    }
    for (to, outcome) in outputs.outcomes.drain(..) {
        core.mesh.send(to, CoreMessage::Outcome(outcome));
    }
    for (id, work) in outputs.work.drain(..) {
        core.jobs.submit(core.now.monotonic, JobOwner::Partitions(id), work);
    }
    while let Some(answer) = outputs.surveys.pop_front() {
        core.send_to_node(NodeMessage::TierAnswer(answer));
    }
    if !outputs.reports.is_empty() {
        send_replica_reports(core, report_number, drive, &mut outputs.reports);
    }
    if !outputs.copies.is_empty() {
        send_copy_outputs(core, &mut outputs.copies);
    }
    for notice in outputs.notices.drain(..) {
        match notice {
            PartitionNotice::ProposeIsr { link, proposals } => {
                core.send_to_node(NodeMessage::ProposeIsr { link, proposals });
            }
            PartitionNotice::CutOff(is_cut_off) => {
                log_cut_off(core.id, is_cut_off);
                core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::CutOff(is_cut_off)));
            }
            PartitionNotice::VerifyTransaction(verification) => {
                let message = verification_message(core.id, verification);
                core.send_to_node(NodeMessage::VerifyTransaction(Box::new(message)));
            }
            PartitionNotice::Refused(batch) => {
                core.mesh.send(core.id, CoreMessage::Clients(ClientsMessage::NameRefusedTopic(Box::new(batch))));
            }
            PartitionNotice::RefusalsSettled(batches) => {
                core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::RefusalsSettled(Arc::clone(&batches))));
            }
        }
    }
    debug_assert!(outputs.is_empty(), "every kind of output is sent");
}

#[cold]
fn send_copy_outputs(core: &mut CoreContext<impl Streams, impl Offload>, outputs: &mut Vec<CopyOutput>) {
    for output in outputs.drain(..) {
        match output {
            CopyOutput::Message(to, message) => {
                core.mesh.send(to, CoreMessage::Storage(StorageMessage::Copy(message)));
            }
            CopyOutput::News(news) => core.send_to_node(NodeMessage::Copy(news)),
        }
    }
}
