//! Clients that ask a node of their own choice, with a login of their own. Unlike the workloads, a probe looks nothing up
//! and obeys no throttle time, and a refusal is an ordinary result for it.

use super::checks::Observer;
use super::fabric::{BROKER_PORT, End, Fabric, Host, Packet};
use super::machine::Machine;
use super::sockets::{DialedSocket, take_frame};
use base::{Monotonic, NodeId, PartitionIndex};
use bytes::{BufMut, Bytes, BytesMut};
use sasl::SaslClient;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use wire::{Decoder, ErrorCode, ResponseKind};
use workloads::{Checked, VersionedRequest, Violation};

pub const PROBE_CLIENT_ID: &str = "probe";
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub struct Call {
    pub node: NodeId,
    pub port: u16,
    pub login: Option<SaslClient>,
    pub client_id: &'static str,
    pub request: VersionedRequest,
    pub timeout: Duration,
    /// Otherwise the call uses the connection and the login of the last one, if that went to the same node.
    pub connects_anew: bool,
}

impl Call {
    pub fn new(node: NodeId, login: Option<SaslClient>, request: VersionedRequest) -> Call {
        Call {
            node,
            port: BROKER_PORT,
            login,
            client_id: PROBE_CLIENT_ID,
            request,
            timeout: TIMEOUT,
            connects_anew: false,
        }
    }

    pub(crate) fn frame(&self) -> Bytes {
        let VersionedRequest { version, body } = &self.request;
        let mut frame = BytesMut::zeroed(size_of::<u32>());
        wire::put_request_header(&mut frame, body.api(), *version, 0, Some(self.client_id))
            .and_then(|()| body.encode(&mut frame, *version))
            .expect("the version has all fields");
        let size = frame.len() - size_of::<u32>();
        frame.as_mut().put_u32(size as u32);
        frame.freeze()
    }

    pub(crate) fn read_response(&self, frame: &Bytes) -> Checked<Outcome> {
        let VersionedRequest { version, body } = &self.request;
        let mut decoder = Decoder::shared(frame);
        let response = wire::read_response_header(&mut decoder, body.api(), *version)
            .and_then(|_| ResponseKind::decode(body.api(), *version, &mut decoder))
            .map_err(|error| Violation(format!("the response to {} is malformed: {error}", body.api())))?;
        let error = response.errors(*version).codes().find_map(ErrorCode::from_code);
        Ok(error.map_or_else(|| Outcome::Served(Box::new(response)), Outcome::Failed))
    }
}

#[derive(Debug)]
pub enum Outcome {
    /// The response has no error.
    Served(Box<ResponseKind>),
    Failed(ErrorCode),
    LoginRefused,
    /// The connection has ended, or the call has timed out.
    Lost,
}

pub struct Sight<'a> {
    pub time: Monotonic,
    pub machines: &'a [Machine],
    pub observer: &'a mut Observer,
}

impl Sight<'_> {
    pub fn leader(&self, topic: &str, partition: i32) -> Option<NodeId> {
        let metadata = self.observer.metadata();
        metadata.newest_state(metadata.find(topic, PartitionIndex(partition))?)?.leader
    }
}

pub trait Probe {
    /// The time until the next `next_call`.
    fn pause(&self) -> Duration;

    /// `None` if the probe has nothing to ask now.
    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call>;

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()>;
}

/// The part that has added a probe steers it through this. The probe ends when the part drops it.
pub type Steered<P> = Rc<RefCell<P>>;

struct Connection {
    node: NodeId,
    socket: DialedSocket,
    inbound: BytesMut,
    has_ended: bool,
}

/// Carries the calls of one probe, one at a time.
pub struct ProbeHost {
    host: Host,
    probe: Steered<dyn Probe>,
    connection: Option<Connection>,
    call: Option<Call>,
    /// The end of the call or of the pause.
    deadline: Monotonic,
    has_arrivals: bool,
}

impl ProbeHost {
    pub fn new(host: Host, probe: Steered<dyn Probe>) -> ProbeHost {
        ProbeHost { host, probe, connection: None, call: None, deadline: Monotonic::ZERO, has_arrivals: false }
    }

    pub fn wakes_at(&self) -> Monotonic {
        if self.has_arrivals { Monotonic::ZERO } else { self.deadline }
    }

    pub fn receive(&mut self, end: End, packet: &Packet) {
        let Some(connection) = self.connection.as_mut().filter(|it| it.socket.end() == end) else { return };
        match packet {
            Packet::Data(bytes) => connection.inbound.extend_from_slice(bytes),
            _ => connection.has_ended = true,
        }
        self.has_arrivals = self.call.is_some();
    }

    pub fn turn(&mut self, sight: &mut Sight<'_>, fabric: &mut Fabric) -> Checked<()> {
        self.has_arrivals = false;
        if Rc::strong_count(&self.probe) == 1 {
            self.disconnect(fabric);
            self.deadline = Monotonic(u64::MAX);
        } else if self.call.is_none() {
            self.begin_call(sight, fabric);
        } else if let Some(outcome) = self.poll_outcome(sight.time, fabric)?
            && let Some(call) = self.call.take()
        {
            let time = sight.time.since(Monotonic::ZERO);
            tracing::trace!(host = ?self.host, ?time, node = call.node.0, ?outcome, "a probe receives");
            if matches!(outcome, Outcome::LoginRefused | Outcome::Lost) {
                self.disconnect(fabric);
            }
            self.probe.borrow_mut().on_outcome(&call, outcome, sight)?;
            self.deadline = sight.time + self.probe.borrow().pause();
        }
        Ok(())
    }

    /// If the kept connection has ended meanwhile, the call is lost. So the probe learns of each end.
    fn begin_call(&mut self, sight: &mut Sight<'_>, fabric: &mut Fabric) {
        let next = self.probe.borrow_mut().next_call(sight);
        let Some(call) = next else {
            self.deadline = sight.time + self.probe.borrow().pause();
            return;
        };
        if call.connects_anew || self.connection.as_ref().is_some_and(|connection| connection.node != call.node) {
            self.disconnect(fabric);
        }
        let connection = self.connection.get_or_insert_with(|| Connection {
            node: call.node,
            socket: DialedSocket::new(fabric.connect(self.host, Host::Node(call.node), call.port), call.login.clone()),
            inbound: BytesMut::new(),
            has_ended: false,
        });
        connection.socket.send(call.frame(), sight.time, fabric);
        self.has_arrivals = connection.has_ended;
        self.deadline = sight.time + call.timeout;
        self.call = Some(call);
    }

    fn poll_outcome(&mut self, time: Monotonic, fabric: &mut Fabric) -> Checked<Option<Outcome>> {
        let (call, connection) = self.call.as_ref().zip(self.connection.as_mut()).expect("a call has a connection");
        while let Some(frame) = take_frame(&mut connection.inbound) {
            match connection.socket.on_frame(frame, time, fabric) {
                Ok(None) => {}
                Ok(Some(frame)) => return call.read_response(&frame).map(Some),
                Err(_) => return Ok(Some(Outcome::LoginRefused)),
            }
        }
        Ok((connection.has_ended || self.deadline <= time).then_some(Outcome::Lost))
    }

    fn disconnect(&mut self, fabric: &mut Fabric) {
        self.connection.take().into_iter().for_each(|connection| fabric.abort(connection.socket.end()));
    }
}
