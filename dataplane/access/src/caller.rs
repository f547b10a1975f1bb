//! The sender of a request.

use base::Principal;
use std::net::IpAddr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub principal: Principal,
    /// An IPv4 address that is mapped into IPv6 counts as the IPv4 address.
    pub address: IpAddr,
}
