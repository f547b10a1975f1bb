//! `export`: writes a partition's batches as a segment file of Apache Kafka, which Kafka's own tools can read.

use crate::access::overlay::Overlay;
use crate::access::source::{BlockSource, DeviceSource};
use crate::access::trial;
use crate::checking::check::BytesRead;
use crate::checking::partition_check::{self, Indexes, Remedy};
use crate::error::ToolError;
use base::{DeviceName, Offset, PartitionId, SortedMap};
use batch::BatchHeader;
use nvme_format::blob::PartitionBlob;
use std::io::Write;
use std::ops::Range;

/// What was exported or imported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct TransferSummary {
    pub batches: u64,
    pub bytes: u64,
    /// First and last offset.
    pub first: Option<i64>,
    pub last: Option<i64>,
}

impl TransferSummary {
    pub(crate) fn with(self, batch: &BatchHeader) -> TransferSummary {
        TransferSummary {
            batches: self.batches + 1,
            bytes: self.bytes + u64::from(batch.size),
            first: self.first.or(Some(batch.base_offset.0)),
            last: Some(batch.last_offset().0),
        }
    }
}

/// Writes all batches that contain offsets of the range to `out`, as a consumer would get them. Fails if one of them is
/// damaged.
pub fn export(
    name: &DeviceName,
    partition: PartitionId,
    offsets: Range<Offset>,
    out: &mut dyn Write,
    progress: &mut dyn FnMut(BytesRead),
) -> Result<TransferSummary, ToolError> {
    let mut overlay = Overlay::new(DeviceSource::open(name)?);
    let blob = trial::opened_partition(&mut overlay, partition)?;
    export_opened(&mut overlay, &blob, offsets, out, progress)
}

/// Exports every partition of a namespace into memory.
pub fn export_all(source: impl BlockSource + 'static) -> Result<SortedMap<PartitionId, Vec<u8>>, ToolError> {
    let mut overlay = Overlay::new(source);
    let mut logs: SortedMap<PartitionId, Vec<u8>> = SortedMap::new();
    for blob in trial::opened_partitions(&mut overlay)? {
        let log = logs.entry(blob.id).or_default();
        export_opened(&mut overlay, &blob, Offset(0)..Offset(i64::MAX), log, &mut |_| {})?;
    }
    Ok(logs)
}

fn export_opened(
    overlay: &mut Overlay,
    blob: &PartitionBlob,
    offsets: Range<Offset>,
    out: &mut dyn Write,
    progress: &mut dyn FnMut(BytesRead),
) -> Result<TransferSummary, ToolError> {
    let from = offsets.start.max(blob.local_start);
    if offsets.start.max(blob.log_start) < from.min(offsets.end) {
        tracing::warn!("the export lacks the records before offset {from}: they are only in the object store");
    }
    let mut done = TransferSummary::default();
    let mut result = Ok(());
    let mut read = BytesRead { done_bytes: 0, all_bytes: partition_check::bytes_of(blob) };
    let reading = partition_check::read_all(overlay, blob, Indexes::MayChange, &mut |_, _, batch| {
        if batch.last_offset() >= from && batch.base_offset() < offsets.end && result.is_ok() {
            result = out.write_all(batch.bytes());
            done = done.with(&batch.header());
        }
        read.done_bytes += batch.size() as u64;
        progress(read);
    });
    result?;
    overlay.ensure_readable()?;
    let mut faults = reading.faults.into_iter().filter(|fault| !fault.ends_by(blob.local_start));
    match faults.find(|fault| fault.from < offsets.end && fault.remedy != Remedy::NewIndex) {
        Some(fault) => Err(ToolError::Damaged(format!("from offset {} on: {}", fault.from, fault.text))),
        None => Ok(done),
    }
}
