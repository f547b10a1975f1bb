//! The headers of uploads, the reasons of refusals, and listings.

use crate::server::{UPLOAD, scripted};
use crate::{KEYS, keys, served};
use tier_service::bucket::Bucket;

#[tokio::test]
async fn uploads_have_the_checksum_and_the_encryption_of_the_settings() {
    const CHECKSUM: &str = "x-amz-checksum-sha256: ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
    const KIND: &str = "x-amz-server-side-encryption: aws:kms";
    const KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id: alias/a";
    for (more, is_on) in [("", false), (" upload_checksums=true kms_key_id=alias/a", true)] {
        let (store, heads) = served(&format!("store=s3://b {KEYS}{more}"), 200, UPLOAD);
        store.put("k", vec!["a".into(), "bc".into()]).await.unwrap();
        store.begin_upload("k").await.unwrap().put_part(vec!["abc".into()]).await.unwrap();
        for headers in [&[CHECKSUM, KIND, KEY][..], &[KIND, KEY], &[CHECKSUM]] {
            let head = heads.try_recv().unwrap();
            assert!(headers.iter().all(|header| head.contains(header) == is_on), "{head}");
        }
    }
}

#[tokio::test]
async fn a_refusal_has_its_reason_without_secrets() {
    for (body, expected) in [
        ("<Message>Content-MD5 is required</Message>", "Content-MD5 is required; set tier.upload_checksums=true"),
        ("<Message>no right to &quot;kms:GenerateDataKey&quot;</Message>", "no right to \"kms:GenerateDataKey\""),
        ("<Message>key CANARY, sig=a or 1f3e5d7c9b\nsecond line</Message>", "key ... ... or ..."),
    ] {
        let (store, _) = served(&format!("store=s3://b {KEYS}"), 400, body);
        let error = store.put("k", Vec::new()).await.unwrap_err().to_string();
        assert_eq!(error, format!("the server answered 400 Bad Request: {expected}"));
    }
}

fn page(is_azure: bool, keys: &[&str], next: &str) -> String {
    let entry = |key| match is_azure {
        true => format!(
            "<Blob><Name>p/t-{key}</Name><Properties><Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>\
             <Content-Length>1</Content-Length><Content-Type>t</Content-Type></Properties></Blob>"
        ),
        false => format!(
            "<Contents><Key>p/t-{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        ),
    };
    let entries = keys.iter().map(entry).collect::<Vec<_>>().concat();
    match is_azure {
        true => format!("<Result><Blobs>{entries}</Blobs><NextMarker>{next}</NextMarker></Result>"),
        false => format!("<Result>{entries}<NextContinuationToken>{next}</NextContinuationToken></Result>"),
    }
}

#[tokio::test]
async fn a_listing_asks_only_for_its_start_and_keeps_any_key() {
    for settings in
        [format!("store=s3://b/p {KEYS}"), format!("store=az://b/p {KEYS}"), "store=gs://b/p session_token=t".into()]
    {
        let is_azure = settings.contains("az:");
        let (store, heads) = scripted(&settings, move |_, call| match call.head.contains("=second") {
            false => call.answer(200, &page(is_azure, &["a//b", "b/../c", "c/"], "second")),
            true => call.answer(200, &page(is_azure, &["d&#9;&amp;é", "e"], "")),
        });
        assert_eq!(keys(&store, "t-").await, ["t-a//b", "t-b/../c", "t-c/", "t-d\t&é", "t-e"], "{settings}");
        assert!(heads.try_recv().unwrap().contains("prefix=p%2Ft-"), "{settings}");
    }
}
