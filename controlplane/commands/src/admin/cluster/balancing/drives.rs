//! The part of a plan that moves replicas between the drives of a broker.

use crate::admin::cluster::drives::{find_drives, not_running};
use admin_client::PlacementSurvey;
use balancer::{
    BrokerRole, DriveContents, DriveGoal, DriveMove, DrivePlan, Move, PartitionName, ReplicaState, plan_drive_moves,
};
use base::SortedSet;
use terminal::{CommandError, CommandResult};

/// The drives are named as the user has written them.
pub(crate) struct DriveDrain {
    pub node: i32,
    pub drives: Vec<String>,
    pub targets: Vec<String>,
}

#[derive(Clone, serde::Serialize)]
pub(super) struct DriveName {
    pub node: i32,
    pub name: String,
}

pub(super) struct NodeDrivePlan {
    pub node: i32,
    pub drives: Vec<DriveContents>,
    pub plan: DrivePlan,
}

#[derive(Default)]
pub(super) struct DriveProposal {
    pub plans: Vec<NodeDrivePlan>,
    pub is_drain: bool,
    pub cordon: Vec<DriveName>,
    pub uncordon: Vec<DriveName>,
    pub warnings: Vec<String>,
}

/// `None` for a topic that is deleted, or that the user may not describe.
fn state_of<'a>(survey: &'a PlacementSurvey, name: &PartitionName) -> Option<&'a ReplicaState> {
    let partitions = &survey.inventory.partitions;
    Some(&partitions[partitions.binary_search_by(|it| it.name.cmp(name)).ok()?].state)
}

/// The drives of a running broker, without the replicas that it is about to delete.
fn drives_of(survey: &PlacementSurvey, node: i32) -> Option<Vec<DriveContents>> {
    let mut drives = survey.drives.get(&node)?.clone();
    for drive in &mut drives {
        drive.replicas.retain(|name, _| state_of(survey, name).is_none_or(|state| state.replicas.contains(&node)));
    }
    Some(drives)
}

impl DriveProposal {
    /// Plans for each broker that takes part in balancing and has several drives.
    pub fn of_balance(survey: &PlacementSurvey, between_brokers: &[Move], uncordoned: &[i32]) -> DriveProposal {
        let mut proposal = DriveProposal::default();
        for node in survey.inventory.brokers.iter().filter(|it| it.role == BrokerRole::Open).map(|it| it.id) {
            if survey.drives.get(&node).is_none_or(|drives| drives.len() < 2) {
                continue;
            }
            let mut drives = drives_of(survey, node).unwrap_or_default();
            let moves = between_brokers.iter();
            let leaving: SortedSet<_> = moves.filter(|it| !it.to.contains(&node)).map(|it| &it.name).collect();
            for drive in &mut drives {
                drive.replicas.retain(|name, _| !leaving.contains(name));
                drive.is_cordoned &= !uncordoned.contains(&node);
                let place = format!("{} of node {node}", drive.name);
                if drive.has_failed {
                    proposal.warnings.push(format!("{place} has failed, and takes no replicas"));
                } else if drive.is_cordoned {
                    proposal
                        .warnings
                        .push(format!("{place} is cordoned, and stays as it is; see `pollux cluster uncordon`"));
                }
            }
            // A replica that is out of sync will grow, so it waits. But a full drive is what keeps its replicas out.
            let is_cramped =
                |name: &PartitionName| drives.iter().any(|it| it.is_short() && it.replicas.contains_key(name));
            let may_move = |name: &PartitionName| {
                state_of(survey, name)
                    .is_some_and(|it| !it.is_moving() && (it.in_sync.contains(&node) || is_cramped(name)))
            };
            let plan = plan_drive_moves(node, &drives, DriveGoal::Even(&may_move));
            proposal.add(survey, NodeDrivePlan { node, drives, plan });
        }
        proposal
    }

    fn add(&mut self, survey: &PlacementSurvey, planned: NodeDrivePlan) {
        let node = planned.node;
        if survey.own_drive_rates.contains(&node) && !planned.plan.moves.is_empty() {
            self.warnings.push(format!(
                "node {node} has its own replica.alter.log.dirs.io.max.bytes.per.second, which holds instead of \
                 --throttle; see `pollux cluster settings --node {node}`"
            ));
        }
        self.plans.push(planned);
    }

    pub fn moves(&self) -> impl Iterator<Item = &DriveMove> {
        self.plans.iter().flat_map(|planned| &planned.plan.moves)
    }
}

impl DriveDrain {
    pub(super) fn propose(&self, survey: &PlacementSurvey) -> CommandResult<DriveProposal> {
        let node = self.node;
        let mut drives = drives_of(survey, node).ok_or_else(|| not_running(node))?;
        let names: Vec<&str> = drives.iter().map(|drive| drive.name.as_str()).collect();
        let emptied = find_drives(node, &names, &self.drives)?;
        let targets = find_drives(node, &names, &self.targets)?;
        if let Some(name) = emptied.iter().find(|name| targets.contains(name)) {
            return Err(CommandError::Usage(format!("{name} is to be drained; take it out of --to-drive")));
        }
        let mut proposal = DriveProposal { is_drain: true, ..DriveProposal::default() };
        for drive in &mut drives {
            let named = DriveName { node, name: drive.name.clone() };
            let place = format!("{} of node {node}", drive.name);
            let fail = |text: &str| Err(CommandError::Failed(format!("{place} has failed{text}")));
            match (emptied.contains(&drive.name), targets.contains(&drive.name)) {
                (true, _) if drive.has_failed => {
                    return fail(", so nothing can be copied from it; replace the drive, or drain the whole node");
                }
                (true, _) if drive.is_cordoned => {}
                (true, _) if survey.can_cordon.contains(&node) => proposal.cordon.push(named),
                (true, _) => proposal.warnings.push(format!("{place} takes no cordon, so new topics may still use it")),
                (_, true) if drive.has_failed => return fail("; take it out of --to-drive"),
                (_, true) if drive.is_cordoned => proposal.uncordon.push(named),
                _ => {}
            }
            if !targets.is_empty() {
                drive.is_cordoned = !targets.contains(&drive.name);
            }
        }
        if !drives.iter().any(|drive| drive.takes_replicas() && !emptied.contains(&drive.name)) {
            return Err(CommandError::Failed(format!(
                "node {node} has no other drive that takes replicas; name a cordoned one with --to-drive, or move the \
                 replicas to other nodes with `pollux cluster drain {node}`"
            )));
        }
        let plan = plan_drive_moves(node, &drives, DriveGoal::Empty(&emptied));
        proposal.add(survey, NodeDrivePlan { node, drives, plan });
        Ok(proposal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use balancer::{BrokerFacts, DiskSpace, Inventory, PartitionFacts};

    const MIB: u64 = 1 << 20;

    /// Node 1 has two drives of 1,000 MiB. The first has two replicas of this size, which are out of sync.
    fn planned_moves(bytes: u64) -> usize {
        let names = [0, 1].map(|index| PartitionName { topic: "t".into(), index });
        let state = ReplicaState { replicas: vec![1, 2], in_sync: vec![2], leader: Some(2), ..Default::default() };
        let facts =
            |name| PartitionFacts { name, state: state.clone(), bytes, evictable_bytes: 0, wanted_replicas: None };
        let drive = |name: &str, used: u64| DriveContents {
            name: name.to_owned(),
            space: Some(DiskSpace { free: 1_000 * MIB - used, total: 1_000 * MIB }),
            ..Default::default()
        };
        let first =
            DriveContents { replicas: names.clone().map(|name| (name, bytes)).into(), ..drive("/a", 2 * bytes) };
        let survey = PlacementSurvey {
            inventory: Inventory {
                brokers: vec![BrokerFacts { id: 1, role: BrokerRole::Open, ..Default::default() }],
                partitions: names.map(facts).into(),
                ..Default::default()
            },
            metadata: client::Metadata { cluster_id: None, brokers: Vec::new(), topics: Default::default() },
            can_cordon: SortedSet::new(),
            own_rates: SortedSet::new(),
            own_drive_rates: SortedSet::new(),
            drives: [(1, vec![first, drive("/b", 0)])].into(),
            hiding: SortedSet::new(),
        };
        DriveProposal::of_balance(&survey, &[], &[]).moves().count()
    }

    #[test]
    fn a_replica_that_is_out_of_sync_moves_only_off_a_full_drive() {
        assert_eq!(planned_moves(100 * MIB), 0);
        assert_eq!(planned_moves(495 * MIB), 1);
    }
}
