//! Turns the errors of `object_store` into short texts without secrets. A server's answer may quote the request with
//! its token, so only the status and the error code are kept.

use object_store::RetryError;
use std::error::Error;
use tier_service::bucket::BucketError;

const RANGE_NOT_SATISFIABLE: u16 = 416;
/// These come with the status 404, but say nothing about the object.
const MISSING_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];

/// For a request that reads or deletes an object.
pub(super) fn object_error(error: object_store::Error) -> BucketError {
    let answer = answer(&error);
    let lacks_bucket = answer.and_then(error_code).is_some_and(|code| MISSING_BUCKET.contains(&code));
    match error {
        object_store::Error::NotFound { .. } if !lacks_bucket => BucketError::NotFound,
        _ if answer.and_then(RetryError::status).is_some_and(|status| status == RANGE_NOT_SATISFIABLE) => {
            BucketError::TooShort
        }
        _ => failure(error),
    }
}

pub(super) fn failure(error: object_store::Error) -> BucketError {
    BucketError::Failed(describe(&error))
}

pub(super) fn describe(error: &object_store::Error) -> String {
    if let Some(answer) = answer(error)
        && let Some(status) = answer.status()
    {
        let code = error_code(answer).map(|code| format!(" ({code})")).unwrap_or_default();
        return format!("the server answered {status}{code}");
    }
    let cause = causes(error).last().expect("the first cause is the error itself").to_string();
    // A body or the query of a URL may follow.
    cause.split(['<', '{', '?', '\n']).next().unwrap_or_default().to_owned()
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(error as &dyn Error), |error| (*error).source())
}

fn answer(error: &object_store::Error) -> Option<&RetryError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// All three clouds name the error in an XML element `Code`.
fn error_code(answer: &RetryError) -> Option<&str> {
    let (code, _) = answer.body()?.split_once("<Code>")?.1.split_once("</Code>")?;
    code.bytes().all(|byte| byte.is_ascii_alphanumeric()).then_some(code)
}
