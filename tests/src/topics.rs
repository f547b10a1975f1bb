//! Creates topics for raw requests and waits until they can be used.

use crate::raw::RawConnection;
use crate::{Result, wait};
use base::Uuid;
use harness::topics::{assigned, creation};
use serde_json::Value;
use std::time::Duration;
use wire::messages::MetadataRequest;
use wire::messages::metadata_response::MetadataResponseBroker;

const PATIENCE: Duration = Duration::from_secs(30);

/// Creates a topic and waits until every partition accepts requests. Returns the topic id. In a cluster, each broker
/// gets a replica, and the first one leads.
pub fn create(raw: &mut RawConnection, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Uuid> {
    let mut request = creation(name, partitions, configs);
    let brokers = broker_ids(raw)?;
    if brokers.len() > 1 {
        request = assigned(request, (0..partitions).map(|_| brokers.clone()));
    }
    let created = raw.ask(7, &request.into())?;
    if created == crate::raw::SILENT {
        return Err(wait::TimedOut(format!("the creation of topic {name} got no answer in time")).into());
    }
    let told = &created["answer"]["Topics"][0];
    if told["ErrorCode"] != 0 {
        return Err(format!("topic {name} was not created: {created}").into());
    }
    let id = told["TopicId"].as_str().and_then(|id| id.parse::<Uuid>().ok()).ok_or("a topic has an id")?;
    wait_until_usable(raw, name, partitions)?;
    Ok(id)
}

/// The live brokers, in the order of their ids.
pub fn brokers(raw: &mut RawConnection) -> Result<Vec<MetadataResponseBroker>> {
    let mut known = raw.connection()?.call(12, &MetadataRequest { topics: Some(Vec::new()), ..Default::default() })?;
    known.brokers.sort_by_key(|broker| broker.node_id);
    Ok(known.brokers)
}

pub fn broker_ids(raw: &mut RawConnection) -> Result<Vec<i32>> {
    Ok(brokers(raw)?.iter().map(|broker| broker.node_id).collect())
}

/// Metadata may name a leader before that leader accepts requests, so this asks each partition for its end offset.
pub fn wait_until_usable(raw: &mut RawConnection, name: &str, partitions: i32) -> Result<()> {
    let request = harness::topics::end_offsets(name, partitions).into();
    wait::until(&format!("the partitions of {name}"), PATIENCE, || {
        let answer = raw.ask(7, &request)?;
        let listed = answer["answer"]["Topics"][0]["Partitions"].as_array().map_or(&[][..], Vec::as_slice);
        let serves = |partition: &Value| partition["ErrorCode"] == 0;
        Ok((listed.len() as i32 == partitions && listed.iter().all(serves)).then_some(()))
    })
}
