//! One machine: its clocks, its sockets and the processes of its node. It sleeps until a packet arrives or a process
//! has a deadline. All times in its interface are true times.

use super::checks::Observer;
use super::clock::MachineClock;
use super::cuts::{Cut, Scope};
use super::fabric::{BROKER_PORT, CONTROLLER_PORT, End, Fabric, Host, Packet};
use super::rack::{MachineCard, Rack, Router};
use super::scenario::ClusterScenario;
use super::sockets::{ControlSockets, DataSockets};
use crate::cluster::CLUSTER;
use crate::dns::NameServer;
use crate::node::{Node, NodeOptions};
use crate::processes::{
    ControlProcess, DataProcess, MetadataDisk, NEVER, Objects, StoreClient, StoreTrouble, TierProcess,
};
use base::{Monotonic, NodeId, Now, Random, Uuid};
use net::sim::{SimFaults, SimNetwork};
use node::{ControlPlane, ControlPlaneEvent, ControlPlaneOptions, InitialUser, TierEvent};
use nvme_device::sim::{FaultPlan, SimDisk};
use std::time::Duration;
use workloads::{Checked, Violation};

const TURN_MICROS_MAX: u64 = 20;
const INSTANT: Duration = Duration::from_nanos(1);
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// A machine that takes so many turns without a sleep is in a busy loop.
const BUSY_TURNS_MAX: u32 = 50_000;
/// As in `daemon`, the control plane's clock counts only so much of a pause.
const COUNTED_PAUSE_MAX: Duration = Duration::from_secs(2);

pub struct Machine {
    id: NodeId,
    cluster_id: String,
    random: Random,
    clock: MachineClock,
    /// `None` if the node is only a controller.
    data: Option<DataProcess>,
    data_sockets: DataSockets,
    /// A broker with a port has these two.
    card: Option<MachineCard>,
    router: Option<Router>,
    /// Its turns take the time of their work, and no other.
    has_polling_cores: bool,
    socket_faults: SimFaults,
    data_wakes_at: Option<Monotonic>,
    data_paused_until: Monotonic,
    link_down_until: Monotonic,
    /// When the device works again.
    device_heals_at: Option<Monotonic>,
    /// What it has then.
    usual_device_faults: FaultPlan,
    control: ControlProcess,
    control_sockets: ControlSockets,
    initial_users: Vec<InitialUser>,
    control_paused_until: Monotonic,
    /// The time that the control plane's clock has not counted.
    control_lag: Duration,
    /// `None` without tiered storage.
    tier: Option<TierProcess>,
    wakes_at: Monotonic,
    busy_turns: u32,
}

impl Machine {
    pub fn new(
        id: NodeId,
        scenario: &ClusterScenario,
        objects: &Objects,
        name_server: &NameServer,
        rack: Option<&mut Rack>,
        mut random: Random,
    ) -> Machine {
        let has_polling_cores = scenario.rack.is_some_and(|rack| rack.instructions_per_us.is_some());
        let clock = if has_polling_cores { MachineClock::TRUE } else { MachineClock::new(&mut random) };
        let (card, router) =
            rack.filter(|_| scenario.brokers.contains(&id)).and_then(|rack| rack.connect(id, clock)).unzip();
        let mut now = clock.read(Monotonic::ZERO);
        let mut seed = || Random::from_seed(random.next_u64());
        let network = SimNetwork::new(seed(), scenario.sockets);
        let settings = scenario.settings_of(id);
        let data = scenario.brokers.contains(&id).then(|| {
            let polls = card.as_ref().and_then(MachineCard::polling);
            let card = card.clone().map(|card| Box::new(card) as _);
            let options =
                NodeOptions { name_server: name_server.clone(), polls, ..scenario.node_options(id, settings.clone()) };
            DataProcess::new(scenario.disks_of(id), options, network.clone(), card, seed(), &mut now)
        });
        let tier = scenario
            .tier
            .filter(|_| data.is_some())
            .map(|options| TierProcess::new(options, StoreClient::new(objects.clone(), seed()), network.clone()));
        let metadata = MetadataDisk::formatted(&scenario.format_steps(id, now));
        let tunnels = card.is_some().then(|| network.clone());
        let control_sockets = ControlSockets::new(Host::Node(id), &settings, name_server.clone(), tunnels);
        let options = ControlPlaneOptions { node: id, settings };
        let mut control = ControlProcess::new(options, metadata, network.clone(), seed(), now);
        if data.is_none() {
            control.stay_without_link();
        }
        Machine {
            id,
            cluster_id: CLUSTER.into(),
            clock,
            data,
            data_sockets: DataSockets::new(Host::Node(id), network),
            card,
            router,
            has_polling_cores,
            data_wakes_at: Some(Monotonic::ZERO),
            data_paused_until: Monotonic::ZERO,
            link_down_until: Monotonic::ZERO,
            device_heals_at: None,
            socket_faults: scenario.sockets,
            usual_device_faults: FaultPlan::none(),
            control,
            control_sockets,
            initial_users: scenario.security.initial_users().to_vec(),
            control_paused_until: Monotonic::ZERO,
            control_lag: Duration::ZERO,
            tier,
            wakes_at: Monotonic::ZERO,
            busy_turns: 0,
            random,
        }
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    pub fn data_plane(&self) -> Option<&Node> {
        self.data.as_ref().map(DataProcess::node)
    }

    /// Gives the last data core so many turns at one moment. Returns their work.
    pub fn poll_last_core(&mut self, time: Monotonic, turns: usize) -> usize {
        let now = self.clock.read(time);
        let node = self.data.as_mut().expect("it is a broker").node_mut();
        (0..turns).map(|_| node.turn_last_core(now)).sum()
    }

    pub fn is_ready(&self) -> bool {
        self.control.plane().is_some_and(ControlPlane::is_ready_and_current)
            && self.data_plane().is_none_or(Node::is_running)
            && self.data.as_ref().is_none_or(|data| data.restarts_at().is_none())
    }

    pub fn control_plane(&self) -> Option<&ControlPlane> {
        self.control.plane()
    }

    pub fn status(&self, time: Monotonic) -> Option<node::ControlPlaneStatus> {
        self.control.plane().map(|plane| plane.status(self.control_now(time)))
    }

    pub fn tier_status(&self, time: Monotonic) -> Option<node::TierStatus> {
        self.control.plane()?.tier_status(self.control_now(time))
    }

    pub fn store(&self) -> Option<&StoreClient> {
        self.tier.as_ref().map(TierProcess::store)
    }

    pub fn now(&self, time: Monotonic) -> Now {
        self.clock.read(time)
    }

    pub fn metadata_files(&self) -> &quorum::MemoryDirectory {
        self.control.disk().files()
    }

    pub fn run_file(&self) -> Option<&[u8]> {
        self.control.disk().run_file()
    }

    pub fn has_jobs(&self) -> bool {
        self.control.has_jobs()
    }

    pub fn skew_ms(&self) -> i64 {
        self.clock.skew_ms()
    }

    pub fn wakes_at(&self) -> Monotonic {
        self.wakes_at
    }

    pub fn wake(&mut self) {
        self.wakes_at = Monotonic::ZERO;
        self.data_wakes_at = Some(Monotonic::ZERO);
    }

    /// Learns of the frames that are on their way to the machine. Returns when its router needs a turn.
    pub fn expect_frames(&mut self) -> Option<Monotonic> {
        if let Some(at) = self.card.as_ref()?.take_first_arrival() {
            self.data_wakes_at = Monotonic::earliest([self.data_wakes_at, Some(at)]);
            self.wakes_at = self.wakes_at.min(at);
        }
        self.router.as_mut()?.wakes_at()
    }

    pub fn turn_router(&mut self, time: Monotonic, fabric: &mut Fabric) {
        if let Some(router) = &mut self.router
            && router.wakes_at().is_some_and(|at| at <= time)
        {
            router.turn(time, fabric);
        }
    }

    pub fn receive(&mut self, time: Monotonic, end: End, packet: &Packet, fabric: &mut Fabric) {
        match packet {
            Packet::Open { port: CONTROLLER_PORT, .. } if self.control.plane().is_none() => {
                fabric.send(end, Packet::Reset)
            }
            Packet::Open { from, port: CONTROLLER_PORT } => self.control_sockets.accept(end, *from),
            _ if self.control_sockets.receive(end, packet) => {}
            _ if self.router.as_mut().is_some_and(|router| router.receive(time, end, packet, fabric)) => return,
            _ if self.data_sockets.receive(end, packet) => self.wake(),
            _ => fabric.send(end, Packet::Reset),
        }
        self.wakes_at = Monotonic::ZERO;
    }

    pub fn turn(&mut self, time: Monotonic, fabric: &mut Fabric, observer: &mut Observer) -> Checked<()> {
        let _span = tracing::info_span!("node", id = self.id.0, time = ?time.since(Monotonic::ZERO)).entered();
        self.card.iter().for_each(|card| card.set_link(time >= self.link_down_until));
        if self.data_wakes_at.is_some_and(|at| at <= time) {
            self.data_wakes_at = self.turn_data(time, fabric, observer)?;
        }
        let now = self.clock.read(time);
        let has_tier_sent = self.tier.as_mut().is_some_and(|tier| tier.turn(now));
        let control_wakes_at = self.turn_control(time, fabric, observer)?;
        let has_used_tunnels = self.control_sockets.take_tunnel_activity();
        if self.control.take_link_activity() || has_tier_sent || has_used_tunnels {
            self.data_wakes_at = Some(time);
        }
        let tier_deadline = self.tier.as_ref().and_then(|tier| tier.next_deadline(now));
        let link_returns_at = (self.card.is_some() && time < self.link_down_until).then_some(self.link_down_until);
        let tier_wakes_at = tier_deadline.map(|at| self.clock.true_time_of(at));
        let deadlines = [self.data_wakes_at, control_wakes_at, tier_wakes_at, link_returns_at];
        self.sleep(time, Monotonic::earliest(deadlines).unwrap_or(time + SLEEP_MAX))
    }

    /// Returns when the data plane needs its next turn.
    fn turn_data(
        &mut self,
        time: Monotonic,
        fabric: &mut Fabric,
        observer: &mut Observer,
    ) -> Checked<Option<Monotonic>> {
        let Some(data) = &mut self.data else { return Ok(None) };
        if time < self.data_paused_until {
            return Ok(Some(self.data_paused_until));
        }
        if self.device_heals_at.take_if(|at| *at <= time).is_some() {
            data.set_device_faults(&self.usual_device_faults);
        }
        let now = self.clock.read(time);
        data.node().report_link(time < self.link_down_until);
        let has_worked = data.turn(now, observer.situations())?;
        tracing::trace!(has_worked, "the data plane has had a turn");
        self.data_sockets.transmit(fabric);
        if data.take_loss_of_logs() {
            observer.on_data_lost(self.id);
        }
        if has_worked {
            observer.inspect(self.id, data.node(), self.control.image())?;
        }
        // A poll may miss a socket that is ready, but the kernel lets nobody sleep on one.
        data.node().network.set_faults(SimFaults { late: None, ..self.socket_faults });
        let has_work = (has_worked && !data.node().is_running()) || data.has_arrivals(now);
        data.node().network.set_faults(self.socket_faults);
        if has_work {
            return Ok(Some(time));
        }
        Ok(Some(data.next_deadline(now).map_or(time + SLEEP_MAX, |at| self.clock.true_time_of(at))))
    }

    /// Returns when the control plane needs its next turn.
    fn turn_control(
        &mut self,
        time: Monotonic,
        fabric: &mut Fabric,
        observer: &mut Observer,
    ) -> Checked<Option<Monotonic>> {
        if time < self.control_paused_until {
            return Ok(Some(self.control_paused_until));
        }
        let now = self.control_now(time);
        // A login also expires during a pause.
        let login_now = self.clock.read(time);
        self.control_sockets.poll_tunnels(fabric, observer.situations());
        while let Some(plane) = self.control.plane()
            && let Some(event) = self.control_sockets.next_event(plane, login_now, fabric)
        {
            self.control.handle(ControlPlaneEvent::Network(event), now, &mut observer.link_of(self.id))?;
        }
        self.control.turn(now, &mut observer.link_of(self.id))?;
        self.exchange_with_tier(now, observer)?;
        for work in self.control.take_network_work() {
            self.control_sockets.transmit(work, login_now.monotonic, fabric);
        }
        self.close_if_control_ended(fabric);
        if self.control_sockets.has_events() {
            return Ok(Some(time));
        }
        Ok(self.control.next_deadline().map(|at| self.clock.true_time_of(at + self.control_lag)))
    }

    /// Carries the messages between the control plane and the tier process.
    fn exchange_with_tier(&mut self, now: Now, observer: &mut Observer) -> Checked<()> {
        let Some(tier) = &mut self.tier else { return Ok(()) };
        while self.control.plane().is_some() {
            for order in self.control.take_tier_orders() {
                observer.copies_mut().on_order(self.id, &order)?;
                tier.send(order);
            }
            let Some(event) = tier.next_event() else { return Ok(()) };
            match &event {
                TierEvent::Message(answer) => observer.copies_mut().on_answer(self.id, answer),
                TierEvent::Connected | TierEvent::Lost => observer.copies_mut().on_connection_ended(self.id),
            }
            self.control.handle(ControlPlaneEvent::Tier(event), now, &mut observer.link_of(self.id))?;
        }
        observer.copies_mut().on_connection_ended(self.id);
        Ok(())
    }

    fn close_if_control_ended(&mut self, fabric: &mut Fabric) {
        if self.control.plane().is_none() {
            self.control_sockets.close_all(fabric);
            self.tier.iter_mut().for_each(TierProcess::on_control_plane_ended);
        }
    }

    fn sleep(&mut self, time: Monotonic, deadline: Monotonic) -> Checked<()> {
        self.busy_turns = if deadline <= time { self.busy_turns + 1 } else { 0 };
        if self.busy_turns > BUSY_TURNS_MAX {
            let is_control = self.control.next_deadline().is_some_and(|at| at <= self.control_now(time).monotonic);
            let plane = if is_control { "control" } else { "data" };
            return Err(Violation(format!("the {plane} plane has not slept for {BUSY_TURNS_MAX} turns")));
        }
        let turn = Duration::from_micros(1 + self.random.below(TURN_MICROS_MAX));
        let turn =
            if self.has_polling_cores && self.data_plane().is_some_and(Node::is_running) { INSTANT } else { turn };
        self.wakes_at = deadline.clamp(time + turn, time + SLEEP_MAX);
        Ok(())
    }

    fn control_now(&self, time: Monotonic) -> Now {
        let now = self.clock.read(time.max(self.control_paused_until));
        Now { monotonic: Monotonic(now.monotonic.0 - self.control_lag.as_nanos() as u64), ..now }
    }
}

/// Faults. The caller wakes the machine afterwards.
impl Machine {
    pub fn kill_data_plane(&mut self, until: Monotonic, fabric: &mut Fabric) {
        self.data.iter_mut().for_each(|data| data.kill(self.clock.read(until).monotonic));
        self.data_sockets.transmit(fabric);
    }

    pub fn kill_control_plane(&mut self, until: Monotonic, fabric: &mut Fabric) {
        self.control.kill(self.control_now(until).monotonic);
        self.control.take_network_work();
        self.close_if_control_ended(fabric);
    }

    pub fn kill_tier_process(&mut self, until: Monotonic) {
        self.tier.iter_mut().for_each(|tier| tier.kill(self.clock.read(until).monotonic));
    }

    pub fn pause_tier_process(&mut self, until: Monotonic) {
        self.tier.iter_mut().for_each(|tier| tier.suspend(self.clock.read(until).monotonic));
    }

    pub fn disturb_store(&self, trouble: StoreTrouble, until: Monotonic) {
        self.store().iter().for_each(|store| store.disturb(trouble, self.clock.read(until).monotonic));
    }

    pub fn lose_power(&mut self, until: Monotonic, fabric: &mut Fabric) {
        self.kill_tier_process(until);
        self.kill_control_plane(until, fabric);
        self.data.iter_mut().for_each(|data| data.lose_power(self.clock.read(until).monotonic));
        self.data_sockets.transmit(fabric);
        fabric.silence(Host::Node(self.id), until);
    }

    pub fn pause_data_plane(&mut self, until: Monotonic) {
        self.data_paused_until = self.data_paused_until.max(until);
    }

    pub fn hang_last_core(&mut self, until: Monotonic) {
        self.data.iter_mut().for_each(|data| data.hang_last_core(self.clock.read(until).monotonic));
    }

    pub fn hang_metadata_disk(&mut self, until: Monotonic) {
        self.control.hang_disk(self.control_now(until).monotonic);
    }

    /// Without a card, this stands for a node whose clients use a port, while the other nodes use the kernel.
    pub fn lose_link(&mut self, until: Monotonic, fabric: &mut Fabric) {
        self.link_down_until = until;
        fabric
            .cut_in(Scope::Clients, Cut { from: None, to: Some(Host::Node(self.id)), port: Some(BROKER_PORT), until });
    }

    pub fn pause_control_plane(&mut self, time: Monotonic, until: Monotonic) {
        if time >= self.control_paused_until {
            self.control_paused_until = until;
            self.control_lag += until.since(time).saturating_sub(COUNTED_PAUSE_MAX);
        }
    }

    pub fn refuse_appends(&mut self, until: Monotonic) {
        self.control.refuse_appends(self.control_now(until).monotonic);
    }

    pub fn break_link(&mut self, until: Monotonic) {
        self.control.break_link(self.control_now(until).monotonic);
    }

    /// Begins a clean stop, after which the node starts again. Does nothing while the control plane is paused.
    pub fn stop(&mut self, time: Monotonic, observer: &mut Observer) -> Checked<()> {
        if time < self.control_paused_until {
            return Ok(());
        }
        self.control.stop(self.control_now(time), &mut observer.link_of(self.id))
    }

    pub fn set_usual_faults(&mut self, device: FaultPlan, sockets: SimFaults) {
        if let Some(data) = &mut self.data {
            data.set_device_faults(&device);
            data.node().network.set_faults(sockets);
            self.usual_device_faults = device;
            self.socket_faults = sockets;
        }
    }

    pub fn disturb_drive(&mut self, drive: usize, faults: FaultPlan, until: Monotonic) {
        if let Some(data) = &mut self.data {
            data.set_drive_faults(drive, faults);
            self.device_heals_at = Some(until);
        }
    }

    /// The data plane starts again at `until`, unless that is `NEVER`.
    pub fn remove_drive(&mut self, drive: usize, until: Monotonic) {
        let until = if until == NEVER { NEVER } else { self.clock.read(until).monotonic };
        self.data.iter_mut().for_each(|data| data.remove_drive(drive, until));
    }

    /// From now on, a start may find damage.
    pub fn expect_damage(&mut self) {
        self.data.iter_mut().for_each(DataProcess::expect_damage);
    }

    /// The machine must be down.
    pub fn replace_drive(&mut self, scenario: &ClusterScenario, drive: usize, directory: Uuid, time: Monotonic) {
        let now = self.clock.read(time);
        if let Some(data) = &mut self.data {
            data.replace_drive(drive, scenario.disks_of(self.id).swap_remove(drive).1, directory, now);
        }
    }

    /// The machine must be down.
    pub fn put_back_drive(&mut self, drive: usize, copy: SimDisk) {
        self.data.as_mut().expect("it is a broker").put_back(drive, copy);
    }

    /// The machine must be down.
    pub fn put_back_metadata(&mut self, files: quorum::MemoryDirectory, run_file: &[u8]) {
        self.control.replace_disk(MetadataDisk::of(files, run_file));
    }

    /// Formats the metadata directory anew, without voters. The machine must be down.
    pub fn wipe_metadata(&mut self, directory: Uuid, time: Monotonic) {
        let steps = node::format_member_steps(
            &self.cluster_id,
            self.id,
            directory,
            &[],
            &node::InitialMetadata::with_users(&self.initial_users),
            self.clock.read(time),
        );
        self.control.replace_disk(MetadataDisk::formatted(&steps));
    }

    /// Gives the node the metadata and the cluster id of a recovered quorum. The machine must be down.
    pub fn change_quorum(&mut self, cluster_id: &str, steps: &[quorum::Step]) {
        self.cluster_id = cluster_id.to_owned();
        self.data.iter_mut().for_each(|data| data.node_mut().options.identity.cluster_id = cluster_id.to_owned());
        self.control.replace_disk(self.control.disk().in_new_quorum(steps));
    }

    /// Sets the host that the next data plane advertises. Returns whether that is a change.
    pub fn advertise(&mut self, host: &str) -> bool {
        self.data.as_mut().is_some_and(|data| data.advertise(host))
    }

    pub fn step_wall_clock(&mut self, millis: i64) {
        self.clock.step_wall(millis);
    }
}
