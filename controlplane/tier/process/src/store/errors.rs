//! Turns the errors of `object_store` into short texts without secrets. A server's answer may quote the request with
//! its token, so only the status, the error code and the plain words of the message are kept.

use object_store::RetryError;
use std::error::Error;
use std::time::Duration;
use tier_service::bucket::BucketError;

const RANGE_NOT_SATISFIABLE: u16 = 416;
/// These come with the status 404, but say nothing about the object.
const MISSING_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];
const MESSAGE_WORDS_MAX: usize = 60;
/// A word with more of these may be a key, a token or a signature.
const WORD_CAPITALS_AND_DIGITS_MAX: usize = 4;
const WORD_LETTERS_MAX: usize = 20;
const WORD_BYTES_MAX: usize = 50;

/// For a request that reads or deletes an object.
pub(super) fn object_error(error: object_store::Error) -> BucketError {
    let answer = answer(&error);
    let lacks_bucket =
        answer.and_then(RetryError::body).and_then(error_code).is_some_and(|code| MISSING_BUCKET.contains(&code));
    match error {
        object_store::Error::NotFound { .. } if !lacks_bucket => BucketError::NotFound,
        _ if answer.and_then(RetryError::status).is_some_and(|status| status == RANGE_NOT_SATISFIABLE) => {
            BucketError::TooShort
        }
        _ => failure(error),
    }
}

/// Whether a request that must not replace an object has written it.
pub(super) fn was_created<T>(result: object_store::Result<T>) -> Result<bool, BucketError> {
    match result {
        Ok(_) => Ok(true),
        Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
        Err(error) => Err(failure(error)),
    }
}

pub(super) fn failure(error: object_store::Error) -> BucketError {
    BucketError::Failed(describe(&error))
}

pub(super) fn describe(error: &object_store::Error) -> String {
    if let Some(answer) = answer(error)
        && let Some(status) = answer.status()
    {
        let body = answer.body().unwrap_or_default();
        let code = error_code(body).map(|code| format!(" ({code})")).unwrap_or_default();
        let message = element(body, "Message").map(|text| format!(": {}", plain_words(text))).unwrap_or_default();
        let lacks_checksum = status.is_client_error() && message.to_ascii_lowercase().contains("content-md5");
        let advice = if lacks_checksum { "; set tier.upload_checksums=true" } else { "" };
        return format!("the server answered {status}{code}{message}{advice}");
    }
    let cause = causes(error).last().expect("the first cause is the error itself").to_string();
    // A body or the query of a URL may follow.
    cause.split(['<', '{', '?', '\n']).next().unwrap_or_default().to_owned()
}

/// Whether a text of `describe` says that the server knows the user, who lacks a right.
pub(crate) fn is_access_denied(description: &str) -> bool {
    description.contains("(AccessDenied)")
}

pub(super) fn no_answer(timeout: Duration) -> String {
    format!("the store did not answer in {} ms (this limit follows from tier.request_timeout_ms)", timeout.as_millis())
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &dyn Error), |error| (*error).source())
}

fn answer(error: &object_store::Error) -> Option<&RetryError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// All three clouds name the error in an XML element `Code`.
pub(super) fn error_code(body: &str) -> Option<&str> {
    element(body, "Code").filter(|code| code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.'))
}

fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
}

/// The first line of a message, with `...` for each word that may be a secret.
fn plain_words(message: &str) -> String {
    let is_plain = |word: &str| {
        word.len() <= WORD_BYTES_MAX
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-.,:;'\"()".contains(c))
            && word.matches(|c: char| c.is_ascii_uppercase() || c.is_ascii_digit()).count()
                <= WORD_CAPITALS_AND_DIGITS_MAX
            && word.split(|c: char| c.is_ascii_punctuation()).all(|run| run.len() <= WORD_LETTERS_MAX)
    };
    let message = quick_xml::escape::unescape(message).unwrap_or(message.into());
    let words = message.trim().lines().take(1).flat_map(str::split_whitespace).take(MESSAGE_WORDS_MAX);
    words.map(|word| if is_plain(word) { word } else { "..." }).collect::<Vec<_>>().join(" ")
}
