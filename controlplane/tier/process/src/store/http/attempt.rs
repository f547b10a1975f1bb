//! One attempt of a request. It fails when the store is silent for too long, but not while bytes move.

use crate::store::errors::no_answer;
use bytes::Bytes;
use futures_util::future::select_all;
use futures_util::{Stream, TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody};
use reqwest::{Body, Client};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// An upload shows its progress in steps of this size.
const STEP_BYTES: usize = 256 << 10;
/// A GET turns to another connection when it has been silent for this part of the timeout.
const STALL_PART: u32 = 6;
const STALL_TIME_MIN: Duration = Duration::from_secs(1);
const CONNECTIONS_PER_GET_MAX: u32 = 3;

pub(super) struct Attempt {
    timeout: Duration,
    began: Instant,
    /// The time from `began` until the connection last took a step of the payload.
    sending_micros: AtomicU64,
}

impl Attempt {
    pub fn begin(timeout: Duration) -> Arc<Attempt> {
        Arc::new(Attempt { timeout, began: Instant::now(), sending_micros: AtomicU64::new(0) })
    }

    /// The time since the payload last moved.
    pub fn waiting_time(&self) -> Duration {
        self.began.elapsed().saturating_sub(self.sending_time())
    }

    pub async fn send(self: &Arc<Self>, client: &Client, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_get = request.method() == "GET";
        let response = if is_get { self.get(client, request).await? } else { self.change(client, request).await? };
        // `object_store` asks for the rest of a broken download if it has an ETag.
        let can_resume = is_get && response.headers().contains_key("etag");
        let silence_max = if can_resume { self.stall_time() } else { self.timeout };
        Ok(response.map(|body| watch_download(body, silence_max)))
    }

    fn sending_time(&self) -> Duration {
        Duration::from_micros(self.sending_micros.load(Ordering::Relaxed))
    }

    fn stall_time(&self) -> Duration {
        (self.timeout / STALL_PART).max(STALL_TIME_MIN).min(self.timeout)
    }

    /// The earlier connections stay open, so a store that is slow for all of them has the whole timeout.
    async fn get(&self, client: &Client, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let delays = (0..CONNECTIONS_PER_GET_MAX).map(|earlier| self.stall_time() * earlier);
        let rivals: Vec<_> = delays
            .filter(|delay| *delay < self.timeout)
            .map(|delay| Box::pin(send_after(delay, client, request)))
            .collect();
        timeout(self.timeout, select_all(rivals)).await.map_err(|_| silent(self.timeout))?.0
    }

    async fn change(self: &Arc<Self>, client: &Client, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = pin!(exchange(client, request, self.watch_upload(request.body())));
        loop {
            // The socket's buffer may hide half of a part, which takes as long again as what has been sent.
            let sending_time = self.sending_time();
            match timeout_at(self.began + 2 * sending_time + self.timeout, &mut response).await {
                Ok(response) => return response,
                Err(_) if self.sending_time() == sending_time => return Err(silent(self.timeout)),
                Err(_) => {}
            }
        }
    }

    fn watch_upload(self: &Arc<Self>, body: &HttpRequestBody) -> Body {
        // Such a body is short, and its request may lack the Content-Length that a stream needs.
        if let Some(bytes) = body.as_bytes() {
            return bytes.clone().into();
        }
        let attempt = Arc::clone(self);
        let steps = body.clone().into_data_stream().map_ok(steps_of).try_flatten();
        Body::wrap_stream(steps.inspect_ok(move |_| {
            attempt.sending_micros.store(attempt.began.elapsed().as_micros() as u64, Ordering::Relaxed);
        }))
    }
}

fn steps_of(piece: Bytes) -> impl Stream<Item = Result<Bytes, HttpError>> {
    let starts = (0..piece.len()).step_by(STEP_BYTES);
    stream::iter(starts.map(move |start| Ok(piece.slice(start..piece.len().min(start + STEP_BYTES)))))
}

async fn exchange(client: &Client, request: &HttpRequest, body: Body) -> Result<HttpResponse, HttpError> {
    let builder = client.request(request.method().clone(), request.uri().to_string());
    let mut answer = builder.headers(request.headers().clone()).body(body).send().await.map_err(broken)?;
    let mut response = HttpResponse::new(Bytes::new().into());
    *response.status_mut() = answer.status();
    *response.headers_mut() = std::mem::take(answer.headers_mut());
    *response.body_mut() = HttpResponseBody::new(BodyExt::map_err(Body::from(answer), broken));
    Ok(response)
}

async fn send_after(delay: Duration, client: &Client, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
    // Even a sleep of no time waits for the next tick of the timers.
    if delay.is_zero() {
        return exchange(client, request, Body::default()).await;
    }
    sleep(delay).await;
    match exchange(client, request, Body::default()).await {
        Ok(response) => Ok(response),
        // A spare connection that fails must not end the first one.
        Err(_) => std::future::pending().await,
    }
}

fn watch_download(body: HttpResponseBody, silence_max: Duration) -> HttpResponseBody {
    let frames = stream::try_unfold(body, move |mut body| async move {
        let frame = timeout(silence_max, body.frame()).await.map_err(|_| silent(silence_max))?;
        Ok::<_, HttpError>(frame.transpose()?.map(|frame| (frame, body)))
    });
    HttpResponseBody::new(StreamBody::new(frames))
}

/// Each request of ours can be sent twice, and `object_store` repeats the kind `Request`. The URL may have a signature.
fn broken(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() { HttpErrorKind::InvalidRequest } else { HttpErrorKind::Request };
    HttpError::new(kind, error.without_url())
}

fn silent(time: Duration) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Timeout, no_answer(time).into())
}
