//! Takes out of a response what Kafka leaves unspecified.

use serde_json::{Value, json};

/// The mask hides these fields. Scenarios compare them, under other names.
const UNMASKED: [(&str, &str); 4] =
    [("ErrorMessage", "Message"), ("MemberId", "Member"), ("TopicId", "IdOfTopic"), ("Port", "UserPort")];
/// The fields that identify an element of a list.
const KEYS: [&str; 6] = ["GroupId", "Member", "SubtopologyId", "Name", "PartitionIndex", "UserEndpoint"];

/// Sorts all lists, because Kafka makes them from hash tables.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::mask;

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
