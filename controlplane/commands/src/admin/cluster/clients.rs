//! `pollux cluster clients`.

use crate::admin::context::{Context, counted};
use admin_client::{ClientSurvey, ConnectedClient};
use client::parse_duration;
use std::time::Duration;
use terminal::{CommandError, CommandResult, Table, format_size, joined, note, optional};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster clients
  pollux cluster clients --during 10s --limit 5    # who is the busiest now
  pollux cluster clients --json | jq '.[] | select(.software_name == \"librdkafka\")'")]
pub(super) struct Clients {
    /// Only the clients of this broker.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Wait so long, and count only the traffic within that time. Without it, all traffic of the open connections counts.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    during: Option<Duration>,
    /// Show only so many of the clients with the most bytes.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
}

impl Clients {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let ClientSurvey { mut clients, omitted, errors } = context
            .work("Asking the brokers", |cluster| admin_client::list_clients(cluster, self.node, self.during))?;
        clients.truncate(self.limit.unwrap_or(usize::MAX));
        context.output.show(&clients, |page| page.table(table(&clients)))?;
        if omitted > 0 {
            note(&format!("warning: the brokers have left out {} with the least traffic", counted(omitted, "client")));
        }
        errors.iter().for_each(|error| note(&format!("error: {error}")));
        if errors.is_empty() { Ok(()) } else { Err(CommandError::Reported) }
    }
}

fn table(clients: &[ConnectedClient]) -> Table {
    let mut table = Table::new(&[
        "USER",
        "CLIENT-ID",
        "SOFTWARE",
        "VERSION",
        "ADDRESS",
        "LISTENER",
        "NODES",
        "CONNECTIONS",
        "REQUESTS",
        "IN",
        "OUT",
    ]);
    for ConnectedClient { identity, traffic, nodes } in clients {
        table.row(&[
            &identity.user.strip_prefix("User:").unwrap_or(&identity.user),
            &optional(identity.client_id.as_ref()),
            &optional(identity.software_name.as_ref()),
            &optional(identity.software_version.as_ref()),
            &optional(identity.address.as_ref()),
            &identity.listener,
            &joined(nodes),
            &traffic.connections,
            &traffic.requests,
            &format_size(traffic.received_bytes),
            &format_size(traffic.sent_bytes),
        ]);
    }
    table
}
