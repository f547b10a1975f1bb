//! Copies a replica to another drive of the node (dataplane/DRIVES.md#moves-between-drives). The core of the *future
//! replica* asks, and the core of the current one answers. One question of a copy is open at a time.

pub(crate) mod futures;
mod outputs;
pub(crate) mod read;
pub(crate) mod sources;

use base::{CoreId, Offset, PartitionId};
use nvme_log::{EpochStart, LogConfig, Partition, ProducerState, Tiering};

/// Core 0 never uses a number twice, so a late message does not meet a later copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyId {
    pub partition: PartitionId,
    pub number: u64,
}

#[derive(Debug)]
pub enum CopyMessage {
    /// From core 0. A log that the core has of the partition becomes the future replica.
    Begin {
        copy: CopyId,
        source: CoreId,
        created_at: i64,
    },
    /// From core 0: delete this core's copy, which is not the current one.
    Discard(PartitionId),
    /// From core 0: keep the copy, but do not fill it any more.
    Abandon(PartitionId),
    Question {
        copy: CopyId,
        from: CoreId,
        future: FutureState,
    },
    Answer(CopyId, Box<CopyAnswer>),
    /// No further question will come.
    Forget(CopyId),
}

/// To core 0.
#[derive(Clone, Copy, Debug)]
pub enum CopyNews {
    /// So little is left that appends may wait for the rest.
    CaughtUp(CopyId),
    Failed(CopyId, &'static str),
}

#[derive(Debug)]
pub enum CopyOutput {
    Message(CoreId, Box<CopyMessage>),
    News(CopyNews),
}

#[derive(Clone, Copy, Debug)]
pub struct FutureState {
    log_start: Offset,
    end: Offset,
    last_epoch: Option<EpochStart>,
    /// All of this survives a power cut.
    is_flushed: bool,
    /// The bytes of the last answer.
    copied: u32,
}

#[derive(Debug)]
pub struct CopyAnswer {
    source: SourceState,
    content: Content,
}

#[derive(Debug)]
enum Content {
    /// The future replica has to begin anew at this offset. The producers come in pages.
    Start { at: Offset, epochs: Vec<EpochStart>, producers: Vec<ProducerState>, is_first: bool, is_last: bool },
    /// Whole batches. There may be none.
    Records(Vec<u8>),
    /// The future replica has all records. It takes the log start and the last epoch, and flushes.
    Finish,
    /// The records cannot be read now.
    Unreadable,
}

#[derive(Debug)]
struct SourceState {
    /// The settings for the future replica. It loses records only as the current one does.
    config: LogConfig,
    log_start: Offset,
    high_watermark: Offset,
    end: Offset,
    last_epoch: Option<EpochStart>,
}

impl SourceState {
    fn of(log: &Partition) -> SourceState {
        let config = LogConfig {
            deletes: false,
            compaction: None,
            tiering: Tiering::Unknown,
            flush_messages: None,
            ..log.config().clone()
        };
        SourceState {
            config,
            log_start: log.log_start(),
            high_watermark: log.high_watermark(),
            end: log.end(),
            last_epoch: log.epochs().latest(),
        }
    }
}
