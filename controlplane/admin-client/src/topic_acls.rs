//! Finds the ACLs that hold for a topic, and the users who may read more under other ones.

use super::acls::{Acl, AclAction, Pattern, Permission, ResourceType};
use base::{SortedMap, SortedSet};

const ANY_NAME: &str = "*";
const ANY_USER: &str = "User:*";

/// The ACLs of topics, by their patterns and names.
pub struct TopicAcls<'a>(SortedMap<(Pattern, &'a str), Vec<&'a Acl>>);

impl<'a> TopicAcls<'a> {
    pub fn of(acls: impl IntoIterator<Item = &'a Acl>) -> TopicAcls<'a> {
        let mut by_name: SortedMap<_, Vec<_>> = SortedMap::new();
        for acl in acls.into_iter().filter(|acl| acl.resource_type == ResourceType::Topic) {
            by_name.entry((acl.pattern, acl.resource_name.as_str())).or_default().push(acl);
        }
        TopicAcls(by_name)
    }

    pub fn covering(&self, topic: &'a str) -> Vec<&'a Acl> {
        let prefixes = (1..=topic.len()).filter_map(|length| Some((Pattern::Prefixed, topic.get(..length)?)));
        let keys = prefixes.chain([(Pattern::Literal, topic), (Pattern::Literal, ANY_NAME)]);
        keys.filter_map(|key| self.0.get(&key)).flatten().copied().collect()
    }
}

/// The principals who get a grant to read a topic, or lose a denial that has limited one.
pub fn new_readers<'a>(before: &[&'a Acl], after: &[&'a Acl]) -> SortedSet<&'a str> {
    if before == after {
        return SortedSet::new();
    }
    let about_reading = |acls: &[&'a Acl], permission| -> Vec<&'a Acl> {
        let reads = |acl: &&Acl| matches!(acl.operation, AclAction::Read | AclAction::All);
        acls.iter().copied().filter(reads).filter(|acl| acl.permission == permission).collect()
    };
    let names = |wide: &Acl, narrow: &Acl| wide.principal == ANY_USER || wide.principal == narrow.principal;
    let is_within = |acls: &[&Acl], narrow: &Acl| {
        acls.iter().any(|wide| names(wide, narrow) && (wide.host == ANY_NAME || wide.host == narrow.host))
    };
    let old_grants = about_reading(before, Permission::Allow);
    let denials = about_reading(after, Permission::Deny);
    let mut grants = about_reading(after, Permission::Allow);
    grants.retain(|grant| !is_within(&denials, grant));
    let mut lifted = about_reading(before, Permission::Deny);
    lifted.retain(|denial| !is_within(&denials, denial));
    lifted.retain(|denial| grants.iter().any(|grant| names(grant, denial) || names(denial, grant)));
    grants.retain(|grant| !is_within(&old_grants, grant));
    grants.into_iter().chain(lifted).map(|acl| acl.principal.as_str()).collect()
}
