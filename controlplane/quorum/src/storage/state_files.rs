//! The formats of the small text files: `quorum-state`, `meta.properties`, `leader-epoch-checkpoint` and
//! `partition.metadata`. They are those of Kafka 4.4.

use crate::ids::{EPOCH_MAX, ReplicaKey};
use crate::voters::history::Membership;
use base::{LeaderEpoch, NodeId, Offset, Uuid};
use bytes::Bytes;
use serde_json::Value;

/// Why the content of a file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoredFileError(pub String);

fn bad<T>(text: impl Into<String>) -> Result<T, StoredFileError> {
    Err(StoredFileError(text.into()))
}

/// The content of `quorum-state`: the epoch, its leader, and the candidate that got this replica's vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ElectionState {
    pub epoch: LeaderEpoch,
    pub leader: Option<NodeId>,
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// From kraft.version 1 on (KIP-853), the file has the directory id of the candidate. With kraft.version 0, it has
    /// the ids of all voters.
    pub(crate) fn encode(&self, membership: &Membership) -> Bytes {
        let leader = self.leader.map_or(-1, |id| id.0);
        let voted = self.voted.map_or(-1, |key| key.id.0);
        let epoch = self.epoch.0;
        let text = if membership.kraft_version >= 1 {
            let directory = self.voted.and_then(|key| key.directory).unwrap_or(Uuid::ZERO);
            format!(
                "{{\"leaderId\":{leader},\"leaderEpoch\":{epoch},\"votedId\":{voted},\
                 \"votedDirectoryId\":\"{directory}\",\"data_version\":1}}"
            )
        } else {
            let ids = membership.voters.iter().map(|voter| format!("{{\"voterId\":{}}}", voter.key.id));
            format!(
                "{{\"clusterId\":\"\",\"leaderId\":{leader},\"leaderEpoch\":{epoch},\"votedId\":{voted},\
                 \"appliedOffset\":0,\"currentVoters\":[{}],\"data_version\":0}}",
                ids.collect::<Vec<_>>().join(",")
            )
        };
        Bytes::from(text)
    }

    pub fn decode(bytes: &[u8]) -> Result<ElectionState, StoredFileError> {
        let value: Value = match serde_json::from_slice(bytes) {
            Ok(value) => value,
            Err(error) => return bad(format!("not JSON: {error}")),
        };
        let int = |name: &str| match value.get(name).and_then(Value::as_i64).and_then(|v| i32::try_from(v).ok()) {
            Some(number) => Ok(number),
            None => bad(format!("the field {name} is missing or no number")),
        };
        let version = int("data_version")?;
        if !(0..=1).contains(&version) {
            return bad(format!("data_version {version} is not supported"));
        }
        let id = |number: i32| if number < 0 { None } else { Some(NodeId(number)) };
        let directory = match value.get("votedDirectoryId").and_then(Value::as_str) {
            Some(text) if version == 1 => match text.parse::<Uuid>() {
                Ok(uuid) => Some(uuid).filter(|u| !u.is_zero()),
                Err(error) => return bad(format!("votedDirectoryId: {error}")),
            },
            _ => None,
        };
        let epoch = int("leaderEpoch")?;
        if !(0..=EPOCH_MAX.0).contains(&epoch) {
            return bad(format!("leaderEpoch {epoch} is out of range"));
        }
        Ok(ElectionState {
            epoch: LeaderEpoch(epoch),
            leader: id(int("leaderId")?),
            voted: id(int("votedId")?).map(|id| ReplicaKey { id, directory }),
        })
    }
}

/// The ids of the voters that `quorum-state` names, in their order. `None` from kraft.version 1 on.
pub(crate) fn decode_static_voters(bytes: &[u8]) -> Result<Option<Vec<NodeId>>, StoredFileError> {
    let value: Value = serde_json::from_slice(bytes).or_else(|error| bad(format!("not JSON: {error}")))?;
    let voters = value["currentVoters"].as_array().into_iter().flatten();
    let mut ids: Vec<NodeId> =
        voters.filter_map(|it| i32::try_from(it["voterId"].as_i64()?).ok()).map(NodeId).collect();
    ids.sort_unstable();
    Ok((value["data_version"] != 1).then_some(ids))
}

/// The content of `meta.properties`, version 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub directory_id: Uuid,
}

impl MetaProperties {
    pub fn encode(&self) -> Bytes {
        Bytes::from(format!(
            "#\n#written by pollux\nnode.id={}\ndirectory.id={}\nversion=1\ncluster.id={}\n",
            self.node_id,
            self.directory_id,
            escape(&self.cluster_id)
        ))
    }

    pub fn decode(bytes: &[u8]) -> Result<MetaProperties, StoredFileError> {
        let Ok(text) = std::str::from_utf8(bytes) else { return bad("the file is no text") };
        let (mut cluster, mut node, mut directory, mut version) = (None, None, None, None);
        for line in text.lines().map(str::trim).filter(|l| !l.is_empty() && !l.starts_with(['#', '!'])) {
            let Some((key, value)) = line.split_once(['=', ':']) else {
                return bad(format!("line {line:?} has no value"));
            };
            let value = unescape(value.trim());
            match key.trim() {
                "cluster.id" => cluster = Some(value),
                "node.id" => node = value.parse::<i32>().ok().filter(|id| *id >= 0).map(NodeId),
                "directory.id" => directory = value.parse::<Uuid>().ok().filter(|id| !id.is_zero()),
                "version" => version = Some(value),
                _ => (),
            }
        }
        match version.as_deref() {
            Some("1") => (),
            other => return bad(format!("version {} is not 1", other.unwrap_or("(none)"))),
        }
        match (cluster, node, directory) {
            (Some(cluster_id), Some(node_id), Some(directory_id)) => {
                Ok(MetaProperties { cluster_id, node_id, directory_id })
            }
            (None, ..) => bad("cluster.id is missing"),
            (_, None, _) => bad("node.id is missing or invalid"),
            (.., None) => bad("directory.id is missing or invalid"),
        }
    }
}

/// Escapes the characters that have a meaning in Java's properties files.
fn escape(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    for c in value.chars() {
        if matches!(c, '\\' | '=' | ':' | '#' | '!') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

fn unescape(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.extend(chars.next()),
            c => out.push(c),
        }
    }
    out
}

/// The content of `leader-epoch-checkpoint`: each epoch and the offset at which it starts.
pub fn encode_epochs(epochs: &[(LeaderEpoch, Offset)]) -> Bytes {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, start) in epochs {
        text.push_str(&format!("{epoch} {start}\n"));
    }
    Bytes::from(text)
}

/// The content of `partition.metadata`. The topic id of the metadata log is fixed.
pub fn encode_partition_metadata() -> Bytes {
    Bytes::from(format!("version: 0\ntopic_id: {}", Uuid::ONE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_state_is_stored_as_kafka_does() {
        let leader = ElectionState { epoch: LeaderEpoch(1), leader: Some(NodeId(1)), voted: None };
        let text = br#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
        let (old_membership, membership) =
            (Membership::default(), Membership { kraft_version: 1, ..Membership::default() });
        assert_eq!(&leader.encode(&membership)[..], text);
        let voted = ElectionState {
            epoch: LeaderEpoch(9),
            leader: None,
            voted: Some(ReplicaKey { id: NodeId(3), directory: Some(Uuid(77)) }),
        };
        assert_eq!(ElectionState::decode(text), Ok(leader));
        assert_eq!(ElectionState::decode(&voted.encode(&membership)), Ok(voted));
        let old = ElectionState { voted: Some(ReplicaKey { id: NodeId(3), directory: None }), ..voted };
        assert_eq!(ElectionState::decode(&voted.encode(&old_membership)), Ok(old), "version 0 has no directory");
    }

    #[test]
    fn an_invalid_election_state_is_refused() {
        for bad in [
            "",
            "{",
            "{}",
            r#"{"leaderId":1,"leaderEpoch":-1,"votedId":-1,"data_version":1}"#,
            r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"data_version":2}"#,
            r#"{"leaderId":1,"leaderEpoch":1,"votedId":2,"votedDirectoryId":"x","data_version":1}"#,
            r#"{"leaderId":99999999999,"leaderEpoch":1,"votedId":2,"data_version":0}"#,
        ] {
            assert!(ElectionState::decode(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn meta_properties_are_read_as_apache_kafka_writes_them() {
        let text = "#\n#Sun Nov 29 23:19:14 UTC 2026\nnode.id=1\ndirectory.id=kKCwN3R0RiK0wzSoijp9Vw\nversion=1\n\
                    cluster.id=VAZU95LYRcG9RbcNAfiwLA\n";
        let meta = MetaProperties::decode(text.as_bytes()).unwrap();
        assert_eq!(meta.node_id, NodeId(1));
        assert_eq!(meta.cluster_id, "VAZU95LYRcG9RbcNAfiwLA");
        let odd = MetaProperties { cluster_id: "a=b:c\\d".into(), ..meta };
        assert_eq!(MetaProperties::decode(&odd.encode()), Ok(odd));
        for bad in
            ["", "version=0\n", "version=1\nnode.id=1\ndirectory.id=kKCwN3R0RiK0wzSoijp9Vw\n", "version=1\nnode.id=x\n"]
        {
            assert!(MetaProperties::decode(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn epochs_and_partition_metadata_are_stored_as_kafka_does() {
        let epochs = [(LeaderEpoch(1), Offset(0)), (LeaderEpoch(2), Offset(68))];
        assert_eq!(&encode_epochs(&epochs)[..], b"0\n2\n1 0\n2 68\n");
        assert_eq!(&encode_partition_metadata()[..], b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ");
    }
}
