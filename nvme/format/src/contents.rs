//! Tells from the two ends of a device what is stored on it, before a format and for `pollux doctor`.

use crate::superblock::{NewerFormat, Superblock, newer_format};
use crate::zeroes::is_zeroes;
use base::BLOCK_SIZE;
use std::fmt;

/// Blocks at each end of a device in which partition tables, file systems and volume managers keep their signatures.
pub const END_BLOCKS: u32 = 256;

/// The magic number of Linux's software RAID. Old versions have it only near the end of a device.
const RAID: &[u8] = &0xa92b_4efc_u32.to_le_bytes();

/// A byte offset, the bytes there, and what they show. The first match counts.
const SIGNATURES: &[(usize, &[u8], &str)] = &[
    (512, b"EFI PART", "a GPT partition table"),
    (4096, b"EFI PART", "a GPT partition table"),
    (0, b"XFSB", "an XFS file system"),
    (0x10040, b"_BHRfS_M", "a btrfs file system"),
    (1024, &0xf2f5_2010_u32.to_le_bytes(), "an F2FS file system"),
    (3, b"NTFS    ", "an NTFS file system"),
    (0x4020, b"version\0", "a ZFS pool"),
    (0, b"LUKS\xba\xbe", "a LUKS volume"),
    (512, b"LABELONE", "an LVM physical volume"),
    (0, b"bluestore block device", "a Ceph OSD"),
    (0, RAID, "a member of a RAID"),
    (4096, RAID, "a member of a RAID"),
    (4086, b"SWAPSPACE2", "swap space"),
    (1080, b"\x53\xef", "an ext2, ext3 or ext4 file system"),
    (510, b"\x55\xaa", "an MBR partition table or a FAT file system"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceContents {
    /// Both ends are zeroes. That does not prove that the device is empty.
    Zeroes,
    Namespace(Box<Superblock>),
    NewerNamespace(NewerFormat),
    /// The signature of other software.
    Foreign(&'static str),
    Unknown,
}

impl DeviceContents {
    /// `start` and `end` are the first and the last `END_BLOCKS` of a device, or all of a smaller one.
    pub fn identify(start: &[u8], end: &[u8]) -> DeviceContents {
        let mut copies = start.as_chunks::<BLOCK_SIZE>().0.iter().zip([0, 2]);
        let has = |at: usize, bytes: &[u8]| start.get(at..).is_some_and(|rest| rest.starts_with(bytes));
        if let Some(newer) = copies.clone().find_map(|(block, copy)| newer_format(block, copy)) {
            DeviceContents::NewerNamespace(newer)
        } else if let Some(superblock) = copies.find_map(|(block, copy)| Superblock::decode(block, copy).ok()) {
            DeviceContents::Namespace(Box::new(superblock))
        } else if let Some((.., name)) = SIGNATURES.iter().find(|(at, bytes, _)| has(*at, bytes)) {
            DeviceContents::Foreign(name)
        } else if is_zeroes(start) && is_zeroes(end) {
            DeviceContents::Zeroes
        } else {
            DeviceContents::Unknown
        }
    }
}

impl fmt::Display for DeviceContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceContents::Zeroes => f.write_str("only zeroes in its first and last MiB"),
            DeviceContents::Namespace(found) => {
                write!(f, "the log of Pollux node {} of cluster {}", found.node, found.cluster)
            }
            DeviceContents::NewerNamespace(NewerFormat(format)) => {
                write!(f, "a log in media format {format}, which only a newer release of Pollux can read")
            }
            DeviceContents::Foreign(name) => f.write_str(name),
            DeviceContents::Unknown => f.write_str("data of an unknown kind"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_byte_at_either_end_is_noticed() {
        let zeroes = vec![0; END_BLOCKS as usize * BLOCK_SIZE];
        assert_eq!(DeviceContents::identify(&zeroes[..BLOCK_SIZE], &zeroes), DeviceContents::Zeroes);
        for (at, bytes, name) in SIGNATURES {
            let mut marked = zeroes.clone();
            marked[*at..][..bytes.len()].copy_from_slice(bytes);
            assert_eq!(DeviceContents::identify(&marked, &zeroes), DeviceContents::Foreign(name));
            assert_eq!(DeviceContents::identify(&zeroes, &marked), DeviceContents::Unknown);
        }
    }
}
