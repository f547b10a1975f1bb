//! Who uses the block devices of an NVMe drive.

use crate::host::files::HostFiles;
use crate::host::namespaces::block_devices;
use std::path::Path;

/// One phrase for each sign that the host uses a drive. SPDK takes the whole controller, so all namespaces count.
pub(super) fn uses(host: &HostFiles, address: &str) -> Vec<String> {
    let mut found = Vec::new();
    for device in block_devices(host, address) {
        let mut partitions = host.names(&format!("sys/class/block/{device}"));
        partitions.retain(|name| name.starts_with(&device));
        let volumes = std::iter::once(&device).chain(&partitions);
        let of_device: Vec<String> = volumes.filter_map(|volume| use_of(host, volume)).collect();
        // The kernel does not show each user. ZFS, for example, leaves no other sign.
        if of_device.is_empty() && !partitions.is_empty() {
            found.push(format!("{device} has partitions"));
        }
        found.extend(of_device);
    }
    found
}

/// `volume` is a block device or one of its partitions.
fn use_of(host: &HostFiles, volume: &str) -> Option<String> {
    let path = format!("/dev/{volume}");
    let is_swap = || host.text("proc/swaps").unwrap_or_default().split_whitespace().any(|word| word == path);
    let is_in_btrfs =
        || host.names("sys/fs/btrfs").iter().any(|id| host.exists(&format!("sys/fs/btrfs/{id}/devices/{volume}")));
    if let Some(place) = mount_point(host, volume) {
        Some(format!("{volume} is mounted at {place}"))
    } else if let Some(holder) = host.names(&format!("sys/class/block/{volume}/holders")).first() {
        Some(format!("{volume} is a part of {holder}"))
    } else if is_swap() {
        Some(format!("{volume} is swap space"))
    } else if is_in_btrfs() {
        Some(format!("{volume} is a part of a mounted btrfs"))
    } else {
        opener(host, Path::new(&path)).map(|process| format!("process {process} has opened {volume}"))
    }
}

/// Compares the numbers of devices, because the root file system may have the name /dev/root.
fn mount_point(host: &HostFiles, volume: &str) -> Option<String> {
    let number = host.text(&format!("sys/class/block/{volume}/dev"))?;
    let place = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, device, _, place, ..] if device == number => Some(place.to_owned()),
        _ => None,
    };
    host.text("proc/self/mountinfo")?.lines().find_map(place)
}

/// The id of a process that has opened this file. Only root sees the files of other users' processes.
fn opener(host: &HostFiles, path: &Path) -> Option<String> {
    let has_opened = |process: &String| {
        let descriptors = std::fs::read_dir(host.root().join(format!("proc/{process}/fd"))).into_iter().flatten();
        descriptors.flatten().any(|descriptor| std::fs::read_link(descriptor.path()).is_ok_and(|target| target == path))
    };
    host.names("proc").into_iter().filter(|name| name.parse::<u32>().is_ok()).find(has_opened)
}
