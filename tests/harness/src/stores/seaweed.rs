//! Starts SeaweedFS as an S3 server on the loopback interface. `curl` sends the test's own requests to it.

use crate::error::Result;
use crate::process::{self, Process, prefixed};
use crate::{NODE_PATIENCE, free_ports, scratch_folder};
use crate::{java, wait};
use base::SortedMap;
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;

const BUCKET: &str = "pollux";
const REGION: &str = "us-east-1";
const ACCESS_KEY: &str = "test-access-key";
const SECRET_KEY: &str = "test-secret-key";
/// Each of these has one listener for HTTP and one for gRPC.
const SERVERS: [&str; 4] = ["s3", "master", "volume", "filer"];
/// By default, SeaweedFS binds the host's own address and sends telemetry.
const FLAGS: [&str; 11] = [
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.peers=none",
    "-master.telemetry=false",
    "-master.volumeSizeLimitMB=256",
    "-volume.max=200",
    "-volume.minFreeSpace=100MiB",
    "-volume.preStopSeconds=0",
    "-s3",
    "-s3.ip.bind=127.0.0.1",
    "-s3.port.iceberg=0",
];

/// A server with one bucket. It ends with the thread that has started it, at the latest.
pub struct Seaweed {
    process: Option<Process>,
    scratch: tempfile::TempDir,
    ports: Vec<u16>,
    /// Clients connect there instead of to the server.
    relay: Option<SocketAddr>,
}

/// Finds the executable of SeaweedFS. `.ci/run seaweedfs` installs one, and the variable WEED can name another.
fn program() -> Result<PathBuf> {
    let installed = || java::workspace().join("target/seaweedfs/bin/weed");
    let path = std::env::var_os("WEED").map_or_else(installed, PathBuf::from);
    let advice = "run `.ci/run seaweedfs`, or name the executable of SeaweedFS in WEED";
    path.canonicalize().map_err(|_| format!("{} is missing: {advice}", path.display()).into())
}

impl Seaweed {
    /// SeaweedFS warms up for 15 s after each start. This returns earlier, so the first uploads may wait.
    pub fn start_new() -> Result<Seaweed> {
        let scratch = scratch_folder("seaweed")?;
        let credentials = json!([{ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY }]);
        let identity = json!({ "name": "test", "credentials": credentials, "actions": ["Admin"] });
        std::fs::write(scratch.path().join("s3.json"), json!({ "identities": [identity] }).to_string())?;
        let mut seaweed = Seaweed { process: None, scratch, ports: free_ports(2 * SERVERS.len())?, relay: None };
        seaweed.start()?;
        Ok(seaweed)
    }

    /// Waits until the bucket takes objects. After `stop`, the server has the same address and objects.
    pub fn start(&mut self) -> Result<()> {
        assert!(self.process.is_none(), "SeaweedFS runs already");
        let mut command = prefixed(&[], program()?.as_os_str());
        command.current_dir(self.scratch.path()).args(["-logtostderr", "server"]).args(FLAGS);
        command.args(["-dir=.", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        for (server, ports) in SERVERS.iter().zip(self.ports.chunks(2)) {
            command.args([format!("-{server}.port={}", ports[0]), format!("-{server}.port.grpc={}", ports[1])]);
        }
        let mut process = Process::start(command, "SeaweedFS", &self.scratch.path().join("log"), false)?;
        let ready = wait::until("SeaweedFS to take an object", NODE_PATIENCE, || match process.ended()? {
            Some(status) => Err(format!("SeaweedFS ended with {status}").into()),
            None => Ok(self.probe().ok()),
        });
        ready.map_err(|fault| format!("{fault}\n{}", process.tail()))?;
        self.process = Some(process);
        Ok(())
    }

    fn probe(&self) -> Result<()> {
        TcpStream::connect(self.address())?;
        let bucket = self.url("");
        self.curl(&["--head", &bucket]).or_else(|_| self.curl(&["--request", "PUT", &bucket]))?;
        let object = self.url("probe");
        self.curl(&["--request", "PUT", "--header", "Content-Type: text/plain", "--data", "probe", &object])?;
        self.curl(&["--request", "DELETE", &object]).map(drop)
    }

    /// Kills the server. It has written each object that it has acknowledged.
    pub fn stop(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill().map(drop))
    }

    pub fn pids(&self) -> Vec<u32> {
        self.process.iter().map(Process::id).collect()
    }

    /// The address for clients of S3.
    pub fn address(&self) -> SocketAddr {
        self.relay.unwrap_or((Ipv4Addr::LOCALHOST, self.ports[0]).into())
    }

    pub fn use_relay(&mut self, relay: SocketAddr) {
        self.relay = Some(relay);
    }

    pub fn location(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The settings, as `KEY=VALUE`, of a node of Pollux that stores its objects under this prefix.
    pub fn node_settings(&self, prefix: &str) -> Vec<String> {
        vec![
            format!("tier.store={}", self.location(prefix)),
            format!("tier.endpoint=http://{}", self.address()),
            format!("tier.region={REGION}"),
            format!("tier.access_key_id={ACCESS_KEY}"),
            format!("tier.secret_access_key={SECRET_KEY}"),
        ]
    }

    /// The sizes of all objects, by their keys.
    pub fn objects(&self) -> Result<SortedMap<String, u64>> {
        let mut objects = SortedMap::new();
        let mut marker = String::new();
        loop {
            let page = self.curl(&[&self.url(&format!("?marker={marker}"))])?;
            for entry in page.split("<Contents>").skip(1) {
                let key = element(entry, "Key")?;
                objects.insert(key.to_owned(), element(entry, "Size")?.parse()?);
                marker = key.replace('/', "%2F");
            }
            if element(&page, "IsTruncated")? == "false" {
                return Ok(objects);
            }
        }
    }

    pub fn url(&self, key: &str) -> String {
        format!("http://{}/{BUCKET}/{key}", self.address())
    }

    /// Runs `curl` with these arguments and the keys of this server. Returns what it prints.
    pub fn curl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = prefixed(&[], "curl".as_ref());
        command.args(["--disable", "--silent", "--show-error", "--fail", "--fail-early", "--noproxy", "*"]);
        command.args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")]);
        command.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]).args(arguments);
        let finished = process::run(command, "curl", b"", NODE_PATIENCE)?;
        if finished.success { Ok(finished.out) } else { Err(finished.err.into()) }
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        self.process = None;
        // No flag moves these sockets. They are missing if the start has failed.
        for (server, ports) in SERVERS.iter().zip(self.ports.chunks(2)) {
            let _ = std::fs::remove_file(format!("/tmp/seaweedfs-{server}-grpc-{}.sock", ports[1]));
        }
    }
}

/// The text of the first XML element with this name. The keys of the tests have no character that XML escapes.
fn element<'a>(xml: &'a str, name: &str) -> Result<&'a str> {
    let text = xml.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split('<').next());
    Ok(text.ok_or_else(|| format!("SeaweedFS answered without {name}: {xml}"))?)
}
