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
    const INFALLIBLE: &str = "serialising to memory cannot fail";
    let provenance = view.provenance.as_ref()?;
    // Further views wait for this job. A copy of all topics at once would need as much new memory as the view has.
    let mut count = 0usize;
    let mut changes = Vec::new();
    for change in view.changes().filter_map(without_secrets) {
        count += 1;
        changes = postcard::to_extend(&change, changes).expect(INFALLIBLE);
    }
    // postcard writes a Vec as its length and its items.
    Some([postcard::to_stdvec(&(SAVED_VERSION, provenance, count)).expect(INFALLIBLE), changes].concat())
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
    let changes = changes.into_iter().filter_map(without_secrets).collect();
    let part = ViewPart { provenance, is_whole: true, last: true, changes };
    let view = builder.apply(part).map_err(|error| SavedViewError::Malformed(error.to_string()))?;
    Ok(View { confirmed: false, knows_security: false, ..View::clone(&view.expect("the only part is the last")) })
}

/// The other settings of TLS and SASL are left out too: a key store does not open without its password.
fn without_secrets(mut change: ViewChange) -> Option<ViewChange> {
    match &mut change {
        ViewChange::Security(_) => return None,
        ViewChange::Config { resource: ConfigResource::Broker(_) | ConfigResource::BrokerDefault, entries } => {
            entries.retain(|(name, _)| !is_secret_setting(name) && !is_security_setting(name));
        }
        _ => {}
    }
    Some(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::MetadataError;
    use base::{NodeId, Secret, TopicId, Uuid};
    use link::{ScramCredential, SecurityChange, ViewAcl, ViewToken, ViewTopic};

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
        assert_eq!(Vec::from_iter(again.changes()), Vec::from_iter(view.changes()));
        assert_eq!(again.overrides(&ConfigResource::Topic("t".into())).len(), 1);
        assert_eq!(encode_view(&View::default()), None);
    }

    fn image(caught_up: bool, last: bool, changes: Vec<ViewChange>) -> ViewPart {
        let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 5, caught_up };
        ViewPart { provenance, is_whole: true, last, changes }
    }

    /// One of each kind. All have the word "secret".
    fn secrets() -> Vec<ViewChange> {
        let text = || "secret".to_owned();
        let key = || Secret::new(text().into_bytes());
        let credential = ScramCredential { salt: vec![1], stored_key: key(), server_key: key(), iterations: 4096 };
        let acl = ViewAcl {
            resource_type: 2,
            resource_name: text(),
            pattern_type: 3,
            principal: "User:a".into(),
            host: "*".into(),
            operation: 2,
            permission_type: 3,
        };
        let security = [
            SecurityChange::Acl { id: Uuid(1), acl: Some(acl) },
            SecurityChange::ScramUser { name: text(), mechanism: 1, credential: Some(credential) },
            SecurityChange::Token { id: text(), token: Some(ViewToken { owner: "User:a".into(), expires_at: 9 }) },
            SecurityChange::Quotas {
                entity: vec![("user".into(), Some(text()))],
                values: vec![("request_percentage".into(), 1.0)],
            },
        ];
        let names = ["listener.name.x.ssl.key.password", "listener.name.x.plain.sasl.jaas.config", "of.a.plugin"];
        let mut entries = names.map(|name| (name.to_owned(), text())).to_vec();
        entries.push(("log.retention.ms".into(), "5".into()));
        let resources = [ConfigResource::BrokerDefault, ConfigResource::Broker(NodeId(1))];
        let configs = resources.map(|resource| ViewChange::Config { resource, entries: entries.clone() });
        security.into_iter().map(ViewChange::Security).chain(configs).collect()
    }

    fn known_secrets(view: &View) -> [bool; 3] {
        let has_acl = view.acls().is_some_and(|acls| *acls != access::Acls::default());
        [has_acl, view.scram_credential("secret", 1).is_some(), view.token("secret").is_some()]
    }

    #[test]
    fn rights_credentials_and_passwords_are_never_saved() {
        let view = ViewBuilder::new("c".into(), View::default()).apply(image(true, true, secrets())).unwrap().unwrap();
        assert_eq!(known_secrets(&view), [true; 3]);
        let bytes = encode_view(&view).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("secret"));
        let saved = decode_view(&bytes).unwrap();
        assert!(saved.acls().is_none(), "no ACLs would mean that allow.everyone.if.no.acl.found lets everybody in");
        assert_eq!(saved.overrides(&ConfigResource::BrokerDefault), [("log.retention.ms".into(), "5".into())]);
    }

    #[test]
    fn a_view_of_an_older_release_opens_without_its_passwords() {
        let provenance = b"\x01\x01c\x02\x0a\x01";
        let changes = b"\x02\x05\x02\x02\x10ssl.key.password\x01x\x10log.retention.ms\x015\x07\x01\x02";
        let view = decode_view(&[&provenance[..], changes].concat()).unwrap();
        assert_eq!(view.controller(), Some(NodeId(1)));
        assert_eq!(view.overrides(&ConfigResource::BrokerDefault), [("log.retention.ms".into(), "5".into())]);
    }

    #[test]
    fn rights_and_credentials_hold_from_the_first_current_image_until_the_next_is_whole() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        builder.apply(image(false, true, secrets())).unwrap();
        assert_eq!(known_secrets(builder.published()), [false; 3], "they may have been revoked since");
        builder.apply(image(true, true, secrets())).unwrap();
        builder.on_disconnected();
        builder.apply(image(true, false, Vec::new())).unwrap();
        assert_eq!(known_secrets(&builder.place([])), [true; 3]);
        assert!(builder.published().quotas().limits_clients());
        let next = builder.apply(image(true, true, Vec::new())).unwrap().unwrap();
        assert_eq!(known_secrets(&next), [false; 3]);
        assert!(next.knows_security() && !next.quotas().limits_clients());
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
