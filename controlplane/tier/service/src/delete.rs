//! Removes the objects of a segment.

use crate::bucket::Bucket;
use futures_util::future::try_join_all;
use tier_format::Layout;
use tier_link::RemoteSegment;

/// The final object goes first, so that what a failure leaves never looks complete. The checksums go last, because they
/// tell whose the other objects are.
pub(crate) async fn delete_segment(bucket: &dyn Bucket, layout: Layout, segment: &RemoteSegment) -> Result<(), String> {
    let delete = async |kind| {
        let key = layout.key(segment, kind);
        bucket.delete(&key).await.map_err(|error| format!("deleting {key}: {error}"))
    };
    let [final_object, others @ .., checksums] = layout.objects() else { unreachable!("each layout has both") };
    delete(*final_object).await?;
    try_join_all(others.iter().map(|kind| delete(*kind))).await?;
    delete(*checksums).await
}
