//! The view as bytes. The log stores them, so that a node can answer clients after a restart without a control plane.
//! They need no checksum, because the log has one.
//!
//! They have no ACLs, credentials, quotas or passwords. A view is saved late, so a crash could bring back a revoked right.

use crate::builder::ViewBuilder;
use crate::snapshot::View;
use link::{ConfigResource, Provenance, ViewChange, ViewPart};
use settings::{is_secret_setting, is_security_setting};

/// Raise it when the encoding changes. A node ignores a stored view of another version, and waits for the control
/// plane.
const SAVED_VERSION: u16 = 1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SavedViewError {
    #[error("the stored metadata has the unknown version {0}")]
    OtherVersion(u16),
    #[error("cannot decode the stored metadata: {0}")]
    Malformed(String),
}

/// The view as bytes. `None` if no image was ever applied.
pub fn encode_view(view: &View) -> Option<Vec<u8>> {
    let saved: (u16, Provenance, Vec<ViewChange>) =
        (SAVED_VERSION, view.provenance.clone()?, without_secrets(view.to_changes()));
    Some(postcard::to_stdvec(&saved).expect("serialising to memory cannot fail"))
}

/// The view that `encode_view` wrote. The control plane has not confirmed it in this run.
pub fn decode_view(bytes: &[u8]) -> Result<View, SavedViewError> {
    let malformed = |error: postcard::Error| SavedViewError::Malformed(error.to_string());
    let (version, rest) = postcard::take_from_bytes::<u16>(bytes).map_err(malformed)?;
    if version != SAVED_VERSION {
        return Err(SavedViewError::OtherVersion(version));
    }
    let (provenance, changes) = postcard::from_bytes::<(Provenance, Vec<ViewChange>)>(rest).map_err(malformed)?;
    let mut builder = ViewBuilder::new(provenance.cluster_id.clone(), View::default());
    // An older release has saved passwords.
    let part = ViewPart { provenance, is_whole: true, last: true, changes: without_secrets(changes) };
    let view = builder.apply(part).map_err(|error| SavedViewError::Malformed(error.to_string()))?;
    Ok(View { confirmed: false, knows_security: false, ..View::clone(&view.expect("the only part is the last")) })
}

/// The other settings of TLS and SASL are left out too: a key store does not open without its password.
fn without_secrets(mut changes: Vec<ViewChange>) -> Vec<ViewChange> {
    changes.retain(|change| !matches!(change, ViewChange::Security(_)));
    for change in &mut changes {
        if let ViewChange::Config { resource: ConfigResource::Broker(_) | ConfigResource::BrokerDefault, entries } =
            change
        {
            entries.retain(|(name, _)| !is_secret_setting(name) && !is_security_setting(name));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::MetadataError;
    use base::{NodeId, TopicId, Uuid};
    use link::ViewTopic;

    #[test]
    fn a_view_survives_its_bytes() {
        let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 3, metadata_offset: 77, caught_up: true };
        let changes = vec![
            ViewChange::Topic(ViewTopic { id: TopicId(Uuid(4)), name: "t".into(), partitions: vec![] }),
            ViewChange::Config {
                resource: ConfigResource::Topic("t".into()),
                entries: vec![("retention.ms".into(), "5".into())],
            },
            ViewChange::Features { epoch: 70, levels: vec![("metadata.version".into(), 33)] },
            ViewChange::Controller(Some(NodeId(1))),
        ];
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let view = builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap().unwrap();
        let again = decode_view(&encode_view(&view).unwrap()).unwrap();
        assert_eq!(again.provenance(), view.provenance());
        assert_eq!(
            (view.is_confirmed(), again.is_confirmed()),
            (true, false),
            "the control plane has not confirmed the stored view"
        );
        assert_eq!(again.to_changes(), view.to_changes());
        assert_eq!(again.overrides(&ConfigResource::Topic("t".into())).len(), 1);
        assert_eq!(encode_view(&View::default()), None);
    }

    #[test]
    fn a_stored_view_accepts_no_delta() {
        let part = |offset, image| {
            let provenance =
                Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: offset, caught_up: true };
            ViewPart { provenance, is_whole: image, last: true, changes: vec![ViewChange::Controller(Some(NodeId(1)))] }
        };
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let view = builder.apply(part(5, true)).unwrap().unwrap();
        let saved = decode_view(&encode_view(&view).unwrap()).unwrap();
        let mut builder = ViewBuilder::new("c".into(), saved);
        assert_eq!(
            builder.apply(part(7, false)).unwrap_err(),
            MetadataError::OutOfOrder,
            "changes between the two are unknown"
        );
        assert!(!builder.place([]).is_confirmed(), "a placement does not confirm the view");
        assert!(builder.apply(part(7, true)).unwrap().unwrap().is_confirmed());
    }

    #[test]
    fn invalid_bytes_and_other_versions_are_refused() {
        assert!(decode_view(&[]).is_err());
        assert_eq!(decode_view(&[9, 0, 0]).unwrap_err(), SavedViewError::OtherVersion(9));
        let mut random = base::Random::from_seed(11);
        for _ in 0..2000 {
            let mut bytes = vec![0; 1 + random.below(64) as usize];
            random.fill(&mut bytes);
            bytes[0] = 1;
            let _ = decode_view(&bytes);
        }
    }
}
