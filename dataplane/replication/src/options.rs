//! The settings of followers. None of them changes while the node runs.

use base::NodeId;
use sasl::{NodeSasl, SaslClient, SaslError};
use settings::{BrokerSettings, SecurityProtocol};
use std::time::Duration;

/// Room in a response for one batch above the limits, and for the fields of all partitions. It is Kafka's default of
/// `socket.request.max.bytes`, so no leader with that default has a larger batch. A higher setting raises it.
const RESPONSE_EXCESS_MIN: usize = 100 << 20;

pub(crate) struct Options {
    pub node: NodeId,
    pub client_id: String,
    /// The name of the inter-broker listener.
    pub listener: String,
    pub protocol: SecurityProtocol,
    pub sasl: Result<Option<SaslClient>, SaslError>,
    pub wait_max: Duration,
    pub bytes_min: i32,
    pub partition_bytes_max: i32,
    pub response_bytes_max: i32,
    /// The largest response that is received at all.
    pub frame_bytes_max: usize,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    pub backoff: Duration,
    pub socket_timeout: Duration,
    pub receive_buffer: Option<usize>,
}

impl Options {
    pub(crate) fn of(broker: &BrokerSettings, sasl: &NodeSasl) -> Options {
        let values = broker.typed();
        let millis = |value: i32| Duration::from_millis(value.try_into().unwrap_or(0));
        let bytes = |value: i32| usize::try_from(value).unwrap_or(0);
        let excess = bytes(values.socket_request_max_bytes).max(RESPONSE_EXCESS_MIN);
        let listener = broker.cluster().inter_broker_listener;
        Options {
            node: NodeId(values.node_id),
            client_id: format!("broker-{}-fetcher", values.node_id),
            protocol: broker.security_protocol(&listener),
            listener,
            sasl: sasl.to_brokers(),
            wait_max: millis(values.replica_fetch_wait_max_ms),
            bytes_min: values.replica_fetch_min_bytes,
            partition_bytes_max: values.replica_fetch_max_bytes,
            response_bytes_max: values.replica_fetch_response_max_bytes,
            frame_bytes_max: bytes(values.replica_fetch_response_max_bytes) + excess,
            lag_max: Duration::from_millis(values.replica_lag_time_max_ms.try_into().unwrap_or(0)),
            backoff: millis(values.replica_fetch_backoff_ms),
            socket_timeout: millis(values.replica_socket_timeout_ms),
            receive_buffer: Some(bytes(values.replica_socket_receive_buffer_bytes)).filter(|bytes| *bytes > 0),
        }
    }
}
