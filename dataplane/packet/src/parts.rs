//! Builds a frame of a fixed length without an allocation.

/// The parts, and then zeros.
pub(crate) fn joined<const LEN: usize>(parts: &[&[u8]]) -> [u8; LEN] {
    let mut bytes = [0; LEN];
    let mut end = 0;
    for part in parts {
        bytes[end..][..part.len()].copy_from_slice(part);
        end += part.len();
    }
    bytes
}
