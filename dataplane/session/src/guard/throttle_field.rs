//! The field `throttle_time_ms` in an encoded response. It has a fixed place, so the loop can read and set it in a
//! response of the control plane without decoding that.

use wire::ApiKey;

const FIELD_BYTES: usize = 4;
/// The size of the frame, and the correlation id.
const HEAD_BYTES: usize = 8;

/// Raises the throttle time of a response to `at_least`, and returns it. `parts` are the whole frame.
pub fn raise(api: ApiKey, version: i16, parts: &mut [Vec<u8>], at_least: u32) -> u32 {
    let length: usize = parts.iter().map(Vec::len).sum();
    let Some(at) = position(api, version, length).filter(|at| at + FIELD_BYTES <= length) else { return at_least };
    let own = parts.iter().flatten().skip(at).take(FIELD_BYTES).fold(0, |sum, byte| (sum << 8) | i32::from(*byte));
    match u32::try_from(own) {
        Ok(own) if own >= at_least => own,
        _ if at_least == 0 => 0,
        _ => {
            parts.iter_mut().flatten().skip(at).zip(at_least.to_be_bytes()).for_each(|(byte, new)| *byte = new);
            at_least
        }
    }
}

/// `None` if the response lacks the field, or if its handler has to set it.
fn position(api: ApiKey, version: i16, length: usize) -> Option<usize> {
    use ApiKey::*;
    // No header has tagged fields, and no response about tokens. Their count takes one byte.
    let tags = usize::from(api.response_header_version(version) >= 1);
    let since = match api {
        Produce | ApiVersions => return None,
        WriteTxnMarkers | DescribeQuorum | SaslHandshake | SaslAuthenticate => return None,
        InitializeShareGroupState
        | ReadShareGroupState
        | WriteShareGroupState
        | DeleteShareGroupState
        | ReadShareGroupStateSummary => return None,
        CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken => {
            return length.checked_sub(FIELD_BYTES + tags).filter(|at| *at >= HEAD_BYTES);
        }
        OffsetDelete => return Some(HEAD_BYTES + size_of::<i16>()),
        Metadata | OffsetCommit | OffsetFetch => 3,
        ListOffsets | JoinGroup => 2,
        FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups => 1,
        _ => 0,
    };
    (version >= since).then_some(HEAD_BYTES + tags)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::{Decoder, ResponseKind};

    /// The body of a response whose lists and texts are empty.
    fn empty_body(api: ApiKey, version: i16) -> Vec<u8> {
        // Zeros decode up to the first compact length that may not be null. There, 1 means empty.
        let mut body = vec![0; 256];
        for _ in 0..body.len() {
            let mut decoder = Decoder::new(&body);
            let is_valid = ResponseKind::decode(api, version, &mut decoder).is_ok();
            let end = decoder.position();
            if is_valid {
                return body[..end].to_vec();
            }
            body[end - 1] = 1;
        }
        panic!("{api} has no empty response in version {version}")
    }

    fn decoded(api: ApiKey, version: i16, frame: &[u8]) -> String {
        let mut decoder = Decoder::new(&frame[4..]);
        wire::read_response_header(&mut decoder, api, version).ok();
        format!("{:?}", ResponseKind::decode(api, version, &mut decoder))
    }

    #[test]
    fn the_field_is_found_in_every_response_that_has_it() {
        for api in
            crate::route::served_with_telemetry().filter(|api| ![ApiKey::Produce, ApiKey::ApiVersions].contains(api))
        {
            for version in api.stable_versions().iter() {
                let head = vec![0; HEAD_BYTES + api.response_header_version(version) as usize];
                let frame = [head, empty_body(api, version)].concat();
                let with_time_at =
                    |at: usize| [&frame[..at], &777i32.to_be_bytes(), &frame[at + FIELD_BYTES..]].concat();
                let mut candidates = (0..=frame.len() - FIELD_BYTES).map(with_time_at);
                let expected = candidates.find(|frame| decoded(api, version, frame).contains("throttle_time_ms: 777"));
                let mut parts: Vec<Vec<u8>> = frame.chunks(3).map(<[u8]>::to_vec).collect();
                assert_eq!(raise(api, version, &mut parts, 777), 777);
                assert_eq!(raise(api, version, &mut parts, 5), if expected.is_some() { 777 } else { 5 });
                assert_eq!(parts.concat(), expected.unwrap_or(frame), "{api} {version}");
            }
        }
    }
}
