//! An object of a cloud's store that is written in parts.

use crate::store::errors::{describe, failure};
use crate::store::lane::Lane;
use bytes::Bytes;
use object_store::{MultipartUpload, PutPayload};
use std::rc::Rc;
use std::sync::Arc;
use tier_service::bucket::{BucketReply, Upload};
use tokio::sync::Mutex;

/// S3 and Google need at least 5 MiB.
const PART_BYTES: usize = 8 << 20;

pub(super) struct PartsUpload {
    lane: Rc<Lane>,
    /// None when the object is complete. The lock lets an abort follow a completion that has failed or was abandoned.
    upload: Arc<Mutex<Option<Box<dyn MultipartUpload>>>>,
    bytes: usize,
}

impl PartsUpload {
    pub fn after(begun: BucketReply<Box<dyn MultipartUpload>>, lane: Rc<Lane>) -> BucketReply<Box<dyn Upload>> {
        Box::pin(async move {
            let upload = Arc::new(Mutex::new(Some(begun.await?)));
            Ok(Box::new(PartsUpload { lane, upload, bytes: 0 }) as Box<dyn Upload>)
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
        let reply = self.lane.run_within(timeout, Box::pin(work));
        Box::pin(async move {
            let _aborts_unless_complete = self;
            reply.await
        })
    }
}

impl Drop for PartsUpload {
    fn drop(&mut self) {
        let upload = Arc::clone(&self.upload);
        self.lane.clean_up(async move {
            if let Some(mut open) = upload.lock().await.take()
                && let Err(error) = open.abort().await
            {
                tracing::debug!(error = describe(&error), "cannot abort an upload, so its parts stay in the store");
            }
        });
    }
}
