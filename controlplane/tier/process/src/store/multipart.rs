//! An object of a cloud's store that is written in parts.

use crate::store::errors::{describe, failure};
use crate::store::http::with_timeouts;
use crate::store::lane::{Lane, timeouts_to_complete};
use bytes::Bytes;
use object_store::{MultipartUpload, PutPayload};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tier_service::bucket::{BucketReply, Upload};
use tokio::sync::{Mutex, Semaphore};

/// S3 and Google need at least 5 MiB.
const PART_BYTES: usize = 8 << 20;
/// The pause before an abort is repeated doubles between these two.
const ABORT_PAUSE_MIN: Duration = Duration::from_secs(1);
const ABORT_PAUSE_MAX: Duration = Duration::from_secs(60);
const ABORT_TIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// The most aborts that a process repeats at one time.
static REPEATED_ABORTS: Semaphore = Semaphore::const_new(100);

pub(super) struct PartsUpload {
    key: String,
    lane: Rc<Lane>,
    /// None when the object is complete. The lock lets an abort follow a completion that has failed or was abandoned.
    upload: Arc<Mutex<Option<Box<dyn MultipartUpload>>>>,
    bytes: usize,
}

impl PartsUpload {
    pub fn after(
        begun: BucketReply<Box<dyn MultipartUpload>>,
        key: String,
        lane: Rc<Lane>,
    ) -> BucketReply<Box<dyn Upload>> {
        Box::pin(async move {
            let upload = Arc::new(Mutex::new(Some(begun.await?)));
            Ok(Box::new(PartsUpload { key, lane, upload, bytes: 0 }) as Box<dyn Upload>)
        })
    }
}

impl Upload for PartsUpload {
    fn part_bytes(&self) -> usize {
        PART_BYTES
    }

    fn put_part(&mut self, pieces: Vec<Bytes>) -> BucketReply<()> {
        let payload = PutPayload::from_iter(pieces);
        self.bytes += payload.content_length();
        let mut upload = self.upload.try_lock().expect("only the end of the upload shares the lock");
        let part = upload.as_mut().expect("the upload is open").put_part(payload);
        self.lane.run(async { part.await.map_err(failure) })
    }

    fn complete(self: Box<Self>) -> BucketReply<()> {
        let upload = Arc::clone(&self.upload);
        let work = async move {
            let mut upload = upload.lock().await;
            if let Some(open) = upload.as_mut() {
                open.complete().await.map_err(failure)?;
            }
            *upload = None;
            Ok(())
        };
        let timeout = self.lane.completion_timeout(self.bytes);
        let reply = self.lane.run_within(timeout, Box::pin(with_timeouts(timeouts_to_complete(self.bytes), work)));
        Box::pin(async move {
            let _aborts_unless_complete = self;
            reply.await
        })
    }
}

impl Drop for PartsUpload {
    fn drop(&mut self) {
        let upload = Arc::clone(&self.upload);
        let key = std::mem::take(&mut self.key);
        self.lane.clean_up(async move {
            if let Some(mut open) = upload.lock().await.take()
                && let Err(error) = abort(&mut *open).await
            {
                // The end of the lane does not wait for this task.
                tokio::spawn(repeat_abort(open, key, error));
            }
        });
    }
}

async fn abort(upload: &mut dyn MultipartUpload) -> Result<(), String> {
    match upload.abort().await {
        Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(describe(&error)),
    }
}

/// The outage that has ended an upload usually fails its abort too.
async fn repeat_abort(mut upload: Box<dyn MultipartUpload>, key: String, error: String) {
    if let Ok(_place) = REPEATED_ABORTS.try_acquire() {
        tracing::warn!(
            key,
            error,
            "cannot abort an upload; its parts stay in the store until a later attempt succeeds"
        );
        let attempts = async {
            let mut pause = ABORT_PAUSE_MIN;
            loop {
                tokio::time::sleep(pause).await;
                if abort(&mut *upload).await.is_ok() {
                    return;
                }
                pause = (pause * 2).min(ABORT_PAUSE_MAX);
            }
        };
        if tokio::time::timeout(ABORT_TIME_MAX, attempts).await.is_ok() {
            tracing::info!(key, "the upload is aborted, and its parts are gone");
            return;
        }
    }
    tracing::warn!(key, error, "cannot abort an upload; give the bucket a lifecycle rule that removes its parts");
}
