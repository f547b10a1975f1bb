//! Creates topics for raw requests and waits until they can be used.

use crate::raw::RawConnection;
use crate::{Result, wait};
use base::Uuid;
use perf::topics::creation;
use serde_json::Value;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

/// Creates a topic and waits until every partition accepts requests. Returns the topic id.
pub fn create(raw: &mut RawConnection, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Uuid> {
    let created = raw.ask(7, &creation(name, partitions, configs).into())?;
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

/// Metadata may name a leader before that leader accepts requests, so this asks each partition for its end offset.
pub fn wait_until_usable(raw: &mut RawConnection, name: &str, partitions: i32) -> Result<()> {
    let request = perf::topics::end_offsets(name, partitions).into();
    wait::until(&format!("the partitions of {name}"), PATIENCE, || {
        let answer = raw.ask(7, &request)?;
        let listed = answer["answer"]["Topics"][0]["Partitions"].as_array().map_or(&[][..], Vec::as_slice);
        let serves = |partition: &Value| partition["ErrorCode"] == 0;
        Ok((listed.len() as i32 == partitions && listed.iter().all(serves)).then_some(()))
    })
}
