//! Gives a topic that is restored under another name the ACLs that the cluster has for its old one.

use admin_client::{Acl, TopicAcls, list_acls, new_readers};
use base::SortedSet;
use client::{ClientError, ClientResult, Cluster, ErrorKind};
use wire::ErrorCode;

const CONSENT: &str = "or add --accept-new-readers";

/// The ACLs that the new name lacks, with the denials first. Fails if it would still have further readers.
pub(super) fn missing_acls(cluster: &mut Cluster, old: &str, new: &str, is_accepted: bool) -> ClientResult<Vec<Acl>> {
    if old == new {
        return Ok(Vec::new());
    }
    let present = match list_acls(cluster) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(Vec::new()),
        Err(error) if error.kind() == ErrorKind::Denied && is_accepted => return Ok(Vec::new()),
        Err(error) if error.kind() == ErrorKind::Denied => {
            return Err(error.with_advice(&format!("{new} needs the ACLs of {old}; log in as another user, {CONSENT}")));
        }
        present => present?,
    };
    let before = TopicAcls::of(&present).covering(old);
    let copies: SortedSet<Acl> =
        before.iter().map(|acl| acl.for_topic(new)).filter(|it| !present.contains(it)).collect();
    let readers = new_readers(&before, &TopicAcls::of(present.iter().chain(&copies)).covering(new));
    if !readers.is_empty() && !is_accepted {
        let users = Vec::from_iter(readers).join(", ");
        let text = format!("{users} may read {new}, but not {old}; change the ACLs, choose another name, {CONSENT}");
        return Err(ClientError::new(ErrorKind::Refused, text));
    }
    let mut copies = Vec::from_iter(copies);
    copies.sort_by_key(|acl| acl.permission);
    Ok(copies)
}
