//! Runs Pollux with SPDK in QEMU. The emulated NVMe controller is bound to vfio-pci behind an IOMMU, so this is the
//! true PCIe path, with DMA into hugepages. `../guest` has the scripts that make and start the guest's system.

use crate::node::{
    BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, Scratch, free_ports, wait_until_ready,
};
use crate::process::{self, Process, prefixed};
use crate::{Result, subject, wait};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

/// The files are those of `../guest/prepare`. The IOMMU has the narrowest addresses that Intel builds.
const MACHINE: &str = "-machine q35,accel=tcg,kernel-irqchip=split -cpu max -smp 2 -m 3072 -nodefaults -no-reboot \
    -display none -serial stdio -monitor unix:monitor,server,nowait -kernel kernel -initrd initrd \
    -device intel-iommu,intremap=on,aw-bits=39 -drive file=metadata,format=raw,if=virtio \
    -drive file=namespace,format=raw,if=none,id=namespace,discard=unmap -device pcie-root-port,id=bay \
    -device nvme,id=nvme,bus=bay,drive=namespace,serial=POLLUX-GUEST";

pub struct Guest {
    process: Option<Process>,
    scratch: Scratch,
    port: u16,
}

impl Guest {
    pub fn start_new(options: &BrokerOptions) -> Result<Guest> {
        let mut guest = Guest { process: None, scratch: Scratch::new("guest")?, port: free_ports(1)?[0] };
        let mut prepare = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/guest/prepare"));
        prepare.current_dir(guest.scratch.path()).arg(subject::program()?).args(&options.own);
        prepare.arg(format!("advertised.listeners=PLAINTEXT://{}", guest.address()));
        let prepared = process::run(prepare, "guest/prepare", b"", NODE_PATIENCE)?;
        if !prepared.success {
            return Err(format!("cannot prepare the guest: {}", prepared.err).into());
        }
        guest.start()?;
        Ok(guest)
    }
}

impl BrokerProcess for Guest {
    fn name(&self) -> &'static str {
        "pollux"
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    fn launch(&mut self) -> Result<()> {
        let mut qemu = prefixed(&[], "qemu-system-x86_64".as_ref());
        qemu.current_dir(self.scratch.path()).args(MACHINE.split_whitespace());
        qemu.args(["-append", "console=ttyS0 quiet panic=-1 intel_iommu=on hugepages=700"]);
        qemu.args(["-nic", &format!("user,restrict=on,model=virtio-net-pci,hostfwd=tcp:{}-:9092", self.address())]);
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
