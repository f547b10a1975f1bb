//! A share group while the control plane is down. No acknowledgement can be stored then, so none is confirmed.

use super::requests::TestedRequest;
use crate::cases::traps::groups::coordinated;
use crate::differential::encoder::{Chosen, encode};
use crate::raw::RawConnection;
use crate::raw_share::{RawShareConsumer, start_at_zero, wait_for_coordinators};
use crate::transactional::insist;
use crate::{Result, topics};
use base::Uuid;
use serde_json::{Value, json};
use std::net::SocketAddr;
use wire::{ApiKey, ErrorCode, RequestKind};

const TOPIC: &str = "outage-queue";
const GROUP: &str = "outage-share";
/// The requests that change offsets and state name this group.
const OTHER_GROUP: &str = "outage-share-other";

/// `ShareGroup::expect_refusal` sends these.
pub(super) const SESSION_APIS: [ApiKey; 2] = [ApiKey::ShareFetch, ApiKey::ShareAcknowledge];

pub(super) struct ShareGroup {
    address: SocketAddr,
    topic_id: Uuid,
    consumer: RawShareConsumer,
}

impl ShareGroup {
    /// Lets a consumer accept offset 0 and hold offset 1.
    pub(super) fn begin(address: SocketAddr) -> Result<ShareGroup> {
        let raw = &mut RawConnection::new(address);
        let topic_id = topics::create(raw, TOPIC, 1, &[])?;
        wait_for_coordinators(raw)?;
        coordinated(raw, GROUP)?;
        insist(raw, 0, start_at_zero(GROUP, TOPIC, 0..1))?;
        let consumer = RawShareConsumer::new(address, GROUP, "first", topic_id);
        let mut group = ShareGroup { address, topic_id, consumer };
        group.deliver(0)?;
        group.consumer.accept(0..=0, ErrorCode::None)?;
        group.deliver(1)?;
        Ok(group)
    }

    /// Lets a member join. Returns a request of each API that a coordinator serves.
    pub(super) fn others(&self) -> Result<Vec<TestedRequest>> {
        let join = self.request(ApiKey::ShareGroupHeartbeat, &json!([GROUP, "m", 0, null, [TOPIC]]))?;
        let joined = insist(&mut RawConnection::new(self.address), join.version, join.request)?;
        let partition = json!([OTHER_GROUP, [[TOPIC, [[0]]]]]);
        let bodies = [
            (ApiKey::ShareGroupHeartbeat, json!([GROUP, "m", joined["MemberEpoch"]])),
            (ApiKey::ShareGroupDescribe, json!([[GROUP]])),
            (ApiKey::DescribeShareGroupOffsets, json!([[[GROUP, null]]])),
            (ApiKey::DeleteShareGroupOffsets, json!([OTHER_GROUP, [[TOPIC]]])),
            (ApiKey::AlterShareGroupOffsets, partition.clone()),
            (ApiKey::InitializeShareGroupState, partition.clone()),
            (ApiKey::ReadShareGroupState, partition.clone()),
            (ApiKey::WriteShareGroupState, partition.clone()),
            (ApiKey::DeleteShareGroupState, partition.clone()),
            (ApiKey::ReadShareGroupStateSummary, partition),
        ];
        bodies.iter().map(|(api, body)| self.request(*api, body)).collect()
    }

    /// A loaded share partition still delivers, and refuses acknowledgements.
    pub(super) fn expect_refusal(&mut self) -> Result<()> {
        self.deliver(2)?;
        self.consumer.accept(1..=1, ErrorCode::CoordinatorNotAvailable)?;
        println!("ShareFetch: answered; ShareAcknowledge: COORDINATOR_NOT_AVAILABLE");
        Ok(())
    }

    /// The next consumer gets the record whose acknowledgement was refused, and not the accepted one.
    pub(super) fn expect_redelivery(mut self) -> Result<()> {
        wait_for_coordinators(&mut RawConnection::new(self.address))?;
        self.consumer = RawShareConsumer::new(self.address, GROUP, "second", self.topic_id);
        let mut offsets = Vec::new();
        while offsets.len() < 2 {
            offsets.extend(self.consumer.acquire()?);
        }
        offsets.sort_unstable();
        if offsets != [1, 2] {
            return Err(format!("after the outage, a share consumer gets the offsets {offsets:?}").into());
        }
        self.consumer.accept(1..=2, ErrorCode::None)
    }

    /// Appends the record with this offset, and lets the consumer acquire it.
    fn deliver(&mut self, offset: i64) -> Result<()> {
        let produce = self.request(ApiKey::Produce, &json!([null, -1, 9000, [[TOPIC, TOPIC, [[0, "v"]]]]]))?;
        insist(&mut RawConnection::new(self.address), produce.version, produce.request)?;
        let offsets = self.consumer.acquire()?;
        if offsets == [offset] { Ok(()) } else { Err(format!("{offsets:?} are acquired instead of {offset}").into()) }
    }

    fn request(&self, api: ApiKey, body: &Value) -> Result<TestedRequest> {
        let chosen = Chosen { topic_ids: [(TOPIC.to_owned(), self.topic_id)].into(), ..Chosen::default() };
        let version = api.stable_versions().max;
        let request =
            RequestKind::decode(api, version, &mut wire::Decoder::new(&encode(api, version, body, &chosen)?))?;
        Ok(TestedRequest { request, version, error: ErrorCode::CoordinatorNotAvailable.code().into() })
    }
}
