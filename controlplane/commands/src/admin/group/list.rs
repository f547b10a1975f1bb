//! `pollux group list`.

use crate::admin::context::{Context, counted};
use admin_client::{GroupKind, GroupSummary};
use terminal::{CommandError, CommandResult, Table, joined, note, optional};

const STATES: [&str; 8] =
    ["Empty", "Stable", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead"];
/// The table counts further topics of a group. The JSON has them all.
const SHOWN_TOPICS_MAX: usize = 3;

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux group list --topic orders\n  pollux group list --state empty")]
pub struct ListArgs {
    /// Only the groups whose names begin with this text.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only the groups of this kind.
    #[arg(long)]
    kind: Option<GroupKind>,
    /// Only the groups in this state.
    #[arg(long, value_parser = STATES, ignore_case = true)]
    state: Option<String>,
    /// Only the groups that have offsets in this topic.
    #[arg(long, short)]
    topic: Option<String>,
}

impl ListArgs {
    pub(super) fn run(self, context: &mut Context) -> CommandResult {
        let (mut groups, unread) = context.work("Reading the groups", |cluster| {
            // A topic that is mistyped or forbidden would seem to have no readers.
            if let Some(topic) = &self.topic {
                cluster.topic(topic)?;
            }
            let mut groups = admin_client::list_groups(cluster)?;
            groups.retain(|group| self.chooses(group));
            let unread = admin_client::add_lags(cluster, &mut groups)?;
            Ok((groups, unread))
        })?;
        if let Some(topic) = &self.topic {
            groups.retain(|group| group.topics.as_ref().is_none_or(|topics| topics.contains(topic)));
        }
        context.output.show(&groups, |page| {
            if groups.is_empty() {
                return note("No group was found. `pollux consume TOPIC --group NAME` starts one.");
            }
            let mut table = Table::new(&["GROUP", "KIND", "PROTOCOL", "STATE", "LAG", "TOPICS"]);
            for group in &groups {
                let protocol = optional(group.protocol_type.as_ref());
                let state = optional(group.state.as_ref());
                table.row(&[&group.name, &group.kind, &protocol, &state, &optional(group.lag), &topics(group)]);
            }
            page.table(table);
        })?;
        let Some(error) = unread.first() else { return Ok(()) };
        let text = format!("the topics of {} are unknown: {error}", counted(unread.len(), "group"));
        if self.topic.is_some() {
            return Err(CommandError::Failed(text));
        }
        note(&format!("warning: {text}"));
        Ok(())
    }

    fn chooses(&self, group: &GroupSummary) -> bool {
        let state = group.state.as_deref().unwrap_or_default();
        self.prefix.as_ref().is_none_or(|prefix| group.name.starts_with(prefix))
            && self.kind.is_none_or(|kind| kind == group.kind)
            && self.state.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(state))
    }
}

fn topics(group: &GroupSummary) -> String {
    let Some(topics) = &group.topics else { return "[unknown]".to_owned() };
    let shown = joined(topics.iter().take(SHOWN_TOPICS_MAX));
    match topics.len().saturating_sub(SHOWN_TOPICS_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
