//! The status of a failed NVMe command (NVMe Base Specification 2.0, 3.3.3.2.1).

use std::fmt;

/// Status Code Type in the upper byte, and Status Code in the lower one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NvmeStatus(pub u16);

/// The Status Code Type of Media and Data Integrity Errors.
const MEDIA_ERRORS: u16 = 2;
/// The Status Code Type of errors in the connection to the controller.
const PATH_RELATED: u16 = 3;

impl NvmeStatus {
    pub const COMMAND_INTERRUPTED: NvmeStatus = NvmeStatus(0x021);
    pub const RESERVATION_CONFLICT: NvmeStatus = NvmeStatus(0x083);

    /// Returns whether the status tells of a reset, a removal or a lost connection, and not of one bad command.
    pub fn is_loss_of_device(self) -> bool {
        matches!(self.0, 0x005 | 0x008 | 0x00b | 0x082) || self.0 >> 8 == PATH_RELATED
    }

    /// Returns whether a failed read may have met a bad block. SPDK's target answers Internal Error for most errors of
    /// its drive.
    pub fn may_be_bad_block(self) -> bool {
        self.0 >> 8 == MEDIA_ERRORS || self.0 == 0x006
    }

    fn name(self) -> Option<&'static str> {
        Some(match self.0 {
            0x001 => "Invalid Command Opcode",
            0x002 => "Invalid Field in Command",
            0x004 => "Data Transfer Error",
            0x005 => "Commands Aborted due to Power Loss Notification",
            0x006 => "Internal Error",
            0x008 => "Command Aborted due to SQ Deletion",
            0x00b => "Invalid Namespace or Format",
            0x020 => "Namespace is Write Protected",
            0x021 => "Command Interrupted",
            0x080 => "LBA Out of Range",
            0x081 => "Capacity Exceeded",
            0x082 => "Namespace Not Ready",
            0x083 => "Reservation Conflict: another host has taken the namespace",
            0x280 => "Write Fault",
            0x281 => "Unrecovered Read Error",
            0x300 => "Internal Path Error",
            0x301 => "Asymmetric Access Persistent Loss: use another address of the target",
            0x302 => "Asymmetric Access Inaccessible: use another address of the target",
            0x303 => "Asymmetric Access Transition",
            _ => return None,
        })
    }
}

impl fmt::Display for NvmeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NVMe status {:#05x}", self.0)?;
        self.name().map_or(Ok(()), |name| write!(f, " ({name})"))
    }
}
