//! Runs Pollux with SPDK in QEMU. The emulated NVMe controller is bound to vfio-pci behind an IOMMU, so this is the
//! true PCIe path, with DMA into hugepages. `../guest` has the scripts that make and start the guest's system.
//!
//! With `--over tap`, the node serves its clients through a virtio-net card on vfio-pci, with DPDK and our own TCP.

use crate::node::wiring::{LinkDriver, Wiring, WiringOptions};
use crate::node::{
    BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, free_ports, scratch_folder, wait_until_ready,
};
use crate::process::{self, Process, prefixed};
use crate::{Result, subject, wait};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;

/// The files are those of `../guest/prepare`. The IOMMU has the narrowest addresses that Intel builds.
const MACHINE: &str = "-machine q35,accel=tcg,kernel-irqchip=split -cpu max -smp 2 -m 3072 -nodefaults -no-reboot \
    -display none -serial stdio -monitor unix:monitor,server,nowait -kernel kernel -initrd initrd \
    -device intel-iommu,intremap=on,aw-bits=39 -drive file=metadata,format=raw,if=virtio \
    -drive file=namespace,format=raw,if=none,id=namespace,discard=unmap -device pcie-root-port,id=bay \
    -device nvme,id=nvme,bus=bay,drive=namespace,serial=POLLUX-GUEST";

/// The card has the PCI address that `../guest/init` expects, and one queue pair for each of the two cores.
const CARD: &str = "-device pcie-root-port,id=card-bay,chassis=1 \
    -device virtio-net-pci,bus=card-bay,netdev=data,disable-legacy=on,iommu_platform=on,mq=on,rss=on,vectors=6";
const CARD_ADDRESS: &str = "0000:02:00.0";
const CORES: usize = 2;
/// The port of the guest's listener. With a card, the guest's kernel serves the metrics there.
const GUEST_PORT: u16 = 9092;

pub struct Guest {
    process: Option<Process>,
    scratch: tempfile::TempDir,
    /// QEMU forwards this port of the host to the guest's kernel.
    forwarded: SocketAddr,
    /// The TAP device behind the card.
    wiring: Option<Wiring>,
}

impl Guest {
    pub fn start_new(options: &BrokerOptions) -> Result<Guest> {
        let wiring = match options.wiring.or_else(WiringOptions::of_program) {
            Some(wiring) if wiring.driver != LinkDriver::Tap => return Err("QEMU needs `--over tap`".into()),
            wiring => wiring.map(|wiring| Wiring::new(wiring, CORES)).transpose()?,
        };
        let forwarded = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let mut guest = Guest { process: None, scratch: scratch_folder("guest")?, forwarded, wiring };
        let mut prepare = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/guest/prepare"));
        prepare.current_dir(guest.scratch.path()).arg(subject::program()?);
        if let Some(wiring) = &guest.wiring {
            let settings = wiring.settings(&["PLAINTEXT"]).into_iter();
            prepare.args(settings.filter(|setting| !setting.starts_with("port.data.device=")));
            prepare.arg(format!("port.data.device={CARD_ADDRESS}"));
            prepare.args([format!("cores={CORES}"), format!("metrics=0.0.0.0:{GUEST_PORT}")]);
        }
        prepare.args(&options.own).arg(format!("advertised.listeners=PLAINTEXT://{}", guest.address()));
        let prepared = process::run(prepare, "guest/prepare", b"", NODE_PATIENCE)?;
        if !prepared.success {
            return Err(format!("cannot prepare the guest: {}", prepared.err).into());
        }
        guest.start()?;
        Ok(guest)
    }

    /// Prints what the card has done since the guest's last start. Fails unless it has steered, cut, and sent in place,
    /// and gives the memory back when it is quiet. Call it after clients have read records.
    pub fn check_card(&self) -> Result<()> {
        if self.wiring.is_none() {
            return Ok(());
        }
        let is_released = || Ok((self.port_metric("held_bytes")? == 0).then_some(()));
        wait::until("the card to release the memory of the log", NODE_PATIENCE, is_released)?;
        let log = std::fs::read_to_string(self.scratch.path().join("log"))?;
        let opened = log.lines().find(|line| line.contains("the network device is open")).unwrap_or_default();
        let [received, passed, sent, segmented, refused] =
            ["received_frames", "passed_frames", "sent_frames", "segmented_frames", "send_errors"]
                .map(|name| self.port_metric(&format!("{name}_total")));
        let (received, passed, sent, segmented, refused) = (received?, passed?, sent?, segmented?, refused?);
        let external = self.port_metric("external_bytes_total")?;
        println!("{}", opened.trim());
        println!("since the last start, the card received {received} frames, of which {passed} went through a ring");
        println!(
            "it sent {sent} frames, cut {segmented} and refused {refused} of them, and read {external} bytes in place"
        );
        let works = opened.contains("rss=true") && passed == 0 && segmented > 0 && refused == 0 && external > 0;
        if works { Ok(()) } else { Err("RSS, segmentation offload or external buffers did not work".into()) }
    }

    /// The sum of a metric of the port over all cores.
    fn port_metric(&self, name: &str) -> Result<u64> {
        let (name, mut stream, mut page) =
            (format!("pollux_port_{name}"), TcpStream::connect(self.forwarded)?, String::new());
        stream.set_read_timeout(Some(NODE_PATIENCE))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)?;
        let by_core = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(&name));
        let values = by_core.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        Ok(values.reduce(|sum, value| sum + value).ok_or_else(|| format!("the metrics have no {name}"))?)
    }
}

impl BrokerProcess for Guest {
    fn name(&self) -> &'static str {
        "pollux"
    }

    fn address(&self) -> SocketAddr {
        self.wiring.as_ref().map_or(self.forwarded, |wiring| (wiring.node().address, GUEST_PORT).into())
    }

    fn clients_address(&self) -> IpAddr {
        self.wiring.as_ref().map_or(Ipv4Addr::LOCALHOST, |wiring| wiring.clients().address).into()
    }

    fn launch(&mut self) -> Result<()> {
        let mut qemu = prefixed(&[], "qemu-system-x86_64".as_ref());
        qemu.current_dir(self.scratch.path()).args(MACHINE.split_whitespace());
        qemu.args(["-append", "console=ttyS0 quiet panic=-1 intel_iommu=on hugepages=800"]);
        qemu.args([
            "-nic",
            &format!("user,restrict=on,model=virtio-net-pci,hostfwd=tcp:{}-:{GUEST_PORT}", self.forwarded),
        ]);
        if let Some(wiring) = &self.wiring {
            let tap = format!("tap,id=data,ifname={},queues={CORES},script=no,downscript=no", wiring.node().interface);
            qemu.args(["-netdev", &tap]).args(CARD.split_whitespace());
        }
        let log = self.scratch.path().join("log");
        std::fs::write(&log, "")?;
        self.process = Some(Process::start(qemu, "QEMU", &log, false)?);
        Ok(())
    }

    /// QEMU accepts connections before the guest does, and then lets them wait. So this reads the log first.
    fn wait_until_ready(&mut self) -> Result<()> {
        let (address, process) = (self.address(), self.process.as_mut().ok_or("the guest was not launched")?);
        let listens = || Ok((process.tail().contains("listening") || process.ended()?.is_some()).then_some(()));
        wait::until("the guest", 3 * NODE_PATIENCE, listens).map_err(|fault| format!("{fault}\n{}", process.tail()))?;
        wait_until_ready(address, process)
    }

    fn stop(&mut self) -> Result<()> {
        self.kill(ProcessesToKill::Everything)
    }

    fn kill(&mut self, _: ProcessesToKill) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill().map(drop))
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.process.iter().map(Process::id).collect())
    }

    fn log_tail(&self) -> String {
        process::tail(&self.scratch.path().join("log"))
    }

    fn another(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        Ok(Box::new(Guest::start_new(options)?))
    }
}
