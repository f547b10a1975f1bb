//! Decides whether a connection's next request may begin as far as this node is concerned. (`connection/mod.rs` decides
//! whether it may begin beside the requests before it.)
//!
//! Requests about the cluster wait after a start until the control plane says that this node is in service. Until then
//! the saved view may have no broker, since a clean stop fences the node, and it may lack the newest topics. Clients
//! that got such responses waited for minutes.

use crate::cluster::client_view::ClientView;
use crate::cluster::view_requests::is_about_cluster;
use crate::connection::end_reason::EndReason;
use crate::forward::link_credit::LinkCredit;
use crate::limits::UNFENCED_TIME_MAX;
use crate::outputs::Timer;
use crate::request::Request;
use crate::route::{is_telemetry, may_go_up};
use base::{ColdSort, CoreId, CoreSet, IdMap, Monotonic, NodeId, TimerToken, TimerWheel};
use handoff::Command;
use link::WHOLE_REQUEST_BYTES_MAX;
use net::StreamId;
use view::View;
use wire::ApiKey;

/// Which requests may begin while storage has too much to do (nvme/README.md rule 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    Open,
    /// The journal has too much to write.
    NoProduce,
}

impl Gate {
    fn admits(self, api: ApiKey) -> bool {
        match self {
            Gate::Open => true,
            Gate::NoProduce => api != ApiKey::Produce,
        }
    }
}

#[derive(Debug)]
pub struct Admission {
    gate: Gate,
    /// The cores that have too many messages of this one (dataplane/README.md rule 4).
    slow_cores: CoreSet,
    /// Connections whose last request went to such a core. They begin no further one.
    held: IdMap<StreamId, CoreId>,
    /// Armed while requests about the cluster wait.
    startup_timer: Option<TimerToken>,
    credit: LinkCredit,
    /// Cores that lead partitions which are cut off from the cluster.
    cut_off_cores: u16,
}

impl Admission {
    pub fn new(now: Monotonic, cores: u16, timers: &mut TimerWheel<Timer>) -> Admission {
        let startup_timer = Some(timers.insert(now + UNFENCED_TIME_MAX, Timer::Startup));
        Admission {
            gate: Gate::Open,
            slow_cores: CoreSet::default(),
            held: IdMap::default(),
            startup_timer,
            credit: LinkCredit::new(cores),
            cut_off_cores: 0,
        }
    }

    /// Whether the request may begin now.
    #[inline]
    pub fn admits(&mut self, stream: StreamId, request: &Request) -> bool {
        let api = request.info.api;
        // Without credit, telemetry is refused at once.
        let needs_credit = may_go_up(api) && !is_telemetry(api);
        let is_held = !self.held.is_empty() && self.held.contains_key(&stream);
        self.gate.admits(api)
            && !is_held
            && !self.awaits_startup(api)
            && (!needs_credit || self.has_credit(stream, request))
    }

    pub fn is_gate_open(&self) -> bool {
        self.gate == Gate::Open && self.held.is_empty()
    }

    pub fn slow_cores(&self) -> &CoreSet {
        &self.slow_cores
    }

    /// Returns the connections that may go on now, in a fixed order.
    pub fn set_slow_cores(&mut self, cores: CoreSet) -> Vec<StreamId> {
        let released = self.held.extract_if(|_, core| !cores.contains(*core));
        let mut released: Vec<StreamId> = released.map(|(stream, _)| stream).collect();
        released.cold_sort();
        self.slow_cores = cores;
        released
    }

    /// A request of the connection has led to these commands.
    #[inline]
    pub fn on_commands(&mut self, stream: StreamId, commands: &[(CoreId, Command)]) {
        if let Some((core, _)) = commands.iter().find(|(core, _)| self.slow_cores.contains(*core)) {
            self.held.insert(stream, *core);
        }
    }

    pub fn on_closed(&mut self, stream: StreamId) {
        self.held.remove(&stream);
    }

    pub fn on_cut_off(&mut self, is_cut_off: bool) {
        self.cut_off_cores = if is_cut_off { self.cut_off_cores + 1 } else { self.cut_off_cores - 1 };
    }

    /// Why the view must not answer a request. The client then asks another broker.
    pub fn refusal(&self, cluster: ClientView<'_>, api: ApiKey) -> Option<EndReason> {
        if !is_about_cluster(api) {
            return self.coordinator_refusal(api);
        }
        if self.cut_off_cores > 0 {
            return Some(EndReason::CutOff(api));
        }
        cluster.endpoints().next().is_none().then_some(EndReason::NoBrokerInService(api))
    }

    /// No marker leaves or reaches a node that is cut off. Its coordinators would answer CONCURRENT_TRANSACTIONS or
    /// UNSTABLE_OFFSET_COMMIT for good, and clients look for no other coordinator after these errors.
    pub fn coordinator_refusal(&self, api: ApiKey) -> Option<EndReason> {
        use ApiKey::{AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, OffsetFetch, TxnOffsetCommit};
        let awaits_markers = matches!(
            api,
            InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn | OffsetFetch
        );
        (awaits_markers && self.cut_off_cores > 0).then_some(EndReason::CutOff(api))
    }

    /// Whether a request that may not begin now may have to wait for seconds.
    pub fn is_long_wait(&self, stream: StreamId, api: ApiKey) -> bool {
        self.credit.has_waiting(stream) || self.awaits_startup(api)
    }

    /// Returns whether requests that wait have to be looked at again.
    pub fn set_gate(&mut self, gate: Gate) -> bool {
        std::mem::replace(&mut self.gate, gate) != gate
    }

    /// Returns whether requests about the cluster need not wait any longer: the control plane says that this node is in
    /// service.
    pub fn on_view(&mut self, view: &View, node: NodeId, timers: &mut TimerWheel<Timer>) -> bool {
        let in_service = || view.broker(node).is_some_and(|broker| !broker.fenced);
        let Some(timer) = self.startup_timer.filter(|_| view.is_confirmed() && in_service()) else { return false };
        timers.cancel(timer);
        self.end_startup();
        true
    }

    /// Requests about the cluster wait no longer. If the control plane has not come, they are answered from the saved
    /// view.
    pub fn end_startup(&mut self) {
        self.startup_timer = None;
    }

    pub fn credit(&mut self) -> &mut LinkCredit {
        &mut self.credit
    }

    pub fn credit_counts(&self) -> (usize, u64) {
        self.credit.counts()
    }

    fn awaits_startup(&self, api: ApiKey) -> bool {
        self.startup_timer.is_some() && is_about_cluster(api)
    }

    fn has_credit(&mut self, stream: StreamId, request: &Request) -> bool {
        // The body of a large request takes no credit: it is sent only when the control plane asks for it.
        let bytes = Some(request.frame.len()).filter(|bytes| *bytes <= WHOLE_REQUEST_BYTES_MAX).unwrap_or(0);
        self.credit.admit(stream, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{broker, view};
    use crate::test_streams::streams;
    use arena::BufferRef;
    use base::ListenerId;
    use bytes::BytesMut;
    use wire::messages::{ApiVersionsRequest, MetadataRequest, ProduceRequest};

    fn request<R: wire::Request>(version: i16) -> Request {
        let mut frame = BytesMut::new();
        wire::encode_request(&mut frame, version, 1, None, &R::default()).unwrap();
        Request::parse(ListenerId(0), BufferRef::from_vec(frame[4..].to_vec())).unwrap()
    }

    #[test]
    fn a_node_that_is_cut_off_refuses_what_waits_for_markers() {
        let mut admission = Admission::new(Monotonic::ZERO, 1, &mut TimerWheel::new(Monotonic::ZERO));
        for is_cut_off in [true, false] {
            admission.on_cut_off(is_cut_off);
            let apis = [ApiKey::EndTxn, ApiKey::OffsetFetch, ApiKey::Heartbeat];
            assert_eq!(apis.map(|api| admission.coordinator_refusal(api).is_some()), [is_cut_off, is_cut_off, false]);
        }
    }

    #[test]
    fn requests_about_the_cluster_wait_until_the_node_is_in_service() {
        let [stream] = streams();
        let mut timers = TimerWheel::new(Monotonic::ZERO);
        let mut admission = Admission::new(Monotonic::ZERO, 1, &mut timers);
        assert!(admission.admits(stream, &request::<ApiVersionsRequest>(3)));
        assert!(!admission.admits(stream, &request::<MetadataRequest>(12)));
        assert!(!admission.on_view(&view(vec![broker(1, true, &["A"])]), NodeId(1), &mut timers), "it is fenced");
        assert!(admission.on_view(&view(vec![broker(1, false, &["A"])]), NodeId(1), &mut timers));
        assert!(admission.admits(stream, &request::<MetadataRequest>(12)) && timers.next_deadline().is_none());
    }

    #[test]
    fn a_slow_core_holds_back_only_the_connections_that_use_it() {
        let [to_slow, to_other] = streams();
        let mut admission = Admission::new(Monotonic::ZERO, 3, &mut TimerWheel::new(Monotonic::ZERO));
        let to = |core| [(CoreId(core), Command::Cancel(crate::outputs::NO_REQUEST))];
        let mut slow = CoreSet::default();
        slow.insert(CoreId(1));
        assert_eq!(admission.set_slow_cores(slow.clone()), []);
        admission.on_commands(to_slow, &to(1));
        admission.on_commands(to_other, &to(2));
        let produce = request::<ProduceRequest>(9);
        assert_eq!([to_slow, to_other].map(|stream| admission.admits(stream, &produce)), [false, true]);
        slow.insert(CoreId(2));
        assert_eq!(admission.set_slow_cores(slow), []);
        assert_eq!(admission.set_slow_cores(CoreSet::default()), [to_slow]);
        assert!(admission.admits(to_slow, &produce));
    }

    #[test]
    fn a_gate_keeps_requests_from_beginning() {
        let [stream] = streams();
        let mut admission = Admission::new(Monotonic::ZERO, 1, &mut TimerWheel::new(Monotonic::ZERO));
        for (gate, looks_again, produce, other) in
            [(Gate::NoProduce, true, false, true), (Gate::Open, true, true, true)]
        {
            assert_eq!(admission.set_gate(gate), looks_again);
            let admitted = [request::<ProduceRequest>(9), request::<ApiVersionsRequest>(3)];
            assert_eq!(admitted.map(|request| admission.admits(stream, &request)), [produce, other], "{gate:?}");
        }
    }
}
