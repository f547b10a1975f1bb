//! Requests that the control plane answers (dataplane/README.md rule 20). While the link is down, a request waits for
//! it for a limited time. A request that was sent before the link went down may have taken effect, so it is never sent
//! again: the client gets an error that makes it retry, or the connection ends.
//!
//! A large request is announced first. Its body stays here until the control plane has memory for it, so it cannot have
//! taken effect before, and is announced again after the link was down.
//!
//! Client telemetry never waits for the link, because it shares its connection with records.

use crate::connection::Connection;
use crate::connection::end_reason::EndReason;
use crate::connection::response_queue::ResponseSlot;
use crate::context::Context;
use crate::forward::link_credit::LinkCredit;
use crate::forward::unavailable_response::unavailable_response;
use crate::limits::{FORWARD_WAIT_BYTES_MAX, FORWARD_WAIT_MAX};
use crate::outputs::{AnsweredRequest, Effects, Timer};
use crate::request::response::{Answer, answer_of_control_plane, reply};
use crate::request::{Request, RequestInfo, open_frame};
use crate::route::is_telemetry;
use access::Quota;
use arena::BufferRef;
use base::{CoreId, Monotonic, SortedMap, SortedSet, TimerToken};
use bytes::Bytes;
use link::{ForwardedRequest, ToControlPlane, WHOLE_REQUEST_BYTES_MAX};
use net::StreamId;
use wire::ApiKey;

/// Requests of one core that are not answered, by their ids.
#[derive(Debug)]
pub struct ForwardedRequests {
    /// The last id that was given out. The core is in its upper 16 bits.
    last_id: u64,
    requests: SortedMap<u64, PendingForward>,
    /// Those that were not sent, because the link is down or has no credit.
    unsent: SortedMap<u64, UnsentRequest>,
    unsent_bytes: usize,
    /// The connections of transactional producers. A node that stops waits for these, unless they have closed.
    of_producers: SortedSet<StreamId>,
}

#[derive(Debug)]
struct PendingForward {
    slot: ResponseSlot,
    info: RequestInfo,
    body: Body,
    began: Monotonic,
    time_quota: Option<Quota>,
    /// The first parts of the response, if it takes several messages.
    parts: Vec<Bytes>,
}

#[derive(Debug)]
enum Body {
    /// Kept because an error may have to name what the request names.
    Whole(Bytes),
    /// The message that announces the request, and the body that it announces.
    Announced(Box<ForwardedRequest>, BufferRef),
    /// The control plane has the body.
    Taken,
}

#[derive(Debug)]
struct UnsentRequest {
    message: Box<ForwardedRequest>,
    timer: TimerToken,
}

/// The ids of a core's requests to the control plane count up from this one.
pub fn first_id_of(core: CoreId) -> u64 {
    u64::from(core.0) << 48
}

/// The core that a request to the control plane came from.
pub fn core_of_forward(id: u64) -> CoreId {
    CoreId((id >> 48) as u16)
}

impl ForwardedRequests {
    pub fn new(core: CoreId) -> ForwardedRequests {
        ForwardedRequests {
            last_id: first_id_of(core),
            requests: SortedMap::new(),
            unsent: SortedMap::new(),
            unsent_bytes: 0,
            of_producers: SortedSet::new(),
        }
    }

    /// Sends a request to the control plane, or lets it wait for the link. Returns an answer if too many wait already.
    pub fn forward<S>(
        &mut self,
        context: &mut Context<'_, S>,
        credit: &mut LinkCredit,
        connection: &Connection,
        slot: ResponseSlot,
        request: Request,
    ) -> Option<Answer> {
        let Request { info, frame, .. } = request;
        if is_telemetry(info.api) && !context.node.settings.receives_telemetry() {
            let reason = EndReason::UnsupportedVersion { api: info.api, version: info.version };
            return Some(Answer::new(slot, Err(reason)));
        }
        if matches!(info.api, ApiKey::EndTxn | ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit) {
            self.of_producers.insert(slot.stream);
        }
        let client = connection.client();
        let time_quota = connection.requester(context.node, info.api).quotas.request;
        let (client_id, decoder) = open_frame(&frame);
        let body = decoder.position();
        let is_large = frame.len() > WHOLE_REQUEST_BYTES_MAX;
        let whole = if is_large { Bytes::new() } else { Bytes::copy_from_slice(&frame[body..]) };
        self.last_id += 1;
        let id = self.last_id;
        let message = Box::new(ForwardedRequest {
            id,
            connection: client.id,
            listener: client.listener,
            listener_name: context.node.client_view(client.listener).listener_name.to_owned(),
            principal: client.principal.to_string(),
            token_authenticated: client.principal.is_token_authenticated(),
            client_host: format!("/{}", client.host()),
            client_port: client.address.map(|address| address.port()),
            api_key: info.api.code(),
            api_version: info.version,
            correlation_id: info.correlation_id,
            client_id: client_id.map(|id| id.lossy().into_owned()),
            client_software_name: client.software_name.clone(),
            client_software_version: client.software_version.clone(),
            body: whole.clone(),
        });
        let body = match is_large {
            true => Body::Announced(message.clone(), frame.slice(body..frame.len())),
            false => Body::Whole(whole),
        };
        let pending = PendingForward { slot, info, body, began: context.now, time_quota, parts: Vec::new() };
        self.requests.insert(id, pending);
        if credit.covers(message.body.len()) {
            self.send(context.effects, credit, id, message);
        } else if is_telemetry(info.api) || self.unsent_bytes + message.body.len() > FORWARD_WAIT_BYTES_MAX {
            return self.refuse(context.now, context.effects, id);
        } else {
            self.wait(context.now, context.effects, id, message);
        }
        None
    }

    /// Sends requests that waited, as far as the credit goes.
    pub fn send_unsent(&mut self, effects: &mut Effects, credit: &mut LinkCredit) {
        while let Some(first) = self.unsent.first_entry()
            && credit.covers(first.get().message.body.len())
        {
            let (id, UnsentRequest { message, timer }) = first.remove_entry();
            effects.timers.cancel(timer);
            self.unsent_bytes -= message.body.len();
            self.send(effects, credit, id, message);
        }
    }

    /// The control plane has memory for the body of a large request. Returns false if the request is gone.
    pub fn on_body_wanted(&mut self, effects: &mut Effects, id: u64) -> bool {
        let request = self.requests.get_mut(&id);
        match request.map(|request| std::mem::replace(&mut request.body, Body::Taken)) {
            Some(Body::Announced(_, body)) => {
                effects.outputs.bodies.push((id, body));
                true
            }
            Some(Body::Whole(_) | Body::Taken) | None => {
                effects.outputs.up.push(ToControlPlane::BodyCancelled { id });
                false
            }
        }
    }

    /// The coordinator has the request, which may wait there for other members of the group.
    pub fn on_taken(&mut self, id: u64) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.body = Body::Taken;
        }
    }

    /// The link is down. Returns the answers to requests that were sent.
    pub fn on_link_down(&mut self, now: Monotonic, effects: &mut Effects) -> Vec<Answer> {
        let sent: Vec<u64> = self.requests.keys().filter(|id| !self.unsent.contains_key(id)).copied().collect();
        let mut answers = Vec::new();
        for id in sent {
            match self.requests.get(&id).map(|request| &request.body) {
                Some(Body::Announced(message, _)) if !is_telemetry(self.requests[&id].info.api) => {
                    self.wait(now, effects, id, message.clone())
                }
                _ => answers.extend(self.refuse(now, effects, id)),
            }
        }
        answers
    }

    /// A request has waited for the link as long as it may.
    pub fn on_wait_over(&mut self, now: Monotonic, effects: &mut Effects, id: u64) -> Option<Answer> {
        let unsent = self.unsent.remove(&id)?;
        self.unsent_bytes -= unsent.message.body.len();
        self.refuse(now, effects, id)
    }

    /// A part of a response, but not its last.
    pub fn on_response_part(&mut self, id: u64, bytes: Bytes) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.parts.push(bytes);
        }
    }

    /// The last part of a response. `None` if the control plane has no response to the request, for example because the
    /// request is malformed. Then the connection has to end.
    pub fn on_response<S>(&mut self, context: &mut Context<'_, S>, id: u64, last: Option<Bytes>) -> Option<Answer> {
        let PendingForward { slot, info, began, mut parts, .. } = self.requests.remove(&id)?;
        let took = context.now.since(began);
        context.effects.outputs.answered.push(AnsweredRequest { api: info.api, took, failed: false });
        let Some(last) = last else {
            return Some(Answer::new(slot, Err(EndReason::NoResponseFromControlPlane(info.api))));
        };
        parts.push(last);
        Some(answer_of_control_plane(slot, info, parts))
    }

    /// Since when the connection has waited for a response.
    pub fn waiting_since(&self, stream: StreamId) -> Option<Monotonic> {
        self.requests.values().find(|request| request.slot.stream == stream).map(|request| request.began)
    }

    /// Forgets the requests of a connection that has ended. Returns whether the control plane has to hear of that.
    pub fn on_connection_closed(&mut self, stream: StreamId) -> bool {
        let its = self.requests.iter().filter(|(_, request)| request.slot.stream == stream);
        let ids: Vec<u64> = its.map(|(id, _)| *id).collect();
        for id in &ids {
            self.requests.remove(id);
            if let Some(unsent) = self.unsent.remove(id) {
                self.unsent_bytes -= unsent.message.body.len();
            }
        }
        self.of_producers.remove(&stream) || !ids.is_empty()
    }

    fn send(&mut self, effects: &mut Effects, credit: &mut LinkCredit, id: u64, request: Box<ForwardedRequest>) {
        credit.charge(id, request.body.len(), self.requests.get(&id).and_then(|request| request.time_quota));
        effects.outputs.up.push(match self.requests.get(&id).map(|request| &request.body) {
            Some(Body::Announced(_, body)) => ToControlPlane::ForwardLarge { request, body_bytes: body.len() as u32 },
            _ => ToControlPlane::Forward(request),
        });
    }

    fn wait(&mut self, now: Monotonic, effects: &mut Effects, id: u64, message: Box<ForwardedRequest>) {
        self.unsent_bytes += message.body.len();
        let timer = effects.timers.insert(now + FORWARD_WAIT_MAX, Timer::ForwardedRequest(id));
        self.unsent.insert(id, UnsentRequest { message, timer });
    }

    /// Answers with an error that makes the client retry. If the API has none, the connection has to end.
    fn refuse(&mut self, now: Monotonic, effects: &mut Effects, id: u64) -> Option<Answer> {
        let PendingForward { slot, info, body, began, .. } = self.requests.remove(&id)?;
        let body = match &body {
            Body::Whole(body) => &body[..],
            // Some responses can be made without the body. Reading a large one would hold the loop, so the connection
            // ends if the body is needed.
            Body::Announced(..) | Body::Taken => &[],
        };
        let Some(response) = unavailable_response(info, body) else {
            return Some(Answer::new(slot, Err(EndReason::ControlPlaneUnavailable(info.api))));
        };
        effects.outputs.count_answer(info.api, now.since(began), response.errors);
        Some(Answer::new(slot, Ok(reply(response.frame))))
    }
}
