//! Runs a member in QEMU, with NVMe controllers on vfio-pci. `tests/guest` has the scripts of its system.
//!
//! The guest has the member's address, and QEMU passes its connections to the member's network namespace. The guest's
//! disk for metadata is mounted at the path of the member's folder. So the member's settings hold as they are.

use crate::process::{self, need, prefixed};
use crate::{NODE_PATIENCE, Result};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

const MACHINE: &str = "-machine q35,accel=tcg,kernel-irqchip=split -cpu max -smp 3 -m 3072 -nodefaults -no-reboot \
    -display none -serial stdio -qmp unix:monitor,server,nowait -kernel kernel -initrd initrd \
    -device intel-iommu,intremap=on,aw-bits=39 -drive file=metadata,format=raw,if=virtio";
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../guest");

pub(super) struct GuestMachine {
    /// The member's folder.
    folder: PathBuf,
    drives: usize,
}

impl GuestMachine {
    pub(super) fn new(folder: &Path, drives: usize, bytes: u64) -> Result<GuestMachine> {
        let machine = GuestMachine { folder: folder.to_owned(), drives };
        fs::create_dir_all(folder)?;
        machine.images().iter().try_for_each(|image| File::create(image)?.set_len(bytes))?;
        Ok(machine)
    }

    pub(super) fn images(&self) -> Vec<PathBuf> {
        (0..self.drives).map(|drive| self.folder.join(format!("image-{drive}"))).collect()
    }

    /// Each slot has a bus of its own, also while it is empty.
    pub(super) fn transport_ids(&self) -> Vec<String> {
        (1..=self.drives).map(|bus| format!("trtype:PCIe traddr:0000:{bus:02x}:00.0 ns:1")).collect()
    }

    /// Makes the guest's system from the member's present settings. Its first start runs `pollux format`.
    pub(super) fn install(&self, program: &Path, format_arguments: &[String]) -> Result<()> {
        let mut command = Command::new(format!("{SCRIPTS}/prepare-member"));
        command.current_dir(&self.folder).arg(program).arg(&self.folder).args(format_arguments);
        need(process::run(command, "prepare-member", b"", NODE_PATIENCE)?, "guest/prepare-member").map(drop)
    }

    /// The command that starts the guest. The slot of the drive `absent` stays empty.
    pub(super) fn command(
        &self,
        prefix: &[String],
        listeners: &[SocketAddr],
        absent: Option<usize>,
    ) -> Result<Command> {
        let Some(IpAddr::V4(address)) = listeners.first().map(SocketAddr::ip).filter(|ip| !ip.is_loopback()) else {
            return Err("a guest needs a network namespace with IPv4".into());
        };
        let [a, b, c, _] = address.octets();
        let gateway = format!("{a}.{b}.{c}.1");
        let mut network = format!("user,model=virtio-net-pci,net={a}.{b}.{c}.0/24,host={gateway}");
        network.extend(listeners.iter().map(|listener| format!(",hostfwd=tcp:{listener}-{listener}")));
        let mut qemu = prefixed(prefix, "qemu-system-x86_64".as_ref());
        qemu.current_dir(&self.folder).args(MACHINE.split_whitespace()).args(["-nic", &network]);
        // The kernel hands the last words to `init-member` as variables.
        let variables = format!("address={address} gateway={gateway} folder={}", self.folder.display());
        qemu.args(["-append", &format!("console=ttyS0 quiet panic=-1 intel_iommu=on {variables}")]);
        for (drive, image) in self.images().iter().enumerate() {
            qemu.args(["-device", &format!("pcie-root-port,id=bay{drive},chassis={}", drive + 1)]);
            if absent != Some(drive) {
                let file = format!("file={},format=raw,if=none,id=image{drive},discard=unmap", image.display());
                let device = format!("nvme,id=nvme{drive},bus=bay{drive},drive=image{drive},serial=POLLUX-{drive}");
                qemu.args(["-drive", &file, "-device", &device]);
            }
        }
        Ok(qemu)
    }

    /// Returns when QEMU has told the guest.
    pub(super) fn unplug(&self, drive: usize) -> Result<()> {
        let mut monitor = UnixStream::connect(self.folder.join("monitor"))?;
        monitor.set_read_timeout(Some(NODE_PATIENCE))?;
        let mut lines = BufReader::new(monitor.try_clone()?).lines();
        let unplug = serde_json::json!({"execute": "device_del", "arguments": {"id": format!("nvme{drive}")}});
        for request in [serde_json::json!({"execute": "qmp_capabilities"}), unplug] {
            writeln!(monitor, "{request}")?;
            // QEMU also sends a greeting and events.
            let is_answer = |line: &String| line.starts_with("{\"return\"") || line.starts_with("{\"error\"");
            let answer = lines.by_ref().map_while(std::io::Result::ok).find(is_answer);
            if !answer.as_ref().is_some_and(|answer| answer.starts_with("{\"return\"")) {
                return Err(format!("QEMU has answered {request} with {answer:?}").into());
            }
        }
        Ok(())
    }
}
