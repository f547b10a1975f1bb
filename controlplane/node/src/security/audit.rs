//! The audit log's entries about admin changes. The active controller writes them when it decides, before the
//! commit. They are made from the records, and name no password, key or HMAC.

use access::{Caller, audit};
use base::{Monotonic, SortedSet, TopicId, Uuid};
use image::{MetadataImage, MetadataRecord, resource_type};
use std::time::Duration;
use wire::messages::{AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord};
use wire::{ApiKey, ErrorCode, MetadataRecordKind, ResponseKind};

/// Anybody can cause a refusal, so only this many get an entry each second. The next entry counts the others.
const REFUSALS_A_SECOND: u32 = 100;
/// A request with more changes first gets an entry with their number, in case the audit log cannot take them all.
const UNANNOUNCED_MAX: usize = 10;

/// The words of `kafka-acls.sh`, in the order of Kafka's numbers.
const RESOURCE_TYPES: &str = "Unknown Any Topic Group Cluster TransactionalId DelegationToken User";
const PATTERN_TYPES: &str = "unknown any match literal prefixed";
const PERMISSIONS: &str = "Unknown Any Deny Allow";
const OPERATIONS: &str = "Unknown Any All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs \
                          AlterConfigs IdempotentWrite CreateTokens DescribeTokens TwoPhaseCommit";
const MECHANISMS: &str = "unknown SCRAM-SHA-256 SCRAM-SHA-512";

/// `before` is the controller's image without the records.
pub(crate) fn record_changes<'a>(
    caller: &Caller,
    api: ApiKey,
    before: &MetadataImage,
    records: impl Iterator<Item = &'a MetadataRecord>,
) {
    let changes: Vec<String> = records.filter_map(|record| change(api, before, &record.kind)).collect();
    if changes.len() > UNANNOUNCED_MAX {
        audit::admin_change(caller, api, &format!("{} changes follow", changes.len()));
    }
    for change in changes {
        audit::admin_change(caller, api, &change);
    }
}

/// `None` for the routine of brokers, and for what follows from another record.
fn change(api: ApiKey, before: &MetadataImage, record: &MetadataRecordKind) -> Option<String> {
    use MetadataRecordKind as Kind;
    let topic = |id: Uuid| before.topics.get(TopicId(id)).map_or_else(|| id.to_string(), |it| it.name.to_string());
    Some(match record {
        Kind::Topic(r) => format!("created topic {}", r.name),
        Kind::RemoveTopic(r) => format!("deleted topic {}", topic(r.topic_id)),
        Kind::Partition(r) if api == ApiKey::CreatePartitions => {
            format!("added partition {}-{}", topic(r.topic_id), r.partition_id)
        }
        Kind::PartitionChange(r) if api == ApiKey::ElectLeaders => {
            format!("elected broker {} for partition {}-{}", r.leader, topic(r.topic_id), r.partition_id)
        }
        Kind::PartitionChange(r) if api == ApiKey::AlterPartitionReassignments => {
            let replicas = r.replicas.as_ref().map(|ids| format!(" to {ids:?}")).unwrap_or_default();
            format!("changed the replicas of partition {}-{}{replicas}", topic(r.topic_id), r.partition_id)
        }
        Kind::Config(r) => config_change(r),
        Kind::FeatureLevel(r) => format!("set feature {} to {}", r.name, r.feature_level),
        Kind::UnregisterBroker(r) => format!("unregistered broker {}", r.broker_id),
        Kind::UnregisterController(r) => format!("unregistered controller {}", r.controller_id),
        Kind::AccessControlEntry(r) => format!("created ACL: {}", acl(r)),
        Kind::RemoveAccessControlEntry(r) => format!("deleted ACL: {}", acl(before.acls.get(&r.id)?)),
        Kind::UserScramCredential(r) => format!("set the {} password of {}", word(MECHANISMS, r.mechanism), r.name),
        Kind::RemoveUserScramCredential(r) => {
            format!("deleted the {} password of {}", word(MECHANISMS, r.mechanism), r.name)
        }
        Kind::DelegationToken(r) => {
            format!("made token {} of {} valid until {} ms", r.token_id, r.owner, r.expiration_timestamp)
        }
        Kind::RemoveDelegationToken(r) => format!("deleted token {}", r.token_id),
        Kind::ClientQuota(r) => quota_change(r),
        _ => return None,
    })
}

fn word(words: &str, number: i8) -> &str {
    words.split(' ').nth(number.cast_unsigned().into()).unwrap_or("unknown")
}

fn acl(acl: &AccessControlEntryRecord) -> String {
    let AccessControlEntryRecord { principal, host, resource_name, .. } = acl;
    let permission = word(PERMISSIONS, acl.permission_type);
    let operation = word(OPERATIONS, acl.operation);
    let kind = word(RESOURCE_TYPES, acl.resource_type);
    let pattern = word(PATTERN_TYPES, acl.pattern_type);
    format!("{permission} {operation} on {pattern} {kind} {resource_name} for {principal} from {host}")
}

fn config_change(record: &ConfigRecord) -> String {
    let ConfigRecord { name, resource_name, .. } = record;
    let owner = if resource_name.is_empty() { "<default>" } else { resource_name };
    let setting = format!("{name} of {} {owner}", resource_type::name(record.resource_type));
    match &record.value {
        None => format!("removed {setting}"),
        Some(_) if record.resource_type == resource_type::BROKER && settings::is_secret_setting(name) => {
            format!("set {setting} to [hidden]")
        }
        Some(value) => format!("set {setting} to {value}"),
    }
}

fn quota_change(record: &ClientQuotaRecord) -> String {
    let parts = record.entity.iter();
    let parts = parts.map(|it| format!("{} {}", it.entity_type, it.entity_name.as_deref().unwrap_or("<default>")));
    let quota = format!("{} of {}", record.key, parts.collect::<Vec<_>>().join(" and "));
    if record.remove { format!("removed {quota}") } else { format!("set {quota} to {}", record.value) }
}

/// Writes one entry for each request of which a part is refused.
#[derive(Default)]
pub(crate) struct RefusalAudit {
    second_ends: Monotonic,
    recorded: u32,
    left_out: u64,
}

impl RefusalAudit {
    /// For the answer of another node's controller, which may be one of Apache Kafka and have no audit log.
    pub fn on_forwarded(&mut self, caller: &Caller, response: &ResponseKind, now: Monotonic) {
        if error_codes(response).contains(&ErrorCode::None.code()) {
            audit::admin_change(caller, response.api(), "forwarded to the active controller, which has accepted it");
        }
        self.on_response(caller, response, now);
    }

    pub fn on_response(&mut self, caller: &Caller, response: &ResponseKind, now: Monotonic) {
        let refused = error_codes(response).into_iter().filter(|code| *code != ErrorCode::None.code());
        let names: Vec<String> = refused.map(|code| ErrorCode::name_of(code).to_string()).collect();
        if names.is_empty() {
            return;
        }
        if now >= self.second_ends {
            self.second_ends = now + Duration::from_secs(1);
            self.recorded = 0;
        }
        if self.recorded == REFUSALS_A_SECOND {
            self.left_out += 1;
            return;
        }
        self.recorded += 1;
        let note = match std::mem::take(&mut self.left_out) {
            0 => String::new(),
            count => format!(" ({count} earlier refusals have no entry)"),
        };
        audit::admin_change(caller, response.api(), &format!("refused: {}{note}", names.join(", ")));
    }
}

/// Empty unless the response is that to an admin change.
fn error_codes(response: &ResponseKind) -> SortedSet<i16> {
    use ResponseKind as Kind;
    match response {
        Kind::CreateTopics(r) => r.topics.iter().map(|it| it.error_code).collect(),
        Kind::DeleteTopics(r) => r.responses.iter().map(|it| it.error_code).collect(),
        Kind::CreatePartitions(r) => r.results.iter().map(|it| it.error_code).collect(),
        Kind::AlterConfigs(r) => r.responses.iter().map(|it| it.error_code).collect(),
        Kind::IncrementalAlterConfigs(r) => r.responses.iter().map(|it| it.error_code).collect(),
        Kind::ElectLeaders(r) => {
            let partitions = r.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
            partitions.map(|it| it.error_code).chain([r.error_code]).collect()
        }
        Kind::AlterPartitionReassignments(r) => {
            let partitions = r.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|it| it.error_code).chain([r.error_code]).collect()
        }
        Kind::CreateAcls(r) => r.results.iter().map(|it| it.error_code).collect(),
        Kind::DeleteAcls(r) => r.filter_results.iter().map(|it| it.error_code).collect(),
        Kind::AlterUserScramCredentials(r) => r.results.iter().map(|it| it.error_code).collect(),
        Kind::AlterClientQuotas(r) => r.entries.iter().map(|it| it.error_code).collect(),
        Kind::UpdateFeatures(r) => [r.error_code].into(),
        Kind::UnregisterBroker(r) => [r.error_code].into(),
        Kind::UnregisterController(r) => [r.error_code].into(),
        Kind::AddRaftVoter(r) => [r.error_code].into(),
        Kind::RemoveRaftVoter(r) => [r.error_code].into(),
        Kind::CreateDelegationToken(r) => [r.error_code].into(),
        Kind::RenewDelegationToken(r) => [r.error_code].into(),
        Kind::ExpireDelegationToken(r) => [r.error_code].into(),
        _ => SortedSet::new(),
    }
}
