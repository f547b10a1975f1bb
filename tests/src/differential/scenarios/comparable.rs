//! Takes out of a response what Kafka leaves unspecified.

use serde_json::{Value, json};

/// The mask hides these fields. Scenarios compare them, under other names.
const UNMASKED: [(&str, &str); 4] =
    [("ErrorMessage", "Message"), ("MemberId", "Member"), ("TopicId", "IdOfTopic"), ("Port", "UserPort")];
/// The fields that identify an element of a list.
const KEYS: [&str; 10] = [
    "GroupId",
    "Member",
    "SubtopologyId",
    "Name",
    "TopicName",
    "IdOfTopic",
    "PartitionIndex",
    "Partition",
    "Key",
    "UserEndpoint",
];
/// Lists of offset ranges. Clients rely on their order, so each becomes one text.
const ORDERED: [&str; 3] = ["AcquiredRecords", "StateBatches", "Records"];

/// Sorts the other lists, because Kafka makes them from hash tables.
pub(super) fn make_comparable(value: &mut Value, only_counts: bool) {
    match value {
        Value::Array(elements) if only_counts && elements.first().is_some_and(Value::is_number) => {
            *value = json!(elements.len());
        }
        Value::Array(elements) => {
            elements.iter_mut().for_each(|element| make_comparable(element, only_counts));
            elements.sort_by_cached_key(|element| (KEYS.map(|key| element[key].to_string()), element.to_string()));
        }
        Value::Object(fields) => {
            for name in ORDERED {
                if let Some(list) = fields.get_mut(name)
                    && let Some(elements) = list.as_array()
                {
                    *list = json!(elements.iter().map(range_text).collect::<Vec<_>>().join(", "));
                }
            }
            // Each broker has its own port.
            if fields.contains_key("NodeId") {
                fields.remove("Port");
            }
            for (masked, name) in UNMASKED {
                if let Some(field) = fields.remove(masked) {
                    fields.insert(name.to_owned(), field);
                }
            }
            fields.values_mut().for_each(|field| make_comparable(field, only_counts));
        }
        _ => {}
    }
}

/// Describes a range with its delivery count and state, or a record batch with a checksum of its keys and values.
fn range_text(range: &Value) -> String {
    if let Some(first) = range.get("FirstOffset") {
        let state = range.get("DeliveryState").map(|state| format!(" state {state}")).unwrap_or_default();
        return format!("{first}-{} x{}{state}", range["LastOffset"], range["DeliveryCount"]);
    }
    let Some(records) = range["records"].as_array() else { return range.to_string() };
    let content: Value = records.iter().map(|record| json!([record["key"], record["value"]])).collect();
    let checksum = crc32c::crc32c(json!([range["attributes"], range["leader_epoch"], content]).to_string().as_bytes());
    format!("{}+{} #{checksum:08x}", range["base_offset"], records.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::mask;

    #[test]
    fn acquired_ranges_keep_their_order() {
        let range = |first: i64| json!({ "FirstOffset": first, "LastOffset": first + 1, "DeliveryCount": 2 });
        let mut value = json!({ "AcquiredRecords": [range(5), range(0)] });
        make_comparable(&mut value, false);
        assert_eq!(value["AcquiredRecords"], "5-6 x2, 0-1 x2");
    }

    #[test]
    fn messages_and_member_ids_outlast_the_mask() {
        for (only_counts, partitions) in [(false, json!([0, 3])), (true, json!(2))] {
            let mut value = json!({ "ErrorMessage": "why", "MemberId": "a", "Partitions": [3, 0] });
            make_comparable(&mut value, only_counts);
            mask::apply(&mut value);
            assert_eq!(value, json!({ "Message": "why", "Member": "a", "Partitions": partitions }));
        }
    }
}
