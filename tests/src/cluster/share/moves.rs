//! Moves each role of one queue to the last node and back, and pauses its leader. Each result is known exactly.

use super::membership::Membership;
use super::session::{Decision, Session};
use super::state::{self, ACKNOWLEDGED, ARCHIVED, AVAILABLE};
use crate::applications::share::delivery::Acknowledgement::{self, Accept, Reject, Release};
use crate::applications::share::delivery::{Delivery, deliveries, ensure_equal, value_at};
use crate::applications::share::letters::{Cause, DeadLetter};
use crate::applications::share::place::Place;
use crate::applications::share::queue::Queue;
use crate::cluster::leaders::{self, OFFSETS_TOPIC};
use crate::node::succeeded;
use crate::{Result, wait};
use base::SHARE_TOPIC;
use harness::cluster::{Cluster, Product, eventually};
use wire::ErrorCode;
use wire::messages::DeleteGroupsRequest;

/// The share coordinator begins on this node. It is never paused, so clients ask it for the way.
const STEADY_NODE: i32 = 2;
/// The answer to each record of a batch, and the state that it leaves. The first record holds the start offset back.
const ANSWERS: [(Acknowledgement, i8); 5] =
    [(Release, AVAILABLE), (Accept, ACKNOWLEDGED), (Reject, ARCHIVED), (Release, AVAILABLE), (Accept, ACKNOWLEDGED)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    Leader,
    ShareCoordinator,
    GroupCoordinator,
    DeadLetterLeader,
}

impl Role {
    const ALL: [Role; 4] = [Role::Leader, Role::ShareCoordinator, Role::GroupCoordinator, Role::DeadLetterLeader];

    fn topic(self, place: &Place) -> &str {
        match self {
            Role::Leader => &place.topic,
            Role::ShareCoordinator => SHARE_TOPIC,
            Role::GroupCoordinator => OFFSETS_TOPIC,
            Role::DeadLetterLeader => &place.letters_topic,
        }
    }

    fn home(self) -> i32 {
        match self {
            Role::Leader | Role::GroupCoordinator => 1,
            Role::ShareCoordinator | Role::DeadLetterLeader => STEADY_NODE,
        }
    }
}

pub(super) struct Moves<'a> {
    cluster: &'a mut Cluster,
    queue: Queue,
    place: Place,
    member: Membership,
    session: Option<Session>,
    /// The leader epoch before the last move of the leader.
    former_epoch: Option<i32>,
}

impl<'a> Moves<'a> {
    pub(super) fn begin(cluster: &'a mut Cluster) -> Result<Moves<'a>> {
        let queue = Queue::create(&cluster.addresses(), "moved", "delete")?;
        let place = Place { bootstrap: vec![cluster.member(STEADY_NODE).address], ..queue.place().clone() };
        Role::ALL.iter().try_for_each(|role| leaders::move_to(cluster, role.topic(&place), role.home()))?;
        let member = Membership::join(&place)?;
        Ok(Moves { cluster, queue, place, member, session: None, former_epoch: None })
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.queue.expect_letters(&[])?;
        self.member.leave()
    }

    fn last_node(&self) -> i32 {
        self.cluster.members.len() as i32
    }

    fn product(&mut self, role: Role) -> Result<Product> {
        let id = leaders::current(self.cluster, role.topic(&self.place))?;
        Ok(self.cluster.member(id).product)
    }

    fn leader_epoch(&self) -> Result<i32> {
        eventually(|| Ok(self.cluster.partitions(&self.place.topic)?[0].leader_epoch))
    }

    fn move_role(&mut self, role: Role, to: i32) -> Result<()> {
        leaders::move_to(self.cluster, role.topic(&self.place), to)
    }

    /// Fetches until these records are acquired. After an error, it asks for the leader again.
    fn take(&mut self, expected: &[Delivery]) -> Result<()> {
        let mut found = Vec::new();
        eventually(|| {
            let connect = || Session::connect(&self.place, &self.member);
            let mut session = self.session.take().map_or_else(connect, Ok)?;
            found.extend(session.fetch()?.into_iter().map(|record| (record.delivery, record.value)));
            self.session = Some(session);
            if found.len() < expected.len() { Err(format!("{found:?} came of {expected:?}").into()) } else { Ok(()) }
        })?;
        ensure_equal("the records", found, expected.iter().map(|one| (*one, Some(value_at(one.offset)))).collect())
    }

    fn acknowledge(&mut self, delivery: Delivery, kind: Acknowledgement) -> Result<()> {
        self.session.as_mut().expect("the record was taken").acknowledge(&[Decision { delivery, kind }])
    }

    /// Leaves a batch half finished, moves a role, and finishes the batch. Returns the kind of the round.
    pub(super) fn move_next(&mut self, number: usize) -> Result<String> {
        let role = Role::ALL[number / 2 % Role::ALL.len()];
        let offsets = self.queue.write(&["key"; ANSWERS.len()])?;
        let first = offsets.start;
        let batch = deliveries(offsets, 1);
        self.take(&batch)?;
        // Each request makes a record of its own in the state topic. A new coordinator needs all of them.
        batch.iter().zip(ANSWERS).try_for_each(|(delivery, (kind, _))| self.acknowledge(*delivery, kind))?;
        let key = Some("key".to_owned());
        self.queue.expect_letters(&[DeadLetter { offset: first + 2, count: 1, cause: Cause::Rejected, key }])?;
        let released = deliveries([first, first + 3], 2);
        self.queue.expect_lag(released.len() as i64)?;
        let epoch = self.leader_epoch()?;
        let stored = state::read(&self.place, epoch)?;
        let expected: Vec<_> = batch.into_iter().zip(ANSWERS.map(|(_, state)| state)).collect();
        ensure_equal("the state before the move", &state::offsets_from(&stored, first), &expected)?;

        let from = self.product(role)?;
        self.move_role(role, if number.is_multiple_of(2) { self.last_node() } else { role.home() })?;
        if role == Role::Leader {
            self.former_epoch = Some(epoch);
        }
        eventually(|| self.member.heartbeat())?;
        self.take(&released)?;
        // This comes before the test's own read, which would fence the former leader by itself.
        self.former_epoch.map_or(Ok(()), |former| state::ensure_fenced(&self.place, former, stored.state_epoch))?;
        let loaded = state::read(&self.place, self.leader_epoch()?)?;
        ensure_equal("the state after the move", &state::offsets_from(&loaded, first), &expected)?;
        self.queue.expect_lag(released.len() as i64)?;
        released.into_iter().try_for_each(|delivery| self.acknowledge(delivery, Accept))?;
        self.queue.expect_lag(0)?;
        self.create_and_delete_group(number)?;
        Ok(format!("move of the {role:?} from {from:?} to {:?}", self.product(role)?))
    }

    /// The group coordinator initializes and deletes state in the share coordinator.
    fn create_and_delete_group(&self, number: usize) -> Result<()> {
        let place = Place { group: format!("visitors-{number}"), ..self.place.clone() };
        let epoch = self.leader_epoch()?;
        Membership::join(&place)?.leave()?;
        succeeded("ReadShareGroupState", Some(state::read(&place, epoch)?.error_code))?;
        let request = DeleteGroupsRequest { groups_names: vec![place.group.as_str().into()], ..Default::default() };
        let results = place.group_coordinator()?.call(2, &request)?.results;
        succeeded("DeleteGroups", results.first().map(|result| result.error_code))?;
        let error = ErrorCode::from_code(state::read(&place, epoch)?.error_code);
        ensure_equal("a read of deleted state", error, Some(ErrorCode::InvalidRequest))
    }

    /// The leader stands still with an accept in its socket, until its successor has delivered the record again.
    pub(super) fn pause_leader(&mut self, number: usize) -> Result<String> {
        let is_leader_home = number.is_multiple_of(2);
        let leader = if is_leader_home { Role::Leader.home() } else { self.last_node() };
        self.move_role(Role::Leader, leader)?;
        self.move_role(Role::ShareCoordinator, if is_leader_home { self.last_node() } else { STEADY_NODE })?;
        let offset = self.queue.write(&["key"])?.start;
        let delivery = Delivery { offset, count: 1 };
        self.take(&[delivery])?;
        let mut former = self.session.take().expect("the record was taken");

        let paused = self.cluster.member(leader).pause()?;
        let correlation = former.send_acknowledgements(&[Decision { delivery, kind: Accept }])?;
        let address = self.cluster.member(leader).address;
        eventually(|| match self.place.leader_address(&self.place.topic)? == address {
            true => Err("the paused node still leads".into()),
            false => Ok(()),
        })?;
        // An acquisition is not stored, so the successor counts from 1.
        self.take(&[delivery])?;
        drop(paused);
        let refusal = match former.receive_confirmation(correlation) {
            Ok(()) => return Err("a former leader has confirmed an accept".into()),
            Err(fault) if wait::is_timeout(&fault) => return Err(format!("the former leader: {fault}").into()),
            Err(refusal) => refusal,
        };

        // The first node leads again, and loads the state. A stored accept would outweigh the release.
        self.acknowledge(delivery, Release)?;
        self.move_role(Role::Leader, leader)?;
        let again = Delivery { offset, count: 2 };
        self.session = Some(former);
        self.take(&[again])?;
        self.acknowledge(again, Accept)?;
        self.queue.expect_lag(0)?;
        eventually(|| self.member.heartbeat())?;
        let coordinator = self.product(Role::ShareCoordinator)?;
        Ok(format!("pause of {:?} with a coordinator of {coordinator:?}: {refusal}", self.product(Role::Leader)?))
    }
}
