//! The end of delegation tokens.

use crate::error::{ApiError, ApiResult};
use base::WallMillis;
use image::{MetadataImage, MetadataRecord};
use wire::ErrorCode;
use wire::messages::{DelegationTokenRecord, RemoveDelegationTokenRecord};

pub(super) fn check_alive(token: &DelegationTokenRecord, now: WallMillis) -> ApiResult<()> {
    let is_alive = now.0 <= token.expiration_timestamp.min(token.max_timestamp);
    if is_alive { Ok(()) } else { Err(ApiError::code_only(ErrorCode::DelegationTokenExpired)) }
}

pub(super) fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    MetadataRecord::v0(RemoveDelegationTokenRecord { token_id: token.token_id.clone(), ..Default::default() })
}

/// The records that remove the expired tokens.
pub(crate) fn sweep(image: &MetadataImage, now: WallMillis) -> impl Iterator<Item = MetadataRecord> {
    image.tokens.values().filter(move |token| check_alive(token, now).is_err()).map(|token| removal(token))
}
