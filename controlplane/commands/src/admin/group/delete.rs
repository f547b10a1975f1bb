//! `pollux group delete`.

use crate::admin::context::{Context, Deletion, counted, distinct};
use client::{ClientError, Cluster, ErrorKind};
use terminal::{CommandResult, Confirmation};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux group delete billing\n  pollux group delete billing --topic old-orders")]
pub struct DeleteArgs {
    /// The exact names of the groups.
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Keep the groups, and delete only their offsets in this topic.
    #[arg(long, short)]
    topic: Option<String>,
    /// Succeed if there is nothing to delete.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl DeleteArgs {
    pub(super) fn run(self, context: &mut Context) -> CommandResult {
        let names = distinct(&self.groups);
        let existing = context.work("Reading the groups", |cluster| self.deletable(cluster, &names))?;
        if !existing.is_empty() {
            context.confirm(self.confirmation, &self.question(&existing))?;
        }
        let delete = |cluster: &mut Cluster, name: &&str| {
            let outcome = existing.contains(name).then(|| match &self.topic {
                Some(topic) => admin_client::delete_group_offsets(cluster, name, topic),
                None => admin_client::delete_group(cluster, name),
            });
            match outcome {
                Some(Err(error)) if !self.excuses(&error) => Err(error),
                outcome => Ok(Deletion { name: name.to_string(), deleted: outcome == Some(Ok(())) }),
            }
        };
        let sentence = if self.topic.is_some() { about_offsets } else { |it: &Deletion| it.sentence("group") };
        context.change_each("Deleting", &names, delete, sentence)
    }

    /// A wrong name or an active group fails the command before it asks or deletes anything.
    fn deletable<'a>(&self, cluster: &mut Cluster, names: &[&'a str]) -> client::ClientResult<Vec<&'a str>> {
        let groups = match self.topic {
            Some(_) => admin_client::describe_groups(cluster, names)?,
            None => admin_client::describe_memberships(cluster, names),
        };
        let mut deletable = Vec::new();
        for name in names {
            let checked = groups[*name].as_ref().map_err(Clone::clone).and_then(|group| match &self.topic {
                Some(topic) => group.deletable_partitions(topic).map(drop),
                None => group.ensure_inactive(),
            });
            match checked {
                Ok(()) => deletable.push(*name),
                Err(error) if self.excuses(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(deletable)
    }

    fn excuses(&self, error: &ClientError) -> bool {
        self.if_exists && error.kind() == ErrorKind::NotFound
    }

    fn question(&self, names: &[&str]) -> String {
        let groups = counted(names.len(), "group");
        match &self.topic {
            Some(topic) => format!("Delete the offsets in the topic {topic} of {groups}: {}?", names.join(", ")),
            None => format!("Delete {groups} with all offsets: {}?", names.join(", ")),
        }
    }
}

fn about_offsets(Deletion { name, deleted }: &Deletion) -> String {
    match deleted {
        true => format!("Deleted the offsets of the group {name} in this topic."),
        false => format!("The group {name} has no offsets in this topic."),
    }
}
