//! Which connection belongs to which client and broker. Each client has a connection of its own to each broker.

use crate::brokers::cluster::Broker;
use crate::brokers::links::Links;
use base::Monotonic;
use names::attempt_time;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

/// After a connection has failed.
const RECONNECT_AFTER: Duration = Duration::from_millis(50);
/// A broker counts as silent if an answer is so late. A host that dies sends no reset.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);

/// A client and one of its lanes. A lane has the requests to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub client: usize,
    pub lane: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Route {
    link: Option<usize>,
    /// Where the connection leads.
    address: Option<SocketAddr>,
    /// After a failure, the next attempt.
    retry_at: Monotonic,
    /// The log names a failure once, until a connection works again.
    has_failed: bool,
}

pub(crate) struct Routes {
    /// By client and lane.
    routes: Vec<Vec<Route>>,
    /// By the number of the connection.
    owners: Vec<Option<Owner>>,
    /// When to look whether the new connections have opened.
    check_at: Option<Monotonic>,
    /// When a silent broker may next cause a request for metadata.
    ask_at: Monotonic,
}

impl Routes {
    pub fn new(clients: usize) -> Routes {
        Routes { routes: vec![Vec::new(); clients], owners: Vec::new(), check_at: None, ask_at: Monotonic::ZERO }
    }

    /// The connection of a lane, or the time at which to try again. A new one opens while requests are already written
    /// to its memory.
    pub fn connect(
        &mut self,
        owner: Owner,
        broker: Option<&Broker>,
        links: &mut Links,
        now: Monotonic,
    ) -> Result<usize, Monotonic> {
        let routes = &mut self.routes[owner.client];
        routes.resize(routes.len().max(owner.lane + 1), Route::default());
        let route = &mut routes[owner.lane];
        if let Some(link) = route.link {
            return Ok(link);
        }
        if now < route.retry_at {
            return Err(route.retry_at);
        }
        route.retry_at = now + RECONNECT_AFTER;
        let broker = broker.ok_or(route.retry_at)?;
        let link = match links.open(broker) {
            Ok(link) => link,
            Err(error) => {
                self.fail(owner, broker.id, &error, links, now);
                return Err(now + RECONNECT_AFTER);
            }
        };
        route.link = Some(link);
        route.address = Some(broker.address);
        self.check_at.get_or_insert(now + attempt_time(Duration::ZERO));
        self.owners.resize(self.owners.len().max(link + 1), None);
        self.owners[link] = Some(owner);
        Ok(link)
    }

    /// True once a second while a connection does not open. Its broker may have another address by now.
    pub fn asks_for_addresses(&mut self, links: &mut Links, now: Monotonic) -> bool {
        if self.check_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let mut numbers = self.routes.iter().flatten().filter_map(|route| route.link);
        let is_waiting = numbers.any(|number| links.get(number).is_some_and(|link| !link.is_open()));
        self.check_at = is_waiting.then_some(now + attempt_time(Duration::ZERO));
        is_waiting
    }

    /// A broker is silent. True twice a second, because its partitions may have other leaders by now.
    pub fn asks_for_leaders(&mut self, now: Monotonic) -> bool {
        let is_due = now >= self.ask_at;
        if is_due {
            self.ask_at = now + SILENCE / 2;
        }
        is_due
    }

    /// Whether the connection of a lane leads to an address that its broker has left.
    pub fn has_moved(&self, owner: Owner, broker: Option<&Broker>) -> bool {
        let route = self.routes[owner.client].get(owner.lane).filter(|route| route.link.is_some());
        route.zip(broker).is_some_and(|(route, broker)| route.address != Some(broker.address))
    }

    /// Whom a connection belongs to.
    pub fn owner(&self, link: usize) -> Option<Owner> {
        self.owners.get(link).copied().flatten()
    }

    /// A response has arrived.
    pub fn works(&mut self, owner: Owner) {
        self.routes[owner.client][owner.lane].has_failed = false;
    }

    /// Whether each lane that has requests also has an open connection.
    pub fn are_open(&self, links: &mut Links) -> bool {
        let mut routes = self.routes.iter().flatten();
        routes.all(|route| route.link.and_then(|link| links.get(link)).is_some_and(|link| link.is_open()))
    }

    pub fn any_has_failed(&self) -> bool {
        self.routes.iter().flatten().any(|route| route.has_failed)
    }

    /// Closes the connection of a lane after an error.
    pub fn fail(&mut self, owner: Owner, broker: i32, reason: &dyn Display, links: &mut Links, now: Monotonic) {
        let route = &mut self.routes[owner.client][owner.lane];
        if !route.has_failed {
            tracing::warn!("the connection to broker {broker} has ended, and is opened again: {reason}");
        }
        if let Some(link) = route.link.take() {
            links.close(link);
            self.owners[link] = None;
        }
        (route.has_failed, route.retry_at) = (true, now + RECONNECT_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_connection_that_does_not_open_asks_for_addresses_and_notices_a_new_one() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut broker = Broker { id: 1, host: "one".into(), address: listener.local_addr().unwrap() };
        let links = &mut Links::new(Default::default(), Default::default(), false).unwrap();
        let mut routes = Routes::new(1);
        let owner = Owner { client: 0, lane: 0 };
        // The link gets no events, so it never learns that it is open.
        routes.connect(owner, Some(&broker), links, Monotonic::ZERO).unwrap();
        let asks = |millis| routes.asks_for_addresses(links, Monotonic::ZERO + Duration::from_millis(millis));
        assert_eq!([999, 1000, 1999, 2000].map(asks), [false, true, false, true]);
        assert!(!routes.has_moved(owner, Some(&broker)));
        broker.address.set_ip([127, 0, 0, 2].into());
        assert!(routes.has_moved(owner, Some(&broker)));
    }
}
