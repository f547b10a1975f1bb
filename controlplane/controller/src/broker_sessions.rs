//! What the active controller knows about brokers from their heartbeats, like Kafka's BrokerHeartbeatManager. This is
//! not in the metadata log: a new controller starts with a fresh session for every broker that is not fenced.

use crate::placement::UsableBroker;
use base::{BrokerEpoch, Monotonic, NodeId, SortedMap, SortedSet};
use image::ClusterImage;
use std::time::Duration;
use wire::MetadataRecordKind;
use wire::messages::BrokerHeartbeatRequest;

/// The states of Kafka's BrokerControlState.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl BrokerControlState {
    pub fn is_fenced(self) -> bool {
        matches!(self, BrokerControlState::Fenced | BrokerControlState::ShutdownNow)
    }
}

#[derive(Debug)]
pub struct BrokerSessions {
    session_timeout: Duration,
    brokers: SortedMap<NodeId, BrokerActivity>,
    last_heartbeats: SortedMap<(NodeId, BrokerEpoch), Monotonic>,
    /// Brokers whose leaderships were too many to move in one event. Their fence is finished even if nobody asks again.
    unfinished_fences: SortedMap<NodeId, BrokerEpoch>,
    /// Brokers that are leaving their ISRs in several events, for a shutdown or because their directories have failed.
    unfinished_removals: SortedSet<NodeId>,
}

#[derive(Clone, Debug)]
struct BrokerActivity {
    fenced: bool,
    /// The metadata offset that the broker has applied. `None` until it reports one.
    offset: Option<i64>,
    /// Present during a controlled shutdown. The broker may stop once all other active brokers have applied this
    /// offset, because then they know the new leaders.
    shutdown_offset: Option<i64>,
}

impl BrokerSessions {
    /// The sessions at the start of a leadership.
    pub fn new(session_timeout: Duration, cluster: &ClusterImage, now: Monotonic) -> BrokerSessions {
        let mut sessions = BrokerSessions {
            session_timeout,
            brokers: SortedMap::new(),
            last_heartbeats: SortedMap::new(),
            unfinished_fences: SortedMap::new(),
            unfinished_removals: SortedSet::new(),
        };
        for broker in cluster.brokers.values() {
            sessions.registered(broker.id, broker.fenced);
            if !broker.fenced {
                sessions.last_heartbeats.insert((broker.id, broker.epoch), now);
            }
        }
        sessions
    }

    /// Follows the registrations in the log. `cluster` is the state after the record.
    pub fn on_record(&mut self, record: &MetadataRecordKind, cluster: &ClusterImage) {
        use MetadataRecordKind as Kind;
        let (id, starts_over) = match record {
            Kind::RegisterBroker(record) => (record.broker_id, true),
            Kind::UnregisterBroker(record) => (record.broker_id, true),
            Kind::BrokerRegistrationChange(record) => (record.broker_id, false),
            _ => return,
        };
        let id = NodeId(id);
        if starts_over {
            self.remove(id);
        }
        if let Some(broker) = cluster.broker(id) {
            self.registered(id, broker.fenced);
        }
    }

    fn registered(&mut self, id: NodeId, fenced: bool) {
        let broker = self.brokers.entry(id).or_insert(BrokerActivity { fenced, offset: None, shutdown_offset: None });
        let offset = if broker.fenced == fenced { None } else { broker.offset };
        self.update(id, fenced, offset);
    }

    pub fn remove(&mut self, id: NodeId) {
        self.brokers.remove(&id);
    }

    /// Notes a broker's new state and its metadata offset after a heartbeat.
    pub fn update(&mut self, id: NodeId, fenced: bool, offset: Option<i64>) {
        let Some(broker) = self.brokers.get_mut(&id) else { return };
        broker.fenced = fenced;
        broker.offset = offset;
        if fenced {
            broker.shutdown_offset = None;
            self.unfinished_fences.remove(&id);
            self.unfinished_removals.remove(&id);
        }
    }

    pub fn heartbeat_received(&mut self, id: NodeId, epoch: BrokerEpoch, now: Monotonic) {
        self.last_heartbeats.insert((id, epoch), now);
    }

    pub fn has_session(&self, id: NodeId, epoch: BrokerEpoch, now: Monotonic) -> bool {
        self.last_heartbeats.get(&(id, epoch)).is_some_and(|heartbeat| !self.is_expired(*heartbeat, now))
    }

    fn is_expired(&self, heartbeat: Monotonic, now: Monotonic) -> bool {
        now.since(heartbeat) > self.session_timeout
    }

    /// The next broker to fence because its session has ended. Each session is returned once.
    pub fn take_expired(&mut self, now: Monotonic) -> Option<(NodeId, BrokerEpoch)> {
        if let Some(unfinished) = self.unfinished_fences.pop_first() {
            return Some(unfinished);
        }
        let expired = self.last_heartbeats.iter().find(|(_, heartbeat)| self.is_expired(**heartbeat, now));
        let key = *expired?.0;
        self.last_heartbeats.remove(&key);
        Some(key)
    }

    /// `take_expired` returns this broker again, because it still leads partitions.
    pub fn continue_fencing(&mut self, id: NodeId, epoch: BrokerEpoch) {
        self.unfinished_fences.insert(id, epoch);
    }

    pub fn continue_removal(&mut self, id: NodeId) {
        self.unfinished_removals.insert(id);
    }

    /// Returns true if the broker's last heartbeat left a removal unfinished.
    pub fn take_removal(&mut self, id: NodeId) -> bool {
        self.unfinished_removals.remove(&id)
    }

    /// The brokers that have left only some of their ISRs so far.
    pub fn leaving(&self) -> Vec<NodeId> {
        self.unfinished_fences.keys().chain(&self.unfinished_removals).copied().collect()
    }

    /// The controller could read no heartbeats for so long.
    pub fn prolong(&mut self, pause: Duration, now: Monotonic) {
        self.last_heartbeats.values_mut().for_each(|heartbeat| *heartbeat = now.min(*heartbeat + pause));
    }

    /// The brokers that may get new replicas.
    pub fn usable_brokers(&self, cluster: &ClusterImage) -> Vec<UsableBroker> {
        let is_shutting_down =
            |id: NodeId| self.brokers.get(&id).is_some_and(|broker| broker.shutdown_offset.is_some());
        let usable = cluster.brokers.values().filter(|b| !is_shutting_down(b.id) && b.has_uncordoned_directory());
        usable.map(|b| UsableBroker { id: b.id, rack: b.rack.clone(), fenced: b.fenced }).collect()
    }

    /// Starts a controlled shutdown. The records that move the broker's leaderships end at `offset`. Later calls change
    /// nothing.
    pub fn begin_shutdown(&mut self, id: NodeId, offset: i64) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.shutdown_offset.get_or_insert(offset);
        }
    }

    /// The metadata offset that every active broker has applied.
    fn lowest_active_offset(&self) -> i64 {
        let active = self.brokers.values().filter(|broker| !broker.fenced && broker.shutdown_offset.is_none());
        active.map(|broker| broker.offset.unwrap_or(-1)).min().unwrap_or(i64::MAX)
    }

    pub fn state(&self, id: NodeId) -> BrokerControlState {
        match self.brokers.get(&id) {
            Some(broker) if broker.shutdown_offset.is_some() => BrokerControlState::ControlledShutdown,
            Some(broker) if !broker.fenced => BrokerControlState::Unfenced,
            _ => BrokerControlState::Fenced,
        }
    }

    /// The state after a heartbeat. `registered_at` is the metadata offset of the broker's registration.
    pub fn next_state(
        &self,
        request: &BrokerHeartbeatRequest,
        registered_at: i64,
        leads_partitions: bool,
    ) -> BrokerControlState {
        use BrokerControlState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};
        let id = NodeId(request.broker_id);
        match self.state(id) {
            Fenced if request.want_shut_down => ShutdownNow,
            // A broker must have read its own registration before it serves clients.
            Fenced if !request.want_fence && request.current_metadata_offset >= registered_at => Unfenced,
            Fenced => Fenced,
            Unfenced if request.want_fence && request.want_shut_down => ShutdownNow,
            Unfenced if request.want_fence => Fenced,
            Unfenced if request.want_shut_down && leads_partitions => ControlledShutdown,
            Unfenced if request.want_shut_down => ShutdownNow,
            Unfenced => Unfenced,
            ControlledShutdown => {
                let offset = self.brokers.get(&id).and_then(|broker| broker.shutdown_offset);
                let others_know = offset.is_some_and(|offset| offset <= self.lowest_active_offset());
                if !leads_partitions && others_know { ShutdownNow } else { ControlledShutdown }
            }
            ShutdownNow => ShutdownNow,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use BrokerControlState::{ControlledShutdown, Fenced, ShutdownNow, Unfenced};

    /// A heartbeat of broker 1, which has read the metadata up to offset 10.
    fn heartbeat(want_shut_down: bool) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: 1,
            current_metadata_offset: 10,
            want_fence: false,
            want_shut_down,
            ..Default::default()
        }
    }

    fn sessions(brokers: &[(i32, bool)]) -> BrokerSessions {
        let mut sessions = BrokerSessions::new(Duration::from_secs(9), &ClusterImage::default(), Monotonic(0));
        brokers.iter().for_each(|(id, fenced)| sessions.registered(NodeId(*id), *fenced));
        sessions
    }

    #[test]
    fn a_broker_is_unfenced_once_it_has_read_its_registration() {
        let sessions = sessions(&[(1, true)]);
        assert_eq!(sessions.next_state(&heartbeat(false), 11, false), Fenced);
        assert_eq!(sessions.next_state(&heartbeat(false), 10, false), Unfenced);
    }

    #[test]
    fn a_broker_stops_once_the_others_know_the_new_leaders() {
        let mut sessions = sessions(&[(1, false), (2, false)]);
        assert_eq!(sessions.next_state(&heartbeat(true), 0, false), ShutdownNow);
        assert_eq!(sessions.next_state(&heartbeat(true), 0, true), ControlledShutdown);
        sessions.begin_shutdown(NodeId(1), 20);
        for (offset, leads, expected) in
            [(19, false, ControlledShutdown), (20, true, ControlledShutdown), (20, false, ShutdownNow)]
        {
            sessions.update(NodeId(2), false, Some(offset));
            assert_eq!(sessions.next_state(&heartbeat(true), 0, leads), expected, "{offset} {leads}");
        }
    }

    #[test]
    fn an_expired_session_is_returned_once_unless_fencing_continues() {
        let mut sessions = sessions(&[(1, false)]);
        let (id, epoch, second) = (NodeId(1), BrokerEpoch(5), 1_000_000_000);
        sessions.heartbeat_received(id, epoch, Monotonic(second));
        assert!(sessions.has_session(id, epoch, Monotonic(10 * second)));
        assert_eq!(sessions.take_expired(Monotonic(10 * second)), None);
        let late = Monotonic(10 * second + 1);
        assert_eq!(sessions.take_expired(late), Some((id, epoch)));
        assert_eq!(sessions.take_expired(late), None);
        sessions.continue_fencing(id, epoch);
        assert_eq!((sessions.take_expired(late), sessions.take_expired(late)), (Some((id, epoch)), None));
    }
}
