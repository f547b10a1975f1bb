//! Core 0 collects the vitals of all cores for the control plane, and passes on what that says about early steps.

use crate::context::CoreContext;
use crate::mesh::message::{ClientsMessage, CoreMessage, CoreVitals};
use crate::node::control_plane_link::ControlPlaneLink;
use crate::node::drives::states::DriveStates;
use crate::node::leader_link::tell_all;
use base::CoreId;
use base::health::{FailoverState, Succession};
use handoff::ClusterNews;
use link::{DriveState, DriveVitals, ToControlPlane, Vitals};
use net::Streams;
use offload::Offload;
use std::sync::Arc;
use std::time::Duration;

/// A core that has missed so many rounds is named in the log, and clients stop waiting for it after a handover.
const HUNG_ROUNDS: u32 = 4;

#[derive(Clone, Debug, Default)]
struct CoreRound {
    is_asked: bool,
    vitals: Vitals,
}

#[derive(Clone, Debug, Default)]
struct DriveRound {
    is_full: bool,
    is_exhausted: bool,
    /// The time of its last commit, however old.
    commit_time: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct HealthLink {
    cores: Vec<CoreRound>,
    drives: Vec<DriveRound>,
    /// What the connected control plane knows.
    reported: Vitals,
    state: Arc<FailoverState>,
}

impl HealthLink {
    pub(crate) fn new(cores: u16, drives: usize) -> HealthLink {
        HealthLink {
            cores: vec![CoreRound::default(); cores.into()],
            drives: vec![DriveRound::default(); drives],
            reported: Vitals::default(),
            state: Arc::default(),
        }
    }

    /// Answers the ping, and asks each core that has answered its last question.
    pub(crate) fn on_ping(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        link: &mut ControlPlaneLink,
        drives: &DriveStates,
        number: u64,
    ) {
        link.stage(&ToControlPlane::Pong(number));
        for (id, round) in (0..).map(CoreId).zip(&mut self.cores) {
            if std::mem::replace(&mut round.is_asked, true) {
                round.vitals.core_rounds = round.vitals.core_rounds.saturating_add(1);
            } else {
                core.mesh.send(id, CoreMessage::Examine);
            }
            if round.vitals.core_rounds == HUNG_ROUNDS {
                tracing::warn!(core = id.0, "a data core does not answer; it hangs, or gets no CPU time");
            }
        }
        if self.state.succession == Succession::Certain {
            let has_hung_core = self.cores.iter().any(|round| round.vitals.core_rounds >= HUNG_ROUNDS);
            for (id, _) in (0..).map(CoreId).zip(&self.cores).filter(|(_, round)| round.vitals.core_rounds == 0) {
                core.mesh.send(id, CoreMessage::Clients(ClientsMessage::DismissWaiting { has_hung_core }));
            }
        }
        self.report(link, drives);
    }

    pub(crate) fn on_examined(
        &mut self,
        link: &mut ControlPlaneLink,
        drives: &mut DriveStates,
        from: CoreId,
        CoreVitals { vitals, space }: CoreVitals,
    ) {
        let drive = &mut self.drives[usize::from(drives.layout().drive_of(from).0)];
        if let Some((space, is_exhausted)) = space {
            drive.is_exhausted = is_exhausted;
            drives.set_space(from, space);
        }
        drive.is_full = vitals.is_full || (drive.is_full && drive.is_exhausted);
        drive.commit_time = vitals.commit_time.or(drive.commit_time);
        self.cores[usize::from(from.0)] = CoreRound { is_asked: false, vitals };
        if self.cores.iter().all(|round| !round.is_asked) {
            self.report(link, drives);
        }
    }

    /// A node is ill only if all its working drives are.
    fn tell_drives_apart(&self, vitals: &mut Vitals, drives: &DriveStates) {
        let mut working = Vec::new();
        for (drive, round) in drives.all().iter().zip(&self.drives) {
            let mut own = Vitals::default();
            drive.cores.iter().for_each(|core| own.merge(&self.cores[usize::from(core.0)].vitals));
            let DriveRound { is_full, .. } = *round;
            let found =
                DriveVitals { rounds: own.drive_rounds, commit_time: own.commit_time, is_full, space: drive.space };
            let works = drive.state == DriveState::Working;
            vitals.drives.push(if works { found } else { DriveVitals::default() });
            working.extend(works.then_some((own, round)));
        }
        vitals.drive_rounds = working.iter().map(|(own, _)| own.drive_rounds).min().unwrap_or(0);
        vitals.flush_rounds = working.iter().map(|(own, _)| own.flush_rounds).min().unwrap_or(0);
        vitals.commit_time = vitals.commit_time.and(working.iter().filter_map(|(_, round)| round.commit_time).min());
        vitals.is_full = working.iter().all(|(_, round)| round.is_full);
    }

    fn report(&mut self, link: &mut ControlPlaneLink, drives: &DriveStates) {
        let mut vitals = Vitals { is_full: self.drives[0].is_full, ..Vitals::default() };
        self.cores.iter().for_each(|round| vitals.merge(&round.vitals));
        if drives.layout().has_several() {
            self.tell_drives_apart(&mut vitals, drives);
        }
        if vitals != self.reported && link.takes_questions() {
            self.reported = vitals.clone();
            link.stage(&ToControlPlane::Vitals(Box::new(vitals)));
        }
    }

    pub(crate) fn set_state(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, state: FailoverState) {
        if state.has_stale_metadata != self.state.has_stale_metadata {
            core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::CutOff(state.has_stale_metadata)));
        }
        if state != *self.state {
            self.state = Arc::new(state);
            tell_all(core, &ClusterNews::Failover(Arc::clone(&self.state)));
        }
    }

    /// Without its control plane, the node would not hear of a handover.
    pub(crate) fn on_link_down(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.reported = Vitals::default();
        if self.state.fetch_overdue.is_some() {
            self.set_state(
                core,
                FailoverState { succession: Succession::Possible, ..FailoverState::clone(&self.state) },
            );
        }
    }
}
