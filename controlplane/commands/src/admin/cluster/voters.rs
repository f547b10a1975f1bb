//! `pollux cluster quorum`, `add-voter`, `remove-voter` and `upgrade-quorum`.

use crate::admin::context::Context;
use admin_client::{ControllerEndpoint, NewVoter, QuorumMember, QuorumMembers};
use base::Uuid;
use serde::Serialize;
use terminal::{CommandResult, Confirmation, Page, Table, joined, optional};

#[derive(clap::Args, Debug)]
#[command(after_help = "The command waits until the node has caught up, at most for --timeout.

Examples:
  pollux cluster add-voter 2 pollux-2:9093
  pollux cluster add-voter 2 CONTROLLER://pollux-2:9093 SECURED://pollux-2:9094")]
pub(super) struct AddVoter {
    /// The node.id of the controller.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    /// Its controller listeners, as the other nodes reach them: HOST:PORT or LISTENER://HOST:PORT.
    #[arg(value_name = "ADDRESS", required = true, value_delimiter = ',')]
    endpoints: Vec<ControllerEndpoint>,
    /// The directory.id in its meta.properties [default: the one with which the node runs].
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    directory_id: Option<Uuid>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "A node with controller.quorum.auto.join.enable=true adds itself again, so stop it first.

Examples:
  pollux cluster remove-voter 3")]
pub(super) struct RemoveVoter {
    /// The node.id of the voter.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux cluster upgrade-quorum")]
pub(super) struct UpgradeQuorum {
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct QuorumChange {
    /// False if the quorum was already as it should be.
    changed: bool,
    voters: Vec<i32>,
}

impl AddVoter {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let id = self.node;
        let new = NewVoter { id, directory_id: self.directory_id, endpoints: self.endpoints };
        let changed = context.work("Adding the voter", |cluster| admin_client::add_voter(cluster, &new))?;
        let sentence = match changed {
            true => format!("Added voter {id}."),
            false => format!("Node {id} is a voter already. Its address changes only with its own `listeners`."),
        };
        report(context, changed, &sentence)
    }
}

impl RemoveVoter {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let id = self.node;
        context.confirm(self.confirmation, &format!("Remove node {id} from the voters?"))?;
        let changed = context.work("Removing the voter", |cluster| admin_client::remove_voter(cluster, id))?;
        let sentence = if changed { format!("Removed voter {id}.") } else { format!("Node {id} is no voter.") };
        report(context, changed, &sentence)
    }
}

impl UpgradeQuorum {
    pub fn run(self, context: &mut Context) -> CommandResult {
        context.confirm(self.confirmation, "Raise kraft.version to 1 for good?")?;
        let changed = context.work("Raising kraft.version", admin_client::upgrade_quorum)?;
        let sentence = match changed {
            true => {
                "Raised kraft.version to 1. On each node, replace controller.quorum.voters with \
                 controller.quorum.bootstrap.servers."
            }
            false => "kraft.version is 1 already.",
        };
        report(context, changed, sentence)
    }
}

/// After the removal of the active controller, this waits for the next one.
fn report(context: &mut Context, changed: bool, sentence: &str) -> CommandResult {
    let quorum = context.work("Asking the active controller", admin_client::quorum_members);
    let quorum =
        quorum.map_err(|error| if changed { error.with_advice("the change itself was made") } else { error })?;
    let change = QuorumChange { changed, voters: quorum.voters.iter().map(|voter| voter.id).collect() };
    context.output.show(&change, |page| {
        page.line(sentence);
        page.line(&format!("Voters: {}", joined(&change.voters)));
        if change.voters.len() == 2 {
            page.line("Two voters must both run. With a third, one may fail.");
        }
    })
}

pub(super) fn show_quorum(context: &mut Context) -> CommandResult {
    let quorum = context.work("Asking the active controller", admin_client::quorum_members)?;
    context.output.show(&quorum, |page| describe(&quorum, page))
}

fn describe(quorum: &QuorumMembers, page: &mut Page) {
    page.facts(&[
        ("CLUSTER", &optional(quorum.cluster_id.as_ref())),
        ("KRAFT-VERSION", &quorum.kraft_version),
        ("EPOCH", &quorum.epoch),
    ]);
    let mut table = Table::new(&["NODE", "ROLE", "DIRECTORY-ID", "LAG", "LAST-FETCH", "ADDRESS"]);
    let mut row = |member: &QuorumMember, role: &str| {
        let last_fetch = optional(member.silence_ms.map(|silence| format!("{}s ago", silence / 1000)));
        table.row(&[
            &member.id,
            &role,
            &optional(member.directory_id),
            &member.lag,
            &last_fetch,
            &joined(&member.endpoints),
        ]);
    };
    quorum.voters.iter().for_each(|voter| row(voter, if voter.id == quorum.leader { "leader" } else { "voter" }));
    quorum.observers.iter().for_each(|observer| row(observer, "observer"));
    page.table(table);
}
