//! A scripted broker shows what no real one does on demand: another broker answers at its address.

use super::{Cluster, Target};
use crate::config::ClientConfig;
use crate::config::properties::Properties;
use bytes::BytesMut;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::metadata_response::MetadataResponseBroker;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataResponse};
use wire::{ApiKey, Decoder, ErrorCode, Message, RequestHeaderView, encode_response};

/// Plays `node`, and says that broker 1 has this address.
fn serve_as(node: i32, mut stream: TcpStream) -> io::Result<()> {
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut frame)?;
        let decoder = &mut Decoder::new(&frame);
        let RequestHeaderView { api, version, correlation_id, .. } =
            RequestHeaderView::decode(decoder).expect("a header");
        let out = &mut BytesMut::new();
        if api == ApiKey::ApiVersions {
            let asked = ApiVersionsRequest::decode(decoder, version).expect("a request").node_id;
            let error = if [-1, node].contains(&asked) { ErrorCode::None } else { ErrorCode::RebootstrapRequired };
            let offer = |api: ApiKey| ApiVersion { api_key: api.code(), max_version: 5, ..Default::default() };
            let api_keys = vec![offer(api), offer(ApiKey::Metadata)];
            let response = ApiVersionsResponse { error_code: error.code(), api_keys, ..Default::default() };
            encode_response(out, version, correlation_id, &response).expect("it encodes");
        } else {
            let port = stream.local_addr()?.port().into();
            let brokers =
                vec![MetadataResponseBroker { node_id: 1, host: "127.0.0.1".into(), port, ..Default::default() }];
            let response = MetadataResponse { cluster_id: Some("c".into()), brokers, ..Default::default() };
            encode_response(out, version, correlation_id, &response).expect("it encodes");
        }
        stream.write_all(out)?;
    }
}

#[test]
fn a_request_for_one_broker_does_not_go_to_another_at_its_address() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut properties = Properties::default();
    properties.set("bootstrap.servers", &listener.local_addr().expect("bound").to_string());
    let brokers = std::thread::spawn(move || {
        [2, 2, 1]
            .into_iter()
            .zip(listener.incoming().flatten())
            .for_each(|(node, stream)| drop(serve_as(node, stream)));
    });
    let mut cluster = Cluster::connect(&ClientConfig::new(properties).expect("valid")).expect("connected");
    let error = cluster.session(Target::Node(1)).map(|_| ()).expect_err("broker 2 answers");
    assert!(error.is_retriable() && error.to_string().contains("another node answers"), "{error}");
    cluster.session(Target::Node(1)).expect("broker 1 has the address again");
    drop(cluster);
    brokers.join().expect("the brokers have ended");
}
