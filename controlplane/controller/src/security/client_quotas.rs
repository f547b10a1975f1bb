//! DescribeClientQuotas and AlterClientQuotas (KIP-546).

use crate::error::{ApiError, ApiResult};
use crate::request_context::Decision;
use base::{SortedMap, SortedSet};
use image::{MetadataImage, MetadataRecord, QuotaEntity};
use std::net::IpAddr;
use wire::messages::alter_client_quotas_request::{EntryData, OpData};
use wire::messages::describe_client_quotas_request::ComponentData;
use wire::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ClientQuotaRecord, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, alter_client_quotas_response as altered, client_quota_record,
    describe_client_quotas_response as described,
};
use wire::{ErrorCode, KafkaString};

const IP: &str = "ip";
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", IP];
/// How a component of a filter matches a name.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;
/// A value with a smaller fraction counts as an integer.
const FRACTION_MAX: f64 = 1e-6;

pub(crate) fn describe(
    image: &MetadataImage,
    request: &DescribeClientQuotasRequest,
) -> ApiResult<DescribeClientQuotasResponse> {
    let components = &request.components;
    let mut types = SortedSet::new();
    components.iter().try_for_each(|one| check_component(one, types.insert(one.entity_type.as_str())))?;
    if types.contains(IP) && types.len() > 1 {
        return Err(ApiError::invalid("A filter for ip cannot be combined with one for user or client-id."));
    }
    let is_meant = |entity: &QuotaEntity| {
        let has = |one: &ComponentData| {
            entity.iter().any(|(kind, name)| *kind == one.entity_type && (one.match_type == ANY || *name == one.match_))
        };
        components.iter().all(has) && (!request.strict || entity.len() == components.len())
    };
    let part = |(entity_type, entity_name)| described::EntityData { entity_type, entity_name, ..Default::default() };
    let value = |(key, value): (&KafkaString, &f64)| described::ValueData {
        key: key.clone(),
        value: *value,
        ..Default::default()
    };
    let meant = image.quotas.iter().filter(|(entity, _)| is_meant(entity));
    let entries = meant.map(|(entity, values)| described::EntryData {
        entity: entity.iter().cloned().map(part).collect(),
        values: values.iter().map(value).collect(),
        ..Default::default()
    });
    Ok(DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() })
}

fn check_component(component: &ComponentData, is_first_of_type: bool) -> ApiResult<()> {
    let kind = component.entity_type.as_str();
    if kind.is_empty() {
        return Err(ApiError::invalid("Invalid empty entity type."));
    }
    if !is_first_of_type {
        return Err(ApiError::invalid(format!("Entity type {kind} cannot appear more than once in the filter.")));
    }
    if !ENTITY_TYPES.contains(&kind) {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
    }
    match (component.match_type, &component.match_) {
        (EXACT, Some(_)) | (DEFAULT | ANY, None) => Ok(()),
        (EXACT, None) => Err(ApiError::invalid("An exact match needs a name.")),
        (DEFAULT | ANY, Some(_)) => Err(ApiError::invalid("Only an exact match can have a name.")),
        (other, _) => Err(ApiError::invalid(format!("Unknown match type {other}"))),
    }
}

/// An entity that is named twice stays unchanged.
pub(crate) fn alter(image: &MetadataImage, request: &AlterClientQuotasRequest) -> ApiResult<Decision> {
    let mut outcomes = SortedMap::new();
    for entry in &request.entries {
        let entity = entity_of(entry);
        let outcome = match outcomes.contains_key(&entity) {
            true => Err(ApiError::invalid("The request names this entity more than once.")),
            false => alter_entity(image, &entity, &entry.ops),
        };
        outcomes.insert(entity, outcome);
    }
    let entries = outcomes.iter().map(|(entity, it)| result(entity, it.as_ref().err().unwrap_or(&ApiError::NONE)));
    let response = AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() };
    let records = outcomes.into_values().flatten().flatten().collect();
    Ok(Decision::bounded(records, response)?.validate_only(request.validate_only))
}

/// Kafka reads the parts into a map, so the last name of a type counts.
fn entity_of(entry: &EntryData) -> QuotaEntity {
    let parts = entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone()));
    parts.collect::<SortedMap<_, _>>().into_iter().collect()
}

fn alter_entity(image: &MetadataImage, entity: &QuotaEntity, changes: &[OpData]) -> ApiResult<Vec<MetadataRecord>> {
    check_entity(entity)?;
    let is_address = entity.iter().any(|(kind, _)| *kind == IP);
    let part =
        |(entity_type, entity_name)| client_quota_record::EntityData { entity_type, entity_name, ..Default::default() };
    let mut keys = SortedSet::new();
    let mut records = Vec::new();
    for OpData { key, value, remove, .. } in changes {
        if !keys.insert(key) {
            return Err(ApiError::invalid(format!("Duplicate quota key {key}")));
        }
        let wanted = (!remove).then_some(*value);
        wanted.map_or(Ok(()), |value| check_value(is_address, key, value))?;
        if wanted != image.quotas.get(entity).and_then(|stored| stored.get(key)).copied() {
            records.push(MetadataRecord::v0(ClientQuotaRecord {
                entity: entity.iter().cloned().map(part).collect(),
                key: key.clone(),
                value: wanted.unwrap_or_default(),
                remove: *remove,
                unknown_tags: Default::default(),
            }));
        }
    }
    // Kafka also takes a host name. Such a quota has no effect here, but it can be removed.
    let only_removes = image.quotas.contains(entity) && changes.iter().all(|change| change.remove);
    match &entity[0] {
        (_, Some(host)) if is_address && !only_removes && host.trim_matches(['[', ']']).parse::<IpAddr>().is_err() => {
            Err(ApiError::invalid(format!("{host} is not a valid IP address. Host names are not resolved.")))
        }
        _ => Ok(records),
    }
}

fn check_entity(entity: &QuotaEntity) -> ApiResult<()> {
    for (kind, name) in entity {
        if !ENTITY_TYPES.contains(&kind.as_str()) {
            return Err(ApiError::invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if name.as_deref() == Some("") {
            return Err(ApiError::invalid(format!("Empty {kind} not supported")));
        }
        if *kind == IP && entity.len() > 1 {
            return Err(ApiError::invalid("An ip cannot be combined with a user or a client-id."));
        }
    }
    if entity.is_empty() { Err(ApiError::invalid("Invalid empty client quota entity")) } else { Ok(()) }
}

fn check_value(is_address: bool, key: &str, value: f64) -> ApiResult<()> {
    // The name and the largest value of the key's type, if that is an integer.
    let integer = match key {
        "connection_creation_rate" if is_address => Some(("an INT", f64::from(i32::MAX))),
        "producer_byte_rate" | "consumer_byte_rate" if !is_address => Some(("a LONG", i64::MAX as f64)),
        "request_percentage" | "controller_mutation_rate" if !is_address => None,
        _ => return Err(ApiError::invalid(format!("Invalid configuration key {key}"))),
    };
    Err(ApiError::invalid(match integer {
        _ if !value.is_finite() => format!("Quota {key} must be a finite number"),
        _ if value <= 0.0 => format!("Quota {key} must be greater than 0"),
        Some((kind, max)) if value > max => format!("Proposed value for {key} is too large for {kind}."),
        Some(_) if value.fract() > FRACTION_MAX => format!("{key} cannot be a fractional value."),
        _ => return Ok(()),
    }))
}

fn result(entity: &QuotaEntity, error: &ApiError) -> altered::EntryData {
    let part = |(entity_type, entity_name)| altered::EntityData { entity_type, entity_name, ..Default::default() };
    altered::EntryData {
        error_code: error.code(),
        error_message: error.message(),
        entity: entity.iter().cloned().map(part).collect(),
        unknown_tags: Default::default(),
    }
}

pub(crate) fn refusal(request: &AlterClientQuotasRequest, error: &ApiError) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|entry| result(&entity_of(entry), error)).collect();
    AlterClientQuotasResponse { entries, ..Default::default() }
}
