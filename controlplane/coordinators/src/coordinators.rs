//! The coordinators of a node: events in, responses and log operations out.

use crate::combined_responses::{CombinedResponses, in_version};
use crate::deleted_topics::DeletedTopics;
use crate::group::{GroupSettings, Groups, MembersMemory, count_groups};
use crate::lag::LagMeter;
use crate::marker_writes::MarkerWrites;
use crate::messages::{CoordinatorEvent, CoordinatorKind, Output, TopicLookup};
use crate::modern_requests::{MODERN_APIS, handle_modern_request};
use crate::requests::{GROUP_APIS, handle_request};
use crate::response::Reply;
use crate::runtime::{ShardContext, SharedByShards};
use crate::shards::Shards;
use crate::share::flows::ShareFlows;
use crate::share::requests::{SHARE_APIS, delete_share_states, handle_share_request, on_share_reply};
use crate::share::state::settings::ShareSettings;
use crate::share::state::store::ShareStates;
use crate::share::terms::ShareReply;
use crate::statistics::{GroupStatistics, LagReport, ShareStatistics, TransactionStatistics};
use crate::stepped_requests::SteppedRequests;
use crate::transaction::{TransactionSettings, TransactionalIds};
use crate::transaction_calls::TransactionCalls;
use crate::transaction_listings::TransactionListings;
use crate::transaction_requests::{TRANSACTION_APIS, handle_transaction_request};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, Now, Random};
use settings::BrokerSettings;
use std::mem::take;
use std::sync::Arc;
use wire::ApiKey;

/// The transaction coordinators ask for more producer ids when they have fewer than this.
const PRODUCER_IDS_LOW: u32 = 500;

#[derive(Clone, Debug)]
pub struct CoordinatorOptions {
    pub settings: BrokerSettings,
    /// Makes member ids.
    pub random: Random,
    /// The memory limit for the members of all groups. `MEMBERS_BYTES_MAX`, except in tests. The share coordinator
    /// has a limit of the same size.
    pub members_bytes_max: usize,
}

pub struct Coordinators {
    groups: Shards<Groups>,
    transactions: Shards<TransactionalIds>,
    shares: Shards<ShareStates>,
    flows: ShareFlows,
    lag: LagMeter,
    deleted_topics: DeletedTopics,
    combined: CombinedResponses,
    calls: TransactionCalls,
    markers: MarkerWrites,
    stepped: SteppedRequests,
    listings: TransactionListings,
    shared: SharedByShards,
    members_memory: MembersMemory,
    shares_memory: MembersMemory,
}

impl Coordinators {
    pub fn new(options: CoordinatorOptions) -> Coordinators {
        let CoordinatorOptions { settings, random, members_bytes_max } = options;
        let batch_bytes_max = usize::try_from(settings.typed().message_max_bytes).unwrap_or(0);
        let members_memory = MembersMemory::new(members_bytes_max);
        let shares_memory = MembersMemory::new(members_bytes_max);
        let groups = Groups::new(members_memory.clone());
        let transaction_settings = TransactionSettings::from_broker(&settings, 0);
        Coordinators {
            groups: Shards::new(groups, GroupSettings::from_broker(&settings), batch_bytes_max),
            transactions: Shards::new(TransactionalIds::default(), transaction_settings, batch_bytes_max),
            shares: Shards::new(
                ShareStates::new(&shares_memory),
                ShareSettings::from_broker(&settings),
                batch_bytes_max,
            ),
            flows: ShareFlows::default(),
            lag: LagMeter::default(),
            deleted_topics: DeletedTopics::default(),
            combined: CombinedResponses::default(),
            calls: TransactionCalls::new(),
            markers: MarkerWrites::default(),
            stepped: SteppedRequests::default(),
            listings: TransactionListings::default(),
            shared: SharedByShards::new(random),
            members_memory,
            shares_memory,
        }
    }

    /// Whether the coordinators serve this API.
    pub fn serves(api: ApiKey) -> bool {
        GROUP_APIS.contains(&api)
            || MODERN_APIS.contains(&api)
            || TRANSACTION_APIS.contains(&api)
            || SHARE_APIS.contains(&api)
    }

    /// Handles one event. Its records are appended by `end_turn`.
    pub fn handle(&mut self, now: Now, event: CoordinatorEvent, topics: &dyn TopicLookup, outputs: &mut Vec<Output>) {
        let mut turn = CoordinatorTurn {
            groups: &mut self.groups,
            transactions: &mut self.transactions,
            shares: &mut self.shares,
            combined: &mut self.combined,
            context: ShardContext::new(now, topics, &mut self.shared, outputs),
        };
        let Coordinators { calls, markers, flows, .. } = self;
        match event {
            CoordinatorEvent::Request(request) if TRANSACTION_APIS.contains(&request.body.api()) => {
                handle_transaction_request(&mut turn, calls, markers, &mut self.listings, *request);
            }
            CoordinatorEvent::Request(request) if MODERN_APIS.contains(&request.body.api()) => {
                handle_modern_request(&mut turn, &mut self.stepped, *request);
            }
            CoordinatorEvent::Request(request) if SHARE_APIS.contains(&request.body.api()) => {
                handle_share_request(&mut flows.during(&mut turn), *request);
            }
            CoordinatorEvent::Request(request) => handle_request(&mut turn, &mut self.stepped, flows, *request),
            CoordinatorEvent::Share(event) => flows.router().on_event(&mut turn, event),
            CoordinatorEvent::Verify { token, verification } => calls.verify(&mut turn, token, *verification),
            CoordinatorEvent::Appended { id, result } => turn.on_appended(id, result),
            CoordinatorEvent::Read { id, result } => turn.on_read(id, &result),
            CoordinatorEvent::JobDone(result) => turn.on_job_done(result),
            CoordinatorEvent::MarkersWritten { id, error_codes } => markers.on_written(&mut turn, id, error_codes),
            CoordinatorEvent::VerifiedByBroker { id, error_codes } => {
                calls.on_remote_answer(&mut turn, id, &error_codes)
            }
            CoordinatorEvent::LinkLost => {
                markers.on_link_lost(&mut turn);
                flows.router().on_link_lost(now.monotonic);
            }
            CoordinatorEvent::Topic(CoordinatorKind::Group, event) => {
                calls.on_group_topic_event(&event);
                turn.groups.on_topic_event(&mut turn.context, event);
            }
            CoordinatorEvent::Topic(CoordinatorKind::Transaction, event) => {
                turn.transactions.on_topic_event(&mut turn.context, event);
            }
            CoordinatorEvent::Topic(CoordinatorKind::Share, event) => {
                turn.shares.on_topic_event(&mut turn.context, event)
            }
            CoordinatorEvent::TopicDeleted { topic, name } => {
                self.deleted_topics.add(turn.groups, topic, &name);
                delete_share_states(&mut turn, topic);
            }
            CoordinatorEvent::SettingsChanged(settings) => set_settings(&mut turn, &settings),
            CoordinatorEvent::TransactionVersion(level) => {
                turn.transactions.set_settings(TransactionSettings { level, ..*turn.transactions.settings() });
            }
            CoordinatorEvent::ProducerIds { first, count } => turn.context.shared.producer_ids.add(first, count),
            CoordinatorEvent::MeasureLag { series_max } => self.lag.begin(&mut turn, flows, series_max),
            CoordinatorEvent::Time { until } => {
                turn.groups.on_time(&mut turn.context, until);
                turn.transactions.on_time(&mut turn.context, until);
                turn.shares.on_time(&mut turn.context, until);
                flows.router().on_time(&mut turn, until);
                calls.on_time(&mut turn, until);
                self.stepped.advance(&mut turn);
                self.listings.on_time(&mut turn, until);
                self.lag.advance(&mut turn, flows);
            }
        }
        self.deleted_topics.delete_offsets(turn.groups, &mut turn.context);
        deliver(&mut turn, calls, markers, flows, &mut self.lag);
    }

    /// Appends the records of the events since the last call. So the records of many requests share a batch.
    pub fn end_turn(&mut self, now: Now, outputs: &mut Vec<Output>) {
        self.groups.end_turn(now, &mut self.shared, outputs);
        self.transactions.end_turn(now, &mut self.shared, outputs);
        self.shares.end_turn(now, &mut self.shared, outputs);
        self.flows.router().end_turn(outputs);
    }

    /// Visits every group, so call it only for the metrics.
    pub fn group_statistics(&self) -> GroupStatistics {
        GroupStatistics {
            groups: count_groups(self.groups.machines()),
            rebalances: self.shared.rebalances,
            loads: self.groups.loads(),
            members_bytes: self.members_memory.used(),
            share: ShareStatistics {
                partitions: self.shares.machines().map(ShareStates::count).sum(),
                bytes: self.shares_memory.used(),
                writes: self.shared.share_writes,
                loads: self.shares.loads(),
            },
            transactions: TransactionStatistics {
                ids: self.transactions.machines().map(TransactionalIds::count).sum(),
                loads: self.transactions.loads(),
                loading_partitions: self.transactions.to_list().iter().filter(|(_, refusal)| refusal.is_some()).count(),
                queued_operations: self.transactions.queued_operations(),
                pending_markers: self.markers.under_way(),
            },
        }
    }

    pub fn is_measuring_lag(&self) -> bool {
        self.lag.is_measuring()
    }

    /// The result of the last measurement, unless it is old or one of its groups may have moved.
    pub fn lag_report(&self, now: Monotonic) -> Option<Arc<LagReport>> {
        self.lag.report(&self.groups, now)
    }

    /// When the event `Time` is due at the latest.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.next_lag_step().or_else(|| self.next_timer())
    }

    /// When the measurement of lag has its next step. Any event `Time` runs that step, even with an earlier `until`.
    pub fn next_lag_step(&self) -> Option<Monotonic> {
        self.lag.next_deadline()
    }

    /// The next deadline apart from the steps of a measurement.
    pub fn next_timer(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.groups.next_deadline(),
            self.transactions.next_deadline(),
            self.shares.next_deadline(),
            self.flows.next_deadline(),
            self.calls.next_deadline(),
            self.stepped.next_deadline(),
            self.listings.next_deadline(),
        ])
    }

    /// Whether the caller should have a block of producer ids allocated, and bring it with the event `ProducerIds`.
    pub fn needs_producer_ids(&self) -> bool {
        !self.transactions.is_empty() && self.shared.producer_ids.count() < PRODUCER_IDS_LOW
    }
}

fn set_settings(turn: &mut CoordinatorTurn<'_>, settings: &BrokerSettings) {
    let level = turn.transactions.settings().level;
    turn.groups.set_settings(GroupSettings::from_broker(settings));
    turn.transactions.set_settings(TransactionSettings::from_broker(settings, level));
    turn.shares.set_settings(ShareSettings::from_broker(settings));
}

/// Passes on what the shards have left in the context. That may cause further replies.
fn deliver(
    turn: &mut CoordinatorTurn<'_>,
    calls: &mut TransactionCalls,
    markers: &mut MarkerWrites,
    flows: &mut ShareFlows,
    lag: &mut LagMeter,
) {
    while !turn.context.replies.is_empty() || !turn.context.markers_orders.is_empty() {
        // Replies come first. So offsets that a reply admits to a transaction are queued before its marker.
        let (replies, orders) = (take(&mut turn.context.replies), take(&mut turn.context.markers_orders));
        for reply in replies {
            match reply {
                Reply::Whole(client, response) => {
                    let response = in_version(response, client.version);
                    turn.context.outputs.push(Output::Respond { token: client.token, response });
                }
                Reply::MissingTopics(client, response, topics) => {
                    turn.context.outputs.push(Output::CreateTopicsAndRespond { token: client.token, response, topics });
                }
                Reply::Part(id, part) => {
                    turn.combined.add_part(id, part);
                    turn.context.outputs.extend(turn.combined.finish(id, turn.context.topics));
                }
                Reply::Share(ShareReply::Measured { question, partition, result }) => {
                    lag.on_answer(question, partition, result)
                }
                Reply::Share(reply) => on_share_reply(turn, flows, reply),
                Reply::Call(id, answer) => calls.on_answer(turn, id, &answer),
                Reply::MarkersWritten(id) => calls.on_markers_written(turn, &id),
                Reply::Marker(id, partition, error) => markers.on_group_marker(turn, id, partition, error),
            }
        }
        for order in orders {
            calls.on_marker(order.producer, order.raises_epoch, &order.partitions);
            markers.write_for_coordinator(turn, order);
        }
    }
}
