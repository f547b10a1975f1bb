//! Decodes a dead letter (KIP-1191), and checks its headers.

use super::delivery::{ensure_equal, value_at};
use crate::Result;
use batch::RecordView;

const HEADER_PREFIX: &str = "__dlq.errors.";
const HEADERS: [&str; 6] = ["topic", "partition", "offset", "group", "delivery.count", "message"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Rejected,
    DeliveryLimit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    pub offset: i64,
    pub count: i16,
    pub cause: Cause,
    /// Only a copy of the record has a key.
    pub key: Option<String>,
}

impl DeadLetter {
    /// Fails unless the letter names partition 0 of this topic, and this group.
    pub(super) fn decode(record: &RecordView<'_>, topic: &str, group: &str) -> Result<DeadLetter> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let names: Vec<String> = record.headers().map(|header| text(header.key)).collect();
        ensure_equal("the headers of a dead letter", names, HEADERS.map(|end| format!("{HEADER_PREFIX}{end}")).into())?;
        let values: Vec<String> = record.headers().map(|header| text(header.value.unwrap_or_default())).collect();
        let [its_topic, partition, offset, its_group, count, message] = &values[..] else {
            unreachable!("the names were compared")
        };
        ensure_equal("the source of a dead letter", [its_topic.as_str(), partition, its_group], [topic, "0", group])?;
        let cause = match message.as_str() {
            "Offset rejected by client." => Cause::Rejected,
            "Offset delivery count exceeded the threshold." => Cause::DeliveryLimit,
            other => return Err(format!("a dead letter has the message {other:?}").into()),
        };
        let offset = offset.parse()?;
        ensure_equal("the value of a dead letter", record.value.map(text), record.key.map(|_| value_at(offset)))?;
        Ok(DeadLetter { offset, count: count.parse()?, cause, key: record.key.map(text) })
    }
}
