//! The cluster id that a flag or a variable gives. As in Kafka, it is any text.

use crate::input::findings::{Findings, Place};
use base::SortedMap;
use std::fmt;
use std::str::FromStr;

/// The longest id. Each Metadata response carries it.
const BYTES_MAX: usize = 1000;
/// The variable of the image apache/kafka, and those of Bitnami's image. The first one that is set counts.
pub(crate) const CLUSTER_ID_VARIABLES: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GivenClusterId {
    text: String,
    /// The value of a variable that has quotes around it. Kafka's image takes them as a part of the id.
    quoted: Option<String>,
    source: &'static str,
}

impl GivenClusterId {
    pub(crate) fn of_variables(
        variables: &SortedMap<String, String>,
        findings: &mut Findings,
    ) -> Option<GivenClusterId> {
        let is_set = |name: &&str| variables.get(*name).is_some_and(|value| !unquoted(value).is_empty());
        let source = CLUSTER_ID_VARIABLES.into_iter().find(is_set)?;
        let value = variables[source].trim();
        let place = Place::Variable { name: source.to_owned() };
        let id: GivenClusterId = findings.keep(unquoted(value).parse().map_err(|reason: String| place.says(reason)))?;
        let quoted = (value != id.text).then(|| value.to_owned());
        Some(GivenClusterId { quoted, source, ..id })
    }

    /// The id for a new node.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The flag or variable that gives the id.
    pub fn source(&self) -> &'static str {
        self.source
    }

    /// Whether a node that has stored this id belongs to the given cluster.
    pub fn allows(&self, stored: &str) -> bool {
        stored == self.text || self.quoted.as_deref() == Some(stored)
    }
}

/// Reads the value of `--cluster-id`.
impl FromStr for GivenClusterId {
    type Err = String;

    fn from_str(text: &str) -> Result<GivenClusterId, String> {
        if !(1..=BYTES_MAX).contains(&text.len()) || text.contains(char::is_control) || text.trim() != text {
            return Err(format!(
                "a cluster id has 1 to {BYTES_MAX} bytes, no control character, and no space at either end"
            ));
        }
        Ok(GivenClusterId { text: text.to_owned(), quoted: None, source: "--cluster-id" })
    }
}

impl fmt::Display for GivenClusterId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.text())
    }
}

fn unquoted(value: &str) -> &str {
    value.trim().trim_matches(['"', '\''])
}
