//! The loop of one core. `Core::turn` is one turn, in the order that dataplane/README.md#the-loop explains. Every step
//! has a budget. The loop gets its time, network and device from its caller, so the simulator runs the same loop.

use crate::budget::{Budget, COMPLETIONS_A_STEP, JOBS_A_TURN, NET_OPERATIONS_A_TURN, RETURNS_A_TURN};
use crate::clients::Clients;
use crate::context::CoreContext;
use crate::core_memory::CoreMemory;
use crate::core_parts::CoreParts;
use crate::direct_exchange::exchange_directly;
use crate::driver::watchdog::{Step, Watchdog};
use crate::mesh::jobs::{JobOwner, Jobs};
use crate::mesh::message::CoreMessage;
use crate::node::node_services::NodeServices;
use crate::storage::Storage;
use crate::storage::device_requests::DeviceRequests;
use crate::storage::following::FollowStep;
use crate::storage::moves::{Moves, Parked};
use crate::storage::unreadable::warn_of_unreadable;
use crate::usage_report::report_usage;
use base::{CoreId, Monotonic, Now, WallMillis};
use counters::Counter;
use handoff::Command;
use net::{StreamEvent, Streams};
use nvme_log::{LogEvent, StopReason, Store};
use nvme_plan::Namespace;
use offload::Offload;
use session::Gate;
use std::sync::Arc;
use std::time::Duration;

/// One data core.
pub struct Core<S: Streams, N, O> {
    context: CoreContext<S, O>,
    clients: Clients,
    storage: Storage,
    moves: Moves,
    device: DeviceRequests<N>,
    /// Core 0 has these, and other cores do not.
    services: Option<NodeServices>,
    memory: CoreMemory,
    budget: Budget,
    /// Kept from turn to turn, so that a turn allocates nothing for it.
    stream_events: Vec<StreamEvent>,
    /// The last turn may have left something over that no component reports.
    runs_again: bool,
    next_gauges: Monotonic,
}

impl<S: Streams, N: Namespace, O: Offload> Core<S, N, O> {
    /// Runs one turn. Returns the work done, which is 0 if there was none.
    pub fn turn(&mut self, now: Now) -> usize {
        debug_assert!(now.monotonic >= self.context.now.monotonic, "the monotonic clock never goes back");
        self.context.watchdog.begin(now.monotonic);
        self.context.now = now;
        self.budget = Budget::default();
        self.runs_again = false;
        // 1. Completions free memory that later steps may need.
        let mut work = self.take_completions();
        // 2. Requests of clients become commands to the cores that own the partitions.
        work += self.receive();
        while self.context.net.holds_frames() {
            // The batch before has to be appended first, because it decides where the next one lies in the log.
            work += self.exchange() + self.receive();
        }
        // 3. Finished jobs, batches, commands, outcomes, and what leaders have sent. Appends are staged here.
        work += self.take_jobs() + self.exchange() + self.apply_assignments() + self.follow(FollowStep::Append);
        // 4. All appends of the turn share one journal commit.
        work += self.submit();
        // 5. A device that completes within the submission (the page cache) is answered in the same turn.
        work += self.take_completions() + self.exchange();
        // 6. Timers come after completions, so that an answer that came in time is not called late.
        self.fire_timers();
        if self.moves.is_moving() {
            work += self.advance_move();
        }
        // 7. All answers of the turn leave together, with the fetches that tell leaders what is durable.
        work += self.follow(FollowStep::Fetch) + self.send();
        if work > 0 {
            self.context.watchdog.end_step(Step::Net);
            self.clients.on_turn_ended(&self.context);
        }
        // 8. Nobody waits for background work.
        work += self.submit_background();
        if work > 0 {
            self.memory.touch_ahead();
            self.context.count_traffic();
            self.runs_again |= !self.storage.is_at_rest();
        }
        debug_assert!(
            !self.has_direct_work() || self.next_deadline(now) == Some(now.monotonic),
            "no batch is forgotten"
        );
        self.context.watchdog.end(work);
        work
    }
}

/// Gauges are set this often at most. An idle loop is not woken for them.
const GAUGES_INTERVAL: Duration = Duration::from_millis(250);

/// How long the data plane still runs after it has stopped, while clients send requests. In this time it answers
/// waiting requests and tells the control plane.
pub const STOPPED_ANSWERS_FOR: Duration = Duration::from_millis(500);

const TO_CORE_0: &str = "these messages are sent to core 0";

impl<S: Streams, N: Namespace, O: Offload> Core<S, N, O> {
    pub fn new(mut parts: CoreParts<S, N, O>) -> Core<S, N, O> {
        assert_eq!(parts.services.is_some(), parts.id == CoreId(0), "core 0 alone has the services of the node");
        let counters = parts.counters;
        if let Some(clocks) = parts.clocks {
            parts.partitions.set_sample_clock(clocks.now);
        }
        let mut storage = Storage::new(parts.drive, parts.store, &parts.store_arena, parts.partitions);
        storage.following().log_in_with(parts.sessions.facts().sasl.clone());
        storage.connect_to_tier(parts.id, parts.tier_socket);
        let mut core = Core {
            storage,
            moves: Moves::default(),
            memory: CoreMemory::new([parts.store_arena, parts.arena.clone()]),
            context: CoreContext {
                id: parts.id,
                now: Now { monotonic: Monotonic::ZERO, wall: WallMillis(0) },
                random: parts.random,
                net: parts.net,
                arena: parts.arena,
                mesh: parts.mesh,
                jobs: Jobs::new(parts.offload, counters.clone()),
                watchdog: Watchdog::new(parts.clocks, counters.clone()),
                counters: counters.clone(),
            },
            clients: Clients::new(parts.sessions),
            device: DeviceRequests::new(parts.namespace, counters),
            services: parts.services,
            budget: Budget::default(),
            stream_events: Vec::new(),
            runs_again: false,
            next_gauges: Monotonic::ZERO,
        };
        // Every core gets the stored view before its first request, and answers from it if no control plane comes.
        if let Some(services) = &mut core.services {
            let view = Arc::clone(services.view());
            services.publish_view(&mut core.context, &view);
        }
        core
    }

    #[inline]
    fn take_completions(&mut self) -> usize {
        let (now, mut count) = (self.context.now, 0);
        while count < COMPLETIONS_A_STEP
            && let Some(completion) = self.device.next_completion(now)
        {
            count += 1;
            self.device.count(now, &completion);
            self.storage.on_completion(&mut self.context, completion);
        }
        if let Some(error) = self.device.take_failure() {
            self.storage.stop_namespace(StopReason::Device(error));
            count += 1;
        }
        count + self.handle_log_events()
    }

    fn handle_log_events(&mut self) -> usize {
        let before = self.budget.log_events;
        while let Some(event) = self.storage.next_event(self.context.now, &mut self.budget.log_events) {
            match event {
                LogEvent::Unreadable { partition, from, error } => {
                    warn_of_unreadable(self.clients.view(), partition, from, error)
                }
                LogEvent::Damaged { partition, offsets } => {
                    let topic = self.clients.view().topic_by_id(partition.topic).map(|topic| &*topic.name);
                    self.storage.scrub_report_mut().on_damaged(topic, partition, offsets);
                }
                event @ LogEvent::Committed { shared, .. } => {
                    self.device.on_rewritten(shared as u64);
                    self.storage.on_event(&mut self.context, event);
                }
                event => self.storage.on_event(&mut self.context, event),
            }
        }
        let count = before - self.budget.log_events;
        if count > 0 {
            self.storage.send_outputs(&mut self.context);
            self.context.watchdog.end_step(Step::Log);
        }
        count
    }

    /// Which client requests may begin.
    fn gate(&self) -> Gate {
        // nvme/README.md rule 9: producers wait until the journal has caught up.
        if self.storage.holds_producers() { Gate::NoProduce } else { Gate::Open }
    }

    fn receive(&mut self) -> usize {
        let gate = self.gate();
        let core = &mut self.context;
        self.clients.set_gate(core, gate);
        self.clients.before_poll(&mut core.net, |batch| self.storage.lend_buffer(batch));
        let mut events = std::mem::take(&mut self.stream_events);
        let count = core.net.poll(core.now, NET_OPERATIONS_A_TURN, &mut events);
        if count > 0 {
            core.watchdog.end_step(Step::Net);
        }
        for event in events.drain(..) {
            self.on_stream_event(event);
        }
        self.stream_events = events;
        let core = &mut self.context;
        let begun = self.clients.begin_requests(core);
        if begun > 0 {
            core.watchdog.end_step(Step::Session);
        }
        let from_link = self.services.as_mut().map_or(0, |services| services.poll_link(core));
        if from_link > 0 {
            self.runs_again = true;
            core.watchdog.end_step(Step::Link);
        }
        count + begun + from_link
    }

    fn on_stream_event(&mut self, event: StreamEvent) {
        let core = &mut self.context;
        if let Some(services) = self.services.as_mut().filter(|services| services.takes(&event)) {
            self.runs_again = true;
            return services.on_event(core, event);
        }
        if !self.storage.takes(core, &event) {
            self.clients.on_event(core, event);
        }
    }

    #[inline]
    fn take_jobs(&mut self) -> usize {
        let (core, mut count) = (&mut self.context, 0);
        while count < JOBS_A_TURN
            && let Some((owner, work)) = core.jobs.next_finished(core.now.monotonic)
        {
            count += 1;
            match (owner, &mut self.services) {
                (JobOwner::Partitions(id), _) => self.storage.on_job(core.now, id, work),
                (JobOwner::Sessions(request_id), _) => self.clients.on_job(core, request_id, work),
                (JobOwner::HostOfLeader(leader), _) => self.storage.following().on_resolved(leader, work),
                (JobOwner::Handshake, _) => self.clients.on_handshake_job(core, work),
                (JobOwner::LoginAtLeader { .. }, _) => self.storage.following().on_login_job(core, work),
                (JobOwner::Cleaner, _) => self.storage.on_cleaner_job(work),
                (JobOwner::CacheGrowth, _) => {
                    if self.storage.on_cache_job(work, core.mesh.cores()) {
                        self.memory.hasten(core.now.monotonic);
                    }
                }
                (JobOwner::View, Some(services)) => services.on_view_job(core, work),
                (JobOwner::HostsOfClients, Some(services)) => {
                    services.acceptor().on_looked_up(core.now.monotonic, work)
                }
                (JobOwner::Calibration, _) => self.storage.on_calibration_job(core, work),
                (JobOwner::View | JobOwner::HostsOfClients, None) => unreachable!("only core 0 submits these jobs"),
            }
        }
        if count > 0 {
            self.runs_again = true;
            core.jobs.submit_waiting(core.now.monotonic);
            self.storage.send_outputs(core);
            core.watchdog.end_step(Step::Partition);
        }
        count
    }

    /// Hands over what the sessions and partitions of all cores have for this one, until there is nothing or the budget
    /// is used up. So what a core asks itself is answered in the same turn.
    fn exchange(&mut self) -> usize {
        let mut count = 0;
        loop {
            let done =
                exchange_directly(&mut self.context, &mut self.clients, &mut self.storage) + self.take_messages();
            if done == 0 {
                return count;
            }
            count += done;
        }
    }

    fn take_messages(&mut self) -> usize {
        if self.context.mesh.is_empty() {
            return 0;
        }
        let mut count = 0;
        // A message may let several requests of a client begin. If the first one hands over a batch directly, and the
        // second one sends a command, that command must not be carried out first.
        while self.clients.outputs().appends.is_empty()
            && let Some(message) = self.context.mesh.receive_within(&mut self.budget.messages)
        {
            count += 1;
            self.on_message(message);
        }
        if count > 0 {
            self.storage.send_outputs(&mut self.context);
            self.context.watchdog.end_step(Step::Handoff);
        }
        count
    }

    /// Whether a batch or its answer is on the way between the sessions and the partitions of this core.
    fn has_direct_work(&mut self) -> bool {
        !self.clients.outputs().appends.is_empty() || !self.storage.direct_answers().is_empty()
    }

    fn on_message(&mut self, message: CoreMessage<S::Detached>) {
        let core = &mut self.context;
        self.runs_again |= !matches!(message, CoreMessage::Command(_) | CoreMessage::Outcome(_));
        match message {
            CoreMessage::Command(command) => {
                assert!(self.clients.outputs().appends.is_empty(), "no command overtakes a batch on the direct path");
                let command = if self.moves.is_idle() { Some(command) } else { self.moves.screen(core, command) };
                let Some(command) = command else { return };
                if let Command::DescribeLogs(_) = command {
                    self.storage.describe_drive();
                }
                self.storage.on_command(core.now, command);
            }
            CoreMessage::Outcome(outcome) => match outcome.internal_id() {
                Some(id) => self.services.as_mut().expect(TO_CORE_0).on_outcome(&core.arena, id, outcome),
                None => self.clients.on_outcome(core, outcome),
            },
            CoreMessage::Client(client) => self.clients.attach(core, client),
            CoreMessage::MovedClient(client) => self.clients.on_moved(core, *client),
            CoreMessage::Settings(settings) => {
                core.net.node_tls().on_settings(&settings);
                self.clients.set_settings((*settings).clone());
                self.storage.set_settings(*settings);
            }
            CoreMessage::Clients(message) => self.clients.on_message(core, message),
            CoreMessage::Storage(message) => {
                let message =
                    if self.moves.is_idle() { Some(message) } else { self.moves.screen_message(core, message) };
                message.into_iter().for_each(|message| self.storage.on_message(core, message));
            }
            CoreMessage::Move(message) => {
                let parked = self.moves.on_message(core, self.storage.stored(), message);
                if self.moves.is_draining() {
                    self.clients.set_partition_leaving(true);
                }
                self.take_parked(parked);
            }
            CoreMessage::Examine => self.storage.examine(core),
            CoreMessage::ReadUsage(from) => report_usage(core, &mut self.storage, &mut self.clients, from),
            CoreMessage::Node(message) => self.services.as_mut().expect(TO_CORE_0).on_message(core, message),
        }
    }

    /// Returns the work done.
    #[inline(never)]
    fn advance_move(&mut self) -> usize {
        let was_draining = self.moves.is_draining();
        let was_in_transit = self.moves.in_transit().is_some();
        // The batches of the direct path have to be in the log before their partition counts as drained.
        if self.has_direct_work() {
            return 0;
        }
        let parked = self.moves.advance(&mut self.context, self.storage.stored());
        // A step that waits may have answered a future replica.
        self.storage.send_outputs(&mut self.context);
        let Some(parked) = parked else { return 0 };
        self.take_parked(parked);
        if !self.moves.is_moving() && (was_draining || was_in_transit) {
            self.clients.set_partition_leaving(false);
        }
        self.storage.send_outputs(&mut self.context);
        self.runs_again = true;
        1
    }

    fn take_parked(&mut self, parked: Vec<Parked>) {
        for parked in parked {
            self.on_message(match parked {
                Parked::Command(command) => CoreMessage::Command(command),
                Parked::Message(message) => CoreMessage::Storage(message),
            });
        }
    }

    fn apply_assignments(&mut self) -> usize {
        if !self.storage.has_assignments() {
            return 0;
        }
        let core = &mut self.context;
        let count = self.storage.apply_assignments(core) + self.storage.report_partitions(core);
        self.storage.confirm_assignments(core);
        self.clients.count_produced(self.storage.take_produced());
        if count > 0 {
            self.runs_again = true;
            core.watchdog.end_step(Step::Partition);
        }
        count
    }

    #[inline]
    fn follow(&mut self, step: FollowStep) -> usize {
        self.storage.follow(step, &mut self.context, self.clients.view())
    }

    fn submit(&mut self) -> usize {
        debug_assert!(self.clients.outputs().appends.is_empty(), "the batches that have arrived share this commit");
        let core = &mut self.context;
        self.storage.poll(core, self.device.plan());
        if let Some(services) = &mut self.services {
            services.poll(core);
        }
        let mut count = 0;
        if !self.device.plan().is_empty() {
            core.watchdog.end_step(Step::Log);
            count = self.device.submit(core.now);
            core.watchdog.end_step(Step::Device);
        }
        let events = self.handle_log_events();
        self.storage.send_store_requests(&mut self.context);
        count + events
    }

    fn submit_background(&mut self) -> usize {
        let core = &mut self.context;
        self.storage.poll_background(core, self.device.background());
        if self.device.background().is_empty() {
            return 0;
        }
        self.runs_again = true;
        core.watchdog.end_step(Step::Log);
        let count = self.device.submit_background(core.now);
        core.watchdog.end_step(Step::Device);
        count
    }

    fn fire_timers(&mut self) {
        let core = &mut self.context;
        let now = core.now;
        let is_due = |deadline: Option<Monotonic>| deadline.is_some_and(|at| at <= now.monotonic);
        let mut fires = is_due(self.storage.next_timer());
        if fires {
            self.storage.on_time(core);
        }
        if let Some(services) = &mut self.services {
            fires |= services.acceptor().admit_waiting(core);
            services.acceptor().on_time(core);
        }
        fires |= is_due(self.clients.next_timer());
        self.clients.on_time(core);
        let has_looked = self.memory.poll(now, RETURNS_A_TURN);
        if now.monotonic >= self.next_gauges {
            self.set_gauges();
            fires |= self.storage.look_for_hang(&mut self.context);
        }
        self.runs_again |= fires;
        if fires || has_looked {
            self.context.watchdog.end_step(Step::Timers);
        }
    }

    fn send(&mut self) -> usize {
        let core = &mut self.context;
        if let Some(services) = &mut self.services {
            services.flush_link(core);
        }
        self.storage.send_to_tier(core);
        core.net.flush(core.now);
        let count = self.clients.on_flushed(core);
        core.mesh.flush();
        count
    }

    fn set_gauges(&mut self) {
        let core = &self.context;
        self.next_gauges = core.now.monotonic + GAUGES_INTERVAL;
        core.counters.set(Counter::ReceiveUsed, core.arena.used_bytes() as u64);
        core.counters.set(Counter::ReceiveCapacity, core.arena.capacity() as u64);
        core.jobs.set_gauges();
        nvme_log::report_wear(self.storage.stored().store, self.device.measure_wear(core.now.monotonic));
        self.storage.set_gauges(&core.counters);
        self.clients.set_gauges(&core.counters, core.net.tls_counts());
        if let Some(services) = self.storage.services() {
            services.look_for_space(self.device.look_for_room(core.now.monotonic));
        }
    }

    /// When the loop has work though nothing arrives.
    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        let services = self.services.as_ref();
        let has_work = self.runs_again
            || self.storage.has_work()
            || self.clients.has_work(self.gate(), self.context.mesh.slow_cores())
            || services.is_some_and(|services| services.has_work())
            || !self.device.is_empty();
        if has_work {
            return Some(now.monotonic);
        }
        let deadlines = [
            self.storage.next_deadline(),
            self.moves.next_deadline(),
            self.clients.next_deadline(now),
            self.context.net.next_deadline(),
            self.context.mesh.next_deadline(self.context.now.monotonic),
            self.device.next_deadline(),
            services.and_then(|services| services.next_deadline()),
            self.memory.next_deadline(),
        ];
        Monotonic::earliest(deadlines)
    }

    /// Whether something has arrived from another core, the device or a helper thread. The last check before a sleep.
    /// Only the network is left, for which the loop sleeps.
    #[inline]
    pub(crate) fn has_news(&mut self, now: Now) -> bool {
        !self.context.mesh.is_empty() || self.device.has_completions(now) || self.context.jobs.has_finished()
    }

    /// Whether the next turn has work. `has_news` and `next_deadline` say the same without asking the network.
    pub fn has_arrivals(&mut self, now: Now) -> bool {
        self.next_deadline(now).is_some_and(|at| at <= now.monotonic) || self.has_news(now) || self.context.net.look()
    }

    /// Tells the device and the other threads whether the loop is about to sleep. They wake no other loop.
    pub(crate) fn announce_sleep(&mut self, sleeping: bool) {
        self.device.announce_sleep(sleeping);
        let sleeper = self.context.mesh.sleeper();
        if sleeping {
            assert!(!self.runs_again, "the loop does not sleep on work that is left over");
            assert!(self.device.is_empty(), "the device has all requests before the loop sleeps");
            debug_assert!(!self.storage.has_work(), "the loop has handled all events of the log before it sleeps");
            sleeper.announce();
        } else {
            sleeper.retract();
        }
    }

    fn has_no_messages(&self) -> bool {
        self.context.mesh.is_empty() && !self.context.mesh.has_unsent()
    }

    /// Why the data plane must end, once waiting requests have been answered. The next process opens the namespace and
    /// finds out what the device has stored (nvme/README.md rule 6).
    pub fn failure(&self, now: Now) -> Option<StopReason> {
        let (ends_at, reason) = self.storage.ending().failed()?;
        (now.monotonic >= ends_at).then_some(reason)
    }

    /// Whether this core has stopped and may end. `worked` says whether the last turn did anything: its answers leave
    /// with the next turn.
    pub fn is_done(&mut self, worked: bool) -> bool {
        let Some(since) = self.storage.ending().stopped_at() else { return false };
        let now = self.context.now.monotonic;
        let is_quiet = !worked && self.has_no_messages();
        (is_quiet || now.since(since) >= STOPPED_ANSWERS_FOR)
            && self.services.as_ref().is_none_or(|services| services.is_done(now))
    }

    /// Stops the whole data plane, because the process got a signal. Only core 0 does so.
    pub fn on_signal(&mut self) {
        if let Some(services) = &mut self.services {
            services.stop(&mut self.context);
        }
    }

    /// The file of this core's drive is gone, although requests to it still succeed.
    pub(crate) fn on_file_lost(&mut self) {
        self.storage.stop_namespace(StopReason::Device(nvme_plan::DeviceError::Gone));
        self.runs_again = true;
    }

    /// The logs of this core, which the simulator checks.
    pub fn store(&self) -> &Store {
        self.storage.store()
    }

    /// Whether the core has had an assignment for its log of this partition. Any other log is a spare copy.
    pub fn serves(&self, partition: base::PartitionId) -> bool {
        self.storage.serves(partition)
    }

    /// The partition that this core is handing over to its copy on another drive.
    pub fn switch(&self) -> Option<(base::PartitionId, crate::SwitchStep)> {
        self.moves.switch()
    }

    /// A partition that has left this core, and may be in no store yet.
    pub fn partition_in_transit(&self) -> Option<base::PartitionId> {
        self.moves.in_transit()
    }

    pub fn id(&self) -> CoreId {
        self.context.id
    }

    /// For the start, which joins the core to the listening sockets.
    pub fn net(&mut self) -> &mut S {
        &mut self.context.net
    }

    /// For the driver, which puts the core to sleep.
    pub(crate) fn context(&mut self) -> &mut CoreContext<S, O> {
        &mut self.context
    }

    pub(crate) fn namespace(&mut self) -> &mut N {
        self.device.namespace()
    }

    /// When the gauges are set again.
    pub(crate) fn next_gauges(&self) -> Monotonic {
        self.next_gauges
    }
}
