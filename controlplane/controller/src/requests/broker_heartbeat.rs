//! BrokerHeartbeat (KIP-631): keeps a broker's session, and fences, unfences or stops the broker.

use crate::broker_sessions::BrokerControlState;
use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::event_records::{BrokerChange, EventRecords};
use crate::options::SWEEP_MAX;
use crate::records::registration_change;
use crate::request_context::{ActiveController, Decision};
use base::{BrokerEpoch, NodeId, PartitionId, SortedSet, Uuid};
use image::{BrokerRegistration, CowSet, MetadataRecord};
use wire::ErrorCode;
use wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationChangeRecord};

pub(super) fn decide(controller: &mut ActiveController<'_>, request: &BrokerHeartbeatRequest) -> ApiResult<Decision> {
    let ActiveController { state, sessions, schedule, now, .. } = controller;
    let id = NodeId(request.broker_id);
    sessions.heartbeat_received(id, BrokerEpoch(request.broker_epoch), *now);
    let Some(registered_at) = state.index.registered_at(id) else {
        let message = format!("Receive a heartbeat from broker {id} before registration");
        return Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    };
    let broker = state.requesting_broker(request.broker_id, request.broker_epoch)?;
    // A controlled shutdown that has moved the last leadership in an earlier event must still wait for the others.
    let has_led = sessions.take_removal(id) || state.index.leads_any_partition(id);
    let next = sessions.next_state(request, registered_at, has_led);
    let loses_directories =
        next == sessions.state(id) && has_lost_all_directories(broker, request) && has_many_isrs(state, id);
    let mut records = EventRecords::new(*state);
    let unfinished = match next {
        BrokerControlState::Unfenced if loses_directories => records.leave_isrs(id, BrokerChange::Removed(id)),
        BrokerControlState::Unfenced if next == sessions.state(id) => {
            schedule.elect_after_unfence(id, false, &mut records)
        }
        _ if next == sessions.state(id) => false,
        BrokerControlState::Fenced | BrokerControlState::ShutdownNow => records.fence(broker),
        BrokerControlState::Unfenced => {
            let unfence = BrokerRegistrationChangeRecord { fenced: -1, ..registration_change(broker) };
            records.push(MetadataRecord::v0(unfence));
            schedule.elect_after_unfence(id, true, &mut records)
        }
        BrokerControlState::ControlledShutdown => begin_controlled_shutdown(broker, &mut records),
    };
    if unfinished {
        if next.is_fenced() {
            sessions.continue_fencing(id, broker.epoch);
        } else if loses_directories || next == BrokerControlState::ControlledShutdown {
            sessions.continue_removal(id);
        }
        return Ok(Decision { records: records.into_vec(), response: None });
    }
    sessions.update(id, next.is_fenced(), Some(request.current_metadata_offset));
    report_directories(state, broker, request, &mut records);
    if next == BrokerControlState::ControlledShutdown {
        sessions.begin_shutdown(id, records.next_offset() - 1);
    }
    let response = BrokerHeartbeatResponse {
        is_caught_up: request.current_metadata_offset >= registered_at,
        is_fenced: next.is_fenced(),
        should_shut_down: next == BrokerControlState::ShutdownNow,
        ..Default::default()
    };
    Ok(Decision::divisible(records.into_vec(), response))
}

fn has_lost_all_directories(broker: &BrokerRegistration, request: &BrokerHeartbeatRequest) -> bool {
    !broker.directories.is_empty() && broker.directories.iter().all(|it| request.offline_log_dirs.contains(it))
}

/// Whether the broker needs several events to leave its ISRs. Without ELR, it cannot leave them all.
fn has_many_isrs(state: &ClusterState<'_>, broker: NodeId) -> bool {
    state.elr_enabled() && isrs_of(state, broker).map(CowSet::len).sum::<usize>() > SWEEP_MAX
}

fn isrs_of<'a>(state: &ClusterState<'a>, broker: NodeId) -> impl Iterator<Item = &'a CowSet<PartitionId>> {
    state.index.in_isr(broker).into_iter().chain(state.index.stranded(broker))
}

/// Moves the broker's leaderships away. Returns true if some are left.
fn begin_controlled_shutdown(broker: &BrokerRegistration, records: &mut EventRecords<'_>) -> bool {
    if !broker.in_controlled_shutdown {
        let change = BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..registration_change(broker) };
        records.push(MetadataRecord::new(change, 1));
    }
    records.leave_isrs(broker.id, BrokerChange::Removed(broker.id))
}

/// Stores which of the broker's directories failed or are cordoned.
fn report_directories(
    state: &ClusterState<'_>,
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
    records: &mut EventRecords<'_>,
) {
    if state.level().has_directories() {
        let is_offline = |directory: &&Uuid| request.offline_log_dirs.contains(directory);
        let failed: Vec<Uuid> = broker.directories.iter().filter(is_offline).copied().collect();
        for directory in &failed {
            // Of the many partitions in a sole directory, only those with the broker in their ISR need a visit.
            let has_many = state.index.in_directory(*directory).nth(SWEEP_MAX).is_some();
            let partitions: Box<dyn Iterator<Item = PartitionId>> = match broker.directories.len() {
                1 if has_many => Box::new(isrs_of(state, broker.id).flat_map(|partitions| partitions.keys().copied())),
                _ => Box::new(state.index.in_directory(*directory)),
            };
            records.update_partitions(Some(BrokerChange::Removed(broker.id)), partitions);
        }
        if !failed.is_empty() {
            let log_dirs = broker.directories.iter().filter(|directory| !is_offline(directory)).copied().collect();
            let change = BrokerRegistrationChangeRecord { log_dirs, ..registration_change(broker) };
            records.push(MetadataRecord::new(change, 2));
        }
    }
    if state.level().has_cordoned_directories()
        && let Some(cordoned) = &request.cordoned_log_dirs
    {
        let set = |directories: &[Uuid]| directories.iter().copied().collect::<SortedSet<Uuid>>();
        if broker.cordoned_directories.as_ref().is_none_or(|known| set(known) != set(cordoned)) {
            let cordoned_log_dirs = Some(cordoned.clone());
            let change = BrokerRegistrationChangeRecord { cordoned_log_dirs, ..registration_change(broker) };
            records.push(MetadataRecord::new(change, 3));
        }
    }
}
