//! SCRAM (RFC 5802) as Kafka speaks it: without channel binding, and with the extension `tokenauth`.

pub(crate) mod client;
pub(crate) mod keys;
pub(crate) mod server;
pub(crate) mod tokens;

/// The header `n,,` in Base64: no channel binding, and no authorization id.
const EMPTY_BINDING: &str = "biws";

fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape_name(escaped: &str) -> Option<String> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && escape_name(&name) == escaped).then_some(name)
}

/// Takes the GS2 header off a first message, also of OAUTHBEARER. Returns the authorization id, which may be empty, and
/// the rest.
pub(crate) fn split_header(message: &str) -> Option<(String, &str)> {
    let (id, rest) = message.strip_prefix("n,")?.split_once(',')?;
    Some((if id.is_empty() { String::new() } else { unescape_name(id.strip_prefix("a=")?)? }, rest))
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    debug_assert_eq!(one.len(), other.len());
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests {
    use super::client::{Challenge, ClientStart};
    use super::server::{AwaitedProof, ClientFirst};
    use super::*;
    use crate::ScramMechanism::Sha256;
    use crate::{salted_password, scram_credential};
    use base64::prelude::{BASE64_STANDARD, Engine};

    // The example of RFC 7677, section 3.
    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";

    fn start() -> ClientStart {
        ClientStart::new(Sha256, "user", false, CLIENT_NONCE.to_owned())
    }

    fn challenged() -> (AwaitedProof, String, Vec<u8>) {
        let salt = BASE64_STANDARD.decode(SALT).unwrap();
        let salted = salted_password(Sha256, "pencil", &salt, 4096);
        let first = ClientFirst::parse(Sha256, &start().message()).unwrap();
        let (server, challenge) = first.challenge(scram_credential(Sha256, &salted, &salt, 4096), SERVER_NONCE);
        (server, challenge, salted)
    }

    #[test]
    fn both_sides_send_the_messages_of_the_rfc() {
        let (server, challenge, salted) = challenged();
        let (client, proof) = start().on_challenge(&challenge).unwrap().prove(&salted);
        assert!(proof.ends_with("k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{proof}");
        let signature = server.verify(&proof).unwrap();
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert!(client.verify(&signature).is_ok());
        assert!(client.verify(&signature.replace("6r", "7r")).is_err() && client.verify("v=").is_err());
    }

    #[test]
    fn a_proof_counts_only_with_the_nonce_of_this_login_and_in_its_full_length() {
        let (server, challenge, salted) = challenged();
        let key = Sha256.client_key(&salted);
        let passes = |binding: &str, nonce: &str, length: usize| {
            let unproved = format!("c={binding},r={nonce}");
            let signed = format!("n=user,r={CLIENT_NONCE},{challenge},{unproved}");
            let mut proof = xor(&key, &Sha256.hmac(&Sha256.hash(&key), signed.as_bytes()));
            proof.resize(length, 0);
            server.verify(&format!("{unproved},p={}", BASE64_STANDARD.encode(proof))).is_ok()
        };
        let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
        assert!(passes("biws", &nonce, 32) && passes("biws", &format!("{CLIENT_NONCE}{nonce}"), 32));
        assert!(!passes("biws", CLIENT_NONCE, 32) && !passes("biws", &format!("x{nonce}"), 32));
        assert!(!passes("eSws", &nonce, 32) && !passes("biws", &nonce, 0) && !passes("biws", &nonce, 33));
    }

    #[test]
    fn a_client_refuses_a_weak_a_costly_and_a_foreign_challenge() {
        let read = |nonce: &str, rounds: i32| -> Option<Challenge> {
            start().on_challenge(&format!("r={nonce}x,s={SALT},i={rounds}")).ok()
        };
        assert!(read(CLIENT_NONCE, 16384).is_some() && read("other", 4096).is_none());
        assert!(read(CLIENT_NONCE, 4095).is_none() && read(CLIENT_NONCE, i32::MAX).is_none());
    }

    #[test]
    fn names_with_commas_and_equals_signs_are_escaped() {
        assert_eq!(unescape_name(&escape_name("a=2C,b")).as_deref(), Some("a=2C,b"));
        assert_eq!([unescape_name("a=b"), unescape_name("")], [None, None]);
    }
}
