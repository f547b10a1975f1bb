//! Scripts for offsets that a producer commits in a transaction (KIP-447).

use super::fixtures::{NO_SUCH_ID, NOWHERE, impostors, producer, text};
use super::groups::{self, NO_GENERATION};
use crate::Result;
use crate::differential::script::Script;
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, insist};
use wire::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use wire::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, JoinGroupRequest, OffsetDeleteRequest, OffsetFetchRequest,
    TxnOffsetCommitRequest,
};

pub fn txn_offset_commit(s: &mut Script<'_>) -> Result<()> {
    let (topic, group) = (NamedTopic::create(s.raw, &s.name("staged"), 3)?, s.name("staging"));
    let committer = producer(s, "committer")?;
    groups::coordinated(s, &group)?;
    groups::coordinated(s, "")?;
    let missing = NamedTopic::new(NOWHERE, NO_SUCH_ID);
    s.malform(RawProducer::claiming(&s.name("nobody"), 5, 0).commit_offset(&group, &missing, 0, 1))?;
    let of = |partition, offset| committer.commit_offset(&group, &topic, partition, offset);
    s.send("not added", of(0, 1))?;
    s.observe_state("not added: state", &committer)?;
    insist(s.raw, 3, committer.add_offsets(&group))?;
    for (who, impostor) in impostors(&committer) {
        s.send(&format!("{who}, before the first offset"), impostor.commit_offset(&group, &topic, 2, 2))?;
    }
    s.send("success", of(0, 3))?;
    s.send("again", of(0, 4))?;
    s.send("negative offset", of(1, -4))?;
    s.send("missing partition", of(9, 5))?;
    s.send("missing topic", committer.commit_offset(&group, &missing, 0, 5))?;
    s.send("no topics", TxnOffsetCommitRequest { topics: vec![], ..of(0, 0) })?;
    let mut mixed = of(0, 6);
    mixed.topics[0].partitions[0].committed_metadata = Some(text(&"x".repeat(5000)));
    s.send("long metadata", mixed.clone())?;
    mixed.topics[0].partitions.extend([of(9, 7), of(1, 8)].map(|mut part| part.topics[0].partitions.remove(0)));
    mixed.topics[0].partitions[2].committed_metadata = None;
    mixed.topics.extend(committer.commit_offset(&group, &missing, 0, 5).topics);
    s.send("good and bad partitions", mixed)?;
    for (who, impostor) in impostors(&committer) {
        s.send(&format!("{who}, after the first offset"), impostor.commit_offset(&group, &topic, 2, 9))?;
    }
    s.send("after the impostors", of(2, 14))?;
    insist(s.raw, 3, committer.add_offsets(""))?;
    s.send("no group", committer.commit_offset("", &topic, 0, 10))?;
    s.observe("pending", 9, topic.offsets(&group, true))?;
    let protocol = if s.version >= 5 { Implicit } else { Explicit };
    let next = committer.finish(s.raw, protocol, true)?;
    s.observe("committed", 9, topic.offsets(&group, true))?;
    s.send("after the commit", of(0, 11))?;
    next.stage(s.raw, protocol, &group, (&topic, 0), 12)?;
    RawProducer::start(s.raw, next.name(), LONGEST_TIMEOUT_MS)?;
    s.send("fenced", next.commit_offset(&group, &topic, 0, 13))?;
    s.observe("aborted", 9, topic.offsets(&group, true))?;
    members(s, &topic)
}

/// The coordinator refuses the offsets of a zombie, which is no longer a member of the group.
fn members(s: &mut Script<'_>, topic: &NamedTopic) -> Result<()> {
    let (group, fixed, none) = (s.name("members"), s.name("static"), s.name("no-members"));
    let (member, committer) = (groups::stable(s, &group)?, producer(s, "member")?);
    for group in [&group, &fixed, &none] {
        groups::coordinated(s, group)?;
        insist(s.raw, 3, committer.add_offsets(group))?;
    }
    let of = |group: &str, generation: i32, member: &str, instance: Option<&str>| TxnOffsetCommitRequest {
        generation_id_or_member_epoch: generation,
        member_id: text(member),
        group_instance_id: instance.map(text),
        ..committer.commit_offset(group, topic, 0, 20)
    };
    s.send("by a stranger", of(&group, NO_GENERATION, "", None))?;
    if s.version < 3 {
        return Ok(());
    }
    s.send("by a member", of(&group, 1, &member, None))?;
    s.send("old generation", of(&group, 0, &member, None))?;
    s.send("later generation", of(&group, 2, &member, None))?;
    s.send("a member without a generation", of(&group, NO_GENERATION, &member, None))?;
    s.send("a generation without a member", of(&group, 1, "", None))?;
    s.send("unknown member", of(&group, 1, "nobody", None))?;
    s.send("unknown instance", of(&group, 1, &member, Some("one")))?;
    s.send("a member of an unknown group", of(&none, 1, "nobody", None))?;
    let join = JoinGroupRequest { group_instance_id: Some(text("one")), ..groups::join(&fixed, "", &["range"]) };
    let instance = insist(s.raw, 5, join)?["MemberId"].as_str().unwrap_or_default().to_owned();
    s.send("an instance that has not synced", of(&fixed, 1, &instance, Some("one")))?;
    s.send("a fenced instance", of(&fixed, 1, "former", Some("one")))?;
    Ok(())
}

/// A group with a committed offset in partitions 0 and 1, and a pending one in partitions 1 and 2.
fn pending(s: &mut Script<'_>, label: &str) -> Result<(NamedTopic, String, RawProducer)> {
    let (topic, group) = (NamedTopic::create(s.raw, &s.name(label), 3)?, s.name(label));
    let stager = producer(s, label)?;
    for partition in [0, 1] {
        stager.stage(s.raw, Explicit, &group, (&topic, partition), 5)?;
    }
    stager.finish(s.raw, Explicit, true)?;
    for partition in [1, 2] {
        stager.stage(s.raw, Explicit, &group, (&topic, partition), 9)?;
    }
    Ok((topic, group, stager))
}

/// The part of the script for OffsetFetch that has pending offsets.
pub fn offset_fetch(s: &mut Script<'_>) -> Result<()> {
    let (topic, group, stager) = pending(s, "pending")?;
    let look = |s: &mut Script<'_>, stage: &str| -> Result<()> {
        for (require_stable, all) in [(false, false), (false, true), (true, false), (true, true)] {
            if (require_stable && s.version < 7) || (all && s.version < 2) {
                continue;
            }
            let mut request = topic.offsets(&group, require_stable);
            request.groups[0].topics.take_if(|_| all);
            if s.version < 8 {
                let (name, partition_indexes) = (text(topic.name()), vec![0, 1, 2]);
                let topics =
                    (!all).then(|| vec![OffsetFetchRequestTopic { name, partition_indexes, ..Default::default() }]);
                request = OffsetFetchRequest { group_id: text(&group), topics, groups: vec![], ..request };
            }
            s.send(&format!("{stage}, require_stable {require_stable}, all {all}"), request)?;
        }
        Ok(())
    };
    look(s, "pending")?;
    stager.finish(s.raw, Explicit, false)?;
    look(s, "aborted")?;
    // The order of the records decides, and not that of the markers.
    let second = producer(s, "second")?;
    stager.stage(s.raw, Explicit, &group, (&topic, 0), 20)?;
    stager.stage(s.raw, Explicit, &group, (&topic, 1), 21)?;
    second.stage(s.raw, Implicit, &group, (&topic, 1), 22)?;
    insist(s.raw, 8, groups::commit(&group, NO_GENERATION, "", &[(topic.name(), NO_SUCH_ID, 0, 23)]))?;
    second.finish(s.raw, Implicit, true)?;
    look(s, "overtaken")?;
    stager.finish(s.raw, Explicit, true)?;
    look(s, "committed")
}

/// Notes the group and its offsets before and after the commit of its pending offsets.
fn commit_after_deletion(s: &mut Script<'_>, (topic, group, stager): &(NamedTopic, String, RawProducer)) -> Result<()> {
    for stage in ["pending offsets", "after their commit"] {
        s.observe(&format!("{stage}: offsets"), 9, topic.offsets(group, true))?;
        s.observe(
            &format!("{stage}: group"),
            6,
            DescribeGroupsRequest { groups: vec![text(group)], ..Default::default() },
        )?;
        stager.finish(s.raw, Explicit, true)?;
    }
    Ok(())
}

/// The part of the script for DeleteGroups that has pending offsets.
pub fn delete_groups(s: &mut Script<'_>) -> Result<()> {
    let pending = pending(s, "deleted-pending")?;
    s.send("pending offsets", DeleteGroupsRequest { groups_names: vec![text(&pending.1)], ..Default::default() })?;
    commit_after_deletion(s, &pending)
}

/// The part of the script for OffsetDelete that has pending offsets.
pub fn offset_delete(s: &mut Script<'_>) -> Result<()> {
    let pending = pending(s, "dropped-pending")?;
    let partitions = [1, 2].map(|partition_index| OffsetDeleteRequestPartition { partition_index }).into();
    let topics = vec![OffsetDeleteRequestTopic { name: text(pending.0.name()), partitions }];
    s.send("pending offsets", OffsetDeleteRequest { group_id: text(&pending.1), topics })?;
    commit_after_deletion(s, &pending)
}
