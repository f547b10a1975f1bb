//! `pollux recover-quorum create` makes a stopped node the only voter of a new quorum.

use super::args::CreateArgs;
use super::node::{Survivor, failed, log_in, refused};
use super::wording;
use crate::directories::random;
use base::{NodeId, SortedSet, Uuid};
use daemon::{InitialVoter, NewQuorumFiles, RecoveryPlan, RecoveryRequest, SurvivingLog};
use serde::Serialize;
use std::path::Path;
use terminal::{CommandResult, OutputChoice, note};

#[derive(Serialize)]
struct Creation<'a> {
    #[serde(flatten)]
    plan: &'a RecoveryPlan,
    warnings: Vec<String>,
    /// The folder with the old files. `None` after a dry run.
    kept: Option<String>,
}

pub(super) fn run(args: &CreateArgs, output: OutputChoice) -> CommandResult {
    let node = Survivor::lock(&args.node, !args.dry_run)?;
    if let Some((kept, plan)) = earlier_recovery(&node, args)? {
        note("This node has created its quorum already. These are the results of that recovery.");
        return show(&node, &plan, Some(&kept), output, wording::plan(&plan));
    }
    let (source, replaced) = choose_logs(&node, args)?;
    let request = RecoveryRequest {
        cluster_id: Uuid::random(&mut random().map_err(failed)?),
        voter: voter(&node)?,
        lost_brokers: lost_brokers(&node, &source, args)?,
        allows_unclean_elections: args.unclean_elections,
        lowers_min_isr: args.lower_min_isr,
        earlier: node.last_ticket()?,
        settings: node.config().broker.clone(),
    };
    let (mut plan, files) = NewQuorumFiles::of_founder(&source, replaced.as_ref(), &request).map_err(refused)?;
    if args.dry_run {
        // The real run chooses another id.
        plan.cluster_id.clear();
        plan.ticket.clear();
        return show(&node, &plan, None, output, wording::plan(&plan));
    }
    wording::plan(&plan).iter().for_each(|line| note(line));
    args.confirmation.insist(&format!("Make node {} the only voter of a new quorum?", plan.voter))?;
    let kept = node.install(&files, &plan)?;
    show(&node, &plan, Some(&kept), output, Vec::new())
}

/// A repeated command must not make a second quorum, because other nodes may have the ticket of the first.
fn earlier_recovery(node: &Survivor, args: &CreateArgs) -> CommandResult<Option<(std::path::PathBuf, RecoveryPlan)>> {
    let Some((kept, report)) = node.metadata().last_report().map_err(failed)? else { return Ok(None) };
    // The report of a `join` is no plan.
    let plan = serde_json::from_str::<RecoveryPlan>(&report).ok();
    let Some(plan) = plan.filter(|plan| plan.cluster_id == node.cluster_id()) else { return Ok(None) };
    let is_repeated = match &args.from {
        _ if node.was_interrupted() => true,
        None => node.log()?.is_of_sole_voter(),
        Some(from) => !args.accept_loss && log_in(from)?.summary() == plan.source,
    };
    Ok(is_repeated.then_some((kept, plan)))
}

/// Returns the log to recover from, and the node's own if that is another one.
fn choose_logs(node: &Survivor, args: &CreateArgs) -> CommandResult<(SurvivingLog, Option<SurvivingLog>)> {
    let Some(from) = &args.from else {
        let own =
            node.log().map_err(|error| refused(format!("{error}. Give the log of another survivor with --from")))?;
        if own.is_of_sole_voter() {
            return Err(refused(
                "this node is the only voter of its quorum, so it needs no recovery; start it, or give the log of a lost \
                 quorum with --from",
            ));
        }
        return Ok((own, None));
    };
    let source = log_in(from).map_err(refused)?;
    if !node.has_belonged_to(source.cluster_id()) {
        return Err(refused(format!(
            "{} belongs to the cluster {}, but this node to {}; use a node of that cluster, or format a new one with its id",
            from.display(),
            source.cluster_id(),
            node.cluster_id()
        )));
    }
    let replaced = node.replaced_log(|own| own.end() > source.end(), args.accept_loss, "Leave out --from")?;
    Ok((source, replaced))
}

fn voter(node: &Survivor) -> CommandResult<InitialVoter> {
    let cluster = node.config().broker.cluster();
    let listener = cluster.controller_listeners.first().filter(|_| cluster.is_controller).ok_or_else(|| {
        refused("the new voter must be a controller; add controller to process.roles, and its listener to `listeners`")
    })?;
    Ok(InitialVoter {
        node: NodeId(node.config().node.id),
        directory_id: node.directory_id(),
        listener: listener.name.clone(),
        host: listener.advertised.host.clone(),
        port: listener.advertised.port,
    })
}

/// A new node with the id of an old broker has none of its records.
fn lost_brokers(node: &Survivor, source: &SurvivingLog, args: &CreateArgs) -> CommandResult<SortedSet<NodeId>> {
    let own = NodeId(node.config().node.id);
    let mut lost: SortedSet<NodeId> = args.lost_brokers.iter().copied().map(NodeId).collect();
    if node.has_run_as_broker() && lost.contains(&own) {
        return Err(refused(format!("--lost-brokers names this node, {own}; list only the brokers that are gone")));
    }
    lost.extend((!node.has_run_as_broker() && source.has_broker(own)).then_some(own));
    Ok(lost)
}

fn show(
    node: &Survivor,
    plan: &RecoveryPlan,
    kept: Option<&Path>,
    output: OutputChoice,
    mut lines: Vec<String>,
) -> CommandResult {
    match kept {
        Some(kept) => lines.extend(wording::next_steps(plan, node.config(), kept)),
        None => lines.push("This was a dry run, so nothing was changed.".to_owned()),
    }
    let creation = Creation { plan, warnings: wording::warnings(plan), kept: kept.map(|it| it.display().to_string()) };
    output.show(&creation, |page| lines.iter().for_each(|line| page.line(line)))
}
