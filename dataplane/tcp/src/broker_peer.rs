//! What a connection knows of a peer that is another broker (dataplane/NETWORK.md#between-brokers).

use crate::receiver::Receiver;
use crate::sender::Sender;
use crate::transfers::{Transfers, at_distance};
use base::Monotonic;

/// The MTUs to which a connection falls back in a black hole: that of Ethernet, and the minimum of IPv6.
const FALLBACK_MTUS: [u16; 2] = [1500, 1280];
/// A segment lies in a black hole when the peer has answered short frames between so many of its timeouts.
const ANSWERS_IN_BLACK_HOLE: u8 = 3;

#[derive(Debug)]
pub(crate) struct BrokerPeer {
    /// Only the end that has connected gets responses.
    response: Option<Response>,
    stall: Option<Stall>,
}

/// What has arrived since this end last sent a request.
#[derive(Debug)]
struct Response {
    window_max: u64,
    /// The position after the request.
    request_end: u64,
    start: u64,
    is_transfer: bool,
}

/// A segment whose retransmission timer has expired.
#[derive(Debug)]
struct Stall {
    position: u64,
    /// The peer has sent a segment without payload since the last timeout. It does that only in answer to a frame.
    is_answered: bool,
    answers: u8,
}

impl BrokerPeer {
    pub(crate) fn accepted() -> BrokerPeer {
        BrokerPeer { response: None, stall: None }
    }

    /// This end has connected. The responses get a window of at most `window_max` bytes.
    pub(crate) fn connected(window_max: u64) -> BrokerPeer {
        BrokerPeer {
            response: Some(Response { window_max, request_end: 0, start: 0, is_transfer: false }),
            stall: None,
        }
    }

    /// Counts a large response among the transfers of the port, and gives the receiver its part of their window.
    pub(crate) fn share_window(
        &mut self,
        now: Monotonic,
        transfers: &mut Transfers,
        sender: &Sender,
        receiver: &mut Receiver,
        is_read: bool,
    ) {
        let Some(response) = &mut self.response else { return };
        if response.request_end != sender.end() {
            response.request_end = sender.end();
            response.start = receiver.expected();
        }
        // Payload without memory is forgotten, so the position may move back.
        let len = receiver.expected().saturating_sub(response.start);
        let first_window = transfers.first_window(now);
        let is_transfer = len >= first_window / 2 && is_read;
        match (std::mem::replace(&mut response.is_transfer, is_transfer), is_transfer) {
            (false, true) => transfers.on_began(),
            (true, false) => transfers.on_ended(),
            _ => {}
        }
        // The first of many transfers must not get the whole window before the others are counted.
        let window = transfers.transfer_window().min(2 * len).max(first_window);
        receiver.set_response_window(
            at_distance(window, sender.recovery().round_trip().minimum()).min(response.window_max),
        );
    }

    pub(crate) fn on_bare_ack(&mut self) {
        if let Some(stall) = &mut self.stall {
            stall.is_answered = true;
        }
    }

    /// The retransmission timer has expired. Returns whether it has done so before for the same segment. A short frame
    /// then has to go beside it.
    pub(crate) fn on_timeout(&mut self, sender: &Sender) -> bool {
        let position = sender.outstanding().start;
        let Some(stall) = self.stall.as_mut().filter(|stall| stall.position == position && sender.window() > 0) else {
            self.stall = Some(Stall { position, is_answered: false, answers: 0 });
            return false;
        };
        stall.answers = stall.answers.saturating_add(std::mem::take(&mut stall.is_answered).into());
        true
    }

    /// Makes the segments shorter if only the short frames arrive (RFC 4821, section 7.7). Returns the new MTU. `headers`
    /// is the length of the headers of IP and TCP.
    pub(crate) fn escape_black_hole(&mut self, sender: &mut Sender, headers: u64) -> Option<u16> {
        self.stall.take_if(|stall| stall.answers >= ANSWERS_IN_BLACK_HOLE)?;
        let outstanding = sender.outstanding();
        let stalled = sender.recovery().mss().min(outstanding.end - outstanding.start);
        let mtu = FALLBACK_MTUS.into_iter().find(|mtu| u64::from(*mtu) - headers < stalled)?;
        sender.set_mss(u64::from(mtu) - headers);
        Some(mtu)
    }
}
