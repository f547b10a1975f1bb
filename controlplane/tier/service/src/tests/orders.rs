//! Copies and deletions between the control plane and the cores.

use super::rig::{CORE, Rig, TIMEOUT, change, plain_rig};
use super::segments::Draft;
use crate::{ProtocolError, ServiceOutput};
use base::{ConnectionId, LeaderEpoch, Uuid};
use bytes::Bytes;
use tier_link::*;

fn order_copy(rig: &mut Rig, task: u64, draft: &Draft) {
    let order = CopyOrder {
        segment: RemoteSegment { id: SegmentId(Uuid(task.into())), ..draft.segment.clone() },
        leader_epoch: LeaderEpoch(0),
        epochs: draft.state.epochs.clone(),
        index_interval: 4096,
        partition_count: 1,
    };
    rig.control(ControlToTier::Copy { task, order: Box::new(order) });
}

/// One core answers its open requests, and the others stay silent. Returns the number of reads.
fn serve(rig: &mut Rig, draft: &Draft) -> usize {
    let mut reads = 0;
    for output in rig.outputs.extract_if(.., |output| matches!(output, ServiceOutput::Core { .. })) {
        let ServiceOutput::Core { connection: CORE, message: TierToCore::Request { id, request, .. }, .. } = output
        else {
            continue;
        };
        let mut payload = Bytes::new();
        let answer = match request {
            LocalRequest::Probe => LocalAnswer::Present,
            LocalRequest::Producers { .. } => {
                LocalAnswer::Producers(ProducersPage { producers: Vec::new(), next: None })
            }
            LocalRequest::Aborted { .. } => LocalAnswer::Aborted { transactions: Vec::new(), next: None },
            LocalRequest::Bytes { position, length } => {
                reads += 1;
                payload = Bytes::copy_from_slice(&draft.log[position as usize..][..length as usize]);
                LocalAnswer::Bytes
            }
        };
        rig.service.core_message(CORE, CoreToTier::Answer { id, result: Ok(answer) }, payload).unwrap();
    }
    rig.run();
    reads
}

fn results(rig: &mut Rig) -> Vec<Result<(), String>> {
    let result = |output| {
        if let ServiceOutput::Control(TierToControl::Done { result, .. }) = output { Some(result) } else { None }
    };
    rig.outputs.drain(..).filter_map(result).collect()
}

#[test]
fn copies_share_the_reads_of_their_core() {
    let mut rig = plain_rig();
    rig.connect_core(ConnectionId(0));
    let draft = Draft::at(0).batches(10, 90_000);
    (1..=3).for_each(|task| order_copy(&mut rig, task, &draft));
    assert_eq!((0..20).map(|_| serve(&mut rig, &draft)).max(), Some(LOCAL_READS_MAX));
    assert_eq!(results(&mut rig), [Ok(()), Ok(()), Ok(())]);

    rig.control(ControlToTier::Segments(change(&[&draft.segment], &[])));
    rig.end = draft.segment.end;
    assert!(rig.consume(0, 1 << 20) == (draft.log, None));
    let objects = rig.bucket.objects.borrow().len();
    rig.control(ControlToTier::Delete { task: 4, segment: Box::new(draft.segment) });
    assert_eq!(results(&mut rig), [Ok(())]);
    assert_eq!(rig.bucket.objects.borrow().len(), objects / 3 * 2);
}

#[test]
fn an_interrupted_copy_gets_one_answer_unless_its_connection_has_ended() {
    let draft = Draft::at(0).batches(1, 1);
    let after = |interrupt: fn(&mut Rig)| {
        let mut rig = plain_rig();
        order_copy(&mut rig, 1, &draft);
        serve(&mut rig, &draft);
        interrupt(&mut rig);
        rig.pass(TIMEOUT);
        rig.control(ControlToTier::Cancel { task: 1 });
        assert_eq!(rig.service.next_deadline(), None);
        results(&mut rig).into_iter().map(Result::unwrap_err).collect::<Vec<_>>()
    };
    assert_eq!(after(|rig| rig.control(ControlToTier::Cancel { task: 1 })), ["it was cancelled"]);
    assert!(matches!(&after(|_| ())[..], [reason] if reason.contains("not answered in time")));
    assert!(matches!(&after(|rig| rig.service.core_lost(CORE))[..], [reason] if reason.contains("has ended")));
    assert!(after(Rig::connect_control).is_empty());
}

#[test]
fn a_connection_begins_with_the_right_version() {
    let mut service = plain_rig().service;
    let hello = ControlToTier::Hello { protocol_version: 0, cluster_id: String::new() };
    assert_eq!(service.control_message(hello), Err(ProtocolError::Version(0)));
    let early = service.core_message(ConnectionId(9), CoreToTier::Abandon { id: 1 }, Bytes::new());
    assert_eq!(early, Err(ProtocolError::NoHello));
}

#[test]
fn copies_wait_for_their_part_of_the_memory() {
    let draft = Draft::at(0).batches(1, 1000);
    for (memory, at_once) in [(1, 1), (16 * draft.log.len() as u64, 2), (u64::MAX, 3)] {
        let mut rig = Rig::with_memory(memory);
        (1..=3).for_each(|task| order_copy(&mut rig, task, &draft));
        assert_eq!(rig.outputs.len(), at_once, "each running copy asks the core for its segment");
        assert_eq!((0..20).map(|_| serve(&mut rig, &draft)).sum::<usize>(), 3);
        assert_eq!(results(&mut rig), [Ok(()), Ok(()), Ok(())]);
    }
}
