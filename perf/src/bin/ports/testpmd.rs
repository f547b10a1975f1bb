//! `dpdk-testpmd` sends full frames as fast as a port takes them. That is what the driver can do without any TCP.

use crate::bench_node::{Arrived, BROKER_CORE, CLIENT_CORE, Setup};
use crate::clients::gigabits_per_second;
use harness::network_namespace::NetworkNamespace;
use harness::process::{Process, prefixed};
use harness::usage::PausedProcesses;
use harness::wiring::{LinkDriver, Wiring, WiringOptions};
use harness::{NODE_PATIENCE, Result, scratch_folder, wait};
use packet::ETHERNET_HEADER;
use std::time::{Duration, Instant};

/// The largest MTU whose frames fit into DPDK's default buffers.
const USUAL_MTU: u16 = 1500;
/// So many frames show that it has begun to send.
const FIRST_FRAMES: u64 = 1000;

pub struct Testpmd {
    /// None only during a window.
    paused: Option<PausedProcesses>,
    process: Process,
    wiring: Wiring,
    _folder: tempfile::TempDir,
}

impl Testpmd {
    /// Starts it on the CPU of the data core, and on a link like that of a node.
    pub fn start(setup: &Setup) -> Result<Testpmd> {
        NetworkNamespace::new()?.enter()?;
        let wiring = Wiring::new(WiringOptions { driver: setup.driver, mtu: setup.mtu }, 1)?;
        let (interface, is_jumbo) = (&wiring.node().interface, setup.mtu > USUAL_MTU);
        let device = match setup.driver {
            LinkDriver::AfPacket if is_jumbo => format!("net_af_packet0,iface={interface},framesz=16384,blocksz=16384"),
            LinkDriver::AfPacket => format!("net_af_packet0,iface={interface}"),
            LinkDriver::AfXdp => format!("net_af_xdp0,iface={interface}"),
            other => return Err(format!("{other} is no driver of DPDK; use --driver af_packet or af_xdp").into()),
        };
        let folder = scratch_folder("testpmd")?;
        let mut command = prefixed(&wiring.node().namespace.prefix(), "dpdk-testpmd".as_ref());
        command.env("RUNTIME_DIRECTORY", folder.path());
        command.args(["--lcores", &format!("0@{CLIENT_CORE},1@{BROKER_CORE}"), "--vdev", &device]);
        command.args(["--no-pci", "--no-huge", "-m", "512", "--no-telemetry", "--"]);
        command.args(["--forward-mode=txonly", "--total-num-mbufs=16384"]);
        command.arg(format!("--txpkts={}", usize::from(setup.mtu) + ETHERNET_HEADER));
        command.args(is_jumbo.then_some("--mbuf-size=16384"));
        let mut process = Process::start(command, "dpdk-testpmd", &folder.path().join("log"), false)?;
        wait::until("the first frames of dpdk-testpmd", NODE_PATIENCE, || match process.ended()? {
            Some(status) => Err(format!("dpdk-testpmd ended with {status}:\n{}", process.tail()).into()),
            None => Ok((Arrived::at(wiring.clients())?.frames > FIRST_FRAMES).then_some(())),
        })?;
        Ok(Testpmd { paused: Some(PausedProcesses::begin(vec![process.id()])?), process, wiring, _folder: folder })
    }

    pub fn wiring(&self) -> &Wiring {
        &self.wiring
    }

    /// Lets it send for a while. Returns the Gbit/s that arrive at the other end, with all headers.
    pub fn send(&mut self, time: Duration) -> Result<f64> {
        self.paused = None;
        let (before, began) = (Arrived::at(self.wiring.clients())?, Instant::now());
        std::thread::sleep(time);
        let (after, took) = (Arrived::at(self.wiring.clients())?, began.elapsed());
        self.paused = Some(PausedProcesses::begin(vec![self.process.id()])?);
        Ok(gigabits_per_second(after.bytes - before.bytes, took))
    }
}
