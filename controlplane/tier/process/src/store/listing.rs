//! One page of a bucket's listing, with the exact keys.
//!
//! `object_store` refuses a whole page if one key is no valid path, such as `a//b`, and it trims slashes from the others.
//! So the keys are encoded before it parses the page, and decoded afterwards.

use crate::store::backend::ListedObject;
use crate::store::errors::failure;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use object_store::ObjectMeta;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use tier_service::bucket::BucketError;

/// Begins an encoded key.
const ENCODED: char = '=';

/// Marks a request whose answer has to pass `encode_keys`.
#[derive(Clone)]
pub(super) struct ListingRequest;

pub(super) struct Page {
    pub objects: Vec<ListedObject>,
    /// The token for the next page, if there is one.
    pub next: Option<String>,
}

pub(super) async fn read_page(
    store: &dyn PaginatedListStore,
    start: &str,
    page_token: Option<String>,
) -> Result<Page, BucketError> {
    let mut options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
    options.extensions.insert(ListingRequest);
    let page = store.list_paginated((!start.is_empty()).then_some(start), options).await.map_err(failure)?;
    let objects = page.result.objects.into_iter().map(listed).collect();
    Ok(Page { objects, next: page.page_token.filter(|token| !token.is_empty()) })
}

/// Keys are in the element `Key`, or at Azure in `Name`. No text of XML has a bare `<`.
pub(super) fn encode_keys(page: &str) -> String {
    let encode = |piece: &str| match piece.split_once('>') {
        Some((tag @ ("Key" | "Name"), text)) if !text.is_empty() => {
            let key = quick_xml::escape::unescape(text).unwrap_or(text.into());
            format!("{tag}>{ENCODED}{}", BASE64_URL_SAFE_NO_PAD.encode(key.as_bytes()))
        }
        _ => piece.to_owned(),
    };
    page.split('<').map(encode).collect::<Vec<_>>().join("<")
}

fn listed(object: ObjectMeta) -> ListedObject {
    let path = String::from(object.location);
    let decoded = path.strip_prefix(ENCODED).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
    let key = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or(path);
    ListedObject { key, bytes: object.size, modified: object.last_modified.timestamp_millis() }
}
