//! Manages and uses the node with Kafka's command-line tools.

use super::login::{IssuedToken, Login, TOKEN_OWNER};
use super::secured_node::SecuredNode;
use crate::jvm::{Classes, Runner};
use crate::tools::{CONFIGS, CONSUMER, PRODUCER, TOPICS, need};
use crate::{Result, wait};
use harness::NODE_PATIENCE;
use harness::secured_run::properties_text;
use std::sync::Arc;

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
/// The standard input of each tool.
const RECORD: &str = "a line for the console";
/// The length of a token's HMAC in Base64.
const HMAC_CHARS: usize = 88;

pub(super) struct KafkaTools(Runner);

fn expect_in(printed: &str, expected: &str) -> Result<()> {
    if printed.contains(expected) { Ok(()) } else { Err(format!("{expected} is missing in: {printed}").into()) }
}

impl KafkaTools {
    pub(super) fn start(node: &SecuredNode) -> Result<KafkaTools> {
        let allowed = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={}", node.token_endpoint());
        Runner::start_with(&[allowed], &Arc::new(Classes::compile()?), &node.file("java.log")).map(KafkaTools)
    }

    pub(super) fn java(&mut self) -> &mut Runner {
        &mut self.0
    }

    pub(super) fn finish(self) -> Result<()> {
        self.0.finish()
    }

    /// Returns what the tool has printed. `line` has its arguments, with spaces between them.
    pub(super) fn run(&mut self, node: &SecuredNode, login: &Login, class: &str, line: &str) -> Result<String> {
        let file = node.file("client.properties").display().to_string();
        std::fs::write(&file, properties_text(&login.java_settings(node)) + "fetch.max.wait.ms=20\n")?;
        let address = node.address(login.listener).to_string();
        let mut words = vec!["--bootstrap-server", &address, "--command-config", &file];
        words.extend(line.split(' '));
        Ok(need(self.0.tool(class, &words, RECORD)?, &format!("{class} {line} as {}", login.user))?.out)
    }

    pub(super) fn set_up(&mut self, node: &SecuredNode) -> Result<IssuedToken> {
        let mut as_admin = |class: &str, line: &str| self.run(node, &Login::admin(), class, line);
        as_admin(CONFIGS, "--alter --user sam --add-config SCRAM-SHA-256=[password=sam-secret]")?;
        as_admin(CONFIGS, "--alter --user sue --add-config SCRAM-SHA-512=[iterations=4100,password=sue-secret]")?;
        expect_in(&as_admin(CONFIGS, "--describe --user sue")?, "SCRAM-SHA-512=iterations=4100")?;
        let principals = format!("--owner-principal User:{TOKEN_OWNER} --renewer-principal User:admin");
        let table = as_admin(TOKENS, &format!("--create --max-life-time-period -1 {principals}"))?;
        let words: Vec<&str> = table.split_whitespace().collect();
        let found = words.windows(2).find(|pair| pair[1].len() == HMAC_CHARS);
        let found = found.ok_or_else(|| format!("no token is in: {table}"))?;
        let token = IssuedToken { id: found[0].to_owned(), hmac: found[1].to_owned() };
        as_admin(TOKENS, &format!("--renew --renew-time-period -1 --hmac {}", token.hmac))?;
        expect_in(&as_admin(TOKENS, &format!("--describe --owner-principal User:{TOKEN_OWNER}"))?, &token.id)?;
        for Login { user, .. } in Login::of_every_kind(token.clone()) {
            let own = format!("--topic {user}- --group {user}- --resource-pattern-type prefixed");
            as_admin(ACLS, &format!("--add --allow-principal User:{user} --operation All {own}"))?;
        }
        as_admin(ACLS, "--add --allow-principal User:* --operation Describe --cluster")?;
        Ok(token)
    }

    /// Leaves the topic `USER-tools` with one record.
    pub(super) fn use_as(&mut self, node: &SecuredNode, login: &Login) -> Result<()> {
        let name = format!("{}-tools", login.user);
        let mut run = |class: &str, line: &str| self.run(node, login, class, &format!("--topic {name} {line}"));
        run(TOPICS, "--create --config retention.bytes=123456789")?;
        expect_in(&run(CONFIGS, "--describe")?, "retention.bytes=123456789")?;
        expect_in(&run(ACLS, "--list --resource-pattern-type match")?, &format!("User:{}", login.user))?;
        run(PRODUCER, "--timeout 0")?;
        expect_in(
            &run(CONSUMER, &format!("--group {name} --from-beginning --max-messages 1 --timeout-ms 30000"))?,
            RECORD,
        )
    }

    pub(super) fn revoke(&mut self, node: &SecuredNode, token: &IssuedToken) -> Result<()> {
        let expire = format!("--expire --expiry-time-period -1 --hmac {}", token.hmac);
        let delete = "--alter --user sam --delete-config SCRAM-SHA-256";
        for (login, class, line) in [
            (Login::with_token(token.clone()), TOKENS, expire.as_str()),
            (Login::with_password("sam", "SCRAM-SHA-256"), CONFIGS, delete),
        ] {
            login.connect(node)?;
            self.run(node, &Login::admin(), class, line)?;
            wait::until("the login to fail", NODE_PATIENCE, || Ok(login.is_refused(node)?.then_some(())))?;
        }
        Ok(())
    }
}
