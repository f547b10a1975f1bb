//! The addresses of a leader. A helper thread resolves its host name, and the addresses are tried in turn.

use base::NodeId;
use settings::HostAndPort;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

/// A host name that the core has to resolve off its loop. `Replication::on_resolved` takes the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostLookup {
    pub leader: NodeId,
    pub host: String,
    pub port: u16,
}

#[derive(Default)]
pub(crate) struct Addresses {
    /// What the leader advertised when it was last connected to.
    advertised: Option<HostLookup>,
    /// Its addresses that have not failed since they were resolved.
    untried: VecDeque<SocketAddr>,
}

impl Addresses {
    /// The address to connect to. `None` if the name has to be resolved first.
    pub(crate) fn choose(&mut self, advertised: &HostLookup) -> Option<SocketAddr> {
        if self.advertised.as_ref() != Some(advertised) {
            self.advertised = Some(advertised.clone());
            self.untried.clear();
        }
        match advertised.host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(literal) => Some(SocketAddr::new(literal, advertised.port)),
            Err(_) => self.untried.front().copied(),
        }
    }

    pub(crate) fn on_resolved(&mut self, addresses: Vec<SocketAddr>) {
        self.untried = addresses.into();
    }

    /// The chosen address has failed. Returns whether another one is left.
    pub(crate) fn on_failed(&mut self) -> bool {
        self.untried.pop_front();
        !self.untried.is_empty()
    }

    /// Host and port, for the log.
    pub(crate) fn describe(&self) -> Option<String> {
        let advertised = self.advertised.as_ref()?;
        Some(HostAndPort { host: advertised.host.clone(), port: advertised.port }.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_resolved_again_when_all_its_addresses_have_failed_or_it_changes() {
        let named = |host: &str| HostLookup { leader: NodeId(2), host: host.into(), port: 9 };
        let both: Vec<SocketAddr> = vec!["[::1]:9".parse().unwrap(), "127.0.0.1:9".parse().unwrap()];
        let mut addresses = Addresses::default();
        assert_eq!(addresses.choose(&named("::1")), Some(both[0]));
        assert_eq!(addresses.choose(&named("two")), None);
        addresses.on_resolved(both.clone());
        assert_eq!(addresses.choose(&named("two")), Some(both[0]));
        assert!(addresses.on_failed());
        assert_eq!(addresses.choose(&named("two")), Some(both[1]));
        assert!(!addresses.on_failed());
        assert_eq!(addresses.choose(&named("two")), None);
        addresses.on_resolved(both);
        assert_eq!(addresses.choose(&named("moved")), None);
    }
}
