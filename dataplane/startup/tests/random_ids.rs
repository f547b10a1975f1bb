//! The ids that a namespace stores take their bits from the operating system, and not from the seed of the process.

use crate::common;

use base::BLOCK_SIZE;
use nvme_format::Superblock;
use nvme_format::contents::DeviceContents;
use std::io::Read;

fn superblock_after_a_first_start() -> Superblock {
    let folder = tempfile::tempdir().unwrap();
    let dataplane = common::start(folder.path(), false, &["cores=1", "size=\"64MiB\""]);
    common::ControlPlane::connect(folder.path()).stop(dataplane);
    let mut start = [0; BLOCK_SIZE];
    std::fs::File::open(folder.path().join("namespace")).unwrap().read_exact(&mut start).unwrap();
    match DeviceContents::identify(&start, &[]) {
        DeviceContents::Namespace(superblock) => *superblock,
        other => panic!("{other}"),
    }
}

#[test]
fn two_nodes_with_the_same_seed_have_different_ids() {
    let (one, other) = (superblock_after_a_first_start(), superblock_after_a_first_start());
    assert_ne!(one.namespace, other.namespace);
    assert_ne!(one.generation, other.generation);
}
