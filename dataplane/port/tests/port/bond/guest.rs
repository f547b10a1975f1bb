//! The campaign against Linux's bonding driver. A QEMU guest is the switch: it bridges its bond to the host's kernel.
//! dataplane/DPDK.md#bonding says how to run it.

use super::bond_options;
use super::kernel::Load;
use crate::namespace::{is_in_namespace, shell};
use pollux_port::MemberState::{Carrying, NoLink, NoPartner};
use pollux_port::{BondMode, LacpRate};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PREPARE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/guest/prepare-switch");
const BOOT_TIME_MAX: Duration = Duration::from_secs(300);
const ROUNDS: usize = 3;
const CONNECTIONS: usize = 16;
/// The end of the guest's report if both ends of both links collect and distribute.
const AGREED: &str = "63 63 63 63";

struct Guest {
    qemu: Child,
    folder: PathBuf,
}

impl Guest {
    /// Its bond has the cables `wire0` and `wire1`. Its third card leads to the interface `kernel`.
    fn boot() -> Guest {
        let folder = std::env::temp_dir().join(format!("pollux-switch-{}", std::process::id()));
        std::fs::create_dir(&folder).unwrap();
        let mut qemu = Command::new("qemu-system-x86_64");
        // With one CPU, a card of QEMU 7.2 may stop sending for good under load.
        qemu.args("-nodefaults -display none -no-reboot -smp 2 -m 256 -kernel kernel -initrd initrd".split(' '));
        qemu.args(["-append", "console=ttyS0 quiet panic=-1", "-serial", "file:console", "-monitor", "stdio"]);
        for wire in ["wire0", "wire1", "kernel"] {
            shell(&format!("ip tuntap add {wire} mode tap; echo 1 >/proc/sys/net/ipv6/conf/{wire}/disable_ipv6"));
            shell(&format!("ip link set {wire} up"));
            qemu.args(["-netdev", &format!("tap,id={wire},ifname={wire},script=no,downscript=no,vnet_hdr=off")]);
            // Linux aggregates only links whose speed it knows.
            qemu.args(["-device", &format!("virtio-net-pci,netdev={wire},romfile=,speed=10000,duplex=full")]);
        }
        assert!(Command::new(PREPARE).current_dir(&folder).status().unwrap().success());
        let qemu = qemu.current_dir(&folder).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let mut guest = Guest { qemu, folder };
        let began = Instant::now();
        while guest.reports().is_empty() {
            assert!(began.elapsed() < BOOT_TIME_MAX && guest.qemu.try_wait().unwrap().is_none(), "the guest is not up");
            std::thread::sleep(Duration::from_millis(100));
        }
        guest
    }

    fn console(&self) -> String {
        std::fs::read_to_string(self.folder.join("console")).unwrap_or_default()
    }

    /// The guest prints one each second: the states of LACP for both ends of both links.
    fn reports(&self) -> Vec<String> {
        self.console().lines().filter_map(|line| Some(line.strip_prefix("states:")?.trim().to_owned())).collect()
    }

    fn set_link(&mut self, wire: usize, state: &str) {
        writeln!(self.qemu.stdin.as_ref().unwrap(), "set_link wire{wire} {state}").unwrap();
    }

    /// Waits until both ends use both links, and the load has run on them for a while. Returns its longest pause.
    fn await_agreement(&self, load: &mut Load) -> Duration {
        load.await_states(0, Carrying, Carrying);
        let known = self.reports().len();
        load.run_until("Linux to agree", |_| self.reports()[known..].last().is_some_and(|report| report == AGREED));
        load.await_echoes(20)
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.console());
        }
        let _ = self.qemu.kill().and_then(|()| self.qemu.wait());
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

#[test]
#[ignore = "a campaign: it needs QEMU and Debian's kernel"]
fn lacp_against_linux_survives_each_pulled_cable() {
    if !is_in_namespace(true) {
        return;
    }
    let mut guest = Guest::boot();
    shell("ip address add 10.0.0.1/24 dev kernel");
    let mut load =
        Load::new(bond_options(BondMode::Lacp(LacpRate::Fast), &["af_packet:wire0", "af_packet:wire1"], 1500));
    load.await_states(0, Carrying, Carrying);
    load.connect(CONNECTIONS);
    guest.await_agreement(&mut load);
    println!("measured: longest pause without a fault: {:?}", load.await_echoes(200));
    for wire in [0, 1].repeat(ROUNDS) {
        guest.set_link(wire, "off");
        shell(&format!("ip link set wire{wire} down"));
        load.await_states(wire, NoLink, Carrying);
        let pulled = load.await_echoes(100);
        shell(&format!("ip link set wire{wire} up"));
        guest.set_link(wire, "on");
        let back = guest.await_agreement(&mut load);
        println!("measured: longest pause with cable {wire} pulled: {pulled:?}, and at its return: {back:?}");
    }
    // Only the guest loses its link, as behind a media converter. So only LACP tells the bond.
    for wire in [0, 1] {
        guest.set_link(wire, "off");
        load.await_states(wire, NoPartner, Carrying);
        let silent = load.await_echoes(100);
        guest.set_link(wire, "on");
        let back = guest.await_agreement(&mut load);
        println!("measured: longest pause with cable {wire} silent: {silent:?}, and at its return: {back:?}");
    }
    assert_eq!(load.server.first_port().counts().member_losses, 2 * ROUNDS as u64 + 2);
    println!("measured: {CONNECTIONS} connections have got {} blocks back, and none has ended", load.blocks());
}
