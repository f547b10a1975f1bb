//! Repeats a request for a whole timeout where giving up would cost much: one failed part loses the upload of a
//! segment, and a busy store gets no relief from a new start. Other failures get the few retries of `object_store`.

use super::attempt::Attempt;
use crate::store::errors::error_code;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};
use reqwest::{Client, StatusCode};
use std::time::Duration;

/// The pause doubles between these two. Up to half of it is left out at random.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Success, or a refusal that would come again.
    Final,
    Busy,
    Failed,
}

/// Returns the result of the last attempt. Only the waiting after the first attempt counts against `timeout`.
pub(super) async fn send(client: &Client, request: &HttpRequest, timeout: Duration) -> Result<HttpResponse, HttpError> {
    let is_upload = request.body().content_length() > 0;
    let mut time_left: Option<Duration> = None;
    let mut pause_max = PAUSE_MIN;
    loop {
        let attempt = Attempt::begin(timeout);
        let result = async { judge(request, attempt.send(client, request).await?).await }.await;
        let outcome = match &result {
            Ok((_, outcome)) => *outcome,
            Err(error) if error.kind() == HttpErrorKind::InvalidRequest => Outcome::Final,
            Err(_) => Outcome::Failed,
        };
        let repeats = outcome == Outcome::Busy || (outcome == Outcome::Failed && is_upload);
        let left = time_left.map_or(timeout, |left| left.saturating_sub(attempt.waiting_time()));
        if !repeats || left.is_zero() {
            return result.map(|(response, _)| response);
        }
        let pause = (pause_max - pause_max / 2 * getrandom::u32().unwrap_or(0) / u32::MAX).min(left);
        tracing::debug!(method = %request.method(), path = request.uri().path(), ?pause, "repeating a request");
        tokio::time::sleep(pause).await;
        time_left = Some(left - pause);
        pause_max = (pause_max * 2).min(PAUSE_MAX);
    }
}

/// Reads the body unless it is a download. S3 has RequestTimeout under the status 400, and a failed completion under 200.
async fn judge(request: &HttpRequest, response: HttpResponse) -> Result<(HttpResponse, Outcome), HttpError> {
    if request.method() == "GET" && response.status().is_success() {
        return Ok((response, Outcome::Final));
    }
    let (head, body) = response.into_parts();
    let body = body.bytes().await?;
    let outcome = outcome_of(head.status, str::from_utf8(&body).ok().and_then(error_code));
    Ok((HttpResponse::from_parts(head, body.into()), outcome))
}

fn outcome_of(status: StatusCode, code: Option<&str>) -> Outcome {
    match (status.as_u16(), code) {
        (429 | 503, _) | (_, Some("SlowDown" | "ServiceUnavailable" | "KMS.ThrottlingException")) => Outcome::Busy,
        (408 | 500 | 502.., _) | (_, Some("RequestTimeout" | "InternalError")) => Outcome::Failed,
        _ => Outcome::Final,
    }
}
