//! Runs the work of a request with the session of its visitor. Each use of the cluster begins at `Shared::admit`.

use crate::access::gate::Gate;
use crate::access::mode::{Effect, Mode};
use crate::access::session::Session;
use crate::access::slots::Slots;
use crate::api::call::{Call, Sources};
use crate::failure::Failure;
use axum::http::Uri;
use bytes::Bytes;
use client::Cluster;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

const CALLS_MAX: usize = 48;
/// Logins have their own threads, so strangers cannot take those of users.
const LOGINS_MAX: usize = 4;
/// An export keeps its fetched records while it waits for the browser.
const EXPORTS_MAX: usize = 8;

pub(super) struct Shared {
    pub gate: Arc<Gate>,
    pub mode: Mode,
    pub sources: Sources,
    calls: Slots,
    pub logins: Slots,
    pub exports: Slots,
}

/// A request that may use the cluster. It has one of the slots of its session.
pub(super) struct Visit {
    shared: Arc<Shared>,
    secret: String,
    session: Arc<Session>,
    slot: OwnedSemaphorePermit,
}

impl Shared {
    pub fn new(gate: Arc<Gate>, mode: Mode, sources: Sources) -> Shared {
        let [calls, logins, exports] = [CALLS_MAX, LOGINS_MAX, EXPORTS_MAX].map(Slots::new);
        Shared { gate, mode, sources, calls, logins, exports }
    }

    pub fn session(&self, secret: &str) -> Result<Arc<Session>, Failure> {
        self.gate.session(secret).ok_or_else(|| Failure::LoginRequired("Log in first.".into()))
    }

    pub async fn admit(self: &Arc<Self>, secret: &str, effect: Effect) -> Result<Visit, Failure> {
        let session = self.session(secret)?;
        self.mode.permit(effect)?;
        let slot = session.slots().take().await?;
        Ok(Visit { shared: self.clone(), secret: secret.to_owned(), session, slot })
    }
}

impl Visit {
    pub async fn run<T: Send + 'static>(
        self,
        uri: Uri,
        body: Bytes,
        work: impl FnOnce(&mut Cluster, &Call<'_>) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let Visit { shared, secret, session, slot } = self;
        let common = shared.clone();
        let work = move || {
            let _slot = slot;
            let call = Call { uri: &uri, body: &body, session: &session, sources: &common.sources };
            session.with_cluster(|cluster| work(cluster, &call))
        };
        match shared.calls.run(Box::new(work)).await? {
            Err(Failure::LoginFailed(_)) if shared.gate.has_login() => {
                shared.gate.log_out(&secret);
                Err(Failure::LoginRequired("The cluster no longer accepts your login. Log in again.".into()))
            }
            Err(Failure::LoginFailed(cause)) => Err(Failure::Cluster(format!("{cause} Then start the console again."))),
            answer => answer,
        }
    }
}
