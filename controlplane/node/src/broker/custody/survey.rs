//! Finds the replicas that an earlier run, device or broker has left in need of attention.

use super::standing::{Place, Standing, replicas};
use crate::drives::Drives;
use crate::surroundings::Surroundings;
use base::{PartitionId, Uuid};

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The replicas that may have fewer records than the cluster last knew them to have.
    pub emptied: Vec<PartitionId>,
    /// The same, because their drive is an older copy.
    pub older: Vec<PartitionId>,
    pub others: Vec<PartitionId>,
    /// A controller could elect a replica that may lack records.
    pub is_wrongly_trusted: bool,
}

/// `older` are the drives that are older copies.
pub(super) fn survey(is_first_start: bool, older: &[Uuid], node: &mut Surroundings<'_>) -> Survey {
    let image = node.metadata.image();
    let mut survey = Survey::default();
    let Some(own) = node.link.hello().and_then(|hello| image.cluster.broker(hello.node_id)) else { return survey };
    if node.link.drives().has_several() {
        replicas(own, image, &Drives::default()).for_each(|(id, _)| node.link.drives_mut().settle(id, image, false));
    }
    let (link, drives) = (&*node.link, node.link.drives());
    let is_new_device = link.hello().is_some_and(|hello| hello.view_offset.is_none());
    // Once the data plane serves, its list of stored logs is out of date.
    let is_starting = !link.is_initialized();
    // Otherwise, a missing log was created just before a crash, and has never had a record.
    let has_lost_logs = is_first_start || (is_starting && link.hello().is_some_and(|it| it.damaged));
    let foreign = replicas(own, image, drives).filter(|(_, it)| it.place() == Place::Foreign).count();
    let has_bad_drive = foreign > 0 || drives.any_is_new_or_damaged() || (is_starting && !older.is_empty());
    // The metadata does not name the drive of a replica that is new or withdrawn, or whose move has just ended.
    let has_lost_drive = drives.has_several() && is_starting && has_bad_drive;
    let may_lack_unassigned = !drives.has_several() || has_lost_logs || has_bad_drive;
    for (id, standing) in replicas(own, image, drives) {
        let is_missing = || standing.is_trusted() && link.stored().is_some_and(|all| !all.contains(id));
        let is_damaged = is_starting && standing.home.is_some_and(|home| home.is_damaged);
        let is_doubtful = is_starting && standing.home.is_some_and(|home| home.is_doubtful);
        let is_older = is_starting && standing.home.map_or(!older.is_empty(), |home| older.contains(&home.id));
        let may_be_emptied = match standing.place() {
            Place::Foreign | Place::Refilling => true,
            _ if standing.has_failed_drive() => false,
            _ if is_doubtful || is_older => true,
            Place::Unassigned => may_lack_unassigned && is_missing(),
            Place::Unsupported => is_new_device && is_missing(),
            Place::Own | Place::Withdrawn => (has_lost_logs || has_lost_drive) && is_missing(),
        };
        if is_starting && is_wrongly_trusted(standing, is_damaged, may_be_emptied) {
            survey.is_wrongly_trusted = true;
        }
        if may_be_emptied && is_older && standing.place() != Place::Foreign {
            survey.older.push(id);
        } else if may_be_emptied {
            survey.emptied.push(id);
        } else if standing.is_misplaced() || standing.awaits_election() || drives.needs_attention(id) {
            survey.others.push(id);
        }
    }
    if foreign > 0 {
        tracing::info!(count = foreign, "replicas of this node were on another device; they fill again on this one");
    }
    survey
}

/// Whether a controller could elect the replica although one of several drives may have lost its records. Only then
/// does the broker register as unclean, which takes the replicas of all drives out of the eligible leaders.
fn is_wrongly_trusted(standing: Standing<'_>, is_damaged: bool, may_be_emptied: bool) -> bool {
    let stays_offline = matches!(standing.place(), Place::Withdrawn | Place::Refilling) && may_be_emptied;
    // The node may have one drive now because the other was removed.
    let is_one_of_several = standing.home.is_some() || (standing.place() == Place::Foreign && standing.is_in_elr());
    let may_lack_records = is_one_of_several && (is_damaged || may_be_emptied) && !stays_offline;
    may_lack_records && standing.is_trusted() && !standing.is_only_replica()
}
