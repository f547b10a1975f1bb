//! Chooses the ACLs that a restore creates, and finds users who could read more afterwards than in the source.

use super::brokers::Brokers;
use super::report::{Doubt, Report, some_names};
use super::topics::TopicPlan;
use crate::format::point::Administration;
use crate::origin::{Existing, TopicState};
use admin_client::{Acl, Permission, ResourceType, TopicAcls, add_acls, list_acls, new_readers};
use base::{ColdSort, SortedSet};
use client::{ClientResult, Cluster};
use wire::ErrorCode;

/// How the cluster and the restore relate to the backup.
pub(super) struct Standing<'a> {
    /// The backup is of this cluster, so the cluster's ACLs are the newer ones.
    pub is_source: bool,
    /// The cluster has nothing of its own that the backup's ACLs and settings could change.
    pub is_new: bool,
    pub is_whole_cluster: bool,
    /// The ACLs of its restored topics were restored with them, so a missing one was revoked.
    pub earlier: Option<&'a Existing>,
}

#[derive(Default)]
pub(super) struct AclPlan {
    created: SortedSet<Acl>,
    lacks_authorizer: bool,
    readers: NewReaders,
}

/// Each entry is a phrase about one topic.
#[derive(Default)]
struct NewReaders {
    /// They hold if a topic without ACLs is closed.
    if_closed: Vec<String>,
    /// They hold if a topic without ACLs is open to all.
    if_open: Vec<String>,
}

impl AclPlan {
    pub fn make(
        cluster: &mut Cluster,
        source: &Administration,
        topics: &[TopicPlan<'_>],
        standing: &Standing<'_>,
        report: &mut Report,
    ) -> ClientResult<AclPlan> {
        if !source.has_authorizer && source.acls.is_empty() && !standing.is_source {
            return Ok(AclPlan::default());
        }
        let present = match list_acls(cluster) {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                let lacks_authorizer = source.has_authorizer || !source.acls.is_empty();
                report.set_again.extend(source.acls.iter().filter(|_| standing.is_whole_cluster).map(Acl::phrase));
                return Ok(AclPlan { lacks_authorizer, ..AclPlan::default() });
            }
            present => present?,
        };
        let stored: SortedSet<Acl> = source.acls.iter().cloned().collect();
        let names: Vec<(&str, &str)> = topics
            .iter()
            .filter(|topic| !topic.is_finished() || standing.earlier.is_none())
            .map(|topic| (topic.origin.topic.as_str(), topic.new.name.as_str()))
            .collect();
        let plan = AclPlan::of(&stored, &present, &names, standing);
        report.acls = plan.created.len();
        report.changes.extend(plan.created.iter().map(Acl::phrase));
        let left_out = stored.iter().filter(|acl| !present.contains(acl) && !plan.created.contains(acl));
        report.left_out.extend(left_out.filter(|_| standing.is_whole_cluster).map(Acl::phrase));
        Ok(plan)
    }

    /// `names` has the name in the backup and the new name of each topic.
    fn of(
        stored: &SortedSet<Acl>,
        present: &SortedSet<Acl>,
        names: &[(&str, &str)],
        standing: &Standing<'_>,
    ) -> AclPlan {
        let in_backup = TopicAcls::of(stored);
        let in_cluster = TopicAcls::of(present);
        let finished = standing.earlier.into_iter().flat_map(|existing| existing.in_state(TopicState::Restored));
        let restored_before: SortedSet<&Acl> = finished
            .flat_map(|(name, origin)| in_backup.covering(&origin.topic).into_iter().filter(move |it| it.covers(name)))
            .collect();
        let comes_back = |acl: &&Acl| standing.is_new && !restored_before.contains(acl);
        let mut created: SortedSet<Acl> = SortedSet::new();
        if standing.is_whole_cluster {
            created.extend(stored.iter().filter(comes_back).cloned());
        }
        for (source, name) in names {
            // In another cluster, a grant for the old name may be meant for another topic.
            let holds = |acl: &&Acl| standing.is_source || stored.contains(acl);
            let returning = in_backup.covering(source).into_iter().filter(comes_back);
            for acl in returning.chain(in_cluster.covering(source).into_iter().filter(holds)) {
                created.insert(acl.for_topic(name));
            }
        }
        created.retain(|acl| !present.contains(acl));
        let afterwards = TopicAcls::of(present.iter().chain(&created));
        let mut readers = NewReaders::default();
        for (source, name) in names {
            let mut before = in_backup.covering(source);
            let had_acls = !before.is_empty();
            if standing.is_source {
                before.retain(|acl| acl.permission == Permission::Deny);
                before.extend(in_cluster.covering(source));
            }
            let after = afterwards.covering(name);
            let phrases = new_readers(&before, &after).into_iter().map(|user| format!("{user} in {name}"));
            let phrases: Vec<String> = phrases.collect();
            if had_acls {
                readers.if_open.extend(after.is_empty().then(|| format!("all users in {name}")));
                readers.if_open.extend(phrases.iter().cloned());
            }
            readers.if_closed.extend(phrases);
        }
        AclPlan { created, lacks_authorizer: false, readers }
    }

    pub fn new_readers(&self, brokers: &Brokers) -> Option<Doubt> {
        if self.lacks_authorizer {
            let fact = "the source had an authorizer and this cluster has none, so everybody can read the records";
            return Some(Doubt { fact: fact.to_owned(), cure: "set authorizer.class.name on its nodes" });
        }
        let readers = if brokers.may_allow_everyone() { &self.readers.if_open } else { &self.readers.if_closed };
        (!readers.is_empty()).then(|| Doubt {
            fact: format!("these users can read records here that the source has denied them: {}", some_names(readers)),
            cure: "change the ACLs first or choose other names",
        })
    }

    pub fn restore(&self, cluster: &mut Cluster) -> ClientResult<()> {
        let mut acls: Vec<Acl> = self.created.iter().cloned().collect();
        // The first ACL of a resource may shut out those who have none. A right to the cluster is needed until the end.
        // A denial comes before the grants that it limits.
        acls.cold_sort_by_key(|acl| (acl.resource_type == ResourceType::Cluster, acl.permission));
        if acls.is_empty() { Ok(()) } else { add_acls(cluster, &acls) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_client::{AclAction, Pattern};

    const SOURCE: Standing<'_> = Standing { is_source: true, is_new: false, is_whole_cluster: false, earlier: None };
    const OTHER: Standing<'_> = Standing { is_source: false, ..SOURCE };
    const NEW: Standing<'_> = Standing { is_new: true, ..OTHER };

    /// `+al:pay*` lets al read the topics that begin with pay, and `-al:*` denies al all topics.
    fn acls(words: &str) -> SortedSet<Acl> {
        let acl = |word: &str| {
            let (user, topic) = word[1..].split_once(':').unwrap();
            let prefix = topic.strip_suffix('*').filter(|prefix| !prefix.is_empty());
            Acl {
                principal: format!("User:{user}"),
                resource_type: ResourceType::Topic,
                resource_name: prefix.unwrap_or(topic).to_owned(),
                pattern: if prefix.is_some() { Pattern::Prefixed } else { Pattern::Literal },
                operation: AclAction::Read,
                permission: if word.starts_with('+') { Permission::Allow } else { Permission::Deny },
                host: "*".to_owned(),
            }
        };
        words.split_whitespace().map(acl).collect()
    }

    #[test]
    fn a_topic_keeps_its_readers_and_gets_no_others_in_silence() {
        for (standing, stored, present, name, created, readers) in [
            (SOURCE, "+al:pay", "", "pay", "", ""),
            (SOURCE, "+al:pay +bo:pay", "+bo:pay +cy:p*", "copy", "+bo:copy +cy:copy", ""),
            (SOURCE, "+al:* -al:pay", "+al:* -al:pay", "copy", "-al:copy", ""),
            (SOURCE, "+*:* -al:pay", "+*:*", "pay", "", "User:al in pay"),
            (SOURCE, "-al:pay", "", "pay", "", ""),
            (SOURCE, "+al:tmp*", "+al:tmp*", "tmp-pay", "", "User:al in tmp-pay"),
            (SOURCE, "+al:tmp* -al:pay", "+al:tmp* -al:pay", "tmp-pay", "-al:tmp-pay", ""),
            (OTHER, "+al:pay", "+bo:pay", "copy", "", ""),
            (OTHER, "+al:pay", "+bo:*", "pay", "", "User:bo in pay"),
            (NEW, "+al:p* -bo:pay +cy:other", "", "pay2", "+al:p* -bo:pay2", ""),
        ] {
            let plan = AclPlan::of(&acls(stored), &acls(present), &[("pay", name)], &standing);
            assert_eq!(plan.created, acls(created), "{stored}, then {present}");
            assert_eq!(plan.readers.if_closed.join(", "), readers, "{stored}, then {present}");
        }
    }

    #[test]
    fn a_topic_that_loses_its_last_acl_may_be_open_to_all() {
        let if_open = |stored| AclPlan::of(&acls(stored), &acls(""), &[("pay", "pay")], &OTHER).readers.if_open;
        assert_eq!(if_open("+al:pay"), ["all users in pay"]);
        assert!(if_open("+al:other").is_empty());
    }
}
