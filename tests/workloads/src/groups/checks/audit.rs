//! After the faults: the members of each group own everything that they subscribe to, the coordinator describes the
//! group as stable with exactly these members, and it has all committed offsets.

use super::ledger::{Ledger, SharedLedger};
use super::offsets::OffsetRead;
use crate::groups::embedded;
use crate::groups::terms::{Holdings, ModelGroup, Role, holdings_of};
use crate::groups::topics::{REPARTITION, topic_named};
use crate::groups::topology::{Application, CHANGELOG, STATEFUL_TASKS};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed};
use base::{Monotonic, SortedMap, SortedSet};
use std::time::Duration;
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, OffsetFetchRequest, StreamsGroupDescribeRequest,
};
use wire::{KafkaString, ResponseKind};

/// Enough for a dead member to expire, for a pattern to be resolved again, and for the rebalances that follow.
const PATIENCE: Duration = Duration::from_secs(45);

#[derive(Debug, PartialEq)]
struct Description {
    state: KafkaString,
    members: SortedMap<KafkaString, Holdings>,
}

#[derive(Debug)]
pub struct Audit {
    application: Application,
    standby_replicas: usize,
    began_at: Option<Monotonic>,
    ledger: SharedLedger,
    /// The groups that have not passed yet. The last one is next.
    groups: Vec<ModelGroup>,
    read: Option<OffsetRead>,
}

impl Audit {
    pub fn new(application: Application, standby_replicas: usize, ledger: SharedLedger) -> Audit {
        Audit { application, standby_replicas, began_at: None, ledger, groups: ModelGroup::ALL.into(), read: None }
    }

    /// Returns why the members are not yet at rest.
    fn unrest(&self, group: ModelGroup, ledger: &Ledger) -> Option<String> {
        let members = || ledger.owners.members(group);
        if ledger.owners.has_vacancy() {
            return Some("a member has not started".to_owned());
        }
        for (seat, claim) in members() {
            let topics = claim.subscription.topics();
            if claim.is_revoking || Some(claim.settled_at) < self.began_at {
                return Some(format!("{seat} has no final assignment"));
            }
            if let Some(partition) = claim.owned.keys().find(|partition| !topics.contains(partition.topic)) {
                return Some(format!("{seat} has {partition:?} without a subscription"));
            }
        }
        let has_its_size = |topic| ledger.catalog.partition_count(topic) == STATEFUL_TASKS;
        if group == ModelGroup::Streams && ![REPARTITION, CHANGELOG].into_iter().all(has_its_size) {
            return Some("an internal topic is missing or has a wrong size".to_owned());
        }
        let processes: SortedSet<_> = members().map(|(seat, _)| seat.process()).collect();
        let topics: SortedSet<_> = members().flat_map(|(_, claim)| claim.subscription.topics()).collect();
        topics.into_iter().flat_map(|topic| ledger.catalog.partitions(topic)).find_map(|partition| {
            let holders = |role| members().filter(|(_, claim)| claim.owned.get(&partition) == Some(&role)).count();
            let owners = holders(Role::Active);
            let standbys = holders(Role::Standby);
            let wanted =
                if partition.topic == REPARTITION { self.standby_replicas.min(processes.len() - 1) } else { 0 };
            (owners != 1 || standbys != wanted)
                .then(|| format!("{partition:?} has {owners} owners, and {standbys} of {wanted} standbys"))
        })
    }

    /// A response with an error has no state and no members.
    fn read_description(&self, response: &ResponseKind) -> Checked<Description> {
        let mut members: SortedMap<KafkaString, Holdings> = SortedMap::new();
        let state = match response {
            ResponseKind::DescribeGroups(response) => {
                for member in &response.groups[0].members {
                    members.insert(member.member_id.clone(), embedded::read_assignment(&member.member_assignment)?);
                }
                &response.groups[0].group_state
            }
            ResponseKind::ConsumerGroupDescribe(response) => {
                for member in &response.groups[0].members {
                    let owned = members.entry(member.member_id.clone()).or_default();
                    for one in &member.assignment.topic_partitions {
                        owned.extend(holdings_of(topic_named(&one.topic_name)?, &one.partitions, Role::Active));
                    }
                }
                &response.groups[0].group_state
            }
            ResponseKind::StreamsGroupDescribe(response) => {
                for member in &response.groups[0].members {
                    let owned = members.entry(member.member_id.clone()).or_default();
                    let active = member.assignment.active_tasks.iter().map(|tasks| (tasks, Role::Active));
                    let standby = member.assignment.standby_tasks.iter().map(|tasks| (tasks, Role::Standby));
                    for (tasks, role) in active.chain(standby) {
                        let topic = self.application.input_of(&tasks.subtopology_id)?;
                        owned.extend(holdings_of(topic, &tasks.partitions, role));
                    }
                }
                &response.groups[0].group_state
            }
            other => unreachable!("{} describes no group", other.api()),
        };
        Ok(Description { state: state.clone(), members })
    }

    /// Returns why the group does not pass yet.
    fn objection(&self, group: ModelGroup, responses: &[ResponseKind]) -> Checked<Option<String>> {
        let ledger = &mut *self.ledger.lock();
        let [description, ResponseKind::OffsetFetch(offsets)] = responses else {
            return Ok(Some("the coordinator does not answer".to_owned()));
        };
        if !all_succeed("OffsetFetch", [offsets.groups[0].error_code])? {
            return Ok(Some(format!("the coordinator answers {offsets:?}")));
        }
        ledger.offsets.end_read(self.read.as_ref().expect("the request was sent"), &offsets.groups[0])?;
        let members = ledger.owners.members(group).map(|(_, claim)| (claim.member_id.clone(), claim.owned.clone()));
        let believed = Description { state: "Stable".into(), members: members.collect() };
        let described = self.read_description(description)?;
        let why =
            self.unrest(group, ledger).or((described != believed).then(|| "the coordinator disagrees".to_owned()));
        Ok(why.map(|why| format!("{why}\n  members: {:?}\n  coordinator: {described:?}", believed.members)))
    }

    /// Returns whether the group has classic members, or whether it has others.
    fn has_members(&self, group: ModelGroup, classic: bool) -> bool {
        self.ledger.lock().owners.members(group).any(|(_, claim)| claim.is_classic == classic)
    }
}

impl ModelClient for Audit {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        self.began_at.get_or_insert(history.true_time());
        let Some(&group) = self.groups.last() else { return ClientAction::Done };
        let group_ids = vec![group.id().into()];
        let describe = if group == ModelGroup::Streams {
            VersionedRequest::new(0, StreamsGroupDescribeRequest { group_ids, ..Default::default() })
        } else if self.has_members(group, false) {
            VersionedRequest::new(1, ConsumerGroupDescribeRequest { group_ids, ..Default::default() })
        } else {
            VersionedRequest::new(5, DescribeGroupsRequest { groups: group_ids, ..Default::default() })
        };
        self.read = Some(self.ledger.lock().offsets.begin_read(group));
        let groups = vec![OffsetFetchRequestGroup { group_id: group.id().into(), topics: None, ..Default::default() }];
        ClientAction::Send(vec![
            describe,
            VersionedRequest::new(9, OffsetFetchRequest { groups, ..Default::default() }),
        ])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let group = *self.groups.last().expect("the requests were for a group");
        if let Some(why) = self.objection(group, responses)? {
            if self.began_at.is_some_and(|at| history.true_time() > at + PATIENCE) {
                return Err(Violation(format!("the group {} does not become stable: {why}", group.id())));
            }
            return Ok(ClientProgress::Retry);
        }
        if self.has_members(group, true) {
            let is_mixed = self.has_members(group, false);
            history.count(if is_mixed {
                "stable groups of both protocols"
            } else {
                "stable groups of classic members"
            });
        }
        self.groups.pop();
        Ok(ClientProgress::Made)
    }
}
