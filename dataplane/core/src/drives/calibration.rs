//! Once in a namespace's life, the first core of its drive measures which way of making commits durable is faster on this device: one
//! durable write, or a write and a flush. Helpers measure in pieces after the node is ready, and the superblock keeps
//! the result (nvme/README.md#commit-policy).

use crate::context::CoreContext;
use crate::mesh::jobs::JobOwner;
use arena::Arena;
use base::Work;
use net::Streams;
use nvme_device::{Calibrated, Calibration};
use nvme_log::{FlushMethod, SuperblockWriter};
use offload::Offload;
use std::any::Any;
use std::sync::{Arc, OnceLock};

/// Stands in for the measurement of a device that reports FUA. The measurement goes on until it is given a result.
#[derive(Clone, Debug, Default)]
pub struct FuaStandIn(Arc<OnceLock<Calibrated>>);

impl FuaStandIn {
    pub fn end_measurement(&self, result: Calibrated) {
        self.0.get_or_init(|| result);
    }
}

/// The job for a helper thread. Each run measures a piece.
pub enum Measurement {
    Device(Calibration),
    StandIn(FuaStandIn),
}

impl Measurement {
    /// `None` if the job has to run again.
    fn take_outcome(&mut self) -> Option<std::io::Result<Calibrated>> {
        match self {
            Measurement::Device(calibration) => calibration.take_outcome(),
            Measurement::StandIn(stand_in) => stand_in.0.get().copied().map(Ok),
        }
    }
}

impl Work for Measurement {
    fn run(&mut self) {
        if let Measurement::Device(calibration) = self {
            calibration.run();
        }
    }
}

#[derive(Default)]
pub(crate) enum FlushCalibration {
    /// The method is known, or a setting or the device leaves no choice.
    #[default]
    Done,
    /// The next piece is to be measured.
    Ready(Box<Measurement>),
    /// A helper is measuring a piece.
    Measuring,
    /// All cores use the result. The superblock has yet to take it.
    Saving(FlushMethod),
}

impl FlushCalibration {
    pub(crate) fn new(calibration: Option<Box<Measurement>>) -> FlushCalibration {
        calibration.map_or(FlushCalibration::Done, FlushCalibration::Ready)
    }

    /// Starts the next step, if one is due.
    pub(crate) fn poll(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        superblock: &mut SuperblockWriter,
        memory: &Arena,
    ) {
        match self {
            FlushCalibration::Done | FlushCalibration::Measuring => {}
            FlushCalibration::Ready(_) => {
                let FlushCalibration::Ready(work) = std::mem::replace(self, FlushCalibration::Measuring) else {
                    return;
                };
                core.jobs.submit(core.now.monotonic, JobOwner::Calibration, work);
            }
            FlushCalibration::Saving(method) => {
                if superblock.store_flush_method(*method, memory) {
                    *self = FlushCalibration::Done;
                }
            }
        }
    }

    /// A helper has measured a piece. After the last one, returns whether commits should use durable writes.
    pub(crate) fn on_job(&mut self, work: Box<dyn Work>) -> Option<bool> {
        let calibration = (work as Box<dyn Any>).downcast::<Measurement>();
        let mut calibration = calibration.unwrap_or_else(|_| unreachable!("a calibration has its own job token"));
        *self = match calibration.take_outcome() {
            None => FlushCalibration::Ready(calibration),
            Some(Err(error)) => {
                tracing::warn!(%error, "cannot measure the device; each commit takes a write and a flush");
                FlushCalibration::Done
            }
            Some(Ok(measured)) => {
                let durable_writes = measured.prefers_durable_writes();
                let method = if durable_writes { FlushMethod::DurableWrite } else { FlushMethod::WriteThenFlush };
                tracing::debug!(
                    ?method,
                    durable_write_us = measured.durable_write.as_micros() as u64,
                    write_and_flush_us = measured.write_and_flush.as_micros() as u64,
                    samples = measured.samples,
                    "measured the device: commits use the faster way to become durable"
                );
                FlushCalibration::Saving(method)
            }
        };
        if let FlushCalibration::Saving(method) = self { Some(*method == FlushMethod::DurableWrite) } else { None }
    }
}
