//! The four APIs of delegation tokens (KIP-48, KIP-373).

use super::requester::Requester;
use super::token_expiry::{check_alive, removal};
use super::token_hmacs::{TokenHmacs, token_secret};
use crate::error::{ApiError, ApiResult};
use crate::request_context::{ActiveController, Decision};
use access::{AclOperation, AclResource};
use base::{Principal, SortedSet, Uuid};
use image::{MetadataImage, MetadataRecord};
use settings::{BrokerSettings, Value};
use wire::messages::describe_delegation_token_response::{DescribedDelegationToken, DescribedDelegationTokenRenewer};
use wire::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DelegationTokenRecord, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use wire::{ErrorCode, KafkaString, RequestKind, ResponseKind};

/// Everyone who can log in may create tokens, so their number and the size of their records are limited.
const TOKENS_MAX: usize = 100_000;
const TOKENS_OF_ONE_MAX: usize = 2_000;
const RENEWERS_MAX: usize = 16;
const TOKEN_BYTES_MAX: usize = 4096;
/// From this version on, responses say who has asked for a token.
const REQUESTER_SINCE: i16 = 3;
const NO_TIME: i64 = -1;
const LIFETIME: &str = "delegation.token.max.lifetime.ms";
const RENEWAL_TIME: &str = "delegation.token.expiry.time.ms";

/// A stolen token must not lead to further ones, and must not prolong itself.
fn may_use_tokens(requester: &Requester) -> bool {
    requester.has_authenticated && !requester.principal().is_token_authenticated()
}

/// The response if a broker refuses this change to tokens. It asks before it forwards the request, because only it
/// knows the client's listener.
pub fn token_refusal(version: i16, request: &RequestKind, requester: &Requester) -> Option<ResponseKind> {
    denial(version, request, requester).or_else(|| {
        let RequestKind::CreateDelegationToken(request) = request else { return None };
        let owner = owner_of(request, requester);
        Some(not_created(version, check_types(request, &owner).err()?.code, &owner, requester.principal()).into())
    })
}

/// The response if the sender may not make this change to tokens.
pub(crate) fn denial(version: i16, request: &RequestKind, requester: &Requester) -> Option<ResponseKind> {
    let error_code = ErrorCode::DelegationTokenRequestNotAllowed.code();
    match request {
        RequestKind::CreateDelegationToken(request) => {
            let owner = owner_of(request, requester);
            let error = check_owner(&owner, requester).err()?;
            Some(not_created(version, error, &owner, requester.principal()).into())
        }
        _ if may_use_tokens(requester) => None,
        RequestKind::RenewDelegationToken(_) => {
            Some(RenewDelegationTokenResponse { error_code, expiry_timestamp_ms: NO_TIME, ..Default::default() }.into())
        }
        RequestKind::ExpireDelegationToken(_) => Some(
            ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms: NO_TIME, ..Default::default() }.into(),
        ),
        _ => None,
    }
}

fn owner_of(request: &CreateDelegationTokenRequest, requester: &Requester) -> Principal {
    match request.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
        Some(name) => Principal::new(request.owner_principal_type.as_deref().unwrap_or_default(), name),
        None => requester.principal().clone(),
    }
}

fn check_owner(owner: &Principal, requester: &Requester) -> Result<(), ErrorCode> {
    let may_act_for = |owner| requester.rights.allows(AclOperation::CreateTokens, AclResource::User(owner));
    if !may_use_tokens(requester) {
        Err(ErrorCode::DelegationTokenRequestNotAllowed)
    } else if owner != requester.principal() && !may_act_for(owner.as_str()) {
        Err(ErrorCode::DelegationTokenAuthorizationFailed)
    } else {
        Ok(())
    }
}

/// A login with a token has the type User. So the right to act for `Other:admin` must not give a token.
fn check_types(request: &CreateDelegationTokenRequest, owner: &Principal) -> ApiResult<()> {
    let are_users = owner.kind() == "User" && request.renewers.iter().all(|renewer| renewer.principal_type == "User");
    if are_users { Ok(()) } else { Err(ApiError::code_only(ErrorCode::InvalidPrincipalType)) }
}

pub(crate) fn not_created(
    version: i16,
    error: ErrorCode,
    owner: &Principal,
    requester: &Principal,
) -> CreateDelegationTokenResponse {
    let (token_requester_principal_type, token_requester_principal_name) = requester_in(version, requester.as_str());
    CreateDelegationTokenResponse {
        error_code: error.code(),
        principal_type: owner.kind().into(),
        principal_name: owner.name().into(),
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp_ms: NO_TIME,
        expiry_timestamp_ms: NO_TIME,
        max_timestamp_ms: NO_TIME,
        ..Default::default()
    }
}

fn requester_in(version: i16, principal: &str) -> (KafkaString, KafkaString) {
    if version >= REQUESTER_SINCE { type_and_name(principal) } else { Default::default() }
}

fn type_and_name(principal: &str) -> (KafkaString, KafkaString) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (kind.into(), name.into())
}

fn hmacs<'a>(controller: &ActiveController<'a>) -> ApiResult<&'a TokenHmacs> {
    let hmacs = controller.token_hmacs.ok_or(ApiError::code_only(ErrorCode::DelegationTokenAuthDisabled))?;
    let is_supported = controller.state.level().has_delegation_tokens();
    if is_supported { Ok(hmacs) } else { Err(ApiError::code_only(ErrorCode::UnsupportedVersion)) }
}

/// The end of a period that begins now. A setting gives its length, which a client may shorten.
fn period_end(controller: &ActiveController<'_>, setting: &str, wished_ms: i64) -> i64 {
    let longest = controller.state.settings.value(setting).and_then(Value::as_integer).unwrap_or(0);
    controller.wall.0.saturating_add(if wished_ms > 0 { wished_ms.min(longest) } else { longest })
}

/// Comes from the operating system. Tools would take an id that begins with a dash for an option.
fn new_id() -> KafkaString {
    loop {
        let id = Uuid(u128::from_str_radix(&sasl::random_text(), 16).expect("the text has 128 bits")).to_string();
        if !id.starts_with('-') {
            return id.into();
        }
    }
}

pub(crate) fn create(controller: &ActiveController<'_>, request: &CreateDelegationTokenRequest) -> Decision {
    let owner = owner_of(request, controller.requester);
    create_for(&owner, controller, request).unwrap_or_else(|error| {
        // Unlike a denial, this answer of Kafka has the time 0.
        let response = CreateDelegationTokenResponse {
            issue_timestamp_ms: 0,
            expiry_timestamp_ms: 0,
            max_timestamp_ms: 0,
            ..not_created(controller.version, error.code, &owner, controller.requester.principal())
        };
        Decision::divisible(Vec::new(), response)
    })
}

fn create_for(
    owner: &Principal,
    controller: &ActiveController<'_>,
    request: &CreateDelegationTokenRequest,
) -> ApiResult<Decision> {
    let hmacs = hmacs(controller)?;
    check_types(request, owner)?;
    let requester = controller.requester.principal();
    let tokens = &controller.state.image.tokens;
    let own_count = tokens.values().filter(|token| token.requester == requester.as_str()).count();
    if tokens.len() >= TOKENS_MAX || own_count >= TOKENS_OF_ONE_MAX || request.renewers.len() > RENEWERS_MAX {
        return Err(ApiError::code_only(ErrorCode::PolicyViolation));
    }
    let max_timestamp = period_end(controller, LIFETIME, request.max_lifetime_ms);
    let token = DelegationTokenRecord {
        owner: owner.as_str().into(),
        requester: requester.as_str().into(),
        renewers: request.renewers.iter().map(|one| Principal::user(&one.principal_name).as_str().into()).collect(),
        issue_timestamp: controller.wall.0,
        max_timestamp,
        expiration_timestamp: period_end(controller, RENEWAL_TIME, NO_TIME).min(max_timestamp),
        token_id: new_id(),
        unknown_tags: Default::default(),
    };
    let response = CreateDelegationTokenResponse {
        issue_timestamp_ms: token.issue_timestamp,
        expiry_timestamp_ms: token.expiration_timestamp,
        max_timestamp_ms: max_timestamp,
        token_id: token.token_id.clone(),
        hmac: hmacs.hmac(&token.token_id).into(),
        ..not_created(controller.version, ErrorCode::None, owner, requester)
    };
    let record = MetadataRecord::v0(token);
    if record.encoded_size().is_none_or(|size| size > TOKEN_BYTES_MAX) {
        return Err(ApiError::code_only(ErrorCode::PolicyViolation));
    }
    Decision::atomic(vec![record], response)
}

fn find<'a>(controller: &ActiveController<'a>, hmac: &[u8]) -> ApiResult<&'a DelegationTokenRecord> {
    let token = hmacs(controller)?.id(hmac).and_then(|id| controller.state.image.tokens.get(id));
    token.map(AsRef::as_ref).ok_or(ApiError::code_only(ErrorCode::DelegationTokenNotFound))
}

/// Not even a super user may change the token of another.
fn check_renewer(token: &DelegationTokenRecord, requester: &Requester) -> ApiResult<()> {
    let is_named = token.renewers.iter().chain([&token.owner]).any(|one| *one == requester.principal().as_str());
    if is_named { Ok(()) } else { Err(ApiError::code_only(ErrorCode::DelegationTokenOwnerMismatch)) }
}

pub(crate) fn renew(controller: &ActiveController<'_>, request: &RenewDelegationTokenRequest) -> ApiResult<Decision> {
    let token = find(controller, &request.hmac)?;
    check_alive(token, controller.wall)?;
    check_renewer(token, controller.requester)?;
    let end = period_end(controller, RENEWAL_TIME, request.renew_period_ms).min(token.max_timestamp);
    let response = RenewDelegationTokenResponse { expiry_timestamp_ms: end, ..Default::default() };
    Decision::atomic(vec![ending_at(token, end)], response)
}

/// A negative period removes the token.
pub(crate) fn expire(controller: &ActiveController<'_>, request: &ExpireDelegationTokenRequest) -> ApiResult<Decision> {
    let token = find(controller, &request.hmac)?;
    check_renewer(token, controller.requester)?;
    let response = |expiry_timestamp_ms| ExpireDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() };
    if request.expiry_time_period_ms < 0 {
        return Decision::atomic(vec![removal(token)], response(controller.wall.0));
    }
    check_alive(token, controller.wall)?;
    let end = controller.wall.0.saturating_add(request.expiry_time_period_ms).min(token.max_timestamp);
    Decision::atomic(vec![ending_at(token, end)], response(end))
}

fn ending_at(token: &DelegationTokenRecord, expiration_timestamp: i64) -> MetadataRecord {
    MetadataRecord::v0(DelegationTokenRecord { expiration_timestamp, ..token.clone() })
}

/// The response has the HMACs, so whoever may see a token can log in with it.
pub(crate) fn describe(
    image: &MetadataImage,
    settings: &BrokerSettings,
    version: i16,
    request: &DescribeDelegationTokenRequest,
    requester: &Requester,
) -> ApiResult<DescribeDelegationTokenResponse> {
    if !may_use_tokens(requester) {
        return Err(ApiError::code_only(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let secret = token_secret(settings).ok_or(ApiError::code_only(ErrorCode::DelegationTokenAuthDisabled))?;
    let named = request.owners.iter().flatten();
    let named: SortedSet<String> = named.map(|one| format!("{}:{}", one.principal_type, one.principal_name)).collect();
    let is_shown = |token: &DelegationTokenRecord| {
        let parties = || token.renewers.iter().chain([&token.owner, &token.requester]);
        let may_see = || {
            parties().any(|party| *party == requester.principal().as_str())
                || requester
                    .rights
                    .allows_quietly(AclOperation::Describe, AclResource::DelegationToken(&token.token_id))
                || requester.rights.allows_quietly(AclOperation::DescribeTokens, AclResource::User(&token.owner))
        };
        (request.owners.is_none() || parties().any(|party| named.contains(party.as_str()))) && may_see()
    };
    let tokens = image.tokens.values().filter(|token| is_shown(token)).map(|token| described(token, version, &secret));
    Ok(DescribeDelegationTokenResponse { tokens: tokens.collect(), ..Default::default() })
}

fn described(token: &DelegationTokenRecord, version: i16, secret: &str) -> DescribedDelegationToken {
    let renewer = |renewer: &KafkaString| {
        let (principal_type, principal_name) = type_and_name(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
    };
    let (principal_type, principal_name) = type_and_name(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = requester_in(version, &token.requester);
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: sasl::token_hmac(secret, &token.token_id).into(),
        renewers: token.renewers.iter().map(renewer).collect(),
        unknown_tags: Default::default(),
    }
}
