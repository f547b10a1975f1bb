//! Counts and decodes the requests that the data plane forwards. It holds OffsetFetch back while this node may have
//! been replaced.

use super::link_end::DataplaneLink;
use crate::admin::client_request::{ClientRequest, decode};
use crate::health::doubt::Verdict;
use crate::network::cluster_tag::is_of_other_cluster;
use link::ForwardedRequest;
use std::collections::VecDeque;
use wire::ApiKey;

#[derive(Default)]
pub(crate) struct RequestIntake {
    forwarded: u64,
    malformed: u64,
    /// The data plane limits their number.
    held: VecDeque<ForwardedRequest>,
}

impl RequestIntake {
    /// `None` if the request has to wait, is malformed, or comes from a node of another cluster.
    pub fn admit(
        &mut self,
        forwarded: ForwardedRequest,
        verdict: Verdict,
        link: &mut DataplaneLink,
    ) -> Option<(ForwardedRequest, ClientRequest)> {
        if forwarded.api_key == ApiKey::OffsetFetch.code() && verdict == Verdict::Wait {
            self.held.push_back(forwarded);
            return None;
        }
        self.forwarded += 1;
        match decode(&forwarded) {
            Ok(request) if link.hello().is_some_and(|own| is_of_other_cluster(&request.body, &own.cluster_id)) => {
                link.close_client(forwarded.id);
                None
            }
            Ok(request) => Some((forwarded, request)),
            Err(error) => {
                tracing::warn!(
                    error,
                    client = forwarded.client_host,
                    "a request cannot be decoded; closing the client's connection"
                );
                self.reject(forwarded.id, link);
                None
            }
        }
    }

    /// The next request whose wait is over.
    pub fn release(&mut self, verdict: Verdict, link: &mut DataplaneLink) -> Option<ForwardedRequest> {
        if verdict == Verdict::Close {
            self.held.drain(..).for_each(|request| link.close_client(request.id));
        }
        self.held.pop_front_if(|_| verdict == Verdict::Answer)
    }

    pub fn reject(&mut self, id: u64, link: &mut DataplaneLink) {
        self.malformed += 1;
        link.close_client(id);
    }

    pub fn on_link_lost(&mut self) {
        self.held.clear();
    }

    pub fn forwarded(&self) -> u64 {
        self.forwarded
    }

    pub fn malformed(&self) -> u64 {
        self.malformed
    }
}
