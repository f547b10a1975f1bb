//! The real control plane on a simulated link and a simulated directory, like the process `pollux controlplane`.

use super::delayed::Delayed;
use super::metadata_disk::MetadataDisk;
use crate::node::LINK;
use base::{Monotonic, Now, Random};
use image::MetadataImage;
use link::{Framer, InternalAppendRefusal, ToControlPlane, ToDataplane, frame};
use net::sim::{PeerState, SimNetwork, SimPeer};
use node::{ControlPlane, ControlPlaneEvent, ControlPlaneJob, ControlPlaneOptions, ExitReason, NetworkWork};
use std::cell::OnceCell;
use std::time::Duration;
use tier_link::ControlToTier;
use wire::ErrorCode;
use workloads::{Checked, Shared, Violation};

const RECONNECT_PAUSE: Duration = Duration::from_millis(10);
/// A control plane that stops waits so long for its disk.
const CLOSE_TIME: Duration = Duration::from_secs(1);

/// Sees the messages that a control plane exchanges with its data plane.
pub trait LinkWatcher: std::fmt::Debug {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()>;

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()>;

    fn on_link_ended(&mut self);
}

impl<W: LinkWatcher> LinkWatcher for Shared<W> {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        self.lock().on_received(message)
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        self.lock().on_sent(message)
    }

    fn on_link_ended(&mut self) {
        self.lock().on_link_ended();
    }
}

struct Link {
    peer: SimPeer,
    framer: Framer,
    /// The ids of appends that the link refuses in place of the data plane.
    refusals: Delayed<u64>,
}

pub struct ControlProcess {
    options: ControlPlaneOptions,
    network: SimNetwork,
    random: Random,
    disk: MetadataDisk,
    plane: Option<ControlPlane>,
    /// The metadata of the last process that was killed.
    last_image: Option<MetadataImage>,
    /// The next deadline of `plane`, which changes only when it handles an event. It is costly to compute.
    deadline: OnceCell<Option<Monotonic>>,
    link: Option<Link>,
    wants_link: bool,
    has_used_link: bool,
    network_work: Vec<NetworkWork>,
    tier_orders: Vec<ControlToTier>,
    jobs: Delayed<ControlPlaneJob>,
    refuses_appends_until: Monotonic,
    /// The process is dead until this time.
    runs_from: Monotonic,
    connects_from: Monotonic,
}

impl ControlProcess {
    pub fn new(
        options: ControlPlaneOptions,
        disk: MetadataDisk,
        network: SimNetwork,
        random: Random,
        now: Now,
    ) -> ControlProcess {
        ControlProcess {
            options,
            network,
            random,
            disk,
            plane: None,
            last_image: None,
            deadline: OnceCell::new(),
            link: None,
            wants_link: true,
            has_used_link: false,
            network_work: Vec::new(),
            tier_orders: Vec::new(),
            jobs: Delayed::new(),
            refuses_appends_until: Monotonic::ZERO,
            runs_from: now.monotonic,
            connects_from: now.monotonic,
        }
    }

    /// `None` while the process is dead.
    pub fn plane(&self) -> Option<&ControlPlane> {
        self.plane.as_ref()
    }

    /// While the process is dead, this is its last metadata. The data plane may still carry out orders that rest on it.
    pub fn image(&self) -> Option<&MetadataImage> {
        self.plane.as_ref().map(ControlPlane::image).or(self.last_image.as_ref())
    }

    /// What the control plane wants from its connections with other nodes.
    pub fn take_network_work(&mut self) -> Vec<NetworkWork> {
        std::mem::take(&mut self.network_work)
    }

    pub fn take_tier_orders(&mut self) -> Vec<ControlToTier> {
        std::mem::take(&mut self.tier_orders)
    }

    pub fn has_jobs(&self) -> bool {
        self.jobs.next_deadline().is_some()
    }

    /// Until this time, about half of the coordinators' appends fail, as they do while too few replicas are in sync.
    pub fn refuse_appends(&mut self, until: Monotonic) {
        self.refuses_appends_until = until;
    }

    /// Kills the process. The next one starts at `until`.
    pub fn kill(&mut self, until: Monotonic) {
        if let Some(plane) = self.plane.take() {
            self.last_image = Some(plane.image().clone());
        }
        self.deadline.take();
        self.link = None;
        self.jobs.clear();
        self.tier_orders.clear();
        self.has_used_link = true;
        self.runs_from = until;
        self.disk.interrupt(&mut self.random);
    }

    pub fn hang_disk(&mut self, until: Monotonic) {
        self.disk.hang(until);
    }

    pub fn disk(&self) -> &MetadataDisk {
        &self.disk
    }

    pub fn replace_disk(&mut self, disk: MetadataDisk) {
        assert!(self.plane.is_none());
        self.disk = disk;
    }

    /// The node has no data plane to look for.
    pub fn stay_without_link(&mut self) {
        self.wants_link = false;
    }

    /// Breaks the connection. Messages that are on their way are lost.
    pub fn break_link(&mut self, until: Monotonic) {
        self.link.iter_mut().for_each(|link| link.peer.reset());
        self.connects_from = until;
    }

    /// Begins a clean stop of the node.
    pub fn stop(&mut self, now: Now, observer: &mut impl LinkWatcher) -> Checked<()> {
        self.handle(ControlPlaneEvent::Stop, now, observer)
    }

    fn plane_deadline(&self) -> Option<Monotonic> {
        *self.deadline.get_or_init(|| self.plane.as_ref()?.next_deadline())
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.plane.is_none() {
            return Some(self.runs_from);
        }
        let connects = (self.wants_link && self.link.is_none()).then_some(self.connects_from);
        let refuses = self.link.as_ref().and_then(|link| link.refusals.next_deadline());
        let deadlines =
            [self.plane_deadline(), self.disk.next_deadline(), self.jobs.next_deadline(), connects, refuses];
        Monotonic::earliest(deadlines).map(|at| at.max(self.runs_from))
    }

    /// Returns whether the data plane may have got something from this process since the last call.
    pub fn take_link_activity(&mut self) -> bool {
        std::mem::take(&mut self.has_used_link)
    }

    /// Handles what has arrived and what is due. Returns whether there was something.
    pub fn turn(&mut self, now: Now, observer: &mut impl LinkWatcher) -> Checked<bool> {
        if now.monotonic < self.runs_from {
            return Ok(false);
        }
        let mut has_worked = self.plane.is_none();
        if has_worked {
            self.start(now)?;
            self.handle(ControlPlaneEvent::Time, now, observer)?;
        }
        if self.wants_link && self.link.is_none() && now.monotonic >= self.connects_from {
            let peer = self.network.connect_local(std::path::Path::new(LINK));
            self.link = peer.map(|peer| Link { peer, framer: Framer::default(), refusals: Delayed::new() });
            self.has_used_link |= self.link.is_some();
            self.connects_from = now.monotonic + RECONNECT_PAUSE;
        }
        has_worked |= self.receive(now, observer)?;
        while let Some(event) = self.disk.poll(now.monotonic) {
            has_worked = true;
            self.handle(event, now, observer)?;
        }
        while let Some(job) = self.jobs.poll(now.monotonic) {
            has_worked = true;
            self.handle(ControlPlaneEvent::JobDone(job.run()), now, observer)?;
        }
        while let Some(id) = self.link.as_mut().and_then(|link| link.refusals.poll(now.monotonic)) {
            has_worked = true;
            let error_code = ErrorCode::NotEnoughReplicas.code();
            let result = Err(InternalAppendRefusal::Refused { error_code, message: "a simulated fault".to_owned() });
            let message = ToControlPlane::InternalAppended { id, result };
            observer.on_received(&message)?;
            self.handle(ControlPlaneEvent::Message(message), now, observer)?;
        }
        if self.plane_deadline().is_some_and(|at| at <= now.monotonic) {
            has_worked = true;
            self.handle(ControlPlaneEvent::Time, now, observer)?;
        }
        Ok(has_worked)
    }

    fn start(&mut self, now: Now) -> Checked<()> {
        tracing::info!(at = now.monotonic.millis(), "the control plane starts");
        let random = Random::from_seed(self.random.next_u64());
        let loaded = ControlPlane::load(self.options.clone(), self.disk.files(), self.disk.run_file(), now, random);
        self.plane = Some(loaded.map_err(|error| Violation(format!("the control plane does not start: {error}")))?.0);
        Ok(())
    }

    fn receive(&mut self, now: Now, observer: &mut impl LinkWatcher) -> Checked<bool> {
        let Some(link) = &mut self.link else { return Ok(false) };
        let (bytes, is_closed) = (link.peer.read(), link.peer.state() != PeerState::Open);
        self.has_used_link |= is_closed || !bytes.is_empty();
        link.framer.push(&bytes);
        while let Some(message) = self
            .link
            .as_mut()
            .and_then(|link| link.framer.poll_message::<ToControlPlane>().expect("the data plane sends whole messages"))
        {
            tracing::trace!(at = now.monotonic.millis(), ?message, "to the control plane");
            observer.on_received(&message)?;
            self.handle(ControlPlaneEvent::Message(message), now, observer)?;
        }
        if is_closed && self.link.take().is_some() {
            observer.on_link_ended();
            self.handle(ControlPlaneEvent::LinkLost, now, observer)?;
        }
        Ok(is_closed || !bytes.is_empty())
    }

    pub fn handle(&mut self, event: ControlPlaneEvent, now: Now, observer: &mut impl LinkWatcher) -> Checked<()> {
        let Some(plane) = &mut self.plane else { return Ok(()) };
        let outputs = plane.handle(event, now);
        self.deadline.take();
        outputs.disk.into_iter().for_each(|work| self.disk.submit(work, now.monotonic, &mut self.random));
        outputs.jobs.into_iter().for_each(|job| self.jobs.push(job, now.monotonic, &mut self.random));
        self.network_work.extend(outputs.network);
        self.tier_orders.extend(outputs.tier);
        let mut bytes = Vec::new();
        for message in &outputs.messages {
            tracing::trace!(at = now.monotonic.millis(), ?message, "to the data plane");
            observer.on_sent(message)?;
            match (message, &mut self.link) {
                (ToDataplane::InternalAppend(append), Some(link))
                    if now.monotonic < self.refuses_appends_until && self.random.chance(1, 2) =>
                {
                    link.refusals.push(append.id, now.monotonic, &mut self.random);
                }
                _ => frame::encode(message, &mut bytes),
            }
        }
        self.link.iter_mut().for_each(|link| link.peer.write(&bytes));
        self.has_used_link |= !bytes.is_empty();
        if let Some(reason) = outputs.disconnect {
            return Err(Violation(format!("the control plane refuses the data plane: {reason}")));
        }
        match outputs.exit {
            Some(ExitReason::Fault(error))
                if error.contains("was not closed") && self.disk.has_hung_within(CLOSE_TIME, now.monotonic) =>
            {
                self.kill(now.monotonic + RECONNECT_PAUSE)
            }
            Some(ExitReason::Fault(error) | ExitReason::Refused(error)) => {
                return Err(Violation(format!("the control plane fails: {error}")));
            }
            Some(ExitReason::Stopped) => self.kill(now.monotonic + RECONNECT_PAUSE),
            None => {}
        }
        Ok(())
    }
}
