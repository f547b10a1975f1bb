//! Turns the texts of clients into names and labels of Prometheus.

use crate::client::TelemetryClient;
use crate::limits::{ATTRIBUTES_MAX, IDENTITY_BYTES_MAX, POINT_BYTES_MAX};
use crate::otlp::DataPoint;
use base::{SortedMap, Uuid};

/// No metric of the node itself begins with this.
const PREFIX: &str = "pollux_client_";
const STANDARD_NAMESPACE: &str = "org.apache.kafka.";
/// The node sets these labels. It ignores attributes with the same names.
const IDENTITY_LABELS: [&str; 5] =
    ["client_instance_id", "client_id", "client_software_name", "client_software_version", "client_source_address"];

/// The labels that all series of a client have.
pub(crate) fn identity_labels(instance: Uuid, client: &TelemetryClient<'_>) -> String {
    let values =
        [&instance.to_string(), client.client_id, client.software_name, client.software_version, client.address];
    let mut labels = String::new();
    for (name, value) in IDENTITY_LABELS.iter().zip(values) {
        put_label(&mut labels, name, &value[..value.floor_char_boundary(IDENTITY_BYTES_MAX)]);
    }
    labels.split_off(",".len())
}

/// What tells a series from the others of its client.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SeriesKey {
    name: Box<str>,
    /// Sorted by name. Each begins with a comma.
    labels: Box<str>,
}

impl SeriesKey {
    /// `None` if the point exceeds a limit.
    pub fn of(point: &DataPoint<'_>) -> Option<SeriesKey> {
        if point.resource.len() + point.attributes.len() > ATTRIBUTES_MAX {
            return None;
        }
        let attributes = || point.resource.iter().chain(&point.attributes);
        let attribute_bytes: usize = attributes().map(|(key, value)| key.len() + value.len()).sum();
        if point.name.len() + attribute_bytes > POINT_BYTES_MAX {
            return None;
        }
        let by_name: SortedMap<String, &str> = attributes().map(|(key, value)| (label_name(key), &**value)).collect();
        let mut labels = String::new();
        for (name, value) in by_name.iter().filter(|(name, _)| !IDENTITY_LABELS.contains(&name.as_str())) {
            put_label(&mut labels, name, value);
        }
        let name = identifier(PREFIX, point.name.strip_prefix(STANDARD_NAMESPACE).unwrap_or(point.name));
        Some(SeriesKey { name: name.into(), labels: labels.into() })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn labels(&self) -> &str {
        &self.labels
    }
}

/// Prometheus forbids a digit at the start, and reserves names that begin with underscores.
fn label_name(key: &str) -> String {
    identifier(if key.starts_with(|first: char| first.is_ascii_alphabetic()) { "" } else { "key_" }, key)
}

fn identifier(prefix: &str, text: &str) -> String {
    prefix.chars().chain(text.chars().map(|one| if one.is_ascii_alphanumeric() { one } else { '_' })).collect()
}

/// Leaves out an empty value, because Prometheus cannot tell it from a missing label.
fn put_label(out: &mut String, name: &str, value: &str) {
    if value.is_empty() {
        return;
    }
    out.extend([",", name, "=\""]);
    for character in value.chars() {
        match character {
            '\\' | '"' => out.extend(['\\', character]),
            _ if character.is_control() => out.push(' '),
            _ => out.push(character),
        }
    }
    out.push('"');
}
