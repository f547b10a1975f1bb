//! Leads each request to its handler.

use super::connections::Progress;
use super::visit::Shared;
use super::{assets, cookie, download, guard};
use crate::access::gate::Gate;
use crate::access::mode::{Effect, Mode};
use crate::api::call::{Sources, parse_json};
use crate::api::{ROUTES, Route};
use crate::failure::Failure;
use crate::peer::Peer;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, on, post};
use axum::{Json, Router, middleware};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const BODY_BYTES_MAX: usize = 16 << 20;
const LOGIN_BYTES_MAX: usize = 64 << 10;
const BODY_TIME_MAX: Duration = Duration::from_secs(60);

pub(crate) fn router(gate: Arc<Gate>, mode: Mode, host_names: Vec<String>, sources: Sources) -> Router {
    let mut router = Router::new()
        .route("/api/session", get(show_session))
        .route("/api/login", post(log_in))
        .route("/api/logout", post(log_out))
        .route("/api/records/export", get(export));
    for &route in ROUTES {
        let serve = move |State(shared), Extension(peer), request| call(shared, peer, request, route);
        router = router.route(route.path, on(route.method, serve));
    }
    router
        .fallback(get(assets::serve))
        .layer(middleware::from_fn_with_state(Arc::from(host_names), guard::guard))
        .with_state(Arc::new(Shared::new(gate, mode, sources)))
}

async fn call(shared: Arc<Shared>, peer: Peer, request: Request, route: Route) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let visit = shared.admit(&cookie::secret(&head.headers, peer), route.effect).await?;
    let body = read_body(body, BODY_BYTES_MAX).await?;
    visit.run(head.uri, body, move |cluster, call| Ok(Json((route.handler)(cluster, call)?).into_response())).await
}

async fn export(
    State(shared): State<Arc<Shared>>,
    Extension(peer): Extension<Peer>,
    Extension(progress): Extension<Progress>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, Failure> {
    download::export(shared, cookie::secret(&headers, peer), progress, uri).await
}

async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes, Failure> {
    let too_large = Failure::TooLarge(format!("The console takes at most {} KiB in this request.", bytes_max >> 10));
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large);
    }
    let read = tokio::time::timeout(BODY_TIME_MAX, axum::body::to_bytes(body, bytes_max)).await;
    read.map_err(|_| Failure::Timeout("The request has arrived too slowly.".into()))?.map_err(|_| too_large)
}

fn describe_session(shared: &Shared, secret: &str) -> Json<Value> {
    let Shared { gate, mode, .. } = shared;
    let session = gate.session(secret);
    Json(json!({
        "login_required": gate.has_login(),
        "logged_in": session.is_some(),
        "user": session.as_ref().and_then(|session| session.user()),
        "mechanisms": gate.mechanisms(),
        "read_only": *mode == Mode::ReadOnly,
        "destructive_refusal": mode.permit(Effect::Destroys).err().map(Failure::into_message),
        "version": env!("CARGO_PKG_VERSION"),
    }))
}

async fn show_session(shared: State<Arc<Shared>>, Extension(peer): Extension<Peer>, headers: HeaderMap) -> Json<Value> {
    describe_session(&shared, &cookie::secret(&headers, peer))
}

async fn log_in(
    shared: State<Arc<Shared>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let login = parse_json(&read_body(body, LOGIN_BYTES_MAX).await?)?;
    let gate = shared.gate.clone();
    let secret = shared.logins.run(Box::new(move || gate.log_in(&login, peer.source()))).await??;
    Ok(replace_session(&shared, &secret, &headers, peer))
}

async fn log_out(shared: State<Arc<Shared>>, Extension(peer): Extension<Peer>, headers: HeaderMap) -> Response {
    replace_session(&shared, "", &headers, peer)
}

fn replace_session(shared: &Shared, secret: &str, headers: &HeaderMap, peer: Peer) -> Response {
    shared.gate.log_out(&cookie::secret(headers, peer));
    ([(header::SET_COOKIE, cookie::with_secret(secret, headers, peer))], describe_session(shared, secret))
        .into_response()
}
