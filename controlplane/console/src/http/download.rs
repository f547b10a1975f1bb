//! Streams an export. The next piece is read only when the browser has taken the last one, and no thread waits for it.

use super::connections::Progress;
use super::visit::Shared;
use crate::access::mode::Effect;
use crate::api::Export;
use crate::api::call::Call;
use crate::failure::Failure;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use client::Cluster;
use hyper::body::Frame;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc::{self, Receiver, Sender};

/// An error ends the connection without the last chunk, so the browser marks the download as failed.
struct Pieces(Receiver<io::Result<Bytes>>);

impl HttpBody for Pieces {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|piece| Some(piece?.map(Frame::data)))
    }
}

struct Download {
    shared: Arc<Shared>,
    secret: String,
    progress: Progress,
    sender: Sender<io::Result<Bytes>>,
}

/// Reads the first piece before it answers, so that a missing right gives an error, and no file.
pub(super) async fn export(
    shared: Arc<Shared>,
    secret: String,
    progress: Progress,
    uri: Uri,
) -> Result<Response, Failure> {
    let slots = [shared.session(&secret)?.exports().take().await?, shared.exports.take().await?];
    let begin = |cluster: &mut Cluster, call: &Call<'_>| {
        let mut export = Export::begin(cluster, call)?;
        Ok((export.next_piece(cluster)?, export))
    };
    let (piece, export) = shared.admit(&secret, Effect::Reads).await?.run(uri, Bytes::new(), begin).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/jsonl".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}\"", export.file_name())),
    ];
    let (sender, receiver) = mpsc::channel(1);
    let download = Download { shared, secret, progress, sender };
    tokio::spawn(async move {
        let _slots = slots;
        if let Err(failure) = download.send_all(piece, export).await {
            download.abort(&failure.into_message()).await;
        }
    });
    Ok((headers, Body::new(Pieces(receiver))).into_response())
}

impl Download {
    /// Each piece needs the session anew, so a logout ends the export. It also ends when the browser has gone.
    async fn send_all(&self, mut piece: String, mut export: Export) -> Result<(), Failure> {
        while self.sender.send(Ok(piece.into())).await.is_ok() && !export.is_done() {
            self.progress.note();
            let read_on = move |cluster: &mut Cluster, _: &Call<'_>| Ok((export.next_piece(cluster)?, export));
            let visit = self.shared.admit(&self.secret, Effect::Reads).await?;
            (piece, export) = visit.run(Uri::default(), Bytes::new(), read_on).await?;
        }
        Ok(())
    }

    /// A proxy may pass a broken download off as whole. So it ends with a line that `pollux produce` refuses.
    async fn abort(&self, reason: &str) {
        tracing::warn!(reason, "an export of the console has failed");
        let line = serde_json::json!({ "error": format!("The export is incomplete. {reason}") });
        // After an error, the browser has gone, and needs neither.
        let _ = self.sender.send(Ok(format!("{line}\n").into())).await;
        let _ = self.sender.send(Err(io::ErrorKind::UnexpectedEof.into())).await;
    }
}
