//! Clients and nodes log in with SASL. An operator adds, changes and removes SCRAM users during the faults.

use super::permits::Permit;
use super::permits::Verdict::{self, Admitted, Refused};
use super::visitor::{Change, Rules, Terms, Visits};
use crate::multi_node::security::{ITERATIONS, OPERATOR, SALT, Security, account, password_of};
use crate::multi_node::{CONTROLLER_PORT, ClusterScenario};
use crate::part::{Part, Required};
use base::Random;
use counters::Counter;
use sasl::{Mechanism, ScramMechanism, salted_password};
use wire::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::messages::{AlterUserScramCredentialsRequest, ApiVersionsRequest};
use workloads::{VersionedRequest, pick};

const RENEWALS: &str = "re-authentications";
const TERMS: Terms = Terms {
    refused: "wrong passwords refused",
    tried_unready: "logins tried at a node that was not ready",
    revoked: "removed passwords refused",
    granted: "new passwords accepted",
    counters: &[(Counter::Logins, "logins"), (Counter::Reauthentications, RENEWALS)],
};
pub const REQUIRED: Required = Required {
    usual: &[
        TERMS.refused,
        TERMS.tried_unready,
        TERMS.revoked,
        TERMS.granted,
        RENEWALS,
        "re-authentications of clients",
    ],
    rare: &[],
};

const OLD: &str = "old";
const NEW: &str = "new";

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.security = Security::with_logins(&mut scenario.settings, &mut random);
    let hash = pick(&mut random, &ScramMechanism::ALL);
    let scram = |user, password, at_first| login(Mechanism::Scram(hash), user, password, at_first);
    let wrong = || {
        [login(Mechanism::Plain, OPERATOR, NEW, Refused), scram("steady", NEW, Refused), scram("nobody", OLD, Refused)]
    };
    let right = [login(Mechanism::Plain, OPERATOR, &password_of(OPERATOR), Admitted), scram("steady", OLD, Admitted)];
    let lasting =
        wrong().into_iter().map(|permit| permit.at_port(CONTROLLER_PORT)).chain(wrong()).chain(right).collect();
    let changes = vec![
        Change { request: set_password(hash, &["added"], NEW), permits: vec![scram("added", NEW, Refused)] },
        Change {
            request: set_password(hash, &["changed"], NEW),
            permits: vec![scram("changed", OLD, Admitted), scram("changed", NEW, Refused)],
        },
        Change { request: remove(hash, "removed"), permits: vec![scram("removed", OLD, Admitted)] },
    ];
    let setup = vec![set_password(hash, &["steady", "changed", "removed"], OLD)];
    Box::new(Visits::new(Rules { terms: &TERMS, setup, lasting, changes, audit: |_| Ok(()) }, scenario, random))
}

fn login(mechanism: Mechanism, user: &str, password: &str, at_first: Verdict) -> Permit {
    let who = format!("the user `{user}` with {} and the password `{password}`", mechanism.name());
    Permit::new(
        &who,
        account(mechanism, user, password),
        VersionedRequest::new(0, ApiVersionsRequest::default()),
        at_first,
    )
}

fn set_password(hash: ScramMechanism, users: &[&str], password: &str) -> VersionedRequest {
    let salted = salted_password(hash, password, SALT, ITERATIONS);
    let upsertion = |user: &&str| ScramCredentialUpsertion {
        name: (*user).into(),
        mechanism: hash.code(),
        iterations: ITERATIONS,
        salt: SALT.into(),
        salted_password: salted.clone().into(),
        ..Default::default()
    };
    let upsertions = users.iter().map(upsertion).collect();
    VersionedRequest::new(0, AlterUserScramCredentialsRequest { upsertions, ..Default::default() })
}

fn remove(hash: ScramMechanism, user: &str) -> VersionedRequest {
    let deletions = vec![ScramCredentialDeletion { name: user.into(), mechanism: hash.code(), ..Default::default() }];
    VersionedRequest::new(0, AlterUserScramCredentialsRequest { deletions, ..Default::default() })
}
