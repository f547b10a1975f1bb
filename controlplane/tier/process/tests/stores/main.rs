//! The stores, over a temporary directory and against a server of the test on loopback.

mod requests;
mod server;
mod troubles;

use bytes::Bytes;
use pollux_tier_process::{StoreAccess, TierStore};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use server::{open, scripted};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use tier_service::bucket::{Bucket, BucketError};

const PATIENCE: Duration = Duration::from_secs(30);
const KEYS: &str = "access_key_id=id secret_access_key=c2VjcmV0";

async fn keys(store: &TierStore, start: &str) -> Vec<String> {
    store.list(start).await.unwrap().into_iter().map(|object| object.key).collect()
}

/// A store whose server gives each request the same answer, and the heads of those requests.
fn served(settings: &str, status: u16, body: &'static str) -> (TierStore, Receiver<String>) {
    scripted(settings, move |_, call| call.answer(status, body))
}

#[tokio::test]
async fn a_directory_keeps_objects_under_their_exact_keys() {
    let root = tempfile::tempdir().unwrap();
    let setting = format!("store={}", root.path().display());
    let store = open(&setting, StoreAccess::ReadWrite);
    let key = "t é%41/0/a~b.log";
    store.put(key, vec!["abc".into(), Bytes::new(), "def".into()]).await.unwrap();
    assert_eq!(std::fs::read(root.path().join(key)).unwrap(), b"abcdef");
    assert_eq!(store.get(key, Some(4..99)).await.unwrap(), "ef");
    assert_eq!(store.get(key, Some(6..7)).await, Err(BucketError::TooShort));
    assert_eq!(store.get("none/x", None).await, Err(BucketError::NotFound));
    assert!(store.get("a/../b", None).await.unwrap_err().to_string().contains("not a valid key"));
    assert!(open(&setting, StoreAccess::ReadOnly).delete(key).await.is_err());

    let mut upload = store.begin_upload("u/whole").await.unwrap();
    let part = "1".repeat(upload.part_bytes());
    let first = upload.put_part(vec![part.clone().into()]);
    upload.put_part(vec!["2".into(), "3".into()]).await.unwrap();
    first.await.unwrap();
    assert_eq!(store.list("u/w").await.unwrap()[0].staged_key(), Some("u/whole"));
    upload.complete().await.unwrap();
    assert!(store.get("u/whole", None).await.unwrap() == part + "23");

    drop(store.begin_upload("u/aborted").await.unwrap());
    let deadline = Instant::now() + PATIENCE;
    while !keys(&store, "u/a").await.is_empty() {
        assert!(Instant::now() < deadline, "the staging file stays");
    }
    std::mem::forget(store.begin_upload("u/killed").await.unwrap());
    let all = keys(&store, "").await;
    assert_eq!(all, [key, "u/killed#1", "u/whole"]);
    for key in all.iter().chain(&all) {
        store.delete(key).await.unwrap();
    }
    assert_eq!(std::fs::read_dir(&root).unwrap().count(), 0);
}

#[tokio::test]
async fn a_missing_root_is_a_failure_and_is_not_created() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("gone");
    let store = open(&format!("store={}", root.display()), StoreAccess::ReadWrite);
    for error in [
        store.get("a/b", None).await.err(),
        store.put("a/b", Vec::new()).await.err(),
        store.begin_upload("a/b").await.err(),
        store.delete("a/b").await.err(),
        store.list("a/").await.err(),
    ] {
        assert!(error.unwrap().to_string().contains("gone is missing"));
    }
    std::fs::create_dir(&root).unwrap();
    store.put("a/b", Vec::new()).await.unwrap();
}

#[tokio::test]
async fn the_answers_of_each_cloud_become_errors_without_secrets() {
    let failed = |text: &str| BucketError::Failed(format!("the server answered {text}"));
    for (settings, login) in [
        (format!("store=s3://b/p {KEYS}"), "Credential=id/"),
        (format!("store=az://b/p {KEYS}"), "SharedKey id:"),
        ("store=az://b/p access_key_id=id session_token=sig=CANARY".to_owned(), "sig=CANARY"),
        ("store=gs://b/p session_token=CANARY".to_owned(), "Bearer CANARY"),
    ] {
        for (status, body, expected) in [
            (404, "<Code>NoSuchKey</Code>", BucketError::NotFound),
            (404, "<Code>NoSuchBucket</Code>", failed("404 Not Found (NoSuchBucket)")),
            (416, "", BucketError::TooShort),
            (403, "<Code>Expired</Code><Token>CANARY</Token>", failed("403 Forbidden (Expired)")),
        ] {
            let (store, heads) = served(&settings, status, body);
            assert_eq!(store.get("k", Some(1..3)).await.unwrap_err(), expected, "{settings}");
            let head = heads.try_recv().unwrap().replace("%2F", "/");
            assert!(head.starts_with("GET /b/p/k") && head.contains(login), "{head}");
            assert!(!store.list("").await.unwrap_err().to_string().contains("CANARY"));
            // Azure deletes with a batch, whose answer has another form.
            if !settings.contains("az:") {
                assert_eq!(store.delete("k").await.is_ok(), expected == BucketError::NotFound, "{settings}");
            }
        }
    }
}

#[tokio::test]
async fn each_request_to_a_silent_server_ends_by_its_deadline() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings =
        format!("store=s3://b {KEYS} request_timeout_ms=20 endpoint=http://{}", silent.local_addr().unwrap());
    let store = open(&settings, StoreAccess::ReadWrite);
    let all = async {
        let changes = [store.put("k", Vec::new()).await.err(), store.delete("k").await.err()];
        let reads = [store.get("k", None).await.err(), store.list("").await.err()];
        changes.into_iter().chain(reads).chain([store.begin_upload("k").await.err()])
    };
    for error in tokio::time::timeout(PATIENCE, all).await.unwrap() {
        assert!(error.unwrap().to_string().contains("did not answer in 20 ms"));
    }
}

#[tokio::test]
async fn a_changed_file_of_credentials_is_used_unless_it_is_broken() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "aws_access_key_id=old\naws_secret_access_key=s").unwrap();
    let (store, heads) = served(&format!("store=s3://b credentials_file={}", file.path().display()), 404, "");
    let signs_as = async |id: &str| {
        store.delete("k").await.unwrap();
        heads.try_recv().unwrap().contains(&format!("Credential={id}/"))
    };
    std::fs::write(&file, "aws_access_key_id=half").unwrap();
    assert!(signs_as("old").await);
    std::fs::write(&file, "aws_access_key_id=new\naws_secret_access_key=s").unwrap();
    let deadline = Instant::now() + PATIENCE;
    let mut attempts = tokio::time::interval(Duration::from_millis(50));
    while !signs_as("new").await {
        assert!(attempts.tick().await < deadline.into(), "the old key stays in use");
    }
}

#[tokio::test]
async fn a_server_is_trusted_only_with_its_authority() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/tls");
    let chain = vec![CertificateDer::from_pem_file(format!("{golden}/node.crt")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(format!("{golden}/node.key")).unwrap();
    let builder = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let config = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!("store=s3://b {KEYS} endpoint=https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let mut client = StreamOwned::new(ServerConnection::new(config.clone().into()).unwrap(), client);
            if BufReader::new(&mut client).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                client.write_all(b"HTTP/1.1 404 X\r\nContent-Length: 0\r\n\r\n").unwrap();
            }
        }
    });
    let get = |file: &str| open(&format!("{settings} ca_file={golden}/{file}"), StoreAccess::ReadOnly).get("k", None);
    assert_eq!(get("ca.pem").await, Err(BucketError::NotFound));
    let refused = get("alice.crt").await.unwrap_err().to_string();
    assert!(refused.contains("certificate"), "{refused}");
}
