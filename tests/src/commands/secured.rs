//! `pollux cluster`, `user` and `acl`, TLS and logins. They change or judge a whole node, so they share one of their own.

use super::invocation::{Invocation, PATIENCE, expect_equal, expect_text};
use super::operations::{self, Operators};
use super::topics::{column, named};
use crate::cases::case::{CaseContext, Skip};
use crate::{Result, wait};
use harness::secured_run::{STORE_PASSWORD, SecuredRun, texts_of, tls_file};
use harness::{BrokerOptions, free_ports, scratch_folder};
use serde_json::{Value, json};
use std::net::SocketAddr;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const ODD_PASSWORD: &str = " pä\"ss\\1;${x}= ";

struct Listeners {
    /// Everybody is a super user here.
    open: SocketAddr,
    /// It wants TLS, a client certificate and a login.
    guarded: SocketAddr,
}

pub(super) fn run(context: &mut CaseContext<'_>) -> Result<Value> {
    if context.broker.has_port() || SecuredRun::of_program().is_some() {
        return Err(Skip("the case secures a listener on loopback itself".to_owned()).into());
    }
    let port = free_ports(1)?[0];
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let settings = texts_of(&[
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:SASL_SSL,CONTROLLER:PLAINTEXT"),
        ("listener.name.other.plain.sasl.jaas.config", &format!("{PLAIN_MODULE} user_admin=hunter;")),
        ("listener.name.other.scram-sha-256.sasl.jaas.config", scram),
        ("listener.name.other.scram-sha-512.sasl.jaas.config", scram),
        ("listener.name.other.ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
        ("ssl.keystore.location", &tls_file("node.jks")),
        ("ssl.keystore.password", STORE_PASSWORD),
        ("ssl.truststore.location", &tls_file("trust.jks")),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:ANONYMOUS"),
    ]);
    let mut node = context.own_node(&BrokerOptions { settings, second_listener: Some(port), ..Default::default() })?;
    let listeners = Listeners { open: node.address(), guarded: SocketAddr::new(node.address().ip(), port) };
    listeners.health()?;
    listeners.connecting()?;
    let results = json!([listeners.settings()?, listeners.users()?, listeners.acls()?]);
    listeners.useless_acls()?;
    listeners.records()?;
    listeners.unreadable_groups()?;
    listeners.many_acls(if context.long { 12_000 } else { 101 })?;
    let operations = operations::run(&Operators { open: listeners.open, alice: &|line| listeners.alice("new", line) })?;
    node.stop()?;
    Ok(json!([results, operations]))
}

/// Kafka shows a new password or ACL a moment before it acts on it.
fn await_exit_code(command: &Invocation, code: i32) -> Result<()> {
    wait::until("a change to be in force", PATIENCE, || Ok((command.run()?.code == Some(code)).then_some(())))
}

impl Listeners {
    fn admin(&self, line: &str) -> Invocation {
        Invocation::at(self.open, line)
    }

    fn with_tls(&self, line: &str) -> Invocation {
        let files = [("--tls-ca", "ca.pem"), ("--tls-cert", "alice.crt"), ("--tls-key", "alice.key")];
        files.iter().fold(Invocation::at(self.guarded, line), |it, (option, file)| it.arg(option).arg(&tls_file(file)))
    }

    fn alice(&self, password: &str, line: &str) -> Invocation {
        self.with_tls(line).env("POLLUX_USER", "alice").env("POLLUX_PASSWORD", password)
    }

    fn health(&self) -> Result<()> {
        self.admin("topic create orders hidden -p 2").text()?;
        expect_text(&self.admin("cluster health --wait").text()?, "The cluster is healthy.")?;
        expect_text(&self.admin("cluster health").text()?, "VOTER IN-CONTACT LAG\n1 yes 0")?;
        let row = format!("1 up {} - broker,active-controller", self.open);
        expect_text(&self.admin("cluster nodes").text()?, &row)?;
        let node = &self.admin("cluster nodes").json()?[0];
        expect_equal(node["leader_count"].as_u64() >= Some(4), true)?;
        expect_equal((Some(1)..=node["total_bytes"].as_u64()).contains(&node["free_bytes"].as_u64()), true)
    }

    fn connecting(&self) -> Result<()> {
        Invocation::at(self.guarded, "topic list").fails(1, "add --tls")?;
        Invocation::at(self.guarded, "topic list --tls").fails(1, "not signed by a trusted authority")?;
        Invocation::at(self.guarded, "topic list --tls-ca").arg(&tls_file("ca.pem")).fails(1, "--tls-cert")?;
        self.admin("topic list --tls").fails(1, "may have no TLS")?;
        self.admin("topic list -u admin").env("POLLUX_PASSWORD", "hunter").fails(1, "its listener uses SASL")?;
        self.with_tls("topic list").fails(1, "add --user NAME")?;
        let login = || self.with_tls("topic list --user admin --sasl-mechanism plain");
        login().fails(2, "POLLUX_PASSWORD")?;
        expect_equal(login().env("POLLUX_PASSWORD", "hunter2").fails(1, "cannot log in")?.find("hunter"), None)?;
        expect_text(&login().on_terminal(&[("Password of admin: ", "hunter\n")])?.out, "orders")?;

        let folder = scratch_folder("commands")?;
        let file = folder.path().join("secret").display().to_string();
        std::fs::write(&file, "hunter\r\n")?;
        expect_text(&login().arg("--password-file").arg(&file).text()?, "orders")?;
        let jaas = format!("sasl.jaas.config={PLAIN_MODULE} username=admin password=hunter;");
        std::fs::write(&file, format!("security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI\n{jaas}"))?;
        let with_file =
            self.with_tls("topic -X sasl.mechanism=PLAIN list -X client.id=a").env("POLLUX_COMMAND_CONFIG", &file);
        expect_text(&with_file.text()?, "orders")?;

        // The command line overrides the variables, which name the wrong listener and the wrong user here.
        let open = format!("bootstrap.servers={}", self.open);
        std::fs::write(&file, format!("{open}\n{jaas}"))?;
        let list = |options: &str| Invocation::at(self.guarded, &format!("topic list {options}"));
        list("-X").arg(&open).text()?;
        list("--command-config").arg(&file).env("POLLUX_USER", "nobody").text()?;
        list("").env("POLLUX_COMMAND_CONFIG", &file).fails(1, "add --tls")?;
        self.admin(&format!("topic -b {} list -X {open}", self.guarded)).fails(1, "add --tls").map(drop)
    }

    fn settings(&self) -> Result<Value> {
        let mut results = Vec::new();
        for (line, source, value) in [
            ("set message.max.bytes=2MiB", "cluster", "2097152"),
            ("set message.max.bytes=3000000 --node 1", "node", "3000000"),
            ("show message.max.bytes", "node", "3000000"),
            ("reset message.max.bytes --node 1", "cluster", "2097152"),
            ("reset message.max.bytes", "default", "1048588"),
        ] {
            let shown = self.admin(&format!("cluster settings {line}")).json()?;
            expect_equal([column(&shown, "source"), column(&shown, "value")], [json!([source]), json!([value])])?;
            results.push(shown);
        }
        expect_text(&self.admin("cluster settings").text()?, "ssl.keystore.password static [hidden]")?;
        self.admin("cluster settings set mesage.max.bytes=1").fails(1, "did you mean message.max.bytes?")?;
        self.admin("cluster settings set broker.rack=a").fails(1, "restart the node")?;
        self.admin("cluster settings --node 7").fails(1, "no such broker")?;
        self.admin("cluster settings set of.a.plugin=1 --force").text()?;
        self.admin("cluster settings reset of.a.plugin").text()?;
        Ok(json!(results))
    }

    fn users(&self) -> Result<Value> {
        self.admin("user create alice").fails(2, "POLLUX_NEW_PASSWORD")?;
        self.admin("user create User:alice").input("x").fails(2, "write alice")?;
        self.admin("user password alice").input("x").fails(1, "does not exist")?;
        self.admin("user create alice --iterations 5000").input(format!("{ODD_PASSWORD}\n")).text()?;
        self.admin("user create alice").input("x").fails(1, "exists already")?;
        expect_equal(&self.admin("user create alice --if-not-exists").input("x").json()?["created"], false)?;
        await_exit_code(&self.alice(ODD_PASSWORD, "topic list"), 0)?;

        let typed =
            |second| self.admin("user password alice").on_terminal(&[("alice: ", "new\n"), ("again: ", second)]);
        expect_text(&typed("other\n")?.out, "passwords differ")?;
        expect_text(&typed("new\n")?.out, "Changed the password")?;
        await_exit_code(&self.alice("new", "topic list"), 0)?;
        self.alice("new", "topic list --sasl-mechanism SCRAM-SHA-256").text()?;
        self.alice(ODD_PASSWORD, "topic list").fails(1, "cannot log in")?;

        self.admin("user create bob --mechanism scram-sha-256").env("POLLUX_NEW_PASSWORD", "b").text()?;
        let table = self.admin("user list").text()?;
        expect_text(&table, "alice SCRAM-SHA-256,SCRAM-SHA-512 5000,5000\nbob SCRAM-SHA-256 4096")?;
        self.admin("user delete bob carol").fails(1, "carol does not exist")?;
        expect_equal(self.admin("user delete bob").on_terminal(&[("[y/N]", "n\n")])?.code, Some(1))?;
        expect_equal(
            column(&self.admin("user delete bob carol --if-exists").json()?, "deleted"),
            json!([true, false]),
        )?;
        expect_equal(column(&self.admin("user list").json()?, "name"), json!(["alice"]))?;
        Ok(json!(table))
    }

    fn acls(&self) -> Result<Value> {
        let alice = |line| self.alice("new", line);
        for line in ["topic describe orders", "topic create own.a", "user list", "acl list", "cluster settings"] {
            alice(line).fails(1, "you lack the right")?;
        }
        expect_text(&alice("cluster health").text()?, "were not checked")?;
        self.admin("acl create * --deny --operation delete --topic * --host ::1").text()?;
        self.admin("acl create alice User:bob --consumer --topic orders --group readers").text()?;
        self.admin("acl create alice --producer --topic own. --transactional-id own. --prefixed").text()?;
        await_exit_code(&alice("topic create own.a"), 0)?;
        let listed = alice("topic list").json()?;
        expect_equal(column(&listed, "name"), json!(["orders", "own.a"]))?;
        expect_equal(&named(&listed, "orders")["size_bytes"], &Value::Null)?;
        expect_text(&alice("topic describe orders").text()?, "You lack the right describe-configs")?;
        alice("topic delete orders").fails(1, "you lack the right")?;
        alice("group seek readers --to end -t orders,own.a --create").fails(1, "moved nevertheless in orders")?;
        expect_equal(column(&alice("group list").json()?, "topics"), json!([["orders"]]))?;
        for line in ["group describe others", "group delete readers"] {
            alice(line).fails(1, "you lack the right to do this with the group")?;
        }

        let all = self.admin("acl list").text()?;
        expect_text(&all, "User:* deny delete topic * literal 0:0:0:0:0:0:0:1")?;
        let asked = self.admin("acl delete bob --json").on_terminal(&[("readers", ""), ("Delete 3 ACLs?", "n\n")])?;
        expect_equal(asked.code, Some(1))?;
        self.admin("acl delete --topic own.").fails(1, "no ACL matches")?;
        for (line, operations) in [
            ("acl list alice --topic own.a", json!(["delete", "write", "create", "describe"])),
            ("acl delete bob --dry-run", json!(["read", "describe", "read"])),
            ("acl delete --topic * --if-exists", json!([])),
            ("acl delete --topic * --deny --host ::1", json!(["delete"])),
            ("acl delete alice --consumer --topic orders", json!(["read", "describe"])),
            ("acl delete alice --prefixed --operation write", json!(["write", "write"])),
            ("acl delete alice", json!(["create", "describe", "read", "describe"])),
            ("acl list", json!(["read", "describe", "read"])),
        ] {
            let result = self.admin(line).json()?;
            expect_equal(result["dry_run"] == true, line.ends_with("--dry-run"))?;
            let acls = if line.starts_with("acl delete") { &result["acls"] } else { &result };
            expect_equal((line, column(acls, "operation")), (line, operations))?;
        }
        await_exit_code(&alice("topic describe orders"), 1)?;
        Ok(json!(all))
    }

    fn many_acls(&self, count: usize) -> Result<()> {
        let users: String = (0..count).map(|number| format!(" u{number}")).collect();
        self.admin(&format!("acl create {users} --operation read --topic popular")).text()?;
        expect_text(&self.admin("acl delete --topic popular").text()?, &format!("Deleted {count} ACLs."))?;
        expect_equal(self.admin("acl list --topic popular").json()?, json!([]))
    }

    fn records(&self) -> Result<()> {
        let alice = |line| self.alice("new", line);
        alice("produce orders").input("refused\n").fails(1, "you lack the right")?;
        self.admin("acl create alice --producer --consumer --topic orders --group billing").text()?;
        await_exit_code(&alice("topic describe orders"), 0)?;
        alice("produce orders --partition 0").input("one\ntwo\n").text()?;
        expect_equal(alice("consume orders --from start --until end").text()?, "one\ntwo\n")?;
        expect_equal(alice("consume orders --group billing --count 2").text()?, "one\ntwo\n")?;
        expect_equal(&alice("group describe billing").json()?["lag"], 0)
    }

    /// The right to describe the cluster shows all groups, but not their offsets.
    fn unreadable_groups(&self) -> Result<()> {
        let alice = |line| self.alice("new", line);
        self.admin("acl create alice --operation describe --cluster").text()?;
        await_exit_code(&alice("acl list"), 0)?;
        expect_equal(column(&alice("group list").json()?, "topics"), json!([["orders"], null]))?;
        alice("group list --topic orders").fails(1, "the topics of 1 group are unknown")?;
        alice("group list --topic hidden").fails(1, "with the topic hidden").map(drop)
    }

    fn useless_acls(&self) -> Result<()> {
        let owned = self.admin("acl create carol --operation create-tokens --token-owner bob").json()?;
        expect_equal(column(&owned, "resource_name"), json!(["User:bob"]))?;
        for (line, reason) in [
            ("acl delete", "name a principal or a resource"),
            ("acl create alice --topic a", "name who, what and where"),
            ("acl create alice --producer --group a", "none of the operations applies to a group"),
            ("acl create alice --operation read,write --group a", "write applies to none"),
            ("acl create bob --deny --operation read --group pay-*", "add --prefixed"),
            ("acl create user:bob --deny --operation read --topic a", "write User:NAME"),
            ("acl create team-* --deny --operation read --topic a", "a principal is no pattern"),
            ("acl create alice --producer --topic a*", "add --prefixed"),
            ("acl create alice --producer --topic a --host localhost", "an IP address"),
        ] {
            self.admin(line).fails(2, reason)?;
        }
        Ok(())
    }
}
