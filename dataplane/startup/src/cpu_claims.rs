//! The nodes of one host tell each other which CPUs their data cores use. For each data core, a node binds an abstract
//! Unix socket whose name contains the number of the CPU. This needs no directory, works between users, and ends with
//! the process. Nodes in different network namespaces do not see each other's sockets.

use std::io::{self, ErrorKind};
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Claims that one CPU can have. Further data cores on it claim nothing.
const CLAIMS_MAX: usize = 8;

/// The beginning of the sockets' names. Tests use their own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClaimPrefix<'a>(
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has abstract sockets"))]
    pub(crate)  &'a str,
);

pub(crate) const HOST: ClaimPrefix<'static> = ClaimPrefix("pollux-cpu");

/// Held while a data core runs on its CPU.
#[derive(Debug)]
pub(crate) struct CpuClaim {
    _socket: UnixDatagram,
}

/// A CPU and the data cores on it.
#[derive(Debug)]
pub(crate) struct CpuUse {
    number: usize,
    of_other_nodes: usize,
    of_this_node: usize,
    /// Numbers of claims that no node had. The last one is tried next.
    free: Vec<usize>,
}

impl CpuUse {
    pub(crate) fn unused(number: usize) -> CpuUse {
        CpuUse { number, of_other_nodes: 0, of_this_node: 0, free: Vec::new() }
    }

    pub(crate) fn add_own_core(&mut self) {
        self.of_this_node += 1;
    }

    pub(crate) fn number(&self) -> usize {
        self.number
    }

    pub(crate) fn data_cores(&self) -> usize {
        self.of_other_nodes + self.of_this_node
    }

    pub(crate) fn has_this_node(&self) -> bool {
        self.of_this_node > 0
    }

    pub(crate) fn has_other_nodes(&self) -> bool {
        self.of_other_nodes > 0
    }
}

impl ClaimPrefix<'_> {
    #[cfg(target_os = "linux")]
    fn address(self, cpu: usize, claim: usize) -> io::Result<SocketAddr> {
        use std::os::linux::net::SocketAddrExt;
        SocketAddr::from_abstract_name(format!("{}-{cpu}-{claim}", self.0))
    }

    #[cfg(not(target_os = "linux"))]
    fn address(self, _cpu: usize, _claim: usize) -> io::Result<SocketAddr> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Finds out how many data cores of other nodes use a CPU.
    pub(crate) fn look(self, cpu: usize) -> CpuUse {
        let is_held = |claim: &usize| {
            let connected = UnixDatagram::unbound().and_then(|probe| probe.connect_addr(&self.address(cpu, *claim)?));
            connected.is_ok()
        };
        let (held, free): (Vec<usize>, Vec<usize>) = (0..CLAIMS_MAX).rev().partition(is_held);
        CpuUse { number: cpu, of_other_nodes: held.len(), of_this_node: 0, free }
    }

    /// Claims a CPU for a data core of this node. False if another node has just claimed the CPU, which `cpu` then
    /// counts.
    pub(crate) fn claim(self, cpu: &mut CpuUse, claims: &mut Vec<CpuClaim>) -> bool {
        let bind = |claim| UnixDatagram::bind_addr(&self.address(cpu.number, claim)?);
        match cpu.free.pop().map(bind) {
            Some(Err(error)) if error.kind() == ErrorKind::AddrInUse => {
                cpu.of_other_nodes += 1;
                return false;
            }
            Some(Ok(socket)) => claims.push(CpuClaim { _socket: socket }),
            // All claims are taken, or this system has no abstract sockets. The data core runs without a claim.
            Some(Err(_)) | None => {}
        }
        cpu.add_own_core();
        true
    }
}
