//! What the components of the control plane tell metrics and inquiries.

use crate::client_telemetry::ClientTelemetry;
use crate::dataplane::link_end::DataplaneLink;
use crate::tier::Tiering;
use base::Monotonic;
use coordinators::{Coordinators, GroupStatistics, LagReport};
use std::sync::Arc;
use telemetry::TelemetrySnapshot;

/// The result of `ControlPlane::observe`.
pub struct ControlPlaneView<'a> {
    link: &'a DataplaneLink,
    coordinators: &'a Coordinators,
    tiering: &'a Tiering,
    telemetry: &'a ClientTelemetry,
}

impl<'a> ControlPlaneView<'a> {
    pub(crate) fn new(
        link: &'a DataplaneLink,
        coordinators: &'a Coordinators,
        tiering: &'a Tiering,
        telemetry: &'a ClientTelemetry,
    ) -> ControlPlaneView<'a> {
        ControlPlaneView { link, coordinators, tiering, telemetry }
    }

    /// Why copies to the store of tiered storage fail, if they do.
    pub fn copy_failure(&self) -> Option<&'a str> {
        self.tiering.copy_failure()
    }

    /// `None` until a data plane is connected and may get messages.
    pub fn data_cores(&self) -> Option<u16> {
        self.link.hello().filter(|_| self.link.is_initialized()).map(|hello| hello.cores)
    }

    pub fn client_metrics(&self) -> TelemetrySnapshot {
        self.telemetry.snapshot()
    }

    /// Visits every group, so call it only for the metrics.
    pub fn group_statistics(&self) -> GroupStatistics {
        self.coordinators.group_statistics()
    }

    pub fn is_measuring_lag(&self) -> bool {
        self.coordinators.is_measuring_lag()
    }

    pub fn lag_report(&self, now: Monotonic) -> Option<Arc<LagReport>> {
        self.coordinators.lag_report(now)
    }
}
