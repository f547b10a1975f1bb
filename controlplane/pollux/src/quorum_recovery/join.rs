//! `pollux recover-quorum join` moves a stopped survivor to a recovered quorum.

use super::args::JoinArgs;
use super::node::{Survivor, failed, refused};
use super::wording;
use base::NodeId;
use daemon::{NewQuorumFiles, RecoveryTicket};
use serde::Serialize;
use terminal::{CommandResult, OutputChoice, note};

#[derive(Serialize)]
struct Joining {
    node: i32,
    cluster_id: String,
    /// False after a dry run, and if the node had joined before.
    changed: bool,
    /// The folder with the old files, if they were changed.
    kept: Option<String>,
}

pub(super) fn run(args: &JoinArgs, output: OutputChoice) -> CommandResult {
    let node = Survivor::lock(&args.node, !args.dry_run)?;
    let id = node.config().node.id;
    let cluster_id = args.ticket.cluster_id();
    let unchanged = Joining { node: id, cluster_id: cluster_id.clone(), changed: false, kept: None };
    if node.cluster_id() == cluster_id {
        return output.show(&unchanged, |page| page.line(&format!("Node {id} belongs to the new quorum. Start it.")));
    }
    ensure_may_join(&node, &args.ticket)?;
    let way_to_keep_it =
        "Copy this node's folder controlplane to the new voter and run `create --from COPY --accept-loss` there";
    node.replaced_log(|own| args.ticket.is_older_than(own), args.accept_loss, way_to_keep_it)?;
    if args.dry_run {
        return output.show(&unchanged, |page| page.line(&format!("Node {id} can join. Nothing was changed.")));
    }
    note(
        "The node will follow the leaders of the new quorum, and drop the records of their partitions that they lack. \
         `pollux export` can save those first. It keeps the partitions that the new metadata does not assign to it.",
    );
    args.confirmation.insist(&format!("Move node {id} to the cluster {cluster_id}?"))?;
    let metadata = crate::directories::controlplane_path(&node.config().data.directory);
    let files = NewQuorumFiles::of_observer(&metadata, &cluster_id).map_err(failed)?;
    let kept = node.install(&files, &serde_json::json!({ "ticket": args.ticket.to_string() }))?.display().to_string();
    output.show(&Joining { changed: true, kept: Some(kept.clone()), ..unchanged }, |page| {
        page.line(&format!("Node {id} now belongs to the cluster {cluster_id}. Its old metadata is in {kept}."));
        wording::configured_id(node.config(), &cluster_id).iter().for_each(|line| page.line(line));
        page.line("Start the node. It has no vote until `pollux cluster add-voter` gives it one.");
    })
}

fn ensure_may_join(node: &Survivor, ticket: &RecoveryTicket) -> CommandResult {
    if node.has_belonged_to(&ticket.cluster_id()) {
        return Err(refused("this node has left the quorum of that ticket; give the ticket of the last recovery"));
    }
    if !node.has_belonged_to(ticket.former_cluster_id()) {
        return Err(refused(format!(
            "the ticket is for nodes of the cluster {}, but this node belongs to {}; check the ticket and the node",
            ticket.former_cluster_id(),
            node.cluster_id()
        )));
    }
    // Logs that have different records under one leader epoch would pass for equal, so no flag overrides this.
    if ticket.may_repeat_numbers(node.log().ok().as_ref(), node.last_ticket()?.as_ref()) {
        return Err(refused(
            "this node has been in another recovered quorum, whose epochs and producer ids the quorum of this ticket \
             gives out again. Run `create --from LOG --accept-loss` on the voter of this node's quorum, with the log that \
             you want, and join the others to it. If the quorum of this ticket has been started too, wipe its nodes instead \
             of joining them",
        ));
    }
    let cluster = node.config().broker.cluster();
    // Static voters with empty logs could elect one of themselves under the new cluster id.
    if cluster.voter(NodeId(node.config().node.id)).is_some() {
        return Err(refused(
            "controller.quorum.voters names this node, but it has no vote in the new quorum; replace that setting with \
             controller.quorum.bootstrap.servers",
        ));
    }
    if !cluster.has_peers {
        return Err(refused(
            "the settings name no other node; add the new voter to controller.quorum.bootstrap.servers",
        ));
    }
    Ok(())
}
