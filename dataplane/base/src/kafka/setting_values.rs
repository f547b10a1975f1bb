//! Values of settings that several crates use.

/// What the node promises with an acknowledgement (the setting `durability`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The record is on the device and survives a power cut.
    Flush,
    /// The record is in the kernel's page cache or the device's volatile cache. It survives the death of the process,
    /// but not a power cut.
    Cache,
}

/// Whose clock the timestamps of a batch come from (the topic setting `message.timestamp.type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimestampType {
    #[default]
    CreateTime,
    LogAppendTime,
}

/// How TCP on a port finds the rate that the network can carry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CongestionControl {
    /// RFC 9438.
    Cubic,
    /// RFC 5681.
    NewReno,
}
