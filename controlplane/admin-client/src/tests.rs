//! A scripted broker shows what no real one does on demand: old versions, lost responses and passing errors.

use crate::{list_users, remove_topic};
use bytes::BytesMut;
use client::{ClientConfig, Cluster, ErrorKind, Properties};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{ApiVersionsResponse, DeleteTopicsResponse, MetadataResponse};
use wire::{ApiKey, ErrorCode, encode_response};

/// What Kafka 2.1 offers.
const OFFERED: [(ApiKey, i16); 2] = [(ApiKey::Metadata, 7), (ApiKey::DeleteTopics, 3)];

/// Each DeleteTopics gets the next outcome. `None` closes the connection.
fn serve(mut stream: TcpStream, outcomes: &Receiver<Option<ErrorCode>>) -> io::Result<()> {
    loop {
        let mut head = [0; 12];
        stream.read_exact(&mut head)?;
        let [size, api_and_version, id] = [0, 1, 2].map(|index| i32::from_be_bytes(head.as_chunks().0[index]));
        stream.read_exact(&mut vec![0; size as usize - 8])?;
        let api = ApiKey::from_code((api_and_version >> 16) as i16).expect("an API");
        let version = api_and_version as i16;
        assert!(api == ApiKey::ApiVersions || OFFERED.contains(&(api, version)));
        let out = &mut BytesMut::new();
        let encoded = match api {
            ApiKey::ApiVersions => {
                let keys = OFFERED.map(|(api, max_version)| ApiVersion {
                    api_key: api.code(),
                    max_version,
                    ..Default::default()
                });
                encode_response(out, version, id, &ApiVersionsResponse { api_keys: keys.into(), ..Default::default() })
            }
            ApiKey::Metadata => encode_response(out, version, id, &MetadataResponse::default()),
            _ => {
                let Some(code) = outcomes.try_recv().expect("no further request") else { return Ok(()) };
                let result =
                    DeletableTopicResult { name: Some("t".into()), error_code: code.code(), ..Default::default() };
                encode_response(
                    out,
                    version,
                    id,
                    &DeleteTopicsResponse { responses: vec![result], ..Default::default() },
                )
            }
        };
        encoded.expect("it encodes");
        stream.write_all(out)?;
    }
}

#[test]
fn an_old_broker_gets_its_versions_and_no_change_twice() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut properties = Properties::default();
    properties.set("bootstrap.servers", &listener.local_addr().expect("bound").to_string());
    let (script, outcomes) = mpsc::channel();
    for outcome in [None, Some(ErrorCode::RequestTimedOut), Some(ErrorCode::NotController), Some(ErrorCode::None)] {
        script.send(outcome).expect("a receiver");
    }
    let broker = std::thread::spawn(move || {
        listener.incoming().flatten().take(2).for_each(|stream| drop(serve(stream, &outcomes)));
        outcomes.try_iter().count()
    });
    let mut cluster = Cluster::connect(&ClientConfig::new(properties).expect("valid")).expect("connected");
    for kind in [ErrorKind::NoResponse, ErrorKind::Refused] {
        let error = remove_topic(&mut cluster, "t").expect_err("the outcome is unknown");
        assert_eq!(error.kind(), kind);
        assert!(error.to_string().contains("may have happened"), "{error}");
    }
    assert_eq!(remove_topic(&mut cluster, "t"), Ok(()));
    let error = list_users(&mut cluster).expect_err("the broker lacks the API");
    assert!(error.to_string().contains("no version of DescribeUserScramCredentials"), "{error}");
    drop(cluster);
    assert_eq!(broker.join().expect("the broker has ended"), 0);
}
