//! Which connection belongs to which client and broker. Each client has a connection of its own to each broker.

use crate::cluster::Broker;
use crate::links::Links;
use base::Monotonic;
use std::fmt::Display;
use std::time::Duration;

/// After a connection has failed.
const RECONNECT_AFTER: Duration = Duration::from_millis(50);

/// A client and one of its lanes. A lane has the requests to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub client: usize,
    pub lane: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Route {
    link: Option<usize>,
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
}

impl Routes {
    pub fn new(clients: usize) -> Routes {
        Routes { routes: vec![Vec::new(); clients], owners: Vec::new() }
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
        self.owners.resize(self.owners.len().max(link + 1), None);
        self.owners[link] = Some(owner);
        Ok(link)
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
