//! Finds the batch in the first bytes of a large Produce request. The core can then receive the rest of the request
//! into memory of the log (dataplane/PRODUCE.md#large-batches).

use crate::request::PRODUCE_TOPIC_IDS_SINCE;
use base::{PartitionId, PartitionIndex, TopicId};
use std::ops::Range;
use view::View;
use wire::messages::ProduceRequest;
use wire::{ApiKey, Decoder, Message, RequestHeaderView};

/// The only batch of a Produce request that has not arrived completely. Nothing about it is checked yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArrivingBatch {
    pub partition: PartitionId,
    pub frame_len: usize,
    /// Where the batch is in the frame.
    pub records: Range<usize>,
}

impl ArrivingBatch {
    /// `head` are the first bytes of the frame. `None` for other requests, and if `head` is too short to tell.
    pub(crate) fn find(view: &View, head: &[u8], frame_len: usize) -> Option<ArrivingBatch> {
        let d = &mut Decoder::new(head);
        let version = RequestHeaderView::decode(d).ok().filter(|header| header.api == ApiKey::Produce)?.version;
        let flexible = ProduceRequest::message_version(version)?.flexible;
        let (_transaction, _acks, _timeout) = (d.nullable_text_bytes(flexible).ok()?, d.i16().ok()?, d.i32().ok()?);
        d.nullable_count(flexible).ok()?.filter(|topics| *topics == 1)?;
        let topic = match version >= PRODUCE_TOPIC_IDS_SINCE {
            true => TopicId(d.uuid().ok()?),
            false => view.topic(std::str::from_utf8(d.nullable_text_bytes(flexible).ok()??).ok()?)?.id,
        };
        d.nullable_count(flexible).ok()?.filter(|partitions| *partitions == 1)?;
        let partition = PartitionId { topic, index: PartitionIndex(d.i32().ok()?) };
        let length = d.length(flexible).ok()??;
        let records = d.position()..d.position() + length;
        // The log keeps the whole frame in memory, but counts only the batch.
        let rest = frame_len.checked_sub(length).filter(|_| records.end <= frame_len)?;
        (rest <= OTHER_BYTES_MAX).then_some(ArrivingBatch { partition, frame_len, records })
    }
}

/// Maximum number of bytes in the frame besides the batch.
const OTHER_BYTES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{topic, view};
    use base::Uuid;
    use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};

    fn frame(version: i16, batches: usize) -> Vec<u8> {
        let batch = PartitionProduceData { index: 3, records: Some(vec![7; 20_000].into()), ..Default::default() };
        let mut data = TopicProduceData { partition_data: vec![batch; batches], ..Default::default() };
        match version >= PRODUCE_TOPIC_IDS_SINCE {
            true => data.topic_id = Uuid(5),
            false => data.name = "orders".into(),
        }
        let (request, mut frame) =
            (ProduceRequest { topic_data: vec![data], ..Default::default() }, bytes::BytesMut::new());
        wire::encode_request(&mut frame, version, 1, Some("client"), &request).unwrap();
        frame[4..].to_vec()
    }

    #[test]
    fn a_single_batch_is_found_in_every_version() {
        let view = view(vec![topic(5, "orders", &[])]);
        for version in 3..=13 {
            let (one, two) = (frame(version, 1), frame(version, 2));
            let found = ArrivingBatch::find(&view, &one[..200], one.len()).expect("a batch");
            assert_eq!(found.partition, PartitionId { topic: TopicId(Uuid(5)), index: PartitionIndex(3) });
            assert!(one[found.records.clone()] == [7; 20_000]);
            assert!((0..found.records.start).all(|cut| ArrivingBatch::find(&view, &one[..cut], one.len()).is_none()));
            assert_eq!(ArrivingBatch::find(&view, &one[..200], found.records.end - 1), None, "the frame is too short");
            assert_eq!(ArrivingBatch::find(&view, &one[..200], one.len() * 2), None, "the frame has other bytes");
            assert_eq!(ArrivingBatch::find(&view, &two[..200], two.len()), None);
        }
    }
}
