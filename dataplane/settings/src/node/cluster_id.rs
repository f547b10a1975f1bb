//! The cluster id that a flag or a variable gives. As in Kafka, it is any text.
//!
//! Older releases stored an id as a UUID in its usual spelling, and ignored a variable that was no UUID. Their clusters
//! keep the stored id, so one written id can stand for several.

use crate::input::findings::{Findings, Place};
use crate::input::reading::ConfigReading;
use base::Uuid;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The longest id. Each Metadata response carries it.
const BYTES_MAX: usize = 1000;
/// The variable of the image apache/kafka, and those of Bitnami's image. The first one that is set counts.
pub(crate) const CLUSTER_ID_VARIABLES: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GivenClusterId {
    /// Different texts, at least one. A new cluster gets the first.
    spellings: Vec<String>,
    source: &'static str,
    /// An older release ignored this id, and gave the cluster a random one.
    may_have_been_ignored: bool,
    /// The text of such an id, if this one overrides it.
    overridden: Option<String>,
}

impl GivenClusterId {
    pub(crate) fn of_variables(
        variables: &BTreeMap<String, String>,
        reading: ConfigReading,
        findings: &mut Findings,
    ) -> Option<GivenClusterId> {
        let is_read = |name: &&str| reading == ConfigReading::Kafka || *name == CLUSTER_ID_VARIABLES[0];
        let is_set = |name: &&str| variables.get(*name).is_some_and(|value| !unquoted(value).is_empty());
        let source = CLUSTER_ID_VARIABLES.into_iter().filter(is_read).find(is_set)?;
        let value = variables[source].trim();
        let place = Place::Variable { name: source.to_owned() };
        let mut id = match (unquoted(value).parse::<GivenClusterId>(), reading) {
            (Err(reason), ConfigReading::Legacy) => {
                findings.warn(place.says(format!("this is ignored, because {reason}")));
                return None;
            }
            (parsed, _) => findings.keep(parsed.map_err(|reason| place.says(reason)))?,
        };
        id.source = source;
        id.may_have_been_ignored = source != CLUSTER_ID_VARIABLES[0] || as_uuid(id.text()).is_none();
        // Kafka's image takes quotes as a part of the id.
        if value != id.text() {
            id.spellings.push(value.to_owned());
        }
        Some(id)
    }

    /// The id for a new cluster.
    pub fn text(&self) -> &str {
        &self.spellings[0]
    }

    /// The ids that an existing cluster with this setting may have. The first is `text`.
    pub fn spellings(&self) -> &[String] {
        &self.spellings
    }

    /// The flag or variable that gives the id.
    pub fn source(&self) -> &'static str {
        self.source
    }

    pub fn may_have_been_ignored(&self) -> bool {
        self.may_have_been_ignored
    }

    /// This id of a flag, in place of that of a variable.
    pub fn overriding(&self, variable: Option<&GivenClusterId>) -> GivenClusterId {
        GivenClusterId { overridden: variable.and_then(Self::ignorable_variable).map(str::to_owned), ..self.clone() }
    }

    /// The id in a variable that an older release ignored, also if a flag overrides it.
    pub fn ignorable_variable(&self) -> Option<&str> {
        if self.may_have_been_ignored { Some(self.text()) } else { self.overridden.as_deref() }
    }

    pub fn is_spelled(&self, id: &str) -> bool {
        self.spellings.iter().any(|spelling| spelling == id)
    }

    /// Whether a cluster that an older release has founded with this setting can have this id.
    pub fn allows(&self, stored: &str) -> bool {
        self.is_spelled(stored) || (self.may_have_been_ignored && stored.parse::<Uuid>().is_ok())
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
        let mut spellings = vec![text.to_owned()];
        spellings.extend(as_uuid(text).map(|id| id.to_string()).filter(|usual| usual != text));
        Ok(GivenClusterId { spellings, source: "--cluster-id", may_have_been_ignored: false, overridden: None })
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

fn as_uuid(text: &str) -> Option<Uuid> {
    text.parse().ok().or_else(|| without_spare_bits(text)?.parse().ok())
}

/// The last character of a UUID has four bits that mean nothing. They are set in an id that many guides use.
fn without_spare_bits(id: &str) -> Option<String> {
    let mut chars = id.chars();
    let last = match chars.next_back()? {
        'A'..='P' => 'A',
        'Q'..='Z' | 'a'..='f' => 'Q',
        'g'..='v' => 'g',
        'w'..='z' | '0'..='9' | '-' | '_' => 'w',
        _ => return None,
    };
    Some(format!("{}{last}", chars.as_str()))
}
