//! Stores that are busy, slow or silent.

use crate::server::{UPLOAD, scripted};
use crate::{KEYS, PATIENCE};
use bytes::Bytes;
use std::time::{Duration, Instant};
use tier_service::bucket::Bucket;

/// The time that the slow server takes for each piece.
const PACE: Duration = Duration::from_millis(50);

fn s3(timeout_millis: u32) -> String {
    format!("store=s3://b {KEYS} request_timeout_ms={timeout_millis}")
}

#[tokio::test]
async fn an_upload_outlasts_each_passing_failure() {
    let (store, heads) = scripted(&s3(30_000), |number, call| match number {
        1 => call.answer(400, "<Code>RequestTimeout</Code>"),
        2 => call.answer(503, "<Code>SlowDown</Code>"),
        3 => call.answer(500, ""),
        4 => {}
        6..=9 => call.answer(200, "<Error><Code>InternalError</Code></Error>"),
        _ => call.answer(200, UPLOAD),
    });
    let mut upload = store.begin_upload("k").await.unwrap();
    upload.put_part(vec!["abc".into()]).await.unwrap();
    upload.complete().await.unwrap();
    assert_eq!(heads.try_iter().filter(|head| head.contains("partNumber=1")).count(), 5);
}

#[tokio::test]
async fn a_busy_store_has_the_whole_timeout_and_a_refusal_is_final() {
    let (store, _) = scripted(&s3(2000), |_, call| call.answer(503, "<Code>SlowDown</Code>"));
    let began = Instant::now();
    assert!(store.get("k", None).await.unwrap_err().to_string().contains("SlowDown"));
    assert!((Duration::from_secs(2)..PATIENCE).contains(&began.elapsed()));

    let (store, heads) = scripted(&s3(30_000), |_, call| call.answer(403, ""));
    store.put("k", vec!["abc".into()]).await.unwrap_err();
    assert_eq!(heads.try_iter().count(), 1);
}

#[tokio::test]
async fn transfers_go_on_beyond_the_timeout_while_bytes_move() {
    const PIECES: usize = 60;
    const PIECE_BYTES: usize = 512 << 10;
    let (store, heads) = scripted(&s3(2000), |_, call| {
        while call.consume(PIECE_BYTES as u64) {
            std::thread::sleep(PACE);
        }
        let length = if call.head.starts_with("GET") { PIECES } else { 0 };
        call.begin_answer(200, &format!("Content-Length: {length}"));
        for _ in 0..length {
            std::thread::sleep(PACE);
            call.send("x");
        }
    });
    store.put("k", vec![Bytes::from(vec![0; PIECES * PIECE_BYTES])]).await.unwrap();
    assert_eq!(heads.try_iter().count(), 1);
    assert_eq!(store.get("k", None).await.unwrap().len(), PIECES);
}

#[tokio::test]
async fn a_hanging_download_turns_to_another_connection() {
    let (store, _) = scripted(&s3(6000), |number, call| {
        if call.head.contains("range: bytes=2-3") {
            call.begin_answer(206, "Content-Length: 2\r\nContent-Range: bytes 2-3/4");
            call.send("cd");
        } else if number > 0 {
            call.begin_answer(200, "Content-Length: 4");
            call.send("ab");
        }
        call.hang();
    });
    assert_eq!(store.get("k", None).await.unwrap(), "abcd");
}

#[tokio::test]
async fn a_hanging_upload_is_sent_again_but_not_for_ever() {
    let (store, _) = scripted(&s3(2000), |number, call| if number == 0 { call.hang() } else { call.answer(200, "") });
    store.put("k", vec!["abc".into()]).await.unwrap();

    let (store, _) = scripted(&s3(20), |_, call| call.hang());
    assert!(store.put("k", vec!["abc".into()]).await.unwrap_err().to_string().contains("did not answer in 20 ms"));
}

#[tokio::test]
async fn a_failed_abort_is_repeated() {
    let (store, heads) = scripted(&s3(30_000), |number, call| call.answer(if number == 1 { 403 } else { 200 }, UPLOAD));
    drop(store.begin_upload("k").await.unwrap());
    for expected in ["POST /b/k?uploads", "DELETE /b/k?uploadId=1", "DELETE /b/k?uploadId=1"] {
        assert!(heads.recv_timeout(PATIENCE).unwrap().starts_with(expected));
    }
}
