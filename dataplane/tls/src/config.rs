//! Kafka's `ssl.*` settings as configurations of rustls.

use crate::algorithms::p521::P521;
use crate::algorithms::pss_keys;
use crate::error::TlsError;
use crate::expiry::{CertificateExpiry, ListExpiry, expiries, list_expiries};
use crate::identity::certificate::Certificate;
use crate::identity::principal_rules::PrincipalRules;
use crate::identity::revocation::RevocationFile;
use crate::identity::verifier::{ClientVerifier, ServerVerifier};
use crate::java_limits::{JavaLimits, ensure_revocation_lists};
use crate::stores;
use crate::stores::contents::KeyEntry;
use base::Principal;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, ServerSessionMemoryCache};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SignatureScheme, SupportedCipherSuite, SupportedProtocolVersion};
use settings::SecurityProperties;
use std::sync::Arc;

/// Sessions of one listener that clients can resume.
const RESUMABLE_SESSIONS: usize = 4096;

/// The TLS of a listener. A clone is cheap.
#[derive(Clone, Debug)]
pub struct ServerTls {
    config: Arc<ServerConfig>,
    keys: Arc<OwnKeys>,
    expiries: Arc<[CertificateExpiry]>,
    revocation: Option<Arc<RevocationFile>>,
    rules: Arc<PrincipalRules>,
    allows_new_subject: bool,
    allows_fewer_names: bool,
}

impl ServerTls {
    /// Reads the stores.
    pub fn new(properties: &SecurityProperties) -> Result<ServerTls, TlsError> {
        let limits = JavaLimits::of(properties, "server")?;
        let (provider, versions) = algorithms(properties, &limits)?;
        let revocation = RevocationFile::open(properties)?;
        let entries = stores::own_keys(properties)?;
        let trusted = stores::trusted(properties)?;
        let expiries = expiries(&entries, trusted.as_deref().unwrap_or_default()).into();
        let keys = OwnKeys::new(entries, &provider)?;
        if keys.0.is_empty() {
            return Err(TlsError::new("TLS needs a key and a certificate; set ssl.keystore.location"));
        }
        let builder = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions)?;
        let client_auth = client_auth(properties);
        let mut config;
        if client_auth == "none" {
            config = builder.with_no_client_auth().with_cert_resolver(keys.clone());
            config.session_storage = ServerSessionMemoryCache::new(RESUMABLE_SESSIONS);
            config.send_tls13_tickets = 1;
        } else {
            ensure_revocation_lists(properties)?;
            let trusted = trusted.unwrap_or_else(stores::trusted_by_host);
            let verifier = ClientVerifier::new(trusted, revocation.clone(), &provider, client_auth != "requested")?;
            config = builder.with_client_cert_verifier(Arc::new(verifier)).with_cert_resolver(keys.clone());
            // A client could go on resuming after its certificate has expired or was revoked.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        config.ignore_client_order = !properties.list("ssl.cipher.suites").is_empty();
        config.require_ems |= limits.needs_extended_master_secret;
        config.enable_secret_extraction = true;
        let rules = PrincipalRules::parse(properties.text("ssl.principal.mapping.rules").unwrap_or("DEFAULT"))?;
        // With SASL, the login names the principal.
        let rules = if properties.protocol().has_sasl() { PrincipalRules::parse("DEFAULT")? } else { rules };
        Ok(ServerTls {
            config: Arc::new(config),
            keys,
            expiries,
            revocation,
            rules: Arc::new(rules),
            allows_new_subject: properties.flag("ssl.allow.dn.changes"),
            allows_fewer_names: properties.flag("ssl.allow.san.changes"),
        })
    }

    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    pub fn expiries(&self) -> &[CertificateExpiry] {
        &self.expiries
    }

    /// Reads the revocation lists again if their file has changed.
    pub fn list_expiries(&self) -> Vec<ListExpiry> {
        self.revocation.as_deref().map(list_expiries).unwrap_or_default()
    }

    /// The principal of a client that has shown this chain in a successful handshake.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Principal, TlsError> {
        let Some(der) = chain.and_then(<[_]>::first) else { return Ok(Principal::anonymous()) };
        let subject = Certificate::parse(der)?.subject();
        Ok(Principal::user(&self.rules.name(&subject)?))
    }

    /// Kafka's rule for a key store that an administrator sets while the node runs: it keeps the node's names.
    pub fn check_renewal(&self, newer: &ServerTls) -> Result<(), TlsError> {
        for (old, new) in self.keys.certificates().zip(newer.keys.certificates()) {
            if !newer.allows_new_subject && old.subject().to_lowercase() != new.subject().to_lowercase() {
                return Err(TlsError::new(format!(
                    "the new certificate has the subject {:?} instead of {:?}; keep it, or set ssl.allow.dn.changes",
                    new.subject(),
                    old.subject()
                )));
            }
            let names = new.alternative_names().unwrap_or_default();
            if !newer.allows_fewer_names && !old.alternative_names().iter().flatten().all(|name| names.contains(name)) {
                return Err(TlsError::new(
                    "the new certificate lacks a subjectAltName of the old one; keep all, or set ssl.allow.san.changes",
                ));
            }
        }
        Ok(())
    }
}

pub(crate) fn client_auth(properties: &SecurityProperties) -> String {
    properties.text("ssl.client.auth").unwrap_or("none").to_lowercase()
}

/// The TLS of connections that this side opens. A clone is cheap.
#[derive(Clone, Debug)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Reads the stores.
    pub fn new(properties: &SecurityProperties) -> Result<ClientTls, TlsError> {
        let limits = JavaLimits::of(properties, "client")?;
        let (provider, versions) = algorithms(properties, &limits)?;
        ensure_revocation_lists(properties)?;
        let trusted = stores::trusted(properties)?.unwrap_or_else(stores::trusted_by_host);
        let checks_host = properties.text("ssl.endpoint.identification.algorithm") != Some("");
        let verifier = ServerVerifier::new(trusted, RevocationFile::open(properties)?, &provider, checks_host);
        let mut config = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(OwnKeys::new(stores::own_keys(properties)?, &provider)?);
        config.resumption = Resumption::disabled();
        config.require_ems |= limits.needs_extended_master_secret;
        config.enable_secret_extraction = true;
        Ok(ClientTls(Arc::new(config)))
    }

    pub fn config(&self) -> Arc<ClientConfig> {
        self.0.clone()
    }
}

/// The name that the certificate of this host must have.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| TlsError::new(format!("{host:?} is no host name or IP address; correct the address")))
}

/// The enabled cipher suites, and the versions that have one. Names that rustls lacks are left out.
fn algorithms(
    properties: &SecurityProperties,
    limits: &JavaLimits<'_>,
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), TlsError> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.kx_groups.push(&P521);
    if !limits.named_groups.is_empty() {
        let is_named = |name: &str| limits.named_groups.iter().any(|named| named.eq_ignore_ascii_case(name));
        provider.kx_groups.retain(|group| group.name().as_str().is_some_and(is_named));
    }
    if provider.kx_groups.is_empty() {
        return Err(TlsError::new("-Djdk.tls.namedGroups leaves nothing to use; add x25519, secp256r1 or secp384r1"));
    }
    let known = provider.cipher_suites.clone();
    let suites = Some(properties.list("ssl.cipher.suites")).filter(|own| !own.is_empty());
    let suites = suites.as_ref().unwrap_or(&limits.cipher_suites);
    if !suites.is_empty() {
        let find = |name: &&str| known.iter().copied().find(|suite| java_name(suite) == *name);
        provider.cipher_suites = suites.iter().filter_map(find).collect();
    }
    let enabled = Some(properties.list("ssl.enabled.protocols")).filter(|own| !own.is_empty());
    let enabled = enabled.as_ref().unwrap_or(&limits.protocols);
    let versions: Vec<_> = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)]
        .into_iter()
        .filter_map(|(name, version)| (enabled.is_empty() || enabled.contains(&name)).then_some(version))
        .filter(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version))
        .collect();
    if versions.is_empty() {
        return Err(TlsError::new(format!(
            "ssl.enabled.protocols and ssl.cipher.suites, or their Java options, leave nothing to use; enable TLSv1.2 or \
             TLSv1.3, with one of {}",
            known.iter().map(java_name).collect::<Vec<_>>().join(", ")
        )));
    }
    Ok((Arc::new(provider), versions))
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// The keys of this side. A handshake uses the first one that suits the peer.
#[derive(Debug)]
struct OwnKeys(Vec<OwnKey>);

#[derive(Debug)]
struct OwnKey {
    signer: Arc<CertifiedKey>,
    chain: Vec<Certificate>,
}

impl OwnKey {
    fn new(KeyEntry { key, chain }: KeyEntry, provider: &CryptoProvider) -> Result<OwnKey, TlsError> {
        let refusal = |cause| TlsError::new(format!("the private key for {:?} {cause}", chain[0].subject()));
        let key = pss_keys::load(&key, chain[0].key_info())
            .or_else(|| provider.key_provider.load_private_key(key).ok())
            .ok_or_else(|| {
                refusal("is not supported; use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")
            })?;
        if key.public_key().is_some_and(|public| *public != chain[0].public_key()) {
            return Err(refusal("does not belong to this certificate; put the key's own certificate first"));
        }
        Ok(OwnKey {
            signer: Arc::new(CertifiedKey::new(chain.iter().map(|it| it.der().clone()).collect(), key)),
            chain,
        })
    }
}

impl OwnKeys {
    /// Leaves out keys that cannot be used, if another one remains.
    fn new(entries: Vec<KeyEntry>, provider: &CryptoProvider) -> Result<Arc<OwnKeys>, TlsError> {
        let mut keys: Vec<_> = entries.into_iter().map(|entry| OwnKey::new(entry, provider)).collect();
        if keys.iter().any(Result::is_ok) {
            keys.retain(Result::is_ok);
        }
        Ok(Arc::new(OwnKeys(keys.into_iter().collect::<Result<_, _>>()?)))
    }

    fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.0.iter().map(|key| &key.chain[0])
    }

    /// Without a key that suits, the first one gives the peer an error that names the cause.
    fn choose(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let drawbacks = |key: &&OwnKey| {
            let has_unknown_issuer = !key.chain.iter().any(|certificate| certificate.has_issuer_among(authorities));
            (key.signer.key.choose_scheme(schemes).is_none(), has_unknown_issuer)
        };
        self.0.iter().min_by_key(drawbacks).map(|key| key.signer.clone())
    }
}

impl ResolvesServerCert for OwnKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(&[], hello.signature_schemes())
    }
}

impl ResolvesClientCert for OwnKeys {
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(authorities, schemes)
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
