//! The port through which a core reaches other brokers: which addresses it takes, and what the log says about them.

use base::{Monotonic, RepeatedEvents};
use std::net::IpAddr;
use tcp::{BlackHole, Stack};

/// How a core reaches the address of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Port,
    /// The port has this address itself. A switch sends no frame back to its sender.
    Own,
    Kernel,
}

impl Route {
    pub(crate) fn to(address: IpAddr, stack: &Stack) -> Route {
        if stack.has_address(address) {
            Route::Own
        } else if stack.has_route(address) {
            Route::Port
        } else {
            Route::Kernel
        }
    }
}

/// Logs each kind of trouble once for each broker.
#[derive(Default)]
pub(crate) struct BrokerWarnings {
    locked_out: RepeatedEvents<IpAddr>,
    black_holes: RepeatedEvents<IpAddr>,
}

impl BrokerWarnings {
    pub(crate) fn on_connecting(&mut self, now: Monotonic, broker: IpAddr, stack: &Stack) {
        if !stack.admits(broker) && self.locked_out.begins(now, broker) {
            tracing::warn!(
                %broker,
                "another broker cannot connect to this one, so it cannot follow it; add its address to `allow` of the \
                 port with the inter-broker listener"
            );
        }
    }

    pub(crate) fn on_black_hole(&mut self, now: Monotonic, BlackHole { remote, mtu }: BlackHole) {
        if self.black_holes.begins(now, remote) {
            tracing::warn!(
                broker = %remote,
                mtu,
                "long frames do not reach another broker, so the connection falls back to this MTU; raise the MTU of the \
                 switches, or lower `mtu` of the port"
            );
        }
    }
}
