//! Valid frames of a producer with an open transaction. The coordinator refuses a golden frame at once, because it
//! does not know its producer. Mutations of these frames reach the code behind that check.

use crate::Result;
use crate::raw::RawConnection;
use crate::transactional::TransactionProtocol::Implicit;
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, coordinator_partition, wait_for_coordinators};
use bytes::BytesMut;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use wire::messages::{ListTransactionsRequest, TxnOffsetCommitRequest};
use wire::{ApiKey, RequestKind};

const GROUP: &str = "g";

fn requests(producer: &RawProducer, topic: &NamedTopic, version: i16) -> Vec<RequestKind> {
    let mut verifying = producer.add_partitions(version, &[(topic.name(), &[0, 1])]);
    verifying.transactions.iter_mut().for_each(|transaction| transaction.verify_only = true);
    let (state_filters, producer_id_filters) = (vec!["Ongoing".into()], vec![producer.id()]);
    let transactional_id_pattern = Some("(a|b+)*[c-z]{2,9}-\\d.*".into());
    vec![
        producer.init(LONGEST_TIMEOUT_MS).into(),
        RawProducer::unnumbered("short").init(1).into(),
        producer.add_partitions(version, &[(topic.name(), &[0, 2])]).into(),
        verifying.into(),
        producer.add_offsets(GROUP).into(),
        producer.commit_offset(GROUP, topic, 1, 5).into(),
        TxnOffsetCommitRequest { member_id: "m".into(), ..producer.commit_offset(GROUP, topic, 0, 5) }.into(),
        producer.produce(topic, 0, 1).into(),
        producer.produce(topic, 1, 0).into(),
        topic.fetch(0, 0).into(),
        topic.offsets(GROUP, true).into(),
        producer.end(true).into(),
        producer.end(false).into(),
        producer.marker(topic.name(), &[0, 1], true).into(),
        producer.marker("__consumer_offsets", &[coordinator_partition(GROUP)], false).into(),
        producer.describe().into(),
        ListTransactionsRequest { state_filters, producer_id_filters, ..Default::default() }.into(),
        ListTransactionsRequest { duration_filter: 1, transactional_id_pattern, ..Default::default() }.into(),
    ]
}

/// Opens a new transaction in the topic, and returns the frames of this API about it. Most APIs have none.
pub(super) fn frames_of_a_transaction(address: SocketAddr, api: ApiKey, topic: &NamedTopic) -> Result<Vec<Vec<u8>>> {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let name = format!("abused-{}", NUMBER.fetch_add(1, Ordering::Relaxed));
    if requests(&RawProducer::claiming(&name, 0, 0), topic, 0).iter().all(|request| request.api() != api) {
        return Ok(Vec::new());
    }
    let mut raw = RawConnection::new(address);
    wait_for_coordinators(&mut raw)?;
    let producer = RawProducer::start(&mut raw, &name, LONGEST_TIMEOUT_MS)?;
    // Earlier mutations may have deleted the topic, or sent markers with this producer's id. The frames serve anyway.
    raw.ask(Implicit.produce_version(), &producer.produce(topic, 0, 0).into())?;
    raw.ask(Implicit.version(), &producer.commit_offset(GROUP, topic, 0, 1).into())?;
    let mut frames = Vec::new();
    for version in api.stable_versions().iter() {
        for request in requests(&producer, topic, version).iter().filter(|request| request.api() == api) {
            let mut content = BytesMut::new();
            wire::put_request_header(&mut content, api, version, 3, Some("c"))?;
            // Some versions cannot express the request.
            if request.encode(&mut content, version).is_ok() {
                frames.push([&(content.len() as i32).to_be_bytes(), &content[..]].concat());
            }
        }
    }
    Ok(frames)
}
