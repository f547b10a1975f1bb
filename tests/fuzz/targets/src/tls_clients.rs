//! What a client can send inside TLS. Mutated bytes fail at the encryption, so a real client encrypts the input.

use crate::depth::reached;
use crate::golden;
use arena::Arena;
use base::{CoreId, ListenerId, Now, Random, Work};
use der::{Decode, Reader, SliceReader, asn1::AnyRef};
use net::sim::{SimFaults, SimNetwork, SimPeer, SimStreams};
use net::{StreamEvent, Streams, TlsNews};
use settings::SecurityProperties;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use tls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tls::rustls::crypto::cipher::{MessageEncrypter, OutboundPlainMessage};
use tls::rustls::pki_types::{CertificateDer, pem::PemObject};
use tls::rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use tls::rustls::{ClientConfig, ClientConnection, ConnectionTrafficSecrets, ProtocolVersion, SupportedCipherSuite};
use tls::{CONTENT_MAX, Certificate, ClientTls, RECORD_MAX, Side};

const ARENA_BYTES: usize = 1 << 20;
const OPERATIONS_A_TURN: usize = 64;
const FLIGHTS_MAX: usize = 8;
const RECORDS_MAX: usize = 40;
const PIECES_MAX: usize = 200;

/// The types of records. `UNSEALED` stands for bytes that the client sends as they are.
const PADDING: u8 = 0;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
const UNSEALED: u8 = 255;

/// One for each layout of records.
const SUITES: [&str; 3] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
];

fn properties(file_setting: &str, file: &str, others: &[(&str, &str)]) -> SecurityProperties {
    let path = golden::path(file).display().to_string();
    let pairs = others.iter().copied().chain([(file_setting, path.as_str())]);
    SecurityProperties::of_client(pairs.map(|(name, value)| (format!("ssl.{name}"), value.to_owned()))).expect("valid")
}

fn server(settings: &[(&str, &str)]) -> Side {
    Side::server(properties("keystore.location", "tls/node-renewed.pem", settings)).expect("valid stores")
}

fn client(suite: u8) -> ClientConfig {
    static CLIENTS: LazyLock<[ClientTls; SUITES.len()]> = LazyLock::new(|| {
        let with = |suite| properties("truststore.location", "tls/ca.pem", &[("cipher.suites", suite)]);
        SUITES.map(|suite| ClientTls::new(&with(suite)).expect("a valid trust store"))
    });
    ClientConfig::clone(&CLIENTS[usize::from(suite) % SUITES.len()].config())
}

/// A listener with one client, on the simulated network.
struct Listener {
    streams: SimStreams,
    side: Side,
    peer: SimPeer,
    is_secured: bool,
    has_failed: bool,
    received: Vec<u8>,
}

impl Listener {
    fn new(side: Side) -> Listener {
        let address = SocketAddr::from(([127, 0, 0, 1], 9093));
        let network = SimNetwork::new(Random::from_seed(1), SimFaults::none());
        let mut streams = SimStreams::new(network.clone(), Arena::heap(CoreId(0), ARENA_BYTES), Now::default());
        streams.listen(ListenerId(0), address).expect("nobody listens yet");
        let peer = network.connect(address, address).expect("the core listens");
        Listener { streams, side, peer, is_secured: false, has_failed: false, received: Vec::new() }
    }

    /// The client sends these bytes, and the listener works until nothing is left.
    fn take(&mut self, bytes: &[u8]) {
        self.peer.write(bytes);
        let mut events = Vec::new();
        while self.streams.poll(Now::default(), OPERATIONS_A_TURN, &mut events) + events.len() > 0 {
            events.drain(..).for_each(|event| self.on_event(event));
            self.streams.flush(Now::default());
        }
    }

    fn on_event(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Opened { stream, .. } => self.streams.start_tls(stream, self.side.clone()),
            StreamEvent::Received { bytes, .. } => self.received.extend_from_slice(&bytes),
            StreamEvent::Tls { news, .. } => match *news {
                TlsNews::Step(mut step) => {
                    step.run();
                    self.is_secured |= self.streams.on_handshake_step(*step).is_some();
                }
                TlsNews::Failed { cause, .. } => {
                    assert!(!cause.to_string().contains(char::is_control), "the cause fits into one log line");
                    self.has_failed = true;
                }
            },
            _ => {}
        }
    }

    /// `None` if the listener refuses the client.
    fn shake_hands(&mut self, config: ClientConfig) -> Option<ClientConnection> {
        let host = tls::server_name("localhost").expect("a host name");
        let mut client = ClientConnection::new(Arc::new(config), host).expect("a valid configuration");
        for _ in 0..FLIGHTS_MAX {
            let mut flight = Vec::new();
            while client.write_tls(&mut flight).expect("a list takes all") > 0 {}
            self.take(&flight);
            if self.has_failed {
                return None;
            }
            let answer = self.peer.read();
            let mut unread = &answer[..];
            while !unread.is_empty() {
                client.read_tls(&mut unread).expect("the client has room");
                client.process_new_packets().expect("the listener's answer is valid");
            }
            if self.is_secured && !client.is_handshaking() {
                return Some(client);
            }
        }
        panic!("the handshake neither ends nor fails");
    }
}

/// Encrypts records of any type with the keys of a client.
struct Sealer {
    encrypter: Box<dyn MessageEncrypter>,
    sequence: u64,
}

impl Sealer {
    fn new(client: ClientConnection) -> Sealer {
        use ConnectionTrafficSecrets::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305};
        let suite = client.negotiated_cipher_suite().expect("the handshake has ended");
        let (sequence, secrets) = client.dangerous_extract_secrets().expect("the configuration allows it").tx;
        let (Aes128Gcm { key, iv } | Aes256Gcm { key, iv } | Chacha20Poly1305 { key, iv }) = secrets else {
            unreachable!("the suites have no other cipher")
        };
        let encrypter = match suite {
            SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
            SupportedCipherSuite::Tls12(suite) => {
                let (fixed, explicit) = iv.as_ref().split_at(suite.aead_alg.key_block_shape().fixed_iv_len);
                suite.aead_alg.encrypter(key, fixed, explicit)
            }
        };
        let mut sealer = Sealer { encrypter, sequence: 0 };
        // AWS-LC checks the nonces of a key, and expects them from the first record on.
        while sealer.sequence < sequence {
            sealer.seal(DATA, &[]);
        }
        sealer
    }

    fn seal(&mut self, kind: u8, content: &[u8]) -> Vec<u8> {
        let plain =
            OutboundPlainMessage { typ: kind.into(), version: ProtocolVersion::TLSv1_2, payload: content.into() };
        let record = self.encrypter.encrypt(plain, self.sequence).expect("any content can be encrypted");
        self.sequence += 1;
        record.encode()
    }
}

/// The application's bytes in a record. In TLS 1.3, the last byte before the padding is the true type.
fn data_of(kind: u8, content: &[u8]) -> &[u8] {
    match (kind, content.iter().rposition(|byte| *byte != PADDING)) {
        (DATA, _) => content,
        (PADDING, Some(last)) if content[last] == DATA => &content[..last],
        _ => &[],
    }
}

/// The input has a suite, a size of pieces, and records. Each record has a type, a number of repetitions, a length,
/// and the bytes to repeat. The listener delivers all data before the first unusual record, and invents none.
pub fn tls_records(data: &[u8]) {
    static SERVER: LazyLock<Side> = LazyLock::new(|| server(&[]));
    let Some((&[suite, piece], mut rest)) = data.split_first_chunk() else { return };
    let mut listener = Listener::new(SERVER.clone());
    let mut sealer = Sealer::new(listener.shake_hands(client(suite)).expect("the listener takes any client"));
    let mut stream = Vec::new();
    let mut sent = Vec::new();
    let mut unusual_from = None;
    for _ in 0..RECORDS_MAX {
        let Some((&[kind, repetitions, len], after)) = rest.split_first_chunk() else { break };
        let Some((part, after)) = after.split_at_checked(len.into()) else { break };
        rest = after;
        let mut content = part.repeat(repetitions.into());
        content.truncate(RECORD_MAX);
        if kind != DATA || content.len() > CONTENT_MAX {
            unusual_from.get_or_insert(sent.len());
        }
        sent.extend_from_slice(data_of(kind, &content));
        stream.extend(if kind == UNSEALED { content } else { sealer.seal(kind, &content) });
    }
    let piece_len = (1 + usize::from(piece).pow(2)).max(stream.len() / PIECES_MAX);
    stream.chunks(piece_len).for_each(|piece| listener.take(piece));
    assert!(sent.starts_with(&listener.received), "the listener delivers other data than the client has sent");
    assert!(listener.received.len() >= unusual_from.unwrap_or(sent.len()), "the listener holds data back");
    if !listener.received.is_empty() {
        reached();
    }
}

pub fn tls_records_seeds() -> Vec<Vec<u8>> {
    let record = |kind, repetitions, part: &[u8]| [&[kind, repetitions, part.len() as u8], part].concat();
    let data = record(DATA, 1, b"request");
    let longest = record(DATA, 128, &[7; CONTENT_MAX / 128]);
    let close_notify = record(ALERT, 1, &[1, 0]);
    let user_canceled = record(ALERT, 1, &[1, 90]);
    let split_key_update = [record(HANDSHAKE, 1, &[24, 0]), record(HANDSHAKE, 1, &[0, 1, 1])].concat();
    let padded = record(PADDING, 1, &[7, DATA, PADDING]);
    let forged = record(UNSEALED, 9, &[DATA, 3, 3, 0, 40]);
    let mut seeds = Vec::new();
    for middle in [longest, close_notify, user_canceled, split_key_update, padded, forged] {
        for suite in 0..SUITES.len() as u8 {
            seeds.extend([2, 200].map(|piece| [&[suite, piece], &data[..], &middle, &data].concat()));
        }
    }
    seeds
}

/// A row of `tests/golden/tls/chains.tsv`.
struct ChainCase {
    server: Side,
    key: Arc<dyn SigningKey>,
    chain: Vec<CertificateDer<'static>>,
}

/// The rows whose keys rustls can sign with.
static CHAINS: LazyLock<Vec<ChainCase>> = LazyLock::new(|| {
    let case = |line: &str| {
        let [.., key, chain, trusted] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let chain = chain.replace("CERTIFICATE-----", "CERTIFICATE-----\n").replace("-----END", "\n-----END");
        Some(ChainCase {
            key: any_supported_type(&tls::private_key_from_pem(key, None).expect("a key")).ok()?,
            chain: CertificateDer::pem_slice_iter(chain.as_bytes()).map(|der| der.expect("a certificate")).collect(),
            server: server(&[("truststore.certificates", trusted), ("client.auth", "required")]),
        })
    };
    String::from_utf8(golden::file("tls/chains.tsv")).expect("text").lines().filter_map(case).collect()
});

/// What the issuer of a certificate has signed.
fn signed_part(certificate: &[u8]) -> der::Result<&[u8]> {
    SliceReader::new(AnyRef::from_der(certificate)?.value())?.tlv_bytes()
}

/// The input has a suite, the number of a trust store with its client's key, and certificates. No client gets in with
/// a certificate that was changed after its signing.
pub fn certificate_chain(data: &[u8]) {
    let Some((&[suite, number], mut rest)) = data.split_first_chunk() else { return };
    let case = &CHAINS[usize::from(number) % CHAINS.len()];
    let mut chain = Vec::new();
    while !rest.is_empty() {
        let der = SliceReader::new(rest).and_then(|mut reader| reader.tlv_bytes()).unwrap_or(rest);
        rest = &rest[der.len()..];
        chain.push(CertificateDer::from(der.to_vec()));
    }
    let Some(own) = chain.first().cloned() else { return };
    let mut config = client(suite);
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, case.key.clone())));
    if Listener::new(case.server.clone()).shake_hands(config).is_some() {
        let mut issued = CHAINS.iter().flat_map(|case| &case.chain);
        assert!(issued.any(|known| signed_part(known) == signed_part(&own)), "a forged certificate is accepted");
    }
    if Certificate::parse(&own).is_ok() {
        reached();
    }
}

pub fn certificate_chain_seeds() -> Vec<Vec<u8>> {
    let seed = |(case, number): (&ChainCase, u8)| {
        let suite = number % SUITES.len() as u8;
        [suite, number].into_iter().chain(case.chain.iter().flat_map(|der| der.to_vec())).collect()
    };
    CHAINS.iter().zip(0..=u8::MAX).map(seed).collect()
}
