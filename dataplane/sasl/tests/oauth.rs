//! Which bearer tokens a server accepts, how it follows its keys, and how a client gets tokens.

use crate::common::*;
use crate::provider::*;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{KeyPair, RsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use pollux_sasl::*;
use serde_json::{Value, json};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;
use wire::messages::SaslHandshakeRequest;

fn file(content: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

fn url(file: &NamedTempFile) -> String {
    format!("file://{}", file.path().display())
}

fn claims() -> Value {
    let now = seconds_since_1970();
    json!({"sub": "alice", "aud": "kafka", "iss": "us", "iat": now - 1000, "exp": now + 1000})
}

fn validating(url: &str, set: &[&str]) -> SaslServer {
    validating_with_java(url, set, "").unwrap()
}

fn validating_with_java(url: &str, set: &[&str], options: &str) -> Result<SaslServer, SaslError> {
    let base = [
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "sasl.oauthbearer.expected.audience=other,kafka",
        "sasl.oauthbearer.expected.issuer=us",
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
    ];
    listener_server(&settings_with_java(&[&base, set].concat(), options), LISTENER).map(Option::unwrap)
}

fn fetching(url: &str, set: &[&str]) -> SaslClient {
    let base = ["sasl.mechanism=OAUTHBEARER", &format!("sasl.oauthbearer.token.endpoint.url={url}")];
    client(&[&base, set].concat()).unwrap()
}

fn module(options: &str) -> String {
    format!("sasl.jaas.config={PACKAGE}.oauthbearer.OAuthBearerLoginModule required {options};")
}

/// The principal, or the reason for the refusal.
fn verdict(server: &SaslServer, token: &str) -> String {
    verdict_as(server, "", token)
}

fn verdict_as(server: &SaslServer, authorization: &str, token: &str) -> String {
    let mut peer = Peer::new(server);
    peer.ask(0, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() });
    match peer.take(format!("n,{authorization},\x01auth=Bearer {token}\x01\x01").as_bytes()) {
        ServerStep::Accept(acceptance) => acceptance.principal.to_string(),
        ServerStep::Refuse(refusal) => refusal.reason,
        ServerStep::Reply(error) if error.ends_with(br#"{"status":"invalid_token"}"#) => peer.login.abandon("").reason,
        step => panic!("{step:?}"),
    }
}

#[test]
fn the_claims_decide_as_in_kafka() {
    let signer = Signer::new("k", "ES256");
    let keys = file(&signer.key_set());
    let server = validating(&url(&keys), &["sasl.oauthbearer.clock.skew.seconds=200"]);
    let now = seconds_since_1970();
    for (name, value, expected) in [
        ("sub", json!(" bob "), "User:bob"),
        ("sub", json!(" "), "claim sub"),
        ("aud", json!(["x", "kafka"]), "User:alice"),
        ("aud", json!("kafka2"), "audience"),
        ("aud", Value::Null, "audience"),
        ("iss", json!("them"), "issuer"),
        ("iss", Value::Null, "issuer"),
        ("exp", json!(now - 100), "User:alice"),
        ("exp", json!(now - 200), "has expired"),
        ("exp", json!(1e300), "User:alice"),
        ("exp", Value::Null, "claim exp"),
        ("iat", Value::Null, "claim iat"),
        ("nbf", json!(now + 100), "User:alice"),
        ("nbf", json!(now + 300), "not valid yet"),
        ("nbf", json!("soon"), "claim nbf"),
    ] {
        let mut claims = claims();
        claims[name] = value;
        assert_has(verdict(&server, &signer.token(&claims)), expected);
    }
    let token = signer.token(&claims());
    assert_has(verdict_as(&server, "a=admin", &token), "authorization id (admin)");
    assert_eq!(verdict(&validating(&url(&keys), &["sasl.oauthbearer.sub.claim.name=iss"]), &token), "User:us");
}

#[test]
fn only_a_signature_of_a_public_key_counts() {
    for algorithm in ["ES256", "ES384", "ES512"] {
        let signer = Signer::new("k", algorithm);
        let mut for_encryption = Signer::new("e", algorithm);
        for_encryption.public["use"] = "enc".into();
        let point = signer.key.public_key().as_ref();
        let shared = json!({"kid": "s", "kty": "oct", "k": encode(point)});
        let keys = file(&json!({"keys": [7, shared, for_encryption.public, signer.public]}).to_string());
        let server = validating(&url(&keys), &[]);
        let with = |header| unsigned(header, &claims());
        let with_hmac = |text: String| {
            format!("{text}.{}", encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, point), text.as_bytes())))
        };
        let forger = Signer::new("k", algorithm);
        for (token, expected) in [
            (signer.sign(&with(json!({"alg": algorithm}))), "User:alice"),
            (with(json!({"alg": "none"})) + ".", "not signed"),
            (signer.sign(&with(json!({"alg": "none"}))), "algorithm"),
            (with_hmac(with(json!({"alg": "HS256", "kid": "k"}))), "algorithm"),
            (with_hmac(with(json!({"alg": "HS256", "kid": "s"}))), "names a key"),
            (for_encryption.token(&claims()), "names a key"),
            (forger.sign(&with(json!({"alg": algorithm, "jwk": forger.public}))), "signature is wrong"),
            (signer.sign(&with(json!({"alg": algorithm, "crit": ["b64"]}))), "critical"),
        ] {
            assert_has(verdict(&server, &token), expected);
        }
    }
}

#[test]
fn a_new_key_works_at_once_and_unknown_keys_cause_one_fetch() {
    let [old, new] = ["old", "new"].map(|id| Signer::new(id, "ES256"));
    let http = Http::start("http", &old.key_set());
    let server = validating(&http.url, &[]);
    assert_eq!(verdict(&server, &old.token(&claims())), "User:alice");
    http.answer(200, &new.key_set());
    assert_eq!(verdict(&server, &new.token(&claims())), "User:alice");
    (0..20).for_each(|_| assert_has(verdict(&server, &old.token(&claims())), "names a key"));
    assert_eq!(http.requests().len(), 2);
    assert!(http.requests()[0].contains("accept: application/jwk-set+json, application/json, */*\r\n"));
}

#[test]
fn a_key_counts_for_all_signatures_of_its_kind() {
    let [keys, tokens] =
        ["keys.json", "tokens.txt"].map(|name| std::fs::read_to_string(format!("{GOLDEN}/../sasl/{name}")).unwrap());
    let with_ps384 = tokens.lines().nth(1).unwrap();
    for (published, counts) in [("PS384", true), ("RS256", true), ("RSA-OAEP", false), ("HS256", false)] {
        let keys = KeySet::parse(&keys.replace(r#""kid""#, &format!(r#""alg":"{published}","kid""#))).unwrap();
        assert_eq!(keys.verify(with_ps384).is_ok(), counts, "{published}");
    }
}

#[test]
fn the_last_good_keys_stay_until_the_provider_withdraws_them() {
    let signer = Signer::new("k", "ES256");
    let http = Http::start("http", "starting");
    let set = ["refresh.ms", "retry.backoff.ms", "retry.backoff.max.ms"];
    let set = set.map(|name| format!("sasl.oauthbearer.jwks.endpoint.{name}=10"));
    let server = validating(&http.url, &set.each_ref().map(String::as_str));
    server.prefetch_keys();
    // Pauses that doubled without a limit would exceed the deadline.
    (0..7).for_each(|_| http.await_two_requests());
    for (status, body, expected) in [
        (200, &signer.key_set()[..], "User:alice"),
        (500, r#"{"keys":[]}"#, "User:alice"),
        (200, "<html>", "User:alice"),
        (200, r#"{"keys":[]}"#, "has no public key"),
    ] {
        http.answer(status, body);
        http.await_two_requests();
        assert_has(verdict(&server, &signer.token(&claims())), expected);
    }
}

#[test]
fn a_client_gets_one_token_with_its_secret_from_a_server_that_it_trusts() {
    let signer = Signer::new("k", "ES256");
    let keys = Http::start("https", &signer.key_set());
    let trust = format!("ssl.truststore.type=PEM ssl.truststore.location=\"{GOLDEN}/ca.pem\"");
    let server = validating(&keys.url, &[&format!("{PREFIX}.oauthbearer.{}", module(&trust))]);
    let tokens = Http::start("https", &json!({"access_token": signer.token(&claims())}).to_string());
    let set = [
        "sasl.oauthbearer.client.credentials.client.id=id",
        "sasl.oauthbearer.client.credentials.client.secret=hunter2:",
        "sasl.oauthbearer.header.urlencode=true",
        "sasl.oauthbearer.scope=a&b",
        &module(&format!("clientId=overridden extension_cluster=one {trust}")),
    ];
    let client = fetching(&tokens.url, &set);
    let mut peer = Peer::new(&server);
    assert!(peer.log_in(&client).is_ok() && peer.log_in(&client).unwrap().is_reauthentication);
    let mut login = ClientLogin::new(client.clone());
    let handshake = login.begin_if_due(peer.now.monotonic).unwrap();
    let ServerStep::Reply(reply) = Peer::new(&server).take(&handshake[4..]) else { panic!("no reply") };
    assert!(matches!(login.on_frame(peer.now.monotonic, &reply[4..]), Ok(ClientStep::Send(_))), "it needs no job");
    peer.pass(1_000_000);
    assert!(!peer.is_valid(), "the session ends with the token");
    let [request] = &tokens.requests()[..] else { panic!("both logins use one token") };
    assert_has(request, &format!("Basic {}\r\n", BASE64_STANDARD.encode("id:hunter2%3A")));
    assert_has(request, "scope=a%26b&grant_type=client_credentials");

    let error = |set| Peer::new(&server).log_in(&fetching(&tokens.url, set)).unwrap_err().told;
    let distrust = module(&format!("clientId=a clientSecret=b {}", trust.replace("ca.pem", "pinned.pem")));
    let distrust = [distrust.as_str()];
    assert_has(error(&distrust[..]), "as an option of OAuthBearerLoginModule");
    tokens.answer(401, r#"{"error": "invalid_client", "error_description": "hunter2"}"#);
    assert_has(error(&set[..]), "401 Unauthorized (invalid_client); check");
}

#[test]
fn a_client_replaces_its_token_and_reports_a_refused_one_or_a_silent_server() {
    let signer = Signer::new("k", "ES256");
    let keys = file(&signer.key_set());
    let server = validating(&url(&keys), &[]);
    let mut foreign = claims();
    foreign["aud"] = "another".into();
    let lasting = file(&signer.token(&foreign));
    assert_has(Peer::new(&server).log_in(&fetching(&url(&lasting), &[])).unwrap_err().told, "invalid_token");
    foreign["exp"] = (seconds_since_1970() + 3).into();
    let token = file(&signer.token(&foreign));
    let client = fetching(&url(&token), &["sasl.login.refresh.window.factor=0.5"]);
    assert!(Peer::new(&server).log_in(&client).is_err());
    std::fs::write(&token, signer.token(&claims()) + "\n").unwrap();
    let began = Instant::now();
    while Peer::new(&server).log_in(&client).is_err() {
        assert!(began.elapsed() < LOGIN_TIME_MAX);
        std::thread::sleep(LOGIN_RETRY_PAUSE);
    }

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let set = ["sasl.login.read.timeout.ms=20", &module("clientId=a clientSecret=b")];
    let client = fetching(&format!("http://{}", silent.local_addr().unwrap()), &set);
    assert_has(Peer::new(&server).log_in(&client).unwrap_err().told, "timeout");

    // The kernel answers no further client once the queue of a listener is full.
    let address = silent.local_addr().unwrap();
    let refusal = (0..10_000).find_map(|_| TcpStream::connect_timeout(&address, Duration::from_millis(200)).err());
    assert_eq!(refusal.unwrap().kind(), std::io::ErrorKind::TimedOut);
    let client = fetching(&format!("http://{address}"), &["sasl.login.connect.timeout.ms=20", set[1]]);
    assert_has(Peer::new(&server).log_in(&client).unwrap_err().told, "timeout: connect");
}

/// Logs in with these settings of `sasl.oauthbearer.assertion.*`. Returns the form that the token server has got.
fn form_with_assertion(retriever: &str, assertion: &[&str]) -> String {
    let signer = Signer::new("k", "ES256");
    let keys = file(&signer.key_set());
    let http = Http::start("http", &json!({"id_token": signer.token(&claims())}).to_string());
    let mut set: Vec<_> = assertion.iter().map(|setting| format!("sasl.oauthbearer.assertion.{setting}")).collect();
    set.push(format!("sasl.oauthbearer.jwt.retriever.class={PACKAGE}.oauthbearer.{retriever}JwtRetriever"));
    let client = fetching(&http.url, &set.iter().map(String::as_str).collect::<Vec<_>>());
    Peer::new(&validating(&url(&keys), &[])).log_in(&client).unwrap();
    http.requests()[0].lines().last().unwrap().to_owned()
}

#[test]
fn a_client_proves_itself_with_an_assertion() {
    let ready = file("a.b.c\n");
    let form = form_with_assertion("Default", &[&format!("file={}", ready.path().display())]);
    assert!(form.starts_with("grant_type=client_credentials&") && form.ends_with("&client_assertion=a.b.c"), "{form}");

    let signed_claims = |form: &str, keys: &str| KeySet::parse(keys).unwrap().verify(form.rsplit('=').next().unwrap());
    let signer = Signer::new("mine", "ES256");
    let key = BASE64_STANDARD.encode(signer.key.to_pkcs8v1().unwrap());
    let key = file(&format!("-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n"));
    let template = file(r#"{"header": {"kid": "mine", "alg": "none"}, "payload": {"iss": "template", "exp": 1}}"#);
    let key = format!("private.key.file={}", key.path().display());
    let template = format!("template.file={}", template.path().display());
    let names = ["claim.iss=i", "claim.aud=a", "claim.sub=s", "claim.jti.include=true"];
    let rest = ["algorithm=ES256", "claim.exp.seconds=7", "claim.nbf.seconds=2", &key, &template];
    let form = form_with_assertion("JwtBearer", &[&names[..], &rest].concat());
    assert_has(&form, "jwt-bearer&assertion=");
    let found = signed_claims(&form, &signer.key_set()).unwrap();
    let now = found["iat"].as_i64().unwrap();
    let id = found["jti"].as_str().unwrap();
    let expected = json!({"iss":"template", "aud":"a", "sub":"s", "jti":id, "iat":now, "exp":now + 7, "nbf":now - 2});
    assert_eq!(found, expected);

    let path = format!("{GOLDEN}/node-3des.pem");
    let key = tls::private_key_from_pem(&std::fs::read_to_string(&path).unwrap(), Some("key-secret")).unwrap();
    let key = RsaKeyPair::from_pkcs8(key.secret_der()).unwrap();
    let modulus = [&[0], key.public_key().modulus().big_endian_without_leading_zero()].concat();
    let keys = json!({"keys": [{"kty": "RSA", "n": BASE64_STANDARD.encode(modulus), "e": "AQAB"}]}).to_string();
    let set = ["claim.iss=i", "private.key.passphrase=key-secret", &format!("private.key.file={path}")];
    assert_eq!(signed_claims(&form_with_assertion("ClientCredentials", &set), &keys).unwrap()["iss"], "i");
}

#[test]
fn keys_come_through_the_proxy_unless_their_host_is_exempt() {
    let signer = Signer::new("k", "ES256");
    for (exempt, is_proxied) in [("-Dhttp.nonProxyHosts=", true), ("", false), ("-Dhttp.nonProxyHosts=a|*.b", false)] {
        let [provider, proxy] = [(); 2].map(|()| Http::start("http", &signer.key_set()));
        let options = format!("-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={} {exempt}", proxy.address.port());
        let server = validating_with_java(&provider.url, &[], &options).unwrap();
        assert_eq!(verdict(&server, &signer.token(&claims())), "User:alice");
        assert_eq!(proxy.requests().concat().contains(&provider.url), is_proxied, "{exempt}");
        assert_eq!(provider.requests().is_empty(), is_proxied);
    }
    for options in ["-Dhttp.proxyHost=http://localhost", "-Dhttp.proxyHost=localhost -Dhttp.proxyPort=70000"] {
        assert_has(validating_with_java("http://localhost/", &[], options).unwrap_err(), "-Dhttp.proxyPort=NUMBER");
    }
}

#[test]
fn tls_passes_through_the_proxy() {
    let signer = Signer::new("k", "ES256");
    let provider = Http::start("https", &signer.key_set());
    let (port, requests) = start_tunnel(provider.address);
    let options = format!("-Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={port} -Dhttp.nonProxyHosts=");
    let trust = format!("{PREFIX}.oauthbearer.{}", module(&format!("ssl.truststore.location='{GOLDEN}/ca.pem'")));
    let server = validating_with_java(&provider.url, &[&trust], &options).unwrap();
    assert_eq!(verdict(&server, &signer.token(&claims())), "User:alice");
    assert_has(requests.try_recv().unwrap(), &format!("CONNECT {} ", provider.address));
}

#[test]
fn the_options_for_https_restrict_the_tls_to_the_provider() {
    for options in ["-Dhttps.protocols=TLSv1.1", "-Dhttps.cipherSuites=TLS_RSA_WITH_AES_128_CBC_SHA"] {
        assert_has(validating_with_java("https://localhost/", &[], options).unwrap_err(), "leave nothing to use");
    }
}

#[test]
fn the_pause_between_failed_fetches_doubles_up_to_its_limit() {
    let backoff = |prefix| ["ms=10", "max.ms=40"].map(|end| format!("{prefix}.retry.backoff.{end}"));
    let [keys, tokens] = [(); 2].map(|()| Http::start("http", "nothing"));
    let [first, max] = backoff("sasl.oauthbearer.jwks.endpoint");
    let server = validating(&keys.url, &[&first, &max]);
    expect_pauses(&keys, || server.prefetch_keys());
    let [first, max] = backoff("sasl.login");
    let client = fetching(&tokens.url, &[&first, &max, &module("clientId=a clientSecret=b")]);
    expect_pauses(&tokens, || assert!(Peer::new(&server).log_in(&client).is_err()));
}

fn expect_pauses(provider: &Http, begin: impl FnOnce()) {
    let began = Instant::now();
    begin();
    // Without the limit, the last of these waits would time out.
    (0..7).for_each(|_| provider.await_two_requests());
    assert!(began.elapsed() >= Duration::from_millis(10 + 20 + 11 * 40));
}
