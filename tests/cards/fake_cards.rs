//! Builds the fake network cards, plugs them in, and gives them orders. The tests of two crates include this file.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

pub(crate) const DRIVERS: [&str; 6] = ["bnxt", "mlx5", "ice", "iavf", "ena", "gve"];
/// The variable that names the folder of the cards, which stands in for the PCI bus.
pub(crate) const BUS: &str = "POLLUX_FAKE_CARDS";
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cards");
const FLAGS: &str = "-std=gnu23 -shared -fPIC -O1 -Wall -Wextra -D_GNU_SOURCE -DALLOW_EXPERIMENTAL_API";
const PATIENCE: Duration = Duration::from_secs(60);

/// README.md says what each order does.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    Stall,
    Reset,
    UnreportedReset,
    Remove,
    HoldFirmware,
    ReleaseFirmware,
}

pub(crate) struct FakeCard {
    /// On PCI, in a domain that no real device has.
    pub(crate) address: String,
    folder: PathBuf,
}

impl FakeCard {
    /// `wire` is the name of a TAP device.
    pub(crate) fn plug_in(bus: &Path, driver: &str, wire: &str) -> FakeCard {
        fs::create_dir_all(bus).unwrap();
        let address = format!("face:{:02x}:00.0", fs::read_dir(bus).unwrap().count());
        let folder = bus.join(&address);
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("driver"), driver).unwrap();
        fs::write(folder.join("wire"), wire).unwrap();
        FakeCard { address, folder }
    }

    /// Returns when the card has obeyed.
    pub(crate) fn order(&self, order: Order) {
        let draft = self.folder.join("draft");
        let file = self.folder.join("order");
        fs::write(&draft, format!("{order:?}")).unwrap();
        fs::rename(draft, &file).unwrap();
        let start = Instant::now();
        while file.exists() {
            assert!(start.elapsed() < PATIENCE, "the card does not take the order {order:?}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Whether a thread has begun to wait for the held firmware.
    pub(crate) fn is_firmware_asked(&self) -> bool {
        self.folder.join("asked").exists()
    }
}

/// The variables with which a process finds the cards of `bus`, as arguments of `env`.
pub(crate) fn environment(bus: &Path) -> Vec<String> {
    vec![format!("LD_PRELOAD={}", library().display()), format!("{BUS}={}", bus.display())]
}

/// The fake can replace only functions of shared libraries. Says why a test is skipped.
pub(crate) fn can_preload(executable: &Path) -> bool {
    let is_shared = cfg!(feature = "dpdk") && output_of(Command::new("ldd").arg(executable)).contains("librte_ethdev");
    if !is_shared {
        println!("skipped: a fake card needs the feature `dpdk` without the feature `spdk`");
    }
    is_shared
}

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Compiles the library, unless another test has done so for the same sources and the same DPDK.
fn library() -> PathBuf {
    let ask = |options: &[&str]| output_of(Command::new("pkg-config").args(options).arg("libdpdk"));
    let mut files: Vec<PathBuf> = fs::read_dir(SOURCES).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    let mut hasher = DefaultHasher::new();
    ask(&["--modversion"]).hash(&mut hasher);
    files.iter().for_each(|file| fs::read(file).unwrap().hash(&mut hasher));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let library = folder.join(format!("fake-cards-{:016x}.so", hasher.finish()));
    fs::create_dir_all(folder).unwrap();
    let lock = File::create(folder.join("fake-cards.lock")).unwrap();
    lock.lock().unwrap();
    if !library.exists() {
        let draft = folder.join("fake-cards.draft");
        let mut compiler = Command::new("cc");
        compiler.args(FLAGS.split(' ')).args(ask(&["--cflags"]).split_whitespace());
        // DPDK's headers take most of the time, so all files form one translation unit.
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "c")) {
            compiler.arg("-include").arg(file);
        }
        output_of(compiler.args(["-xc", "/dev/null", "-o"]).arg(&draft).args(ask(&["--libs"]).split_whitespace()));
        fs::rename(draft, &library).unwrap();
    }
    library
}
