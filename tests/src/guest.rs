//! Runs Pollux with SPDK in QEMU. The emulated NVMe controller is bound to vfio-pci, so this is the true PCIe path,
//! with DMA into hugepages. `../guest` has the scripts that make and start the guest's system.
//!
//! With `--over tap`, the node serves its clients through an emulated card on vfio-pci, with DPDK and our own TCP.

use crate::{Result, metric, subject, wait};
use clap::{Args, ValueEnum};
use harness::cluster::Product;
use harness::process::{self, prefixed};
use harness::tier_directory::tiering_settings;
use harness::wiring::{LinkDriver, Wiring, WiringOptions};
use harness::{
    BrokerOptions, BrokerProcess, EXIT_DEVICE_LOST, EXIT_FAILURE, NODE_PATIENCE, NodeProcess, ProcessesToKill,
    free_ports, scratch_folder,
};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;

/// The files are those of `../guest/prepare`. Two CPUs poll, and the third one is for the other processes.
const MACHINE: &str = "-machine q35,accel=tcg,kernel-irqchip=split -cpu max -smp 3 -m 3072 -nodefaults -no-reboot \
    -display none -serial stdio -monitor unix:monitor,server,nowait -kernel kernel -initrd initrd \
    -drive file=metadata,format=raw,if=virtio \
    -drive file=namespace,format=raw,if=none,id=namespace,discard=unmap -device pcie-root-port,id=bay \
    -device nvme,id=nvme,bus=bay,drive=namespace,serial=POLLUX-GUEST";
/// It has the narrowest addresses that Intel builds.
const IOMMU: [&str; 2] = ["-device", "intel-iommu,intremap=on,aw-bits=39"];
/// A card in this slot has the PCI address that `../guest/init` expects.
const CARD_SLOT: [&str; 2] = ["-device", "pcie-root-port,id=card-bay,chassis=1"];
const CARD_ADDRESS: &str = "0000:02:00.0";
const TAP_QUEUES: usize = 2;
/// The data directory in the guest.
const DATA: &str = "/data/node";
/// The port of the guest's listener. With a card, the guest's kernel serves the metrics there.
const GUEST_PORT: u16 = 9092;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum CardModel {
    /// With two data cores, RSS and segmentation offload
    Virtio,
    /// Intel 82574L, with one data core
    E1000e,
}

#[derive(Args, Clone, Copy, Debug)]
pub struct GuestHardware {
    /// The network card of the guest
    #[arg(long, value_enum, default_value = "virtio", requires = "over")]
    card: CardModel,
    /// The guest has no IOMMU, and its node uses physical addresses
    #[arg(long)]
    without_iommu: bool,
}

impl GuestHardware {
    fn cores(self) -> usize {
        if self.card == CardModel::Virtio { TAP_QUEUES } else { 1 }
    }

    /// The argument of QEMU's `-device`.
    fn card(self) -> String {
        let model = match self.card {
            CardModel::Virtio => "virtio-net-pci,disable-legacy=on,iommu_platform=on,mq=on,rss=on,vectors=6",
            CardModel::E1000e => "e1000e",
        };
        format!("{model},id=card,bus=card-bay,netdev=data,mac=52:54:00:00:00:02,romfile=")
    }
}

pub struct Guest {
    hardware: GuestHardware,
    process: Option<NodeProcess>,
    scratch: tempfile::TempDir,
    /// QEMU forwards this port of the host to the guest's kernel.
    forwarded: SocketAddr,
    /// The TAP device behind the card.
    wiring: Option<Wiring>,
    /// The next start begins with `pollux replace-device`.
    has_new_drive: bool,
}

impl Guest {
    pub fn start_new(options: &BrokerOptions, hardware: GuestHardware) -> Result<Guest> {
        let wiring = match options.wiring.or_else(WiringOptions::of_program) {
            Some(wiring) if wiring.driver != LinkDriver::Tap => return Err("QEMU needs `--over tap`".into()),
            wiring => wiring.map(|wiring| Wiring::new(wiring, TAP_QUEUES)).transpose()?,
        };
        let forwarded = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        let mut guest = Guest {
            hardware,
            process: None,
            scratch: scratch_folder("guest")?,
            forwarded,
            wiring,
            has_new_drive: false,
        };
        let mut prepare = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/guest/prepare"));
        prepare.current_dir(guest.scratch.path()).arg(subject::program()?);
        if let Some(wiring) = &guest.wiring {
            let settings = wiring.settings(&["PLAINTEXT"]).into_iter();
            prepare.args(settings.filter(|setting| !setting.starts_with("port.data.device=")));
            prepare.arg(format!("port.data.device={CARD_ADDRESS}"));
            prepare.args([format!("cores={}", hardware.cores()), format!("metrics=0.0.0.0:{GUEST_PORT}")]);
        }
        prepare.args(hardware.without_iommu.then_some("physical_addresses=true"));
        prepare.args(&options.own).arg(format!("advertised.listeners=PLAINTEXT://{}", guest.address()));
        let prepared = process::run(prepare, "guest/prepare", b"", NODE_PATIENCE)?;
        if !prepared.success {
            return Err(format!("cannot prepare the guest: {}", prepared.err).into());
        }
        guest.start()?;
        Ok(guest)
    }

    /// Prints what the card has done since the guest's last start. Fails if it has refused a frame, or keeps memory when
    /// it is quiet. virtio must also have steered, cut, and sent in place. Call it after clients have read records.
    pub fn check_card(&self) -> Result<()> {
        if self.wiring.is_none() {
            return Ok(());
        }
        let is_released = || Ok((self.port_metric("held_bytes")? == 0).then_some(()));
        wait::until("the card to release the memory of the log", NODE_PATIENCE, is_released)?;
        let log = self.log()?;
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
        if sent == 0 || refused > 0 || log.contains("is lost") {
            return Err(format!("the card has failed\n{log}").into());
        }
        let offloads = opened.contains("rss=true") && passed == 0 && segmented > 0 && external > 0;
        if self.hardware.card == CardModel::Virtio && !offloads {
            return Err("RSS, segmentation offload or external buffers did not work".into());
        }
        Ok(())
    }

    /// Takes the card out of the running guest, and puts another one in. Fails unless the node then serves again.
    pub fn replace_card(&mut self) -> Result<()> {
        if self.wiring.is_none() {
            return Ok(());
        }
        let mut monitor = UnixStream::connect(self.scratch.path().join("monitor"))?;
        // QEMU stops reading commands if nobody reads its echo. The thread ends with QEMU.
        let mut echo = monitor.try_clone()?;
        std::thread::spawn(move || std::io::copy(&mut echo, &mut std::io::sink()));
        let before = self.log()?.len();
        let await_line = |text: &str| {
            let is_logged = || Ok(self.log()?[before..].contains(text).then_some(()));
            wait::until(text, NODE_PATIENCE, is_logged).map_err(|fault| format!("{fault}\n{}", self.log_tail()))
        };
        // The data plane loses its card, and the next ones find none.
        let running = self.process.as_ref().ok_or("the guest was not launched")?;
        running.allow_restarts("dataplane", &[EXIT_DEVICE_LOST, EXIT_FAILURE]);
        writeln!(monitor, "device_del card")?;
        await_line("is lost: its device was removed")?;
        await_line("the host has no such device")?;
        writeln!(monitor, "device_add {}", self.hardware.card())?;
        await_line("listening")?;
        let address = self.address();
        self.process.as_mut().ok_or("the guest was not launched")?.wait_until_ready(address)?;
        println!("the removal of the card ended the run, and the node serves through a new card");
        Ok(())
    }

    /// The settings for tiered storage on the guest's disk for metadata.
    pub fn tier_settings() -> Vec<String> {
        let settings = tiering_settings().into_iter().map(|(name, value)| format!("{name}={value}"));
        settings.chain(["tier.store=/data/tier", "log.retention.check.interval.ms=500"].map(str::to_owned)).collect()
    }

    /// Kills the guest, and starts it with an empty NVMe drive. The node gives up all its records.
    pub fn replace_drive(&mut self) -> Result<()> {
        self.stop()?;
        let drive = std::fs::File::options().write(true).open(self.scratch.path().join("namespace"))?;
        let len = drive.metadata()?.len();
        drive.set_len(0).and_then(|()| drive.set_len(len))?;
        self.has_new_drive = true;
        self.start()?;
        let log = self.log()?;
        let done = log.lines().find(|line| line.contains("has an empty namespace"));
        println!("{}", done.ok_or_else(|| format!("`replace-device` has not run:\n{log}"))?.trim());
        Ok(())
    }

    fn log(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.scratch.path().join("log"))?)
    }

    /// The sum of a metric of the port over all cores.
    fn port_metric(&self, name: &str) -> Result<u64> {
        metric::sum(self.forwarded, &format!("pollux_port_{name}"))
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

    fn log_dirs(&self) -> Vec<PathBuf> {
        vec![DATA.into()]
    }

    fn launch(&mut self) -> Result<()> {
        let mut qemu = prefixed(&[], "qemu-system-x86_64".as_ref());
        if !self.hardware.without_iommu {
            qemu.args(IOMMU);
        }
        qemu.current_dir(self.scratch.path()).args(MACHINE.split_whitespace());
        // The kernel hands the last word to `../guest/init` as a variable.
        let has_new_drive = std::mem::take(&mut self.has_new_drive);
        qemu.args(["-append", &format!("console=ttyS0 quiet panic=-1 intel_iommu=on has_new_drive={has_new_drive}")]);
        qemu.args([
            "-nic",
            &format!("user,restrict=on,model=virtio-net-pci,hostfwd=tcp:{}-:{GUEST_PORT}", self.forwarded),
        ]);
        if let Some(wiring) = &self.wiring {
            let tap =
                format!("tap,id=data,ifname={},queues={TAP_QUEUES},script=no,downscript=no", wiring.node().interface);
            qemu.args(["-netdev", &tap]).args(CARD_SLOT).args(["-device", &self.hardware.card()]);
        }
        let log = self.scratch.path().join("log");
        std::fs::write(&log, "")?;
        self.process = Some(NodeProcess::launch(&mut qemu, Product::Pollux, &log)?);
        Ok(())
    }

    /// QEMU accepts connections before the guest does, and then lets them wait. So this reads the log first.
    fn wait_until_ready(&mut self) -> Result<()> {
        let (address, process) = (self.address(), self.process.as_mut().ok_or("the guest was not launched")?);
        process.wait_for("the guest", 3 * NODE_PATIENCE, || process.tail().find("listening"))?;
        process.wait_until_ready(address)
    }

    fn stop(&mut self) -> Result<()> {
        self.kill(ProcessesToKill::Everything)
    }

    fn kill(&mut self, _: ProcessesToKill) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill())
    }

    fn ensure_no_crash(&self) -> Result<()> {
        self.process.iter().try_for_each(NodeProcess::ensure_no_crash)
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.process.iter().map(NodeProcess::id).collect())
    }

    fn log_tail(&self) -> String {
        process::tail(&self.scratch.path().join("log"))
    }

    fn another(&self, options: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        Ok(Box::new(Guest::start_new(options, self.hardware)?))
    }
}
