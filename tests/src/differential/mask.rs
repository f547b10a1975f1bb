//! Values that may differ between two brokers. A masked value keeps its kind: -1, null, an empty text and the zero id
//! stay, so the comparison still sees whether there is an id or a time.

use serde_json::{Value, json};

/// Fields that are masked everywhere, with the reason.
pub const FIELDS: &[(&str, &str)] = &[
    ("TopicId", "ids are random"),
    ("ClusterId", "ids are random"),
    ("ReplicaDirectoryId", "ids are random"),
    ("VoterDirectoryId", "ids are random"),
    ("ProducerId", "ids are handed out in blocks"),
    ("MemberId", "ids are random"),
    ("TokenId", "ids are random"),
    ("Hmac", "it follows from a random id"),
    ("SessionId", "ids are random"),
    ("Port", "each broker has its own"),
    ("LogDir", "paths differ"),
    ("TotalBytes", "the room of a disk"),
    ("UsableBytes", "the room of a disk"),
    ("PartitionSize", "formats differ"),
    ("LogAppendTimeMs", "time"),
    ("LastTimestamp", "time"),
    ("TransactionStartTimeMs", "time"),
    ("LastFetchTimestamp", "time"),
    ("LastCaughtUpTimestamp", "time"),
    ("FinalizedFeaturesEpoch", "offset of the metadata log"),
    ("ErrorMessage", "texts are each broker's own"),
    ("BatchIndexErrorMessage", "texts are each broker's own"),
    ("Documentation", "texts are each broker's own"),
];

/// Arrays without a fixed order. Kafka keeps them in hash maps, or puts failed elements at the end.
pub const UNORDERED: &[&str] = &[
    "Topics",
    "PartitionResponses",
    "Responses",
    "Partitions",
    "Configs",
    "ApiKeys",
    "SupportedFeatures",
    "FinalizedFeatures",
    "Groups",
    "Results",
    "ReplicaElectionResults",
    "ConfigResources",
    "PartitionResult",
    "Members",
    "ActiveProducers",
    "Markers",
    "ResultsByTransaction",
    "TopicResults",
    "ResultsByTopicV3AndBelow",
    "ResultsByPartition",
    "UnknownStateFilters",
    "TransactionPartitions",
    "PartitionIds",
    "Brokers",
    "CurrentVoters",
    "Nodes",
    "Resources",
    "Acls",
    "MatchingAcls",
    "Entries",
    "Entity",
    "Values",
    "CredentialInfos",
    "Tokens",
];

/// The timestamps of a batch and of its records. In a marker, they come from the broker's clock.
pub(crate) const BATCH_TIMES: [&str; 3] = ["base_timestamp", "max_timestamp", "timestamp"];

/// Returns whether the value describes a control batch.
pub(crate) fn is_marker(value: &Value) -> bool {
    const CONTROL: i64 = 1 << 5;
    value["attributes"].as_i64().is_some_and(|attributes| attributes & CONTROL != 0)
}

/// The elements of such arrays are sorted by these fields before they are compared.
const KEYS: &[&str] = &[
    "Index",
    "PartitionIndex",
    "PartitionId",
    "Name",
    "TopicName",
    "Topic",
    "TopicId",
    "ApiKey",
    "GroupId",
    "ResourceType",
    "ResourceName",
    "Feature",
];

fn order(element: &Value) -> (Vec<String>, String) {
    let keys = KEYS.iter().map(|key| element.get(key).map(Value::to_string).unwrap_or_default());
    (keys.collect(), element.to_string())
}

pub fn apply(value: &mut Value) {
    if is_marker(value) {
        hide_fields(value, &BATCH_TIMES);
    }
    match value {
        Value::Object(map) => {
            for (name, inner) in map.iter_mut() {
                if FIELDS.iter().any(|(field, _)| field == name) && !inner.is_array() && !inner.is_object() {
                    hide(inner);
                } else {
                    apply(inner);
                }
                if UNORDERED.contains(&name.as_str())
                    && let Value::Array(elements) = inner
                {
                    elements.sort_by_key(order);
                }
            }
        }
        Value::Array(elements) => elements.iter_mut().for_each(apply),
        _ => {}
    }
}

/// Masks fields that other responses use for something else.
pub fn hide_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(map) => map.iter_mut().for_each(|(name, inner)| match inner {
            Value::Array(_) | Value::Object(_) => hide_fields(inner, names),
            inner if names.contains(&name.as_str()) => hide(inner),
            _ => {}
        }),
        Value::Array(elements) => elements.iter_mut().for_each(|element| hide_fields(element, names)),
        _ => {}
    }
}

fn hide(value: &mut Value) {
    let masked = match value {
        Value::String(text) if text.is_empty() || *text == base::Uuid::ZERO.to_string() => return,
        Value::String(_) => "<text>",
        // Some brokers count ids and times from 0. So all numbers from 0 on are equal, and negative numbers keep
        // their value.
        Value::Number(number) if number.as_i64().is_some_and(|number| number >= 0) => "<number>",
        _ => return,
    };
    *value = json!(masked);
}

/// Prints which fields are not compared.
pub fn print() {
    println!("Not compared but for being there:");
    for (field, reason) in FIELDS {
        println!("  {field}: {reason}");
    }
    println!("  the timestamps of transaction markers: time");
    println!(
        "A connection may be closed where the reference answers a request with bytes turned to ones, which may be one still."
    );
    println!("Compared without their order: {}", UNORDERED.join(", "));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masked_values_are_told_from_none_and_order_is_forgotten_where_it_means_nothing() {
        let mut value = json!({
            "Topics": [{ "TopicId": "b" }, { "TopicId": base::Uuid::ZERO.to_string() }],
            "Responses": [2, 1],
            "ProducerId": -1,
            "ErrorMessage": null,
        });
        apply(&mut value);
        let mut other = json!({
            "Topics": [{ "TopicId": base::Uuid::ZERO.to_string() }, { "TopicId": "c" }],
            "Responses": [2, 1],
            "ProducerId": -1,
            "ErrorMessage": null,
        });
        apply(&mut other);
        assert_eq!(value, other);
        let mut different = json!({ "ProducerId": 7, "ErrorMessage": "x" });
        apply(&mut different);
        assert_eq!(different, json!({ "ProducerId": "<number>", "ErrorMessage": "<text>" }));
    }
}
