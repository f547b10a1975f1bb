//! Lists the clients of this node. It reads the connections from the data cores, one short page at a time.

use super::sources::PageRequest;
use crate::http::metrics_server::{Pages, StatusRequest};
use base::{ColdSort, ConnectionId, CoreId, SortedMap, SortedSet};
use inquiry::{CLIENT_WATCH_MAX, ClientIdentity, ClientList, ClientTraffic, LISTED_CLIENTS_MAX};
use link::{ConnectionUsage, UsageCursor};
use std::cmp::Reverse;
use std::io;
use std::time::Duration;
use tokio::sync::Mutex;

/// How long a data core may take for one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// With `during`, only the traffic within that time counts.
pub(super) async fn list(pages: &Pages, turn: &Mutex<()>, during: Option<Duration>) -> io::Result<ClientList> {
    let mut tally = Tally::default();
    if let Some(during) = during {
        if during > CLIENT_WATCH_MAX {
            return Err(io::Error::other(format!("it measures for {} s at most", CLIENT_WATCH_MAX.as_secs())));
        }
        visit_connections(pages, turn, |connection| tally.note_before(&connection)).await?;
        tokio::time::sleep(during).await;
    }
    visit_connections(pages, turn, |connection| tally.add(connection)).await?;
    Ok(tokio::task::spawn_blocking(|| tally.into_list()).await?)
}

async fn visit_connections(pages: &Pages, turn: &Mutex<()>, mut visit: impl FnMut(ConnectionUsage)) -> io::Result<()> {
    let _turn = turn.lock().await;
    let silent = || io::Error::other("its data plane does not answer");
    for core in (0..pages.ask_loop(StatusRequest::Cores).await?.ok_or_else(silent)?).map(CoreId) {
        let mut next = Some(UsageCursor::Connections(0));
        while let Some(from) = next {
            let asked = pages.ask_loop(|reply| StatusRequest::Connections(PageRequest::new(core, from, reply)));
            let page = tokio::time::timeout(PAGE_TIMEOUT, asked).await.ok().and_then(Result::ok).ok_or_else(silent)?;
            next = page.next;
            page.connections.into_iter().for_each(&mut visit);
        }
    }
    Ok(())
}

/// Its maps grow in small steps, because the main loop waits meanwhile.
#[derive(Default)]
struct Tally {
    before: SortedMap<ConnectionId, ClientTraffic>,
    /// A connection that moves to another core may come twice.
    counted: SortedSet<ConnectionId>,
    clients: SortedMap<ClientIdentity, ClientTraffic>,
}

impl Tally {
    fn note_before(&mut self, connection: &ConnectionUsage) {
        self.before.insert(connection.id, traffic_since(connection, ClientTraffic::default()));
    }

    fn add(&mut self, connection: ConnectionUsage) {
        if !self.counted.insert(connection.id) {
            return;
        }
        let traffic = traffic_since(&connection, self.before.remove(&connection.id).unwrap_or_default());
        let known = |text: String| Some(text).filter(|text| !text.is_empty());
        let identity = ClientIdentity {
            user: connection.principal,
            client_id: known(connection.client_id),
            software_name: known(connection.software_name),
            software_version: known(connection.software_version),
            address: connection.address.map(|address| address.to_canonical().to_string()),
            listener: connection.listener,
        };
        *self.clients.entry(identity).or_default() += traffic;
    }

    fn into_list(self) -> ClientList {
        let mut clients = Vec::from_iter(self.clients);
        clients.cold_sort_by_key(|(_, traffic)| Reverse(traffic.bytes()));
        let omitted = clients.len().saturating_sub(LISTED_CLIENTS_MAX);
        clients.truncate(LISTED_CLIENTS_MAX);
        ClientList { clients, omitted }
    }
}

fn traffic_since(connection: &ConnectionUsage, before: ClientTraffic) -> ClientTraffic {
    ClientTraffic {
        connections: 1,
        requests: connection.requests.saturating_sub(before.requests),
        received_bytes: connection.received_bytes.saturating_sub(before.received_bytes),
        sent_bytes: connection.sent_bytes.saturating_sub(before.sent_bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(id: u64, client: u64, received_bytes: u64) -> ConnectionUsage {
        ConnectionUsage {
            id: ConnectionId(id),
            listener: "A".to_owned(),
            address: None,
            principal: "User:a".to_owned(),
            client_id: client.to_string(),
            software_name: String::new(),
            software_version: String::new(),
            requests: 1,
            received_bytes,
            sent_bytes: 0,
        }
    }

    #[test]
    fn of_many_clients_the_busiest_stay() {
        let mut tally = Tally::default();
        (0..100_000).for_each(|id| tally.add(connection(id, id, id)));
        let ClientList { clients, omitted } = tally.into_list();
        assert_eq!((clients.len(), omitted), (LISTED_CLIENTS_MAX, 90_000));
        assert_eq!([&clients[0], &clients[9_999]].map(|(_, traffic)| traffic.bytes()), [99_999, 90_000]);
    }

    #[test]
    fn a_connection_counts_once_and_only_with_its_new_traffic() {
        let mut tally = Tally::default();
        tally.note_before(&connection(1, 7, 100));
        [connection(1, 7, 130), connection(2, 7, 5), connection(1, 7, 131)].into_iter().for_each(|it| tally.add(it));
        let traffic = ClientTraffic { connections: 2, requests: 1, received_bytes: 35, sent_bytes: 0 };
        assert!(matches!(tally.into_list().clients[..], [(_, found)] if found == traffic));
    }
}
