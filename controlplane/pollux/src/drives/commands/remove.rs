//! `pollux drive remove` takes a drive off the list, in one step. It leaves the device as it is.

use super::stopped_node::{StoppedNode, report_losses};
use crate::cli::DriveRemoveArgs;
use crate::device::refuse;
use crate::drives::list::{DriveList, find_drive};
use crate::drives::namespace_id::NamespaceId;
use crate::drives::survey::Survey;
use crate::standard_output::{print_line, print_result};
use crate::start_error::StartError;
use commands::counted;
use settings::absolute;
use std::process::ExitCode;

pub(super) fn remove(args: &DriveRemoveArgs) -> Result<ExitCode, StartError> {
    let node = StoppedNode::lock(&args.node)?;
    let StoppedNode { config, configured, .. } = &node;
    let data = &config.data.directory;
    let stored = NamespaceId::of(data);
    stored.ensure_settled()?;
    let at = find_drive(&configured.drives, &args.drive)?;
    let name = configured.drives[at].name.display();
    if configured.drives.len() == 1 {
        return refuse(format!(
            "{name} is the only drive of the node; add another first, or use `pollux drive replace`"
        ));
    }
    node.ensure_losses_are_known(args.accept_loss)?;
    let survey = Survey::of(config, configured)?;
    let replicas = survey.replicas_on(at);
    if survey.drives[at].failure.is_none() && !replicas.is_empty() && !args.accept_loss {
        print_line(replicas.iter().map(|replica| replica.name.as_str()).collect::<Vec<_>>().join("\n"))?;
        return refuse(format!(
            "{name} holds {}. Start the node, and empty the drive with `pollux cluster drain {} --drive {name}`. To give \
             them up, add --accept-loss",
            counted(replicas.len(), "replica"),
            config.node.id
        ));
    }
    report_losses(&survey.sole_copies_on(at), args.accept_loss)?;
    // Without the drive, the node would create such a replica anew, and the cluster would take it for complete.
    let id = configured.drives[at].id;
    if let Some(unrecorded) = replicas.iter().find(|it| it.directory != id && !it.is_refilling && !args.accept_loss) {
        return refuse(format!(
            "{} may lie on {name}, and the cluster does not know that yet. Start the node until it is ready, and stop it. \
             Then run this command again",
            unrecorded.name
        ));
    }

    // A later addition must not give the drive an id that it has had.
    stored.addition().end()?;
    let mut drives = configured.drives.clone();
    let removed = drives.remove(at);
    DriveList::new(data, drives).write()?;
    let mut advice = format!(
        "take it out of log.dirs, data.device and cordoned.log.dirs, and run `pollux cluster uncordon {}` after the start",
        config.node.id
    );
    if removed.name == absolute(data) {
        advice += &format!(". The metadata stays in {name}, so name that folder in metadata.log.dir");
    }
    print_result(format!("node {} no longer uses {name} on {}; {advice}", config.node.id, removed.device))
}
