//! The values of a broker that are read all the time, as plain data.

#[cfg(test)]
use crate::kind::ConfigType;
use crate::value::Value;

/// The limit on moves between the drives of a node. `i64::MAX` means none.
pub(crate) const MOVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The types of the fields of `BrokerValues`.
trait FromValue: Sized {
    #[cfg(test)]
    const KIND: ConfigType;
    fn from_value(value: &Value) -> Option<Self>;
}

impl FromValue for i32 {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Int;
    fn from_value(value: &Value) -> Option<i32> {
        value.as_integer().and_then(|value| i32::try_from(value).ok())
    }
}

impl FromValue for i64 {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Long;
    fn from_value(value: &Value) -> Option<i64> {
        value.as_integer()
    }
}

impl FromValue for bool {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Boolean;
    fn from_value(value: &Value) -> Option<bool> {
        value.as_boolean()
    }
}

macro_rules! broker_values {
    ($($field:ident: $type:ty = $name:literal,)*) => {
        /// The effective values of a broker as plain data. Units are those of the names.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub struct BrokerValues {
            $(#[doc = $name] pub $field: $type,)*
        }

        impl BrokerValues {
            pub(crate) fn from_values<'a>(find: &dyn Fn(&str) -> &'a Value) -> BrokerValues {
                BrokerValues {
                    $($field: <$type>::from_value(find($name)).expect("the table gives this setting its type and a default"),)*
                }
            }

            #[cfg(test)]
            const FIELDS: &'static [(&'static str, ConfigType)] = &[$(($name, <$type as FromValue>::KIND)),*];
        }
    };
}

broker_values! {
    node_id: i32 = "node.id",
    auto_create_topics_enable: bool = "auto.create.topics.enable",
    broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms",
    broker_session_timeout_ms: i32 = "broker.session.timeout.ms",
    connections_max_idle_ms: i64 = "connections.max.idle.ms",
    controlled_shutdown_enable: bool = "controlled.shutdown.enable",
    controller_quorum_election_backoff_max_ms: i32 = "controller.quorum.election.backoff.max.ms",
    controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms",
    controller_quorum_fetch_timeout_ms: i32 = "controller.quorum.fetch.timeout.ms",
    controller_quorum_request_timeout_ms: i32 = "controller.quorum.request.timeout.ms",
    controller_quorum_retry_backoff_ms: i32 = "controller.quorum.retry.backoff.ms",
    default_replication_factor: i32 = "default.replication.factor",
    delete_topic_enable: bool = "delete.topic.enable",
    fetch_max_bytes: i32 = "fetch.max.bytes",
    follower_fetch_last_tiered_offset_enable: bool = "follower.fetch.last.tiered.offset.enable",
    group_coordinator_background_threads: i32 = "group.coordinator.background.threads",
    group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms",
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms",
    group_max_size: i32 = "group.max.size",
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms",
    log_dir_failure_timeout_ms: i64 = "log.dir.failure.timeout.ms",
    log_initial_task_delay_ms: i64 = "log.initial.task.delay.ms",
    log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms",
    max_connection_creation_rate: i32 = "max.connection.creation.rate",
    max_connections: i32 = "max.connections",
    max_connections_per_ip: i32 = "max.connections.per.ip",
    max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots",
    max_request_partition_size_limit: i32 = "max.request.partition.size.limit",
    message_max_bytes: i32 = "message.max.bytes",
    metadata_log_max_record_bytes_between_snapshots: i64 = "metadata.log.max.record.bytes.between.snapshots",
    metadata_log_max_snapshot_interval_ms: i64 = "metadata.log.max.snapshot.interval.ms",
    metadata_log_segment_bytes: i32 = "metadata.log.segment.bytes",
    metadata_log_segment_ms: i64 = "metadata.log.segment.ms",
    metadata_max_idle_interval_ms: i32 = "metadata.max.idle.interval.ms",
    metadata_max_retention_bytes: i64 = "metadata.max.retention.bytes",
    metadata_max_retention_ms: i64 = "metadata.max.retention.ms",
    min_insync_replicas: i32 = "min.insync.replicas",
    num_partitions: i32 = "num.partitions",
    offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes",
    offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms",
    offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
    offsets_retention_minutes: i32 = "offsets.retention.minutes",
    offsets_topic_compression_codec: i32 = "offsets.topic.compression.codec",
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions",
    offsets_topic_replication_factor: i32 = "offsets.topic.replication.factor",
    offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes",
    producer_id_expiration_check_interval_ms: i32 = "producer.id.expiration.check.interval.ms",
    producer_id_expiration_ms: i32 = "producer.id.expiration.ms",
    remote_fetch_max_wait_ms: i32 = "remote.fetch.max.wait.ms",
    remote_list_offsets_request_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms",
    remote_log_manager_follower_thread_pool_size: i32 = "remote.log.manager.follower.thread.pool.size",
    remote_log_storage_system_enable: bool = "remote.log.storage.system.enable",
    replica_alter_log_dirs_io_max_bytes_per_second: i64 = "replica.alter.log.dirs.io.max.bytes.per.second",
    replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms",
    replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes",
    replica_fetch_min_bytes: i32 = "replica.fetch.min.bytes",
    replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
    replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms",
    replica_high_watermark_checkpoint_interval_ms: i64 = "replica.high.watermark.checkpoint.interval.ms",
    replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms",
    replica_socket_receive_buffer_bytes: i32 = "replica.socket.receive.buffer.bytes",
    replica_socket_timeout_ms: i32 = "replica.socket.timeout.ms",
    request_timeout_ms: i32 = "request.timeout.ms",
    share_state_topic_min_isr: i32 = "share.coordinator.state.topic.min.isr",
    share_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions",
    share_state_topic_replication_factor: i32 = "share.coordinator.state.topic.replication.factor",
    share_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes",
    socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
    socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes",
    socket_request_max_bytes: i32 = "socket.request.max.bytes",
    socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes",
    telemetry_max_bytes: i32 = "telemetry.max.bytes",
    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms",
    transaction_partition_verification_enable: bool = "transaction.partition.verification.enable",
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr",
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions",
    transaction_state_log_replication_factor: i32 = "transaction.state.log.replication.factor",
    transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes",
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Catalog, DefaultValue};
    use crate::kind::Scope;

    #[test]
    fn typed_fields_name_settings_of_their_type() {
        for (name, kind) in BrokerValues::FIELDS {
            let setting = Catalog::get().find(Scope::Broker, name).or(Catalog::get().find_unlisted(name));
            let setting = setting.unwrap_or_else(|| panic!("{name} is no setting"));
            // Fields of type i32 also hold settings of type SHORT.
            let same = setting.kind == *kind || (setting.kind == ConfigType::Short && *kind == ConfigType::Int);
            assert!(same, "{name} is {}", setting.kind.name());
            assert!(setting.default != DefaultValue::Value(Value::Null), "{name} may be null");
        }
    }
}
