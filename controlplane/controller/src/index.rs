//! Which partitions belong to a broker, a directory or a state, so that no event has to scan all partitions.
//! Also the ACLs by their content.

use crate::topic_names::collision_key;
use base::{NodeId, PartitionId, Uuid};
use image::{CowMap, CowSet, MetadataDelta, MetadataImage, PartitionRegistration};
use std::sync::Arc;
use wire::messages::AccessControlEntryRecord;
use wire::{KafkaString, MetadataRecordKind};

/// An ACL without its id. The name comes first in its order.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AclContent {
    name: KafkaString,
    principal: KafkaString,
    host: KafkaString,
    numbers: [u8; 4],
}

impl AclContent {
    pub fn of(acl: &AccessControlEntryRecord) -> AclContent {
        AclContent {
            name: acl.resource_name.clone(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            numbers: [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type].map(i8::cast_unsigned),
        }
    }
}

/// Indexes over an image. They follow the image record by record, and can be built from the image at any time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MetadataIndex {
    in_isr: CowMap<NodeId, CowSet<PartitionId>>,
    stranded: CowMap<NodeId, CowSet<PartitionId>>,
    in_elr: CowMap<NodeId, CowSet<PartitionId>>,
    /// The number of partitions that a broker leads. Never 0.
    leader_counts: CowMap<NodeId, usize>,
    leaderless: CowSet<PartitionId>,
    imbalanced: CowSet<PartitionId>,
    reassigning: CowSet<PartitionId>,
    in_directory: CowMap<Uuid, CowSet<PartitionId>>,
    directory_owners: CowMap<Uuid, NodeId>,
    /// Topic names by `collision_key`.
    similar_names: CowMap<String, CowSet<KafkaString>>,
    registered_at: CowMap<NodeId, i64>,
    acls: CowSet<Arc<(AclContent, Uuid)>>,
}

impl MetadataIndex {
    pub fn of(image: &MetadataImage) -> MetadataIndex {
        let mut index = MetadataIndex::default();
        for broker in image.cluster.brokers.values() {
            // A snapshot does not say at which offset a broker registered, only that it was before the snapshot's end.
            index.registered_at.insert(broker.id, image.provenance.offset);
            for directory in &broker.directories {
                index.directory_owners.insert(*directory, broker.id);
            }
        }
        for topic in image.topics.iter() {
            index.name_created(&topic.name);
            for (at, partition) in &topic.partitions {
                index.update_partition(PartitionId { topic: topic.id, index: *at }, None, Some(partition));
            }
        }
        index.acls = image.acls.values().map(|acl| (Arc::new((AclContent::of(acl), acl.id)), ())).collect();
        index
    }

    /// Whether the index equals one built from the image, apart from the offsets of registrations.
    pub fn matches(&self, image: &MetadataImage) -> bool {
        let fresh = MetadataIndex::of(image);
        self.registered_at.keys().eq(fresh.registered_at.keys())
            && fresh == MetadataIndex { registered_at: fresh.registered_at.clone(), ..self.clone() }
    }

    /// The partitions that have no leader, and only this broker in their ISR.
    pub fn stranded(&self, node: NodeId) -> Option<&CowSet<PartitionId>> {
        self.stranded.get(&node)
    }

    /// The other partitions that have this broker in their ISR.
    pub fn in_isr(&self, node: NodeId) -> Option<&CowSet<PartitionId>> {
        self.in_isr.get(&node)
    }

    /// The partitions that have this broker among their eligible leader replicas.
    pub fn in_elr(&self, node: NodeId) -> Option<&CowSet<PartitionId>> {
        self.in_elr.get(&node)
    }

    pub fn leads_any_partition(&self, node: NodeId) -> bool {
        self.leader_counts.contains(&node)
    }

    pub fn leaderless(&self) -> &CowSet<PartitionId> {
        &self.leaderless
    }

    /// The partitions that their preferred replica does not lead.
    pub fn imbalanced(&self) -> &CowSet<PartitionId> {
        &self.imbalanced
    }

    pub fn reassigning(&self) -> &CowSet<PartitionId> {
        &self.reassigning
    }

    /// The partitions with a replica in this directory.
    pub fn in_directory(&self, directory: Uuid) -> impl Iterator<Item = PartitionId> + '_ {
        self.in_directory.get(&directory).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    pub fn directory_owner(&self, directory: Uuid) -> Option<NodeId> {
        self.directory_owners.get(&directory).copied()
    }

    /// An existing topic whose name collides with this one.
    pub fn colliding_topic(&self, name: &str) -> Option<&KafkaString> {
        self.similar_names.get(&collision_key(name)?)?.keys().next()
    }

    /// The metadata offset of a broker's registration. The broker must have read up to here before it is unfenced.
    pub fn registered_at(&self, node: NodeId) -> Option<i64> {
        self.registered_at.get(&node).copied()
    }

    pub fn has_acl(&self, content: &AclContent) -> bool {
        self.acls_from(content.clone()).next().is_some_and(|(found, _)| found == content)
    }

    /// The ids of the ACLs with exactly this resource name.
    pub fn acls_named(&self, name: &KafkaString) -> impl Iterator<Item = Uuid> {
        let from = self.acls_from(AclContent { name: name.clone(), ..Default::default() });
        from.take_while(|(content, _)| content.name == *name).map(|(_, id)| *id)
    }

    fn acls_from(&self, first: AclContent) -> impl Iterator<Item = &(AclContent, Uuid)> {
        self.acls.range_from(&(first, Uuid::ZERO)).map(|(entry, ())| &**entry)
    }

    /// Follows a record of any kind. The images are those before and after the record.
    pub fn update(
        &mut self,
        record: &MetadataRecordKind,
        before: &MetadataImage,
        after: &MetadataImage,
        delta: &MetadataDelta,
    ) {
        if let MetadataRecordKind::RegisterBroker(record) = record {
            self.registered_at.insert(NodeId(record.broker_id), after.provenance.offset);
        }
        for id in &delta.brokers {
            self.update_broker(*id, before, after);
        }
        for id in &delta.acls {
            if let Some(old) = before.acls.get(id) {
                self.acls.remove(&(AclContent::of(old), *id));
            }
            if let Some(new) = after.acls.get(id) {
                self.acls.insert(Arc::new((AclContent::of(new), *id)), ());
            }
        }
        for removed in &delta.removed_topics {
            self.name_removed(&removed.topic.name);
            for (index, partition) in &removed.topic.partitions {
                let id = PartitionId { topic: removed.topic.id, index: *index };
                self.update_partition(id, Some(partition), None);
            }
        }
        for id in delta.created_topics.keys() {
            let topic = after.topics.get(*id).expect("the delta names created topics that exist");
            self.name_created(&topic.name);
        }
        // A ClearElrRecord changes partitions of a topic.
        for (topic, partitions) in &delta.partitions {
            for index in partitions.keys() {
                let id = PartitionId { topic: *topic, index: *index };
                self.update_partition(id, before.topics.partition(id), after.topics.partition(id));
            }
        }
    }

    /// Follows a record that changed this partition only. Nearly all records do.
    pub fn update_partition(
        &mut self,
        id: PartitionId,
        before: Option<&PartitionRegistration>,
        after: Option<&PartitionRegistration>,
    ) {
        fn is_stranded(partition: &PartitionRegistration) -> bool {
            partition.leader.is_none() && partition.isr.len() == 1
        }
        update_keys(&mut self.in_isr, id, before, after, |it| if is_stranded(it) { &[] } else { &it.isr[..] });
        update_keys(&mut self.stranded, id, before, after, |it| if is_stranded(it) { &it.isr[..] } else { &[] });
        update_keys(&mut self.in_elr, id, before, after, |partition| &partition.eligible_leader_replicas);
        update_keys(&mut self.in_directory, id, before, after, |partition| &partition.directories);
        let (old_leader, new_leader) = (before.and_then(|p| p.leader), after.and_then(|p| p.leader));
        if old_leader != new_leader {
            if let Some(count) = old_leader.and_then(|leader| self.leader_counts.get_mut(&leader)) {
                *count -= 1;
                if *count == 0 {
                    self.leader_counts.remove(&old_leader.expect("a leader has a count"));
                }
            }
            if let Some(leader) = new_leader {
                *self.leader_counts.get_or_default(leader) += 1;
            }
        }
        let flags = |p: Option<&PartitionRegistration>| {
            p.map_or((false, false, false), |p| (p.leader.is_none(), !p.has_preferred_leader(), p.is_reassigning()))
        };
        let (old, new) = (flags(before), flags(after));
        if old != new {
            set_member(&mut self.leaderless, id, new.0);
            set_member(&mut self.imbalanced, id, new.1);
            set_member(&mut self.reassigning, id, new.2);
        }
    }

    fn update_broker(&mut self, id: NodeId, before: &MetadataImage, after: &MetadataImage) {
        for directory in before.cluster.broker(id).into_iter().flat_map(|broker| &broker.directories) {
            self.directory_owners.remove(directory);
        }
        match after.cluster.broker(id) {
            None => {
                self.registered_at.remove(&id);
            }
            Some(broker) => {
                for directory in &broker.directories {
                    self.directory_owners.insert(*directory, id);
                }
            }
        }
    }

    fn name_created(&mut self, name: &KafkaString) {
        if let Some(key) = collision_key(name) {
            self.similar_names.get_or_default(key).insert(name.clone(), ());
        }
    }

    fn name_removed(&mut self, name: &KafkaString) {
        if let Some(key) = collision_key(name) {
            remove(&mut self.similar_names, &key, name);
        }
    }
}

/// Removes a member from one of the sets, and the set if it becomes empty.
fn remove<K: Ord + Clone, M: Ord + Clone>(sets: &mut CowMap<K, CowSet<M>>, key: &K, member: &M) {
    let Some(set) = sets.get_mut(key) else { return };
    set.remove(member);
    if set.is_empty() {
        sets.remove(key);
    }
}

/// Follows a change of a partition's nodes or directories in the index over them.
fn update_keys<K: Ord + Copy>(
    index: &mut CowMap<K, CowSet<PartitionId>>,
    id: PartitionId,
    before: Option<&PartitionRegistration>,
    after: Option<&PartitionRegistration>,
    keys: impl Fn(&PartitionRegistration) -> &[K],
) {
    let (old, new) = (before.map_or(&[][..], &keys), after.map_or(&[][..], &keys));
    if old != new {
        old.iter().filter(|key| !new.contains(key)).for_each(|key| remove(index, key, &id));
        for key in new.iter().filter(|key| !old.contains(key)) {
            index.get_or_default(*key).insert(id, ());
        }
    }
}

fn set_member(set: &mut CowSet<PartitionId>, id: PartitionId, is_member: bool) {
    if is_member {
        set.insert(id, ());
    } else {
        set.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use image::topics::nodes;
    use wire::messages::PartitionRecord;

    #[test]
    fn a_partition_moves_between_the_indexes() {
        let record = PartitionRecord { replicas: vec![1, 2], isr: vec![1, 2], leader: 1, ..Default::default() };
        let healthy = PartitionRegistration::from_record(&record, 0).expect("a valid partition");
        let leaderless = PartitionRegistration { leader: None, isr: nodes(&[2]), ..healthy.clone() };
        let id = PartitionId::default();
        let mut index = MetadataIndex::default();
        index.update_partition(id, None, Some(&healthy));
        assert!(index.leads_any_partition(NodeId(1)) && index.in_isr(NodeId(1)).is_some());
        assert!(index.leaderless().is_empty() && index.imbalanced().is_empty());
        index.update_partition(id, Some(&healthy), Some(&leaderless));
        assert!(!index.leads_any_partition(NodeId(1)) && index.in_isr(NodeId(1)).is_none());
        assert!(index.leaderless().contains(&id) && index.imbalanced().contains(&id));
        index.update_partition(id, Some(&leaderless), None);
        assert_eq!(index, MetadataIndex::default());
    }
}
