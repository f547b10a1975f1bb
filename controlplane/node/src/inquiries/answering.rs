//! Sends the response that has waited for the answer to its inquiry.

use super::Asker;
use crate::network::Network;
use crate::surroundings::Surroundings;
use wire::UnknownTags;

pub(crate) fn send_answer(id: u64, answer: UnknownTags, network: &mut Network, node: &mut Surroundings<'_>) {
    match node.inquiries.on_answer(id, answer) {
        Some((Asker::Client(caller), response)) => node.link.respond(caller, &response),
        Some((Asker::Peer(peer), response)) => network.respond(peer, response, node),
        None => {}
    }
}
