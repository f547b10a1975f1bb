//! Chains of certificates against the verdicts of JDK 17, in tests/golden/tls/chains.tsv.

use crate::common::{connect_to, golden, properties};
use pollux_tls::Side;

/// The JDK accepts these, and Pollux refuses them on both sides (dataplane/TLS.md#what-stays-refused).
const REFUSED: [&str; 9] = [
    "version 1 outside of the anchor's constraint",
    "CA:TRUE outside of the anchor's constraint",
    "any usage outside of the anchor's constraint",
    "version 1 below an intermediate, outside of the anchor's constraint",
    "DNS name outside of the anchor's constraint",
    "issuer of version 1",
    "SHA-1",
    "PSS with SHA-1",
    "RSA with 1024 bits",
];
const REFUSED_AS_SERVER: &str = "wildcard for an excluded host";
const NEEDS_TLS13: &str = "key for PSS";

#[test]
fn chains_get_the_verdict_of_the_jdk_and_a_true_reason() {
    let table = std::fs::read_to_string(golden("chains.tsv")).unwrap();
    assert!(table.lines().count() > 60);
    let mut wrong = Vec::new();
    for (line, version) in table.lines().flat_map(|line| ["TLSv1.2", "TLSv1.3"].map(|version| (line, version))) {
        let columns: Vec<_> = line.split('\t').collect();
        let [as_client, as_server, name, reason, host, key, chain, trusted] = columns[..] else { panic!("{line}") };
        if name == NEEDS_TLS13 && version == "TLSv1.2" {
            continue;
        }
        let shown =
            format!("keystore.key={key}|keystore.certificate.chain={chain}|trust=ca.pem|enabled.protocols={version}");
        let checking = format!("key=node-renewed.pem|truststore.certificates={trusted}|client.auth=required");
        let mut compare = |role, server: &str, client: &str, host, is_accepted: bool| {
            let is_accepted = is_accepted && !REFUSED.contains(&name);
            match connect_to(Side::server(properties(server)).unwrap(), client, host) {
                Ok(_) if is_accepted => {}
                Err(error) if !is_accepted && error.to_string().contains(reason) => {}
                other => wrong.push(format!("{name}, as {role} with {version}: {:?}", other.map(|_| "accepted"))),
            }
        };
        compare("client", &checking, &shown, "localhost", as_client == "accepted");
        compare("server", &shown, &checking, host, as_server == "accepted" && name != REFUSED_AS_SERVER);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
