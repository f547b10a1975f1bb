//! Kafka's Envelope (KIP-590), in which a broker forwards the request of a client to the controller.

use crate::network::frames::FrameHead;
use crate::security::sender::Sender;
use access::Caller;
use base::Principal;
use bytes::{BufMut, Bytes, BytesMut};
use std::net::IpAddr;
use wire::messages::{DefaultPrincipalData, EnvelopeRequest};
use wire::{ApiKey, Decoder, ErrorCode, Message, RequestKind};

/// The head of a request that a broker makes in the name of a client. Every Kafka with KRaft supports this version.
pub(crate) const CREATION_ON_USE: FrameHead = FrameHead { api: ApiKey::CreateTopics, version: 7, correlation_id: 0 };

/// The APIs of the controller that clients may use through a broker. Its other APIs are for brokers.
const FORWARDED_APIS: [ApiKey; 21] = [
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
    ApiKey::UnregisterController,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterUserScramCredentials,
    ApiKey::AlterClientQuotas,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];
const PRINCIPAL_VERSION: i16 = 0;

pub(crate) fn is_forwarded(api: ApiKey) -> bool {
    FORWARDED_APIS.contains(&api)
}

/// The client for which a broker asks the controller.
pub(crate) struct Origin {
    pub sender: Sender,
    /// The header with which the client has sent the request.
    pub head: FrameHead,
}

pub(crate) fn wrap(origin: &Origin, request: &RequestKind) -> Result<EnvelopeRequest, String> {
    let Sender { caller, client_id } = &origin.sender;
    Ok(EnvelopeRequest {
        request_data: origin.head.encode_request(client_id.as_deref(), request)?,
        request_principal: Some(encode_principal(&caller.principal)?),
        client_host_address: match caller.address {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        },
        ..Default::default()
    })
}

/// The client that an envelope names.
pub(crate) fn client_of(envelope: &EnvelopeRequest) -> Result<Caller, ErrorCode> {
    let principal = envelope.request_principal.as_deref().and_then(decode_principal);
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let octets = &envelope.client_host_address[..];
    let address = <[u8; 4]>::try_from(octets).map(IpAddr::from).or(<[u8; 16]>::try_from(octets).map(IpAddr::from));
    Ok(Caller { principal, address: address.map_err(|_| ErrorCode::InvalidRequest)? })
}

/// As Kafka's default principal builder serializes it.
fn encode_principal(principal: &Principal) -> Result<Bytes, String> {
    let data = DefaultPrincipalData {
        type_: principal.kind().into(),
        name: principal.name().into(),
        token_authenticated: principal.is_token_authenticated(),
        unknown_tags: Default::default(),
    };
    let mut out = BytesMut::new();
    out.put_i16(PRINCIPAL_VERSION);
    data.encode(&mut out, PRINCIPAL_VERSION).map_err(|error| format!("the principal cannot be encoded: {error}"))?;
    Ok(out.freeze())
}

fn decode_principal(bytes: &[u8]) -> Option<Principal> {
    let body = bytes.strip_prefix(&PRINCIPAL_VERSION.to_be_bytes())?;
    let data = DefaultPrincipalData::decode(&mut Decoder::new(body), PRINCIPAL_VERSION).ok()?;
    Some(Principal::new(&data.type_, &data.name).with_token_authenticated(data.token_authenticated))
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::DescribeQuorumRequest;

    #[test]
    fn principal_and_address_have_kafkas_encodings() {
        for (host, octets) in [("/10.0.0.7", &[10, 0, 0, 7][..]), ("/0:0:0:0:0:0:0:1", &1u128.to_be_bytes())] {
            let sender = Sender::parse("User:a:b", true, host, None).unwrap();
            let head = FrameHead { api: ApiKey::DescribeQuorum, version: 0, correlation_id: 0 };
            let origin = Origin { sender, head };
            let envelope = wrap(&origin, &DescribeQuorumRequest::default().into()).unwrap();
            assert_eq!(envelope.request_principal.as_deref(), Some(&b"\0\0\x05User\x04a:b\x01\0"[..]));
            assert_eq!(envelope.client_host_address, octets);
            assert_eq!(client_of(&envelope), Ok(origin.sender.caller));
        }
    }
}
