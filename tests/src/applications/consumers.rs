//! The libraries of Java, Python and Go consume with `group.protocol=consumer`. Each has the same two programs:
//!
//! - `crowd`: 50 consumers start together on 50 partitions, and commit nothing. The program ends when each has one
//!   partition and has read from it. It prints the different offsets at which consumers began, for each partition.
//! - `pattern`: a static member subscribes to a regular expression. It reads two records, commits, and closes. It
//!   prints their sorted values.

use super::groups::ensure_type;
use super::libraries::{installed, printed, python_program};
use super::records::Input;
use crate::cases::case::CaseContext;
use crate::transactional::insist;
use crate::{Result, wait};
use harness::NODE_PATIENCE;
use serde_json::{Value, json};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{ConsumerGroupDescribeRequest, FindCoordinatorRequest, OffsetCommitRequest};

const CROWD: i32 = 50;
/// Each committed offset has records before it and after it.
const RECORDS_PER_PARTITION: i32 = CROWD + 2;
/// The epoch of a static member that has left for a while.
const AWAY_EPOCH: i32 = -2;

#[derive(Clone, Copy)]
pub(super) enum Library {
    Java,
    Python,
    Go,
}

impl Library {
    pub(super) fn consume(self, context: &CaseContext<'_>) -> Result<Value> {
        Ok(json!({ "crowd": self.crowd(context)?, "pattern": self.pattern(context)? }))
    }

    fn run(self, context: &CaseContext<'_>, program: &str) -> Result<Value> {
        let mut command = match self {
            Library::Java => {
                let case = format!("protocol/{program}");
                return context.java.borrow_mut().run(&case, context.address(), &context.prefix);
            }
            Library::Python => python_program("consumers.py")?,
            Library::Go => installed("franz-go-consumers")?,
        };
        command.arg(program);
        printed(context, command)
    }

    /// Runs a program. Its group has the name of the program.
    fn expect(self, context: &CaseContext<'_>, program: &str, expected: &Value) -> Result<Value> {
        let seen = self.run(context, program)?;
        if seen != *expected {
            return Err(format!("the program {program} saw {seen} instead of {expected}").into());
        }
        ensure_type(context.address(), &context.name(program), "consumer")?;
        Ok(seen)
    }

    fn crowd(self, context: &CaseContext<'_>) -> Result<Value> {
        let name = context.name("crowd");
        let records = (0..CROWD * RECORDS_PER_PARTITION).map(|number| (number as u64, String::new()));
        Input::create(context, "crowd", CROWD)?.write(records)?;
        let committed = (0..CROWD).map(|partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: i64::from(partition_index) + 1,
            ..Default::default()
        });
        let partitions: Vec<_> = committed.collect();
        let expected = partitions.iter().map(|partition| json!([partition.committed_offset])).collect();
        let topics = vec![OffsetCommitRequestTopic { name: name.as_str().into(), partitions, ..Default::default() }];
        let mut raw = context.raw();
        insist(&mut raw, 3, FindCoordinatorRequest { key: name.as_str().into(), ..Default::default() })?;
        insist(&mut raw, 9, OffsetCommitRequest { group_id: name.as_str().into(), topics, ..Default::default() })?;
        self.expect(context, "crowd", &expected)
    }

    /// The member runs twice. It keeps its place while it is away, and goes on at its committed offsets.
    fn pattern(self, context: &CaseContext<'_>) -> Result<Value> {
        let mut inputs = Vec::new();
        for topic in ["match-1", "match-22", "match-3-not"] {
            inputs.push((topic, Input::create(context, topic, 1)?));
        }
        let mut seen = Vec::new();
        for run in ["first", "second"] {
            for (topic, input) in &mut inputs {
                input.write([(0, format!("{run} of {topic}"))].into_iter())?;
            }
            let expected = json!([format!("{run} of match-1"), format!("{run} of match-22")]);
            seen.push(self.expect(context, "pattern", &expected)?);
            ensure_place_is_kept(context)?;
        }
        Ok(json!(seen))
    }
}

/// The only member must be the static one, with the pattern and with both topics that match.
fn ensure_place_is_kept(context: &CaseContext<'_>) -> Result<()> {
    let group_ids = vec![context.name("pattern").as_str().into()];
    let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
    let mut raw = context.raw();
    let member = wait::until("the leave of the static member", NODE_PATIENCE, || {
        let response = raw.connection()?.call(1, &request)?;
        match response.groups.first().map(|group| group.members.as_slice()) {
            Some([member]) => Ok((member.member_epoch == AWAY_EPOCH).then(|| member.clone())),
            _ => Err(format!("the group should have one member: {response:?}").into()),
        }
    })?;
    let mut topics: Vec<&str> = member.assignment.topic_partitions.iter().map(|topic| &*topic.topic_name).collect();
    topics.sort_unstable();
    let is_kept = member.instance_id.as_deref() == Some("static")
        && member.subscribed_topic_names.is_empty()
        && member.subscribed_topic_regex.as_deref().is_some_and(|pattern| pattern.contains("match-[0-9]+"))
        && topics == [context.name("match-1"), context.name("match-22")];
    if is_kept { Ok(()) } else { Err(format!("the static member has not kept its place: {member:?}").into()) }
}
