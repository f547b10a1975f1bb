//! Cached writes that the system later cannot write to the device: the next flush of every queue must fail. The device
//! is a loop device whose file is on a full file system. This needs Linux and root.
#![cfg(target_os = "linux")]

use crate::loops;
use crate::suite;

use base::BLOCK_SIZE;
use loops::{Loop, Mounted};
use nvme_plan::{DeviceError, Operation, Promise};
use pollux_nvme_device::{DeviceOpenOptions, Engine, FileOptions, QueueOptions, open};
use std::fs::File;
use std::io::Write;
use suite::{Rig, range, uring_here};

/// A block device whose file consists of holes, on a file system that has no room to fill them.
struct Unwritable {
    device: Loop,
    _around: Mounted,
}

impl Unwritable {
    fn new(name: &str) -> Option<Unwritable> {
        let around = Mounted::tmpfs(&format!("lost-{name}"), "8m")?;
        let backing = around.path().join("backing");
        File::create(&backing).and_then(|file| file.set_len(4 << 20)).ok()?;
        let device = Loop::attach(&backing)?;
        // Fill the rest of the file system.
        let mut rest = File::create(around.path().join("rest")).ok()?;
        while rest.write_all(&[1; BLOCK_SIZE]).is_ok() {}
        Some(Unwritable { device, _around: around })
    }
}

#[test]
fn every_queue_learns_of_lost_writes() {
    for engine in uring_here().into_iter().chain([Engine::Threaded]) {
        let Some(medium) = Unwritable::new(&format!("{engine:?}")) else {
            println!("skipped: no loop device or file system can be made here (needs root)");
            return;
        };
        let file = FileOptions { direct: false, ..FileOptions::new(&medium.device.0) };
        let device = open(&DeviceOpenOptions::File { file, engine }).expect("it opens");
        assert!(!device.geometry().durable_writes, "the page cache tells of a lost write by a flush alone");
        let mut rigs = [0, 1].map(|_| Rig::real(Box::new(device.attach(&QueueOptions::default()).expect("a queue"))));
        for (block, rig) in (0..).zip(&mut rigs) {
            // The page cache accepts the write.
            rig.write(range(block, 1), 1, Promise::Accepted);
        }
        // The first flush of any queue loses both writes.
        for rig in &mut rigs {
            assert!(matches!(rig.run(Operation::Flush).1, Err(DeviceError::Errno(_))), "{engine:?}");
        }
    }
}
