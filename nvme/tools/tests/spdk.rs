//! The tools on a namespace over fabrics, with the fake of SPDK.

use base::{DeviceName, PartitionId, Random};
use nvme_device::spdk::SimDrive;
use nvme_device::{Latency, SimDisk, SimOptions};
use pollux_nvme_tools::*;
use std::time::Duration;

/// A drive without a superblock, and its name.
fn foreign_drive() -> (SimDrive, DeviceName) {
    let disk = SimDisk::new(SimOptions { latency: Latency::NONE, ..SimOptions::new(1024) }, Random::from_seed(1));
    let drive = SimDrive::new(&disk, |_| {});
    let name = DeviceName::Nvme(drive.options(true).transport);
    (drive, name)
}

/// A reservation would stay, and lock out the namespace's owner.
#[test]
fn a_tool_that_writes_does_not_reserve_a_namespace_of_other_software() {
    let (drive, name) = foreign_drive();
    assert!(matches!(repair(&name, RepairOptions::default(), true), Err(ToolError::NotFormatted)));
    assert!(matches!(import(&name, PartitionId::default(), &mut &[][..]), Err(ToolError::NotFormatted)));
    assert_eq!(drive.fake().registrations(), (0, false));
}

#[test]
fn a_target_waits_an_hour_for_a_tool_that_waits_for_a_pipe() {
    let (drive, name) = foreign_drive();
    inspect(&name).expect("it can be read");
    assert_eq!(drive.fake().take_connections()[0].keep_alive, Duration::from_secs(3600));
}
