//! Kafka's Envelope (KIP-590), in which a broker forwards the request of a client to the controller.

use crate::network::frames::FrameHead;
use bytes::{BufMut, Bytes, BytesMut};
use link::ForwardedRequest;
use std::net::{IpAddr, Ipv4Addr};
use wire::messages::{DefaultPrincipalData, EnvelopeRequest};
use wire::{ApiKey, Message, RequestKind};

/// The APIs of the controller that clients may use through a broker. Its other APIs are for brokers.
const FORWARDED_APIS: [ApiKey; 11] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::UnregisterBroker,
];
const PRINCIPAL_VERSION: i16 = 0;

pub(crate) fn is_forwarded(api: ApiKey) -> bool {
    FORWARDED_APIS.contains(&api)
}

/// The header with which the client has sent the request.
pub(crate) fn client_head(from: &ForwardedRequest, request: &RequestKind) -> FrameHead {
    FrameHead { api: request.api(), version: from.api_version, correlation_id: from.correlation_id }
}

pub(crate) fn wrap(from: &ForwardedRequest, request: &RequestKind) -> Result<EnvelopeRequest, String> {
    Ok(EnvelopeRequest {
        request_data: client_head(from, request).encode_request(from.client_id.as_deref(), request)?,
        request_principal: Some(principal(&from.principal)?),
        client_host_address: address(&from.client_host),
        ..Default::default()
    })
}

/// `User:name` as Kafka's default principal builder serializes it.
fn principal(text: &str) -> Result<Bytes, String> {
    let (kind, name) = text.split_once(':').unwrap_or(("User", text));
    let data = DefaultPrincipalData { type_: kind.into(), name: name.into(), ..Default::default() };
    let mut out = BytesMut::new();
    out.put_i16(PRINCIPAL_VERSION);
    data.encode(&mut out, PRINCIPAL_VERSION).map_err(|error| format!("the principal cannot be encoded: {error}"))?;
    Ok(out.freeze())
}

/// The data plane writes hosts as Kafka does, with a slash.
fn address(host: &str) -> Bytes {
    match host.trim_start_matches('/').parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_and_address_have_kafkas_encodings() {
        assert_eq!(principal("User:a:b").unwrap(), &b"\0\0\x05User\x04a:b\0\0"[..]);
        assert_eq!(address("/10.0.0.7"), &[10, 0, 0, 7][..]);
        assert_eq!(address("/0:0:0:0:0:0:0:1"), &1u128.to_be_bytes()[..]);
    }
}
