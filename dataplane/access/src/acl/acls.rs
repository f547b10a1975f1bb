//! All ACLs of a cluster. A decision takes one look-up for the resource's name, one for `*`, and one for each length
//! that a prefix has. So its cost does not grow with the number of ACLs.

use crate::acl::rule::{ALL_OPERATIONS, Pattern, Rule};
use crate::acl::terms::{AclOperation, AclResourceType};
use crate::caller::Caller;
use crate::shared_map::SharedMap;
use base::{SortedMap, Uuid};
use link::ViewAcl;
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;

const ANY_NAME: &str = "*";
const ANY_PRINCIPAL: &str = "User:*";

// One name or one principal may have most ACLs of a cluster, so the versions of these maps share memory too.
type ByPrincipal = RedBlackTreeMapSync<Arc<str>, Vec<Arc<Rule>>>;
/// By resource type, operation and id.
type ByOperation = RedBlackTreeMapSync<(i8, i8, Uuid), Arc<Rule>>;

/// A clone is cheap, and does not see later changes. A change copies a small part.
#[derive(Clone, Debug, Default)]
pub struct Acls(Arc<Index>);

/// No inner map or list is empty.
#[derive(Clone, Debug, Default)]
struct Index {
    by_id: SharedMap<Uuid, Arc<Rule>>,
    by_name: SharedMap<Arc<str>, Arc<SortedMap<Pattern, ByPrincipal>>>,
    by_principal: SharedMap<Arc<str>, Arc<ByOperation>>,
    /// The number of prefixed ACLs, by resource type and length of the prefix.
    prefix_lengths: SortedMap<(i8, usize), usize>,
}

impl PartialEq for Acls {
    fn eq(&self, other: &Acls) -> bool {
        let theirs = &other.0.by_id;
        self.0.by_id.len() == theirs.len() && self.0.by_id.iter().all(|(id, rule)| theirs.get(id) == Some(rule))
    }
}

impl Acls {
    /// Replaces an ACL that has the same id.
    pub fn insert(&mut self, id: Uuid, acl: &ViewAcl) {
        self.remove(id);
        let index = Arc::make_mut(&mut self.0);
        let rule = Arc::new(Rule::new(id, acl));
        let principals = own(&mut index.by_name, &rule.name).entry(rule.pattern).or_default();
        match principals.get_mut(&rule.principal) {
            Some(rules) => rules.push(Arc::clone(&rule)),
            None => principals.insert_mut(Arc::clone(&rule.principal), vec![Arc::clone(&rule)]),
        }
        own(&mut index.by_principal, &rule.principal)
            .insert_mut((rule.pattern.resource_type, rule.operation, id), Arc::clone(&rule));
        if rule.pattern.is_prefix {
            *index.prefix_lengths.entry((rule.pattern.resource_type, rule.name.len())).or_default() += 1;
        }
        index.by_id.insert(id, rule);
    }

    pub fn remove(&mut self, id: Uuid) {
        const INDEXED: &str = "every index has each rule";
        let index = Arc::make_mut(&mut self.0);
        let Some(rule) = index.by_id.remove(&id) else { return };
        let patterns = own(&mut index.by_name, &rule.name);
        let principals = patterns.get_mut(&rule.pattern).expect(INDEXED);
        let rules = principals.get_mut(&rule.principal).expect(INDEXED);
        rules.retain(|other| other.id != id);
        if rules.is_empty() {
            principals.remove_mut(&rule.principal);
        }
        patterns.retain(|_, principals| !principals.is_empty());
        if patterns.is_empty() {
            index.by_name.remove(&rule.name);
        }
        let of_principal = own(&mut index.by_principal, &rule.principal);
        of_principal.remove_mut(&(rule.pattern.resource_type, rule.operation, id));
        if of_principal.is_empty() {
            index.by_principal.remove(&rule.principal);
        }
        if rule.pattern.is_prefix {
            *index.prefix_lengths.get_mut(&(rule.pattern.resource_type, rule.name.len())).expect(INDEXED) -= 1;
            index.prefix_lengths.retain(|_, count| *count > 0);
        }
    }

    /// Whether one is an unchanged clone of the other.
    pub fn is_same(&self, other: &Acls) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether an ACL allows the operation and none denies it. `None` if the resource has no ACL for anybody.
    pub(crate) fn decide(
        &self,
        caller: &Caller,
        operation: AclOperation,
        kind: AclResourceType,
        name: &str,
    ) -> Option<bool> {
        let literals = [name, ANY_NAME].into_iter().filter_map(|name| self.literal(kind, name));
        let mut decision = None;
        for principals in literals.chain(self.prefixes(kind, name)) {
            decision.get_or_insert(false);
            for rule in rules_of(principals, caller).filter(|rule| rule.covers(operation, caller.address)) {
                if !rule.allows {
                    return Some(false);
                }
                decision = Some(true);
            }
        }
        decision
    }

    /// Whether an ACL allows the operation on some resource of this type, and no single denial covers all of that ACL.
    pub(crate) fn allow_some(&self, caller: &Caller, operation: AclOperation, kind: AclResourceType) -> bool {
        let denies = |principals: &ByPrincipal| {
            rules_of(principals, caller).any(|rule| !rule.allows && rule.names(operation, caller.address))
        };
        if self.literal(kind, ANY_NAME).is_some_and(denies) {
            return false;
        }
        let is_overruled = |rule: &Rule| match rule.pattern.is_prefix {
            true => self.prefixes(kind, &rule.name).any(denies),
            false if &*rule.name == ANY_NAME => false,
            false => self.prefixes(kind, &rule.name).chain(self.literal(kind, &rule.name)).any(denies),
        };
        let own = principals_of(caller).filter_map(|principal| self.0.by_principal.get(principal));
        let keys = |operation| (kind as i8, operation, Uuid(0))..=(kind as i8, operation, Uuid(u128::MAX));
        own.flat_map(|rules| rules.range(keys(operation as i8)).chain(rules.range(keys(ALL_OPERATIONS))))
            .any(|(_, rule)| rule.allows && rule.names(operation, caller.address) && !is_overruled(rule))
    }

    fn literal(&self, kind: AclResourceType, name: &str) -> Option<&ByPrincipal> {
        self.0.by_name.get(name)?.get(&Pattern { resource_type: kind as i8, is_prefix: false })
    }

    fn prefixes(&self, kind: AclResourceType, name: &str) -> impl Iterator<Item = &ByPrincipal> {
        let resource_type = kind as i8;
        let lengths = self.0.prefix_lengths.range((resource_type, 0)..=(resource_type, name.len()));
        lengths.filter_map(move |((_, length), _)| {
            self.0.by_name.get(name.get(..*length)?)?.get(&Pattern { resource_type, is_prefix: true })
        })
    }
}

/// The principals whose ACLs apply to a caller.
fn principals_of(caller: &Caller) -> impl Iterator<Item = &str> {
    [caller.principal.as_str(), ANY_PRINCIPAL].into_iter()
}

fn rules_of<'a>(principals: &'a ByPrincipal, caller: &Caller) -> impl Iterator<Item = &'a Arc<Rule>> {
    principals_of(caller).filter_map(|principal| principals.get(principal)).flatten()
}

/// The value of a key, which no other version of the map shares.
fn own<'a, V: Clone + Default>(map: &'a mut SharedMap<Arc<str>, Arc<V>>, key: &Arc<str>) -> &'a mut V {
    Arc::make_mut(map.get_or_default(Arc::clone(key)))
}
