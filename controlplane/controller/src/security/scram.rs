//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::options::RECORDS_MAX;
use crate::request_context::{Decision, too_many_records};
use base::{SortedMap, SortedSet};
use image::{MetadataImage, MetadataRecord, scram_record};
use sasl::{ScramMechanism, scram_credential};
use wire::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use wire::messages::describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult};
use wire::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, RemoveUserScramCredentialRecord,
};
use wire::{ErrorCode, KafkaString};

/// A salt is sent to everyone who names its user. Kafka's clients make salts of 26 bytes.
const SALT_BYTES_MAX: usize = 1024;

pub(crate) fn describe(
    image: &MetadataImage,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut counts: SortedMap<&KafkaString, usize> = SortedMap::new();
    request.users.iter().flatten().for_each(|user| *counts.entry(&user.name).or_default() += 1);
    if counts.is_empty() {
        counts.extend(image.scram.keys().map(|(_, name)| (name, 1)));
    }
    let result = |(user, count): (&KafkaString, usize)| match describe_user(image, user, count) {
        Ok(credential_infos) => {
            DescribeUserScramCredentialsResult { user: user.clone(), credential_infos, ..Default::default() }
        }
        Err(error) => DescribeUserScramCredentialsResult { user: user.clone(), ..undescribed(&error) },
    };
    DescribeUserScramCredentialsResponse { results: counts.into_iter().map(result).collect(), ..Default::default() }
}

/// The request names the user `count` times.
fn describe_user(image: &MetadataImage, user: &KafkaString, count: usize) -> ApiResult<Vec<CredentialInfo>> {
    if count > 1 {
        let message = format!("Cannot describe SCRAM credentials for the same user twice in a single request: {user}");
        return Err(ApiError::new(ErrorCode::DuplicateResource, message));
    }
    let stored = ScramMechanism::ALL.into_iter().filter_map(|kind| image.scram.get(&(kind.code(), user.clone())));
    let infos: Vec<CredentialInfo> = stored
        .map(|one| CredentialInfo { mechanism: one.mechanism, iterations: one.iterations, ..Default::default() })
        .collect();
    if infos.is_empty() {
        let message = format!("Attempt to describe a user credential that does not exist: {user}");
        return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(infos)
}

fn undescribed(error: &ApiError) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        error_code: error.code(),
        error_message: error.message(),
        ..Default::default()
    }
}

pub(crate) fn description_refusal(
    request: &DescribeUserScramCredentialsRequest,
    error: &ApiError,
) -> DescribeUserScramCredentialsResponse {
    DescribeUserScramCredentialsResponse {
        error_code: error.code(),
        error_message: error.message(),
        results: vec![undescribed(error); request.users.as_ref().map_or(0, Vec::len)],
        ..Default::default()
    }
}

/// As in Kafka, a request may name each user once, even for different mechanisms.
pub(crate) fn alter(state: &ClusterState<'_>, request: &AlterUserScramCredentialsRequest) -> ApiResult<Decision> {
    if !state.level().has_scram() {
        let message = "The current metadata.version does not support SCRAM";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if request.deletions.len() + request.upsertions.len() > RECORDS_MAX {
        return Err(too_many_records());
    }
    let twice = "A user credential cannot be altered twice in the same request";
    let deletions = request.deletions.iter().map(|deletion| (&deletion.name, delete(state.image, deletion)));
    let upsertions = request.upsertions.iter().map(|upsertion| (&upsertion.name, upsert(upsertion)));
    let mut by_user: SortedMap<&KafkaString, ApiResult<MetadataRecord>> = SortedMap::new();
    for (user, change) in deletions.chain(upsertions) {
        let outcome = match by_user.remove(user) {
            Some(earlier) => earlier.and(Err(ApiError::new(ErrorCode::DuplicateResource, twice))),
            None => change,
        };
        by_user.insert(user, outcome);
    }
    let results = by_user.iter().map(|(user, it)| result(user, it.as_ref().err().unwrap_or(&ApiError::NONE)));
    let response = AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() };
    Decision::bounded(by_user.into_values().flatten().collect(), response)
}

fn mechanism_of(user: &str, code: i8) -> ApiResult<ScramMechanism> {
    if user.is_empty() {
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    let unknown = || ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::from_code(code).ok_or_else(unknown)
}

fn delete(image: &MetadataImage, deletion: &ScramCredentialDeletion) -> ApiResult<MetadataRecord> {
    let mechanism = mechanism_of(&deletion.name, deletion.mechanism)?.code();
    if !image.scram.contains(&(mechanism, deletion.name.clone())) {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
    }
    let name = deletion.name.detached();
    Ok(MetadataRecord::v0(RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() }))
}

fn upsert(upsertion: &ScramCredentialUpsertion) -> ApiResult<MetadataRecord> {
    let ScramCredentialUpsertion { name, iterations, salt, salted_password, .. } = upsertion;
    let mechanism = mechanism_of(name, upsertion.mechanism)?;
    let unacceptable = |message: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    if *iterations < ScramMechanism::ITERATIONS_MIN {
        return unacceptable("Too few iterations");
    }
    if *iterations > ScramMechanism::ITERATIONS_MAX {
        return unacceptable("Too many iterations");
    }
    if salt.len() > SALT_BYTES_MAX {
        return unacceptable(&format!("The salt must not have more than {SALT_BYTES_MAX} bytes"));
    }
    if salted_password.is_empty() {
        // Kafka's answer, because Java refuses an empty key.
        return Err(ApiError::code_only(ErrorCode::UnknownServerError));
    }
    Ok(scram_record(name, mechanism.code(), &scram_credential(mechanism, salted_password, salt, *iterations)))
}

fn result(user: &KafkaString, error: &ApiError) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult {
        user: user.clone(),
        error_code: error.code(),
        error_message: error.message(),
        unknown_tags: Default::default(),
    }
}

pub(crate) fn refusal(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let users: SortedSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
    let results = users.into_iter().map(|user| result(user, error)).collect();
    AlterUserScramCredentialsResponse { results, ..Default::default() }
}
