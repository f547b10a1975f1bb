//! The addresses of a leader. A helper thread asks the resolver, and they are tried in turn (dataplane/NETWORK.md#dns).

use base::{NodeId, Work};
use names::{FRESH_ANSWER_WAIT, Resolver, ip_literal};
use settings::HostAndPort;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;

/// A host name that the core has to resolve off its loop. `Replication::on_resolved` takes the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostLookup {
    leader: NodeId,
    pub advertised: HostAndPort,
    /// The addresses that have failed since the last lookup.
    pub failed: Vec<SocketAddr>,
}

impl HostLookup {
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// Blocks only briefly, because other jobs need the thread. A slow lookup goes on, and a later try gets its answer.
    pub fn run(self) -> io::Result<Vec<SocketAddr>> {
        let HostAndPort { host, port } = &self.advertised;
        let resolver = Resolver::system();
        self.failed.iter().for_each(|address| resolver.on_failed(host, *address));
        resolver.addresses(host, *port, FRESH_ANSWER_WAIT)
    }
}

/// A lookup at the helper threads. It is no closure, so that the simulator can answer it in their place.
pub struct LookupJob {
    pub lookup: HostLookup,
    pub found: Option<io::Result<Vec<SocketAddr>>>,
}

impl Work for LookupJob {
    fn run(&mut self) {
        self.found.get_or_insert_with(|| self.lookup.clone().run());
    }
}

#[derive(Default)]
pub(crate) struct Addresses {
    /// What the leader advertised when it was last connected to.
    advertised: Option<HostAndPort>,
    /// Its addresses that have not failed since they were resolved.
    untried: VecDeque<SocketAddr>,
    failed: Vec<SocketAddr>,
}

impl Addresses {
    /// The address to connect to, or the lookup that has to come first.
    pub(crate) fn choose(&mut self, leader: NodeId, advertised: HostAndPort) -> Result<SocketAddr, HostLookup> {
        if !self.are_for(&advertised) {
            *self = Addresses { advertised: Some(advertised.clone()), ..Addresses::default() };
        }
        let literal = ip_literal(&advertised.host).map(|literal| SocketAddr::new(literal, advertised.port));
        let chosen = literal.or(self.untried.front().copied());
        chosen.ok_or_else(|| HostLookup { leader, advertised, failed: std::mem::take(&mut self.failed) })
    }

    pub(crate) fn are_for(&self, advertised: &HostAndPort) -> bool {
        self.advertised.as_ref() == Some(advertised)
    }

    pub(crate) fn on_resolved(&mut self, addresses: Vec<SocketAddr>) {
        self.untried = addresses.into();
    }

    /// The chosen address has failed. Returns whether another one is left.
    pub(crate) fn on_failed(&mut self) -> bool {
        self.failed.extend(self.untried.pop_front());
        !self.untried.is_empty()
    }

    /// The next connection needs a lookup.
    pub(crate) fn forget(&mut self) {
        self.untried.clear();
    }

    /// Host and port, for the log.
    pub(crate) fn describe(&self) -> Option<String> {
        self.advertised.as_ref().map(HostAndPort::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error has the failed addresses that the lookup reports.
    fn choose(addresses: &mut Addresses, host: &str) -> Result<SocketAddr, Vec<SocketAddr>> {
        addresses.choose(NodeId(2), HostAndPort { host: host.into(), port: 9 }).map_err(|lookup| lookup.failed)
    }

    #[test]
    fn a_name_is_resolved_again_when_its_addresses_have_failed_or_are_forgotten_or_it_changes() {
        let both: Vec<SocketAddr> = vec!["[::1]:9".parse().unwrap(), "127.0.0.1:9".parse().unwrap()];
        let addresses = &mut Addresses::default();
        assert_eq!(choose(addresses, "::1"), Ok(both[0]));
        assert_eq!(choose(addresses, "two"), Err(vec![]));
        addresses.on_resolved(both.clone());
        assert_eq!(choose(addresses, "two"), Ok(both[0]));
        assert!(addresses.on_failed());
        assert_eq!(choose(addresses, "two"), Ok(both[1]));
        assert!(!addresses.on_failed());
        assert_eq!(choose(addresses, "two"), Err(both.clone()));
        addresses.on_resolved(both.clone());
        addresses.forget();
        assert_eq!(choose(addresses, "two"), Err(vec![]));
        addresses.on_resolved(both);
        assert_eq!(choose(addresses, "moved"), Err(vec![]));
    }
}
