//! The magic bytes, the version and the checksum around a point, a base and the index of a pack.

use crate::error::{BackupError, Result};
use checksum::{append_bytes, crc32c};

pub(super) type Magic = [u8; 8];

const VERSION: u32 = 2;
/// The magic bytes, the version, and the length of the content.
const HEAD_BYTES: usize = 16;
const CRC_BYTES: usize = 4;

/// The checksum also covers the key, so that an object in the wrong place counts as damaged.
pub(super) fn seal(magic: &Magic, key: &str, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).expect("the content is far below 4 GiB");
    let mut sealed = [magic, &VERSION.to_be_bytes()[..], &length.to_be_bytes(), content].concat();
    sealed.extend(crc_of(key, &sealed).to_be_bytes());
    sealed
}

/// The size of the envelope with which `start` begins.
pub(super) fn sealed_size(magic: &Magic, key: &str, start: &[u8]) -> Result<usize> {
    match start.first_chunk::<HEAD_BYTES>().filter(|head| head.starts_with(magic)) {
        Some(head) => Ok(HEAD_BYTES + be_u32(&head[12..]) as usize + CRC_BYTES),
        None => Err(BackupError::damaged(key, "it does not begin as such an object does")),
    }
}

/// The content of the envelope with which `bytes` begins.
pub(super) fn unseal<'a>(magic: &Magic, key: &str, bytes: &'a [u8]) -> Result<&'a [u8]> {
    let sealed = bytes.get(..sealed_size(magic, key, bytes)?);
    let sealed = sealed.ok_or_else(|| BackupError::damaged(key, "it is cut short"))?;
    let (covered, crc) = sealed.split_at(sealed.len() - CRC_BYTES);
    if crc_of(key, covered) != be_u32(crc) {
        return Err(BackupError::damaged(key, "its checksum is wrong"));
    }
    match version_of(covered) {
        1..=VERSION => Ok(&covered[HEAD_BYTES..]),
        version => Err(BackupError::Refused(format!(
            "the object {key} has the backup format {version}, and this release reads up to {VERSION}; use a later \
             Pollux"
        ))),
    }
}

/// The format of an envelope that `unseal` has accepted.
pub(super) fn version_of(sealed: &[u8]) -> u32 {
    be_u32(&sealed[size_of::<Magic>()..])
}

fn crc_of(key: &str, bytes: &[u8]) -> u32 {
    append_bytes(crc32c(key.as_bytes()), bytes)
}

fn be_u32(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(*bytes.first_chunk().expect("the caller has checked the length"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAGIC: &Magic = b"POLLUXTE";

    #[test]
    fn each_change_counts_as_damage() {
        let sealed = seal(MAGIC, "key", b"content");
        assert_eq!(unseal(MAGIC, "key", &sealed).unwrap(), b"content");
        let is_damaged = |key, bytes: &[u8]| matches!(unseal(MAGIC, key, bytes), Err(BackupError::Damaged { .. }));
        assert!(is_damaged("other", &sealed));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 0x10;
            assert!(is_damaged("key", &changed) && is_damaged("key", &sealed[..at]), "byte {at}");
        }
    }

    #[test]
    fn a_later_format_is_refused_and_is_no_damage() {
        let mut later = seal(MAGIC, "key", b"");
        later[11] = 3;
        let crc = crc_of("key", &later[..HEAD_BYTES]);
        later[HEAD_BYTES..].copy_from_slice(&crc.to_be_bytes());
        assert!(matches!(unseal(MAGIC, "key", &later), Err(BackupError::Refused(text)) if text.contains("format 3")));
    }
}
