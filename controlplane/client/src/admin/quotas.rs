//! Lists and sets the quotas of users, client ids and addresses.

use crate::cluster::{Cluster, Target};
use crate::error::{Result, Subject, check};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wire::KafkaString;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

/// A controller refuses a request that makes more than 10,000 records.
const QUOTAS_PER_REQUEST_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EntityQuota {
    /// The name for each of `user`, `client-id` and `ip` that the quota is about. `None` stands for the default.
    pub entity: BTreeMap<String, Option<String>>,
    /// Such as `producer_byte_rate`.
    pub limits: BTreeMap<String, f64>,
}

/// Sorted by entity.
pub fn list_quotas(cluster: &mut Cluster) -> Result<Vec<EntityQuota>> {
    let entries = cluster.retry(|cluster| {
        let response = cluster.call(Target::Any, 1, &DescribeClientQuotasRequest::default())?;
        check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
        Ok(response.entries.unwrap_or_default())
    })?;
    let quotas = entries.iter().map(|entry| {
        let parts = entry.entity.iter();
        EntityQuota {
            entity: parts
                .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)))
                .collect(),
            limits: entry.values.iter().map(|limit| (limit.key.to_string(), limit.value)).collect(),
        }
    });
    let mut quotas: Vec<EntityQuota> = quotas.collect();
    quotas.sort_unstable_by(|one, other| one.entity.cmp(&other.entity));
    Ok(quotas)
}

/// Other limits of the entities keep their values. After an error, some of the others may have been set.
pub fn set_quotas(cluster: &mut Cluster, quotas: &[EntityQuota]) -> Result<()> {
    for part in quotas.chunks(QUOTAS_PER_REQUEST_MAX) {
        let request = AlterClientQuotasRequest { entries: part.iter().map(change).collect(), ..Default::default() };
        cluster.retry(|cluster| {
            let results = cluster.call(Target::Any, 1, &request)?.entries;
            results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref(), Subject::Cluster))
        })?;
    }
    Ok(())
}

fn change(quota: &EntityQuota) -> EntryData {
    let entity = quota.entity.iter().map(|(kind, name)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(KafkaString::from),
        ..Default::default()
    });
    let set = |(key, value): (&String, &f64)| OpData { key: key.as_str().into(), value: *value, ..Default::default() };
    EntryData { entity: entity.collect(), ops: quota.limits.iter().map(set).collect(), ..Default::default() }
}
