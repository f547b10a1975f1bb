//! `pollux group describe`.

use crate::admin::context::Context;
use admin_client::{Group, PartitionsByName};
use terminal::{CommandResult, Table, optional, ranges};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux group describe billing\n  pollux group describe billing --json | jq .lag")]
pub struct DescribeArgs {
    /// The name of the group.
    group: String,
}

impl DescribeArgs {
    pub(super) fn run(self, context: &mut Context) -> CommandResult {
        let group = context.work("Reading the group", |cluster| admin_client::group_details(cluster, &self.group))?;
        context.output.show(&group, |page| {
            page.facts(&[
                ("GROUP", &group.name),
                ("KIND", &group.kind),
                ("PROTOCOL", &optional(group.protocol_type.as_ref())),
                ("STATE", &group.state),
                ("ASSIGNOR", &optional(group.assignor.as_ref())),
                ("MEMBERS", &group.members.len()),
                ("LAG", &optional(group.lag)),
            ]);
            if !group.members.is_empty() {
                page.table(members(&group));
            }
            if !group.offsets.is_empty() {
                page.table(offsets(&group));
            }
        })
    }
}

fn members(group: &Group) -> Table {
    let mut table = Table::new(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "ASSIGNMENT"]);
    for member in &group.members {
        let instance = optional(member.instance_id.as_ref());
        table.row(&[&member.member_id, &instance, &member.client_id, &member.host, &assignment(&member.assignment)]);
    }
    table
}

fn offsets(group: &Group) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER"]);
    for row in &group.offsets {
        let reader = match row.members.len() {
            0 | 1 => optional(row.members.first()),
            count => format!("{count} members"),
        };
        let [offset, end, lag] = [row.offset, row.end_offset, row.lag].map(optional);
        table.row(&[&row.topic, &row.partition, &offset, &end, &lag, &reader]);
    }
    table
}

/// For example `orders:0-3,7 payments:1`.
fn assignment(topics: &PartitionsByName) -> String {
    let topics = topics.iter().map(|(topic, partitions)| {
        let partitions: Vec<i32> = partitions.iter().copied().collect();
        format!("{topic}:{}", ranges(&partitions))
    });
    topics.collect::<Vec<_>>().join(" ")
}
