//! The entries of `max.connections.per.ip.overrides` that name a host. A helper thread looks the names up, because that
//! could hold the loop for seconds.

use base::{Monotonic, SortedMap, Work};
use names::{FRESH_ANSWER_WAIT, Resolver};
use std::any::Any;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The pause after a lookup that has left a name without addresses. A slow name server has answered by then.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The log names a host after so many lookups without an answer.
const FAILURES_BEFORE_WARNING: u32 = 10;

#[derive(Debug, Default)]
struct Host {
    limit: usize,
    /// The last good answer.
    addresses: Vec<IpAddr>,
    failures: u32,
}

#[derive(Debug, Default)]
pub(crate) struct HostLimits {
    hosts: SortedMap<String, Host>,
    /// None while no name is set, and while a lookup of the present names runs.
    next_lookup_at: Option<Monotonic>,
}

/// The names to look up, and then their addresses.
struct Lookup {
    names: Vec<String>,
    found: Vec<io::Result<Vec<SocketAddr>>>,
}

impl Work for Lookup {
    fn run(&mut self) {
        self.found = self.names.iter().map(|name| Resolver::system().addresses(name, 0, FRESH_ANSWER_WAIT)).collect();
    }
}

impl HostLimits {
    /// A name that stays keeps its addresses.
    pub(crate) fn set(&mut self, limits: &SortedMap<String, usize>) {
        self.hosts.retain(|name, _| limits.contains_key(name));
        for (name, limit) in limits {
            self.hosts.entry(name.clone()).or_default().limit = *limit;
        }
        self.next_lookup_at = (!self.hosts.is_empty()).then_some(Monotonic::ZERO);
    }

    pub(crate) fn limit_of(&self, ip: IpAddr) -> Option<usize> {
        self.hosts.values().find(|host| host.addresses.contains(&ip)).map(|host| host.limit)
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.next_lookup_at
    }

    /// The job for a helper thread, if a lookup is due. `on_looked_up` takes it back.
    #[inline]
    pub(crate) fn take_lookup(&mut self, now: Monotonic) -> Option<Box<dyn Work>> {
        self.next_lookup_at.take_if(|at| *at <= now)?;
        Some(Box::new(Lookup { names: self.hosts.keys().cloned().collect(), found: Vec::new() }))
    }

    pub(crate) fn on_looked_up(&mut self, now: Monotonic, work: Box<dyn Work>) {
        let lookup: Box<Lookup> = (work as Box<dyn Any>).downcast().expect("this owner has only lookups");
        for (name, found) in lookup.names.iter().zip(lookup.found) {
            let Some(host) = self.hosts.get_mut(name) else { continue };
            match found {
                Ok(found) => host.addresses = found.iter().map(|address| address.ip().to_canonical()).collect(),
                Err(error) => {
                    host.failures = host.failures.saturating_add(1);
                    if host.failures == FAILURES_BEFORE_WARNING {
                        tracing::warn!("an entry of max.connections.per.ip.overrides has no effect yet: {error}");
                    }
                }
            }
        }
        let is_awaited = |host: &Host| host.addresses.is_empty() && host.failures < FAILURES_BEFORE_WARNING;
        let pause = if self.hosts.values().any(is_awaited) { RETRY_PAUSE } else { REFRESH_INTERVAL };
        if !self.hosts.is_empty() {
            self.next_lookup_at.get_or_insert(now + pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(limits: &mut HostLimits, now: Monotonic, address: Option<&str>) {
        let mut lookup: Box<Lookup> = (limits.take_lookup(now).unwrap() as Box<dyn Any>).downcast().unwrap();
        assert!(limits.take_lookup(now).is_none(), "one lookup runs at a time");
        let found = address.map(|address| vec![address.parse().unwrap()]);
        lookup.found = vec![found.ok_or_else(|| io::Error::other("no answer"))];
        limits.on_looked_up(now, lookup);
    }

    #[test]
    fn a_limit_follows_the_addresses_of_its_name() {
        let [first, second]: [IpAddr; 2] = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse().unwrap());
        let limits = &mut HostLimits::default();
        limits.set(&[("app".to_owned(), 5)].into());
        answer(limits, Monotonic::ZERO, None);
        let now = Monotonic::ZERO + RETRY_PAUSE;
        assert_eq!(limits.next_deadline(), Some(now));
        answer(limits, now, Some("10.0.0.1:0"));
        assert_eq!([limits.limit_of(first), limits.limit_of(second)], [Some(5), None]);

        limits.set(&[("app".to_owned(), 6)].into());
        answer(limits, now, None);
        assert_eq!(limits.limit_of(first), Some(6), "the last good answer stays");
        let now = now + REFRESH_INTERVAL;
        assert_eq!(limits.next_deadline(), Some(now));
        answer(limits, now, Some("10.0.0.2:0"));
        assert_eq!([limits.limit_of(first), limits.limit_of(second)], [None, Some(6)]);

        limits.set(&SortedMap::new());
        assert!(limits.limit_of(second).is_none() && limits.next_deadline().is_none());
    }
}
