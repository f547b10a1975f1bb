//! The other replicas: where they listen, and which requests to them are not answered yet.

use crate::config::Config;
use crate::context::Context;
use crate::event::SentRequest;
use crate::ids::{ReplicaKey, VoterEndpoint, VoterSet};
use crate::message::{Destination, QuorumRequest, RequestId};
use base::{Monotonic, NodeId, Now, SortedMap};
use std::time::Duration;

/// What a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestPurpose {
    /// The request that this replica's role sends to each voter: Vote, BeginQuorumEpoch or EndQuorumEpoch.
    AskVoter(ReplicaKey),
    Fetch,
    FetchSnapshot,
    /// A Fetch to a replica that may know the leader.
    FindLeader,
}

#[derive(Debug)]
pub(crate) struct Peers {
    local: NodeId,
    /// The controller listeners of this replica.
    own_endpoints: Vec<VoterEndpoint>,
    bootstrap_servers: Vec<VoterEndpoint>,
    timeout: Duration,
    requests_sent: u64,
    /// Requests without an answer, and when they time out.
    pending: SortedMap<RequestId, (RequestPurpose, Monotonic)>,
    /// The leader that this replica followed last, and where that leader listens.
    last_leader: Option<(NodeId, Vec<VoterEndpoint>)>,
}

impl Peers {
    pub(crate) fn new(config: &Config) -> Peers {
        Peers {
            local: config.local.id,
            own_endpoints: config.endpoints.clone(),
            bootstrap_servers: config.bootstrap_servers.clone(),
            timeout: config.timing.request_timeout,
            requests_sent: 0,
            pending: SortedMap::new(),
            last_leader: None,
        }
    }

    pub(crate) fn send(&mut self, to: Destination, request: QuorumRequest, purpose: RequestPurpose, cx: &mut Context) {
        self.requests_sent += 1;
        let id = RequestId(self.requests_sent);
        self.pending.insert(id, (purpose, cx.now.monotonic + self.timeout));
        cx.out.send(SentRequest { id, to, request });
    }

    /// Removes a request that was answered or has failed, and returns its purpose. Returns `None` if the answer no
    /// longer matters.
    pub(crate) fn finish(&mut self, id: RequestId) -> Option<RequestPurpose> {
        self.pending.remove(&id).map(|(purpose, _)| purpose)
    }

    /// The requests that have timed out. The caller finishes them.
    pub(crate) fn timed_out(&self, now: Now) -> Vec<RequestId> {
        self.pending.iter().filter(|(_, (_, at))| *at <= now.monotonic).map(|(id, _)| *id).collect()
    }

    pub(crate) fn next_timeout(&self) -> Option<Monotonic> {
        self.pending.values().map(|(_, at)| *at).min()
    }

    /// Ignores the answers to all requests so far, because this replica's role has changed.
    pub(crate) fn forget_requests(&mut self) {
        self.pending.clear();
    }

    /// The address of a node. Prefers the listener name that this replica itself uses for controllers.
    pub(crate) fn destination(&self, node: NodeId, endpoints: &[VoterEndpoint]) -> Option<Destination> {
        let own = self.own_endpoints.first().map(|e| &e.listener);
        let endpoint = endpoints.iter().find(|e| Some(&e.listener) == own).or(endpoints.first())?.clone();
        Some(Destination { node: Some(node), endpoint })
    }

    /// Where a leader listens, if known.
    pub(crate) fn leader_endpoints(&self, leader: NodeId, voters: &VoterSet) -> Option<Vec<VoterEndpoint>> {
        match &self.last_leader {
            _ if leader == self.local => Some(self.own_endpoints.clone()),
            Some((known, endpoints)) if *known == leader => Some(endpoints.clone()),
            _ => voters.endpoints(leader),
        }
        .filter(|endpoints| !endpoints.is_empty())
    }

    pub(crate) fn remember_leader(&mut self, leader: NodeId, endpoints: Vec<VoterEndpoint>) {
        self.last_leader = Some((leader, endpoints));
    }

    /// A server that may know the leader. Each `turn` gives the next one. The suspect is asked only if it is alone.
    pub(crate) fn server(&self, turn: usize, voters: &VoterSet, suspect: Option<NodeId>) -> Option<Destination> {
        let mut servers = self.servers(voters);
        if suspect.is_some() && servers.len() > 1 {
            servers.retain(|server| server.node != suspect);
        }
        if servers.is_empty() { None } else { Some(servers.swap_remove(turn % servers.len())) }
    }

    /// The other voters, then the bootstrap servers and the last leader. Only the voters have node ids.
    pub(crate) fn servers(&self, voters: &VoterSet) -> Vec<Destination> {
        let others = voters.iter().filter(|voter| voter.key.id != self.local);
        let mut servers: Vec<Destination> =
            others.filter_map(|voter| self.destination(voter.key.id, &voter.endpoints)).collect();
        let same = |a: &VoterEndpoint, b: &VoterEndpoint| a.host == b.host && a.port == b.port;
        let last_leader = self.last_leader.as_ref().and_then(|(id, endpoints)| self.destination(*id, endpoints));
        for server in self.bootstrap_servers.iter().chain(last_leader.as_ref().map(|leader| &leader.endpoint)) {
            let is_listed = servers.iter().any(|known| same(&known.endpoint, server));
            if !is_listed && !self.own_endpoints.iter().any(|own| same(own, server)) {
                servers.push(Destination { node: None, endpoint: server.clone() });
            }
        }
        servers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{KRaftVersionRange, Voter};
    use crate::outbox::Outbox;
    use crate::replicated_log::tests::empty_log;
    use base::Uuid;

    fn endpoint(listener: &str, port: u16) -> VoterEndpoint {
        VoterEndpoint { listener: listener.into(), host: "host".into(), port }
    }

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey { id: NodeId(id), directory: Some(Uuid(id as u128)) }
    }

    fn peers() -> (Peers, VoterSet) {
        let mut config = Config::voter("cluster", key(1), vec![endpoint("CONTROLLER", 1)]);
        config.bootstrap_servers = vec![endpoint("", 1), endpoint("", 2), endpoint("", 7)];
        let voter = |id: i32| Voter {
            key: key(id),
            endpoints: vec![endpoint("OTHER", 90 + id as u16), endpoint("CONTROLLER", id as u16)],
            versions: KRaftVersionRange::OURS,
        };
        (Peers::new(&config), VoterSet::new([voter(1), voter(2), voter(3)]))
    }

    #[test]
    fn servers_take_turns_and_exclude_this_replica() {
        let (peers, voters) = peers();
        let ports: Vec<u16> = (0..4).map(|turn| peers.server(turn, &voters, None).unwrap().endpoint.port).collect();
        assert_eq!(ports, [2, 3, 7, 2]);
    }

    #[test]
    fn requests_time_out_unless_they_are_finished_or_forgotten() {
        let (mut peers, voters) = peers();
        let (mut out, now) = (Outbox::default(), Now::default());
        let mut log = empty_log(3, &mut out);
        let mut cx = Context { log: &mut log, out: &mut out, now };
        let request = QuorumRequest::EndEpoch(crate::message::EndEpochRequest {
            leader: NodeId(1),
            epoch: base::LeaderEpoch(1),
            successors: Vec::new(),
            endpoints: Vec::new(),
        });
        for turn in 0..2 {
            let to = peers.server(turn, &voters, None).unwrap();
            peers.send(to, request.clone(), RequestPurpose::FindLeader, &mut cx);
        }
        assert_eq!(peers.finish(RequestId(1)), Some(RequestPurpose::FindLeader));
        assert_eq!(peers.finish(RequestId(1)), None);
        let late = Now { monotonic: peers.next_timeout().unwrap(), ..now };
        assert_eq!((peers.timed_out(now), peers.timed_out(late)), (vec![], vec![RequestId(2)]));
        peers.forget_requests();
        assert_eq!(peers.next_timeout(), None);
    }
}
