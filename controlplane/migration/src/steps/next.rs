//! Chooses the next step, or refuses it.
//!
//! A node of Kafka that has no vote looks for the leader only among the old voters. So one old voter stays until all
//! nodes of Kafka have stopped. Then none of them needs the new addresses, or a restart.

use crate::listed;
use admin_client::ControllerEndpoint;
use base::SortedMap;
use serde::Serialize;

const FEWER: &str = "or add --accept-fewer-nodes";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub enum MigrationStep {
    /// The operator formats and starts the nodes of Pollux.
    StartNodes,
    MoveReplicas {
        from: Vec<i32>,
        to: Vec<i32>,
    },
    /// The operator gives nodes of Pollux the role of a controller.
    StartControllers,
    UpgradeQuorum,
    MoveVoters(VoterPlan),
    /// The operator stops these nodes, in this order.
    StopKafka {
        nodes: Vec<i32>,
    },
    CleanUp(CleanUp),
    Finished,
}

/// All additions come before the removals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VoterPlan {
    pub add: SortedMap<i32, ControllerEndpoint>,
    pub remove: Vec<i32>,
}

/// These nodes have stopped, and have no replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CleanUp {
    /// The last old voter.
    pub voter: Option<i32>,
    pub unregister: Vec<i32>,
}

/// Why the next step must not be taken, and after a semicolon what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsafeStep(pub String);

type Choice = Result<MigrationStep, UnsafeStep>;

#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    /// It runs Pollux, or the operator has named it. A node that is down tells no product.
    pub is_new: bool,
    pub runs: bool,
    pub is_broker: bool,
    pub replicas: usize,
    pub is_voter: bool,
    /// The controller listener, if it is new and has that role.
    pub listener: Option<ControllerEndpoint>,
}

#[derive(Clone, Debug, Default)]
pub struct MigrationProgress {
    pub(super) members: SortedMap<i32, Member>,
    pub(super) active_controller: i32,
    pub(super) is_quorum_dynamic: bool,
    /// What `pollux cluster health` says.
    pub(super) problems: Vec<String>,
}

impl MigrationProgress {
    /// The brokers of Pollux that run.
    pub fn new_brokers(&self) -> Vec<i32> {
        self.ids(|member| member.is_new && member.is_broker && member.runs)
    }

    fn ids(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<i32> {
        self.members.iter().filter(|(_, member)| is_wanted(member)).map(|(id, _)| *id).collect()
    }

    pub fn next_step(&self, accepts_fewer: bool) -> Choice {
        ensure_none(&self.ids(|it| !it.runs && it.replicas > 0), |ids| {
            format!(
                "these nodes are down, and have replicas: {ids}; start them, or run `pollux cluster drain` for them"
            )
        })?;
        ensure_none(&self.ids(|it| !it.runs && it.is_new), |ids| {
            format!("these new controllers do not follow the metadata log: {ids}; start them, or look at their logs")
        })?;
        if self.new_brokers().is_empty() {
            return Ok(MigrationStep::StartNodes);
        }
        if !self.ids(|it| !it.is_new && it.replicas > 0).is_empty() {
            return self.move_replicas(accepts_fewer);
        }
        if !self.ids(|it| !it.is_new && it.is_voter && it.runs).is_empty()
            && let Some(step) = self.move_voters(accepts_fewer)?
        {
            return Ok(step);
        }
        let mut running = self.ids(|it| !it.is_new && it.runs);
        running.sort_by_key(|id| self.members[id].is_voter);
        if running.is_empty() { self.clean_up(accepts_fewer) } else { Ok(MigrationStep::StopKafka { nodes: running }) }
    }

    /// A trial needs no new broker for each old one.
    pub fn ensure_ready_for_trial(&self) -> Result<(), UnsafeStep> {
        if self.new_brokers().is_empty() {
            return Err(UnsafeStep(
                "no broker of Pollux runs; start the nodes that `pollux migration check` has planned".into(),
            ));
        }
        self.ensure_healthy()
    }

    fn ensure_healthy(&self) -> Result<(), UnsafeStep> {
        match self.problems.first() {
            Some(problem) => Err(UnsafeStep(format!("the cluster is not healthy: {problem}"))),
            None => Ok(()),
        }
    }

    fn move_replicas(&self, accepts_fewer: bool) -> Choice {
        self.ensure_healthy()?;
        let (from, to) = (self.ids(|it| !it.is_new && it.is_broker), self.new_brokers());
        if to.len() < from.len() && !accepts_fewer {
            return Err(UnsafeStep(format!(
                "the brokers {} of Pollux would take all replicas of the brokers {}; start the other new nodes, {FEWER}",
                listed(to),
                listed(from)
            )));
        }
        Ok(MigrationStep::MoveReplicas { from, to })
    }

    /// `None` if the votes are where they stay until Kafka has stopped.
    fn move_voters(&self, accepts_fewer: bool) -> Result<Option<MigrationStep>, UnsafeStep> {
        let controllers = self.ids(|it| it.is_new && it.listener.is_some());
        let mut old = self.ids(|it| !it.is_new && it.is_voter);
        if controllers.is_empty() {
            return Ok(Some(MigrationStep::StartControllers));
        }
        let waiting = self.members.iter().filter(|(_, it)| it.is_new && !it.is_voter);
        let add: SortedMap<_, _> = waiting.filter_map(|(id, it)| Some((*id, it.listener.clone()?))).collect();
        let old_count = old.len();
        // The active controller leaves last, so that there is only one election.
        old.sort_by_key(|id| *id == self.active_controller);
        // One new voter would be no majority beside a stopped old one.
        old.truncate(if controllers.len() > 1 { old_count - 1 } else { old_count });
        if add.is_empty() && old.is_empty() {
            return Ok(None);
        }
        ensure_none(&self.ids(|it| it.is_voter && !it.runs), |ids| {
            format!("these voters are down: {ids}; start them, or run `pollux cluster remove-voter` for each")
        })?;
        if controllers.len() < old_count && !accepts_fewer {
            return Err(UnsafeStep(format!(
                "the controllers {} of Pollux would replace {old_count} voters; start the other new controllers, name those \
                 that are no brokers with --controller, {FEWER}",
                listed(controllers)
            )));
        }
        Ok(Some(if self.is_quorum_dynamic {
            MigrationStep::MoveVoters(VoterPlan { add, remove: old })
        } else {
            MigrationStep::UpgradeQuorum
        }))
    }

    /// A voter that is down might be one of Pollux. But only the last old one leaves an odd number of voters behind.
    fn clean_up(&self, accepts_fewer: bool) -> Choice {
        let unregister = self.ids(|it| !it.is_new);
        let staying = self.ids(|it| it.is_new && it.is_voter).len();
        let voter = match self.ids(|it| !it.is_new && it.is_voter)[..] {
            [] => None,
            [last] if staying % 2 == 1 || accepts_fewer => Some(last),
            ref down => {
                return Err(UnsafeStep(format!(
                    "these voters are down, and may be nodes of Pollux: {}; start them, or run `pollux cluster \
                     remove-voter` for each one of Kafka",
                    listed(down)
                )));
            }
        };
        Ok(if unregister.is_empty() {
            MigrationStep::Finished
        } else {
            MigrationStep::CleanUp(CleanUp { voter, unregister })
        })
    }
}

fn ensure_none(ids: &[i32], reason: fn(String) -> String) -> Result<(), UnsafeStep> {
    if ids.is_empty() { Ok(()) } else { Err(UnsafeStep(reason(listed(ids)))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One word for each node, with ids from 1 on. Its letters: `k`afka or `p`ollux if it runs, `b`roker, with
    /// `r`eplicas, `v`oter, new `c`ontroller. Node 1 is the active controller.
    fn cluster(nodes: &str) -> MigrationProgress {
        let member = |word: &str| Member {
            is_new: word.contains(['p', 'c']),
            runs: word.contains(['k', 'p']),
            is_broker: word.contains('b'),
            replicas: word.contains('r').into(),
            is_voter: word.contains('v'),
            listener: word.contains('c').then(|| "h:1".parse().unwrap()),
        };
        let members = (1..).zip(nodes.split(' ').map(member)).collect();
        MigrationProgress { members, active_controller: 1, is_quorum_dynamic: true, problems: Vec::new() }
    }

    fn voters(add: &[i32], remove: &[i32]) -> MigrationStep {
        MigrationStep::MoveVoters(VoterPlan {
            add: add.iter().map(|id| (*id, "h:1".parse().unwrap())).collect(),
            remove: remove.into(),
        })
    }

    fn clean_up(voter: Option<i32>, unregister: &[i32]) -> MigrationStep {
        MigrationStep::CleanUp(CleanUp { voter, unregister: unregister.into() })
    }

    #[test]
    fn the_cluster_tells_the_step_also_after_an_interruption() {
        let drain = MigrationStep::MoveReplicas { from: vec![1, 2, 3], to: vec![4, 5, 6] };
        for (nodes, step) in [
            ("kbrv kbrv kbrv", MigrationStep::StartNodes),
            ("kbrv kbrv kbrv pbc pbc pbc", drain.clone()),
            ("kbv kbrv kbv pbrc pbrc pbrc", drain),
            ("kbv kbv kbv pbr pbr pbr", MigrationStep::StartControllers),
            ("kbv kbv kbv pbrc pbrc pbrc", voters(&[4, 5, 6], &[2, 3])),
            ("kbv kbv kbv pbrcv pbrc pbrc", voters(&[5, 6], &[2, 3])),
            ("kbv kb kbv pbrcv pbrcv pbrcv", voters(&[], &[3])),
            ("kbv kb kb pbrcv pbrcv pbrcv", MigrationStep::StopKafka { nodes: vec![2, 3, 1] }),
            ("kbv b kb pbrcv pbrcv pbrcv", MigrationStep::StopKafka { nodes: vec![3, 1] }),
            ("bv b b pbrcv pbrcv pbrcv", clean_up(Some(1), &[1, 2, 3])),
            ("b - pbrcv pbrcv pbrcv", clean_up(None, &[1, 2])),
            ("pbrcv pbrcv pbrcv", MigrationStep::Finished),
            ("kbv pbrc", voters(&[2], &[1])),
            ("kb pbrcv", MigrationStep::StopKafka { nodes: vec![1] }),
            ("kv kv kv kb pbr pc pc pc", voters(&[6, 7, 8], &[2, 3])),
        ] {
            assert_eq!(cluster(nodes).next_step(false), Ok(step), "{nodes}");
        }
        let fixed = MigrationProgress { is_quorum_dynamic: false, ..cluster("kbv pbrc") };
        assert_eq!(fixed.next_step(false), Ok(MigrationStep::UpgradeQuorum));
    }

    #[test]
    fn an_unsafe_step_is_refused() {
        for (nodes, reason, may_be_accepted) in [
            ("kbrv kbrv brv pbc pbc pbc", "down, and have replicas: 3", false),
            ("kbv kbv kbv pbrc pbrc br", "down, and have replicas: 6", false),
            ("kbrv kbrv kbrv pbc pbc", "brokers 4, 5 of Pollux would take all", true),
            ("kbv kbv kbv pbrc pbr pbr", "would replace 3 voters", true),
            ("kbv kbv kbv pbrcv pbr pbr", "would replace 3 voters", true),
            ("kbv kbv bv pbrc pbrc pbrc", "voters are down: 3", false),
            ("kv kb pbr c", "do not follow the metadata log: 4", false),
            ("v pcv pcv pbr", "may be nodes of Pollux: 1", true),
            ("v v pcv pcv pcv pbr", "may be nodes of Pollux: 1, 2", false),
        ] {
            let refusal = cluster(nodes).next_step(false).unwrap_err();
            assert!(refusal.0.contains(reason), "{nodes}: {refusal:?}");
            assert_eq!(cluster(nodes).next_step(true).is_ok(), may_be_accepted, "{nodes}");
        }
        let ill = MigrationProgress { problems: vec!["a drive is full".to_owned()], ..cluster("kbrv pbc") };
        assert!(ill.next_step(true).is_err() && ill.ensure_ready_for_trial().is_err());
        assert!(cluster("kbrv kbrv pb").ensure_ready_for_trial().is_ok());
    }
}
