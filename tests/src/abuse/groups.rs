//! Valid frames of the members of consumer, streams and share groups. The coordinator refuses a golden frame at once,
//! because it knows neither its group nor its member. Mutations of these frames reach the code behind that check.

use crate::Result;
use crate::cases::traps::groups::coordinated;
use crate::differential::encoder::{Chosen, encode};
use crate::raw::RawConnection;
use base::Uuid;
use bytes::BytesMut;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use wire::ApiKey;

/// The epoch of a group's first assignment.
const EPOCH: i32 = 2;

/// The first request joins. A struct is an array in the order of its fields.
fn of_consumers(group: &str) -> Vec<(ApiKey, Value)> {
    let heartbeat = ApiKey::ConsumerGroupHeartbeat;
    let subscription = json!(["ConsumerProtocolSubscription", 3, [["t"], null, [["t", [0]]], EPOCH, "rack"]]);
    vec![
        (heartbeat, json!([group, "m", 0, null, null, 9000, ["t"], null, null, []])),
        (heartbeat, json!([group, "n", 0, "i", "rack", 1, [], "(t|b+)[c-z]{0,9}\\Q.\\E?", "range", []])),
        (heartbeat, json!([group, "m", EPOCH, null, null, -1, ["t", "u"], null, "uniform", [["t", [0, 1]]]])),
        (heartbeat, json!([group, "n", -2, "i"])),
        (heartbeat, json!([group, "n", -1])),
        (ApiKey::ConsumerGroupDescribe, json!([[group], true])),
        (ApiKey::JoinGroup, json!([group, 9000, 9000, "c", null, "consumer", [["range", subscription]]])),
        (ApiKey::LeaveGroup, json!([group, "m", [["m"], ["", "i"]]])),
        (ApiKey::OffsetCommit, json!([group, EPOCH - 1, "m", null, -1, [["t", "t", [[0, 5]]]]])),
    ]
}

/// The first request joins.
fn of_streams(group: &str) -> Vec<(ApiKey, Value)> {
    let heartbeat = ApiKey::StreamsGroupHeartbeat;
    let plain = json!([0, [["0", ["t"]]]]);
    let changelog = json!(["log", 0, 1, [["cleanup.policy", "compact"]]]);
    let stateful =
        json!([0, [["0", ["t"], [], [], ["r"]], ["1", ["t"], [], [changelog], [], [["r"]], [[[0], [], [0]]]]]]);
    let tasks = json!([["0", [0, 1]]]);
    let offsets = json!([["0", 1, 5]]);
    let mut requests = vec![
        (heartbeat, json!([group, "m", 0, 0, null, null, 9000, plain, [], [], [], "p"])),
        (heartbeat, json!([group, "n", 0, 0, "i", "rack", 1, plain, [], [], [], "q", ["h", 80], [["k", "v"]]])),
        (heartbeat, json!([group, "m", EPOCH, 0, null, null, -1, null, tasks, tasks, [], null, null, null, offsets])),
        (heartbeat, json!([group, "n", -2, 0, "i"])),
        (heartbeat, json!({ "GroupId": group, "MemberId": "n", "MemberEpoch": -1, "ShutdownApplication": true })),
        (ApiKey::StreamsGroupDescribe, json!([[group], true, true])),
        (ApiKey::StreamsGroupTopologyDescriptionUpdate, json!([group, "m", 0, [[["0", [["source", 1, ["t"]]]]]]])),
        (ApiKey::OffsetCommit, json!([group, EPOCH - 1, "m", null, -1, [["t", "t", [[0, 5]]]]])),
    ];
    // A group takes only its first topology.
    for other in ('a'..='p').map(|letter| format!("{group}{letter}")) {
        requests.push((heartbeat, json!([other, "m", 0, 0, null, null, 9000, stateful, [], [], [], "p"])));
    }
    requests
}

/// The first request joins.
fn of_share_consumers(group: &str) -> Vec<(ApiKey, Value)> {
    let batches = json!([[0, 2, [1, 2, 3]], [3, 9, [0]]]);
    let acknowledged = json!([["t", [[0, 0, batches]]]]);
    let stored = json!([[1, 4, 2, 1], [3, 9, 0, 2]]);
    let empty_group = format!("{group}-empty");
    vec![
        (ApiKey::ShareGroupHeartbeat, json!([group, "m", 0, "rack", ["t"]])),
        (ApiKey::ShareGroupHeartbeat, json!([group, "m", EPOCH, null, ["t", "u"]])),
        (ApiKey::ShareGroupHeartbeat, json!([group, "m", -1])),
        (ApiKey::ShareGroupDescribe, json!([[group], true])),
        (ApiKey::ShareFetch, json!([group, "m", 0, 1, 1, 9000, 5, 2, 1, false, [["t", [[0], [1]]]]])),
        (ApiKey::ShareFetch, json!([group, "m", 1, 1, 1, 9000, 5, 2, 0, false, acknowledged, [["t", [1]]]])),
        (ApiKey::ShareAcknowledge, json!([group, "m", -1, false, [["t", [[0, batches]]]]])),
        (ApiKey::DescribeShareGroupOffsets, json!([[[group, [["t", [0, 1]]]], [empty_group, null]]])),
        (ApiKey::AlterShareGroupOffsets, json!([empty_group, [["t", [[0, 5], [1, 0]]]]])),
        (ApiKey::DeleteShareGroupOffsets, json!([group, [["t"]]])),
        (ApiKey::InitializeShareGroupState, json!([group, [["t", [[0, EPOCH, 5]]]]])),
        (ApiKey::ReadShareGroupState, json!([group, [["t", [[0, 0]]]]])),
        (ApiKey::WriteShareGroupState, json!([group, [["t", [[0, EPOCH, 0, 1, 4, stored]]]]])),
        (ApiKey::DeleteShareGroupState, json!([group, [["t", [[0]]]]])),
        (ApiKey::ReadShareGroupStateSummary, json!([group, [["t", [[0, 0]]]]])),
    ]
}

/// Starts new groups that read the topic `t`, and returns the frames of this API about them. Most APIs have none.
pub(super) fn frames_of_members(address: SocketAddr, api: ApiKey, topic_id: Uuid) -> Result<Vec<Vec<u8>>> {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let chosen = Chosen { topic_ids: [("t".to_owned(), topic_id)].into(), ..Chosen::default() };
    let mut raw = RawConnection::new(address);
    let mut frames = Vec::new();
    for requests_of in [of_consumers, of_streams, of_share_consumers] {
        let group = format!("g{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        let requests = requests_of(&group);
        if requests.iter().all(|(of, _)| *of != api) {
            continue;
        }
        coordinated(&mut raw, &group)?;
        let (heartbeat, join) = &requests[0];
        let joined = raw.exchange(*heartbeat, 1, &encode(*heartbeat, 1, join, &chosen)?)?;
        if joined["answer"]["ErrorCode"] != 0 {
            return Err(format!("a valid {heartbeat} is answered with {joined}").into());
        }
        for (_, body) in requests.iter().filter(|(of, _)| *of == api) {
            for version in api.stable_versions().iter() {
                let mut content = BytesMut::new();
                wire::put_request_header(&mut content, api, version, 3, Some("c"))?;
                content.extend(encode(api, version, body, &chosen)?);
                frames.push([&(content.len() as i32).to_be_bytes(), &content[..]].concat());
            }
        }
    }
    Ok(frames)
}
