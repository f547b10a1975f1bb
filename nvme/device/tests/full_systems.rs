//! Namespaces on full file systems, and on file systems without `fallocate`. No commit may need new space.

use crate::loops::Mounted;
use crate::suite::{Rig, range, uring_here};
use arena::SharedPages;
use base::BLOCK_SIZE;
use nvme_plan::{DeviceError, Operation, Promise};
use pollux_nvme_device::{DeviceOpenOptions, Engine, FileOptions, QueueOptions, open};
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::Ordering;

const MIB: u64 = 1 << 20;
const MIB_BLOCKS: u64 = MIB / BLOCK_SIZE as u64;

fn engines() -> impl Iterator<Item = Engine> {
    uring_here().into_iter().chain([Engine::Threaded])
}

fn rig(file: FileOptions, engine: Engine) -> Rig {
    let device = open(&DeviceOpenOptions::File { file, engine }).expect("it opens");
    Rig::real(Box::new(device.attach(&QueueOptions::default()).expect("a queue")))
}

fn grow(rig: &mut Rig, mib: u64) -> Result<(), DeviceError> {
    let end = rig.namespace.geometry().blocks;
    rig.run(Operation::Grow { range: range(end, (mib * MIB_BLOCKS) as u32) }).1
}

/// Overwrites the whole namespace and flushes.
fn overwrite(rig: &mut Rig, version: u64) {
    for start in (0..rig.namespace.geometry().blocks).step_by(MIB_BLOCKS as usize) {
        rig.write(range(start, MIB_BLOCKS as u32), version, Promise::Accepted);
        assert_eq!(rig.run(Operation::Flush).1, Ok(()));
    }
}

/// Uses up all free space of the file system.
fn fill_up(folder: &Path) {
    let mut rest = File::create(folder.join("somebody-elses")).expect("an empty file");
    for piece in [MIB as usize, BLOCK_SIZE] {
        while rest.write_all(&vec![1; piece]).is_ok() {}
        // The system now writes its cache, and may find that there is no room.
        let _ = rest.sync_all();
    }
}

fn has_no_holes(path: &Path) -> bool {
    let facts = std::fs::metadata(path).expect("it is there");
    facts.blocks() * 512 >= facts.len()
}

#[test]
fn without_fallocate_new_space_is_written_before_it_is_used() {
    for engine in engines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("unallocated");
        let create = FileOptions {
            create: Some(64 * MIB),
            create_written: Some(2 * MIB),
            fallocate: false,
            ..FileOptions::new(&path)
        };
        let mut one = rig(create.clone(), engine);
        assert_eq!(one.namespace.geometry().blocks, 2 * MIB_BLOCKS, "less than what need not be written");
        assert!(has_no_holes(&path));
        assert!(one.read(range(0, 1)).iter().all(|byte| *byte == 0));
        assert_eq!(grow(&mut one, 5), Ok(()));
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 7 * MIB);
        assert!(has_no_holes(&path), "{engine:?}");
        assert!(one.read(range(6 * MIB_BLOCKS, 16)).iter().all(|byte| *byte == 0));
        one.write(range(3, 1), 9, Promise::Accepted);
        drop(one);
        // A tool that copies files may turn zeroes into holes.
        File::options().write(true).open(&path).unwrap().set_len(9 * MIB).unwrap();
        let mut again = rig(create, engine);
        assert!(has_no_holes(&path), "{engine:?}");
        assert_eq!(&again.read(range(3, 1))[..], &again.pattern(range(3, 1), 9)[..]);
        drop(again);
        std::fs::remove_file(&path).unwrap();
    }
}

#[test]
fn an_interrupted_creation_continues_at_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("unfinished");
    let create = FileOptions { create: Some(2 * MIB), fallocate: false, ..FileOptions::new(&path) };
    let mut begun = b"this namespace is still being written with zeroes".to_vec();
    begun.resize(MIB as usize + 100, 0);
    std::fs::write(&path, begun).unwrap();
    let mut opened = rig(create, Engine::Threaded);
    assert_eq!(opened.namespace.geometry().blocks, 2 * MIB_BLOCKS);
    assert!(opened.read(range(0, 1)).iter().all(|byte| *byte == 0));
    drop(opened);
    std::fs::remove_file(&path).unwrap();
}

#[test]
fn closing_a_queue_ends_its_growth() {
    for engine in engines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("given-up");
        let create = FileOptions { create: Some(MIB), fallocate: false, ..FileOptions::new(&path) };
        let mut closed = rig(create, engine);
        closed.submit(Operation::Grow { range: range(MIB_BLOCKS, (4096 * MIB_BLOCKS) as u32) });
        drop(closed);
        assert!(std::fs::metadata(&path).unwrap().len() < 4096 * MIB, "{engine:?} wrote all of it first");
        std::fs::remove_file(&path).unwrap();
    }
}

/// ext2 has no `fallocate`.
#[test]
fn a_namespace_on_ext2_grows_and_needs_no_space_later() {
    for engine in engines() {
        let Some(system) = Mounted::image(&format!("ext2-{engine:?}"), "ext2", 96 * MIB) else {
            println!("skipped: ext2 cannot be mounted here (needs root and mkfs.ext2)");
            return;
        };
        let create = FileOptions { create: Some(8 * MIB), ..FileOptions::new(system.path().join("namespace")) };
        let mut one = rig(create.clone(), engine);
        assert_eq!(grow(&mut one, 16), Ok(()), "{engine:?}");
        fill_up(system.path());
        assert_eq!(grow(&mut one, 1), Err(DeviceError::NoSpace), "{engine:?}");
        overwrite(&mut one, 1);
        drop(one);
        let mut again = rig(create, engine);
        assert_eq!(again.namespace.geometry().blocks, 24 * MIB_BLOCKS);
        overwrite(&mut again, 2);
    }
}

/// btrfs writes each block to a new place, unless copy-on-write is switched off.
#[test]
fn a_full_btrfs_accepts_writes_and_restarts() {
    for engine in engines() {
        let Some(system) = Mounted::image(&format!("btrfs-{engine:?}"), "btrfs", 256 * MIB) else {
            println!("skipped: btrfs cannot be mounted here (needs root, mkfs.btrfs and a kernel that has it)");
            return;
        };
        let create = FileOptions { create: Some(32 * MIB), ..FileOptions::new(system.path().join("namespace")) };
        let mut one = rig(create.clone(), engine);
        fill_up(system.path());
        for version in 0..2 {
            overwrite(&mut one, version);
        }
        drop(one);
        overwrite(&mut rig(create, engine), 3);
        // The dataplane's counters, which every start creates. Without space for their pages, the process would end.
        let path = system.path().join("counters");
        for run in 0..2 {
            let pages = SharedPages::create(&path, 64 * BLOCK_SIZE).expect("a full file system has room for them");
            pages.words().iter().for_each(|word| word.store(run, Ordering::Relaxed));
            assert_eq!(SharedPages::open(&path).expect("others find them").words()[700].load(Ordering::Relaxed), run);
        }
    }
}
