//! Lists and sets the quotas of users, client ids and addresses.

use super::spreading::await_spreading;
use base::SortedMap;
use client::{ClientResult as Result, Cluster, Subject, Target, check};
use serde::{Deserialize, Serialize};
use wire::KafkaString;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

/// A controller refuses a request that makes more than 10,000 records.
const QUOTAS_PER_REQUEST_MAX: usize = 1000;

/// The name for each of `user`, `client-id` and `ip` that a quota is about. `None` stands for the default.
pub type QuotaOwner = SortedMap<String, Option<String>>;
/// The new value of each named limit. `None` removes it.
type LimitChanges = SortedMap<String, Option<f64>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EntityQuota {
    pub entity: QuotaOwner,
    /// Such as `producer_byte_rate`.
    pub limits: SortedMap<String, f64>,
}

/// Sorted by entity.
pub fn list_quotas(cluster: &mut Cluster) -> Result<Vec<EntityQuota>> {
    cluster.retry(|cluster| quotas_from(cluster, Target::Any))
}

fn quotas_from(cluster: &mut Cluster, broker: Target<'_>) -> Result<Vec<EntityQuota>> {
    let response = cluster.call(broker, 1, &DescribeClientQuotasRequest::default())?;
    check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
    let quotas = response.entries.iter().flatten().map(|entry| {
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
    let set = |quota: &EntityQuota| {
        entry(&quota.entity, &quota.limits.iter().map(|(name, value)| (name.clone(), Some(*value))).collect())
    };
    quotas.chunks(QUOTAS_PER_REQUEST_MAX).try_for_each(|part| alter(cluster, part.iter().map(set).collect()))
}

/// Sets and removes limits of one quota, and waits until the brokers show that.
pub fn change_quota(cluster: &mut Cluster, owner: &QuotaOwner, changes: &LimitChanges) -> Result<()> {
    alter(cluster, vec![entry(owner, changes)])?;
    await_spreading(cluster, &|cluster, broker| {
        let quota = quotas_from(cluster, broker)?.into_iter().find(|quota| quota.entity == *owner);
        let limits = quota.map(|quota| quota.limits).unwrap_or_default();
        Ok(changes.iter().all(|(name, value)| limits.get(name) == value.as_ref()))
    });
    Ok(())
}

fn alter(cluster: &mut Cluster, entries: Vec<EntryData>) -> Result<()> {
    let request = AlterClientQuotasRequest { entries, ..Default::default() };
    cluster.retry(|cluster| {
        let results = cluster.call(Target::Any, 1, &request)?.entries;
        results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_deref(), Subject::Cluster))
    })
}

fn entry(owner: &QuotaOwner, changes: &LimitChanges) -> EntryData {
    let entity = owner.iter().map(|(kind, name)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(KafkaString::from),
        ..Default::default()
    });
    let ops = changes.iter().map(|(key, value)| OpData {
        key: key.as_str().into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    });
    EntryData { entity: entity.collect(), ops: ops.collect(), ..Default::default() }
}
