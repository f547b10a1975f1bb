//! The variables of a scenario: those that `let` sets, and those that each member learns from its responses.

use crate::Result;
use base::SortedMap;
use serde_json::{Map, Value, json};

/// Where a successful response has the new value of a member's variable.
const LEARNED: [(&str, &str); 8] = [
    ("$epoch", "/MemberEpoch"),
    ("$epoch", "/GenerationId"),
    ("$owned", "/Assignment/TopicPartitions"),
    ("$active", "/ActiveTasks"),
    ("$standby", "/StandbyTasks"),
    ("$endpoints", "/EndpointInformationEpoch"),
    ("$producer", "/ProducerId"),
    ("$producer-epoch", "/ProducerEpoch"),
];

#[derive(Default)]
pub(super) struct Variables {
    shared: Map<String, Value>,
    members: SortedMap<String, Map<String, Value>>,
}

impl Variables {
    pub fn set(&mut self, values: &Map<String, Value>) {
        self.shared.extend(values.clone());
    }

    /// Forgets the members of the previous group.
    pub fn enter_group(&mut self, name: &str) {
        self.members.clear();
        self.shared.insert("$group".to_owned(), json!(name));
    }

    /// Whether only the numbers of partitions and tasks are compared.
    pub fn only_counts(&self) -> bool {
        self.shared.get("$only-counts") == Some(&json!(true))
    }

    /// The body of a member's request, with values in place of its variables.
    pub fn fill(&self, member: &str, body: &Map<String, Value>) -> Result<Value> {
        let (own, fields): (Map<_, _>, Map<_, _>) = body.clone().into_iter().partition(|(key, _)| key.starts_with('$'));
        let mut values = self.shared.clone();
        values.insert("$id".to_owned(), json!(member));
        values.extend(self.members.get(member).cloned().unwrap_or_default());
        values.extend(own);
        let mut filled = Value::Object(fields);
        substitute(&mut filled, &values)?;
        Ok(filled)
    }

    pub fn learn(&mut self, member: &str, answer: &Value) {
        let values = self.members.entry(member.to_owned()).or_default();
        // MEMBER_ID_REQUIRED brings an id too.
        if let Some(id) = answer["MemberId"].as_str().filter(|id| !id.is_empty()) {
            values.insert("$id".to_owned(), json!(id));
        }
        for (name, path) in LEARNED.into_iter().filter(|_| answer["ErrorCode"] == 0) {
            if let Some(value) = answer.pointer(path).filter(|value| !value.is_null()) {
                values.insert(name.to_owned(), value.clone());
            }
        }
    }

    /// Advances `$session` after a request that the member's share session has taken.
    pub fn advance_session(&mut self, member: &str, request: &Value) {
        if let Some(epoch) = request["ShareSessionEpoch"].as_i64() {
            self.members.entry(member.to_owned()).or_default().insert("$session".to_owned(), json!(epoch + 1));
        }
    }

    /// Replaces the member ids that the broker has chosen by the names of their members.
    pub fn with_member_names(&self, mut text: String) -> String {
        for (member, values) in &self.members {
            if let Some(id) = values.get("$id").and_then(Value::as_str).filter(|id| id != member) {
                text = text.replace(id, &format!("<id of {member}>"));
            }
        }
        text
    }
}

fn substitute(value: &mut Value, values: &Map<String, Value>) -> Result<()> {
    match value {
        Value::String(name) if name.starts_with('$') => {
            *value = values.get(name).ok_or_else(|| format!("{name} has no value"))?.clone();
            substitute(value, values)
        }
        Value::Array(elements) => elements.iter_mut().try_for_each(|element| substitute(element, values)),
        Value::Object(fields) => fields.values_mut().try_for_each(|field| substitute(field, values)),
        _ => Ok(()),
    }
}
