//! The clients that are connected to the brokers.

use super::{INQUIRY_VERSION, answer_in, request_of};
use base::SortedMap;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind};
use inquiry::{CLIENT_WATCH_MAX, ClientIdentity, ClientList, ClientTraffic, Inquiry, InquiryAnswer};
use serde::Serialize;
use std::cmp::Reverse;
use std::time::Duration;

/// The connections that have the same identity.
#[derive(Clone, Debug, Serialize)]
pub struct ConnectedClient {
    #[serde(flatten)]
    pub identity: ClientIdentity,
    #[serde(flatten)]
    pub traffic: ClientTraffic,
    /// The brokers that it is connected to.
    pub nodes: Vec<i32>,
}

#[derive(Default)]
pub struct ClientSurvey {
    /// The one with the most bytes comes first.
    pub clients: Vec<ConnectedClient>,
    /// The clients that the brokers have left out. A client counts once for each of them.
    pub omitted: usize,
    /// Why brokers have not told their clients.
    pub errors: Vec<ClientError>,
}

/// Asks one running broker, or all. With `during`, only the traffic within that time counts. Fails if no broker tells.
pub fn list_clients(cluster: &mut Cluster, node: Option<i32>, during: Option<Duration>) -> Result<ClientSurvey> {
    if during.is_some_and(|during| during > CLIENT_WATCH_MAX) {
        return Err(ClientError::usage(format!("a broker measures for {} s at most", CLIENT_WATCH_MAX.as_secs())));
    }
    if during.is_some_and(|during| during + cluster.detail_time() > cluster.config().timeout()) {
        return Err(ClientError::usage("the measurement would not end in time; raise --timeout"));
    }
    let brokers = cluster.metadata(Some(&[]))?.brokers;
    let ids = brokers.iter().map(|broker| broker.id).filter(|id| node.is_none_or(|node| node == *id));
    let request = request_of(Inquiry::Clients { during_ms: during.map(|time| time.as_millis() as u64) });
    let requests: SortedMap<_, _> = ids.map(|id| (id, request.clone())).collect();
    let mut survey = ClientSurvey::default();
    let mut sums: SortedMap<ClientIdentity, (ClientTraffic, Vec<i32>)> = SortedMap::new();
    for (node, response) in cluster.call_each(INQUIRY_VERSION, &requests) {
        let pick = |answer| if let InquiryAnswer::Clients(list) = answer { Some(list) } else { None };
        let ClientList { clients, omitted } = match response.and_then(|it| answer_in(&it, node, "clients", pick)) {
            Ok(list) => list,
            Err(error) => {
                survey.errors.push(error);
                continue;
            }
        };
        survey.omitted = survey.omitted.saturating_add(omitted);
        for (identity, traffic) in clients {
            let (sum, nodes) = sums.entry(identity).or_default();
            *sum += traffic;
            nodes.push(node);
        }
    }
    if survey.errors.len() == requests.len() {
        let none = || ClientError::new(ErrorKind::NotFound, "no such broker runs; see `pollux cluster nodes`");
        return Err(survey.errors.into_iter().next().unwrap_or_else(none));
    }
    survey.clients.extend(sums.into_iter().map(|(identity, (traffic, nodes))| ConnectedClient {
        identity,
        traffic,
        nodes,
    }));
    survey.clients.sort_by_key(|client| Reverse(client.traffic.bytes()));
    Ok(survey)
}
