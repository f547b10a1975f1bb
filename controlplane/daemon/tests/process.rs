//! Runs the control plane's process with real sockets and files, and with a minimal data plane. This is a single test,
//! because signals go to the whole process.

use base::{CoreId, ListenerId, NodeId, Uuid};
use counters::{CoreCounters, Counter, mapping_bytes};
use link::{BoundListener, DataplaneHello, ForwardedRequest, Framer, ToControlPlane, ToDataplane, frame};
use pollux_daemon::{
    DaemonError, DaemonOptions, MetricsListener, format_control_plane, formatted_ids, run_control_plane,
};
use settings::NodeConfig;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use wire::Message;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

const CLUSTER: &str = "VAZU95LYRcG9RbcNAfiwLA";
const PATIENCE: Duration = Duration::from_secs(20);

fn hello(run: u128) -> ToControlPlane {
    ToControlPlane::Hello(Box::new(DataplaneHello {
        protocol_version: link::PROTOCOL_VERSION,
        software_version: "test".into(),
        cluster_id: CLUSTER.into(),
        node_id: NodeId(1),
        drives: vec![link::Drive { id: Uuid(0x7000), cores: vec![base::CoreId(0)], ..Default::default() }],
        run_id: Uuid(run),
        boot_id: "boot".into(),
        clean_stop: true,
        damaged: false,
        durability_cache: false,
        assignments_offset: None,
        view_offset: None,
        listeners: vec![BoundListener {
            id: ListenerId(0),
            name: "PLAINTEXT".into(),
            advertised_host: "localhost".into(),
            advertised_port: 9092,
            security_protocol: 0,
        }],
        producer_ids_in_hand: 0,
        cores: 1,
    }))
}

/// The data plane's end of one connection.
struct Plane {
    stream: UnixStream,
    framer: Framer,
    incarnation: Option<Uuid>,
}

impl Plane {
    fn accept(listener: &UnixListener, run: u128) -> Plane {
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut plane = Plane { stream, framer: Framer::default(), incarnation: None };
        plane.say(&hello(run));
        plane.say(&ToControlPlane::StoredPartitions { partitions: Vec::new(), last: true });
        plane
    }

    fn say(&mut self, up: &ToControlPlane) {
        let mut bytes = Vec::new();
        frame::encode(up, &mut bytes);
        self.stream.write_all(&bytes).unwrap();
    }

    /// Confirms the metadata that comes, and returns the next message for which `wanted` is true.
    fn next(&mut self, wanted: impl Fn(&ToDataplane) -> bool) -> ToDataplane {
        loop {
            let down = match self.framer.poll_message::<ToDataplane>().unwrap() {
                Some(down) => down,
                None => {
                    let mut buffer = [0; 4096];
                    let count = self.stream.read(&mut buffer).unwrap();
                    assert!(count > 0, "the control plane closed the connection");
                    self.framer.push(&buffer[..count]);
                    continue;
                }
            };
            match &down {
                ToDataplane::Hello(hello) => self.incarnation = Some(hello.incarnation),
                ToDataplane::Assignments(part) if part.last => {
                    self.say(&ToControlPlane::AssignmentsApplied { metadata_offset: part.provenance.metadata_offset });
                }
                ToDataplane::View(part) if part.last => {
                    self.say(&ToControlPlane::ViewApplied { metadata_offset: part.provenance.metadata_offset });
                }
                _ => {}
            }
            if wanted(&down) {
                return down;
            }
        }
    }
}

fn http(address: SocketAddr, path: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let status = text.split(' ').nth(1)?.parse().ok()?;
    Some((status, text.split_once("\r\n\r\n")?.1.to_owned()))
}

fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what} does not come");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn start(options: DaemonOptions) -> (JoinHandle<Result<(), DaemonError>>, Receiver<()>) {
    let (tell, ready) = channel();
    let mut on_report = move |report| {
        if report == pollux_daemon::LoopReport::Ready {
            tell.send(()).unwrap()
        }
    };
    (std::thread::spawn(move || run_control_plane(options, &mut on_report)), ready)
}

fn terminate() {
    let pid = std::process::id().to_string();
    let status = std::process::Command::new("kill").args(["-TERM", &pid]).status().unwrap();
    assert!(status.success());
}

fn options(folder: &Path, metrics: SocketAddr) -> DaemonOptions {
    let config = NodeConfig::laptop(&[format!("metrics=\"{metrics}\"")]).unwrap();
    DaemonOptions {
        directory: folder.join("controlplane"),
        ephemeral: false,
        link: folder.join("link"),
        counters: folder.join("counters"),
        cluster_id: CLUSTER.to_owned(),
        directory_id: Uuid(0x5000),
        config,
        metrics: Some(MetricsListener::Port { address: metrics, required: true }),
        initial: Default::default(),
        seed: 7,
        build: String::new(),
        log: pollux_daemon::LogAccess { levels: Default::default, change_levels: drop, recent_lines: Vec::new },
    }
}

fn create_topic(plane: &mut Plane, name: &str) {
    let topic = CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    // The duplicates are refused. They make the request take long enough to be charged.
    let duplicates = vec![CreatableTopic { name: "twice".into(), ..topic.clone() }; 1000];
    let request =
        CreateTopicsRequest { topics: [vec![topic], duplicates].concat(), timeout_ms: 1000, ..Default::default() };
    plane.say(&ToControlPlane::Forward(Box::new(ForwardedRequest {
        id: 1,
        connection: base::ConnectionId(1),
        listener: ListenerId(0),
        listener_name: "PLAINTEXT".into(),
        principal: "User:ANONYMOUS".into(),
        token_authenticated: false,
        client_host: "/127.0.0.1".into(),
        client_port: None,
        api_key: 19,
        api_version: 7,
        correlation_id: 5,
        client_id: None,
        client_software_name: String::new(),
        client_software_version: String::new(),
        body: request.to_bytes(7).unwrap(),
    })));
    plane.next(|down| matches!(down, ToDataplane::RequestTime { id: 1, .. }));
    let ToDataplane::Answer { response: Some(bytes), .. } =
        plane.next(|down| matches!(down, ToDataplane::Answer { .. }))
    else {
        panic!("no response")
    };
    let mut decoder = wire::Decoder::shared(&bytes);
    assert_eq!(wire::read_response_header(&mut decoder, wire::ApiKey::CreateTopics, 7), Ok(5));
    let response = CreateTopicsResponse::decode(&mut decoder, 7).unwrap();
    assert!(response.topics.iter().any(|topic| topic.name.as_str() == name && topic.error_code == 0), "{response:?}");
}

/// Compares the tables in metrics.md with a page of metrics. The table of Kafka's metrics names only existing ones, and
/// the other table is generated from the page.
fn check_documented_metrics(page: &str) {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../pollux/docs/metrics.md");
    let mut text = std::fs::read_to_string(&path).unwrap();
    let kafka: Vec<&str> = text.lines().filter(|line| line.starts_with("| `kafka")).collect();
    assert_eq!(kafka.len(), 90);
    for row in kafka {
        let ours = row.split('`').nth(3).unwrap();
        assert!(page.contains(&format!("# TYPE {ours} ")), "metrics.md names {ours}, which does not exist");
    }
    let helps = page.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
    let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let mut metrics: Vec<_> = helps.zip(types).collect();
    metrics.sort();
    let mut rows = String::new();
    for ((name, help), (typed, kind)) in metrics {
        assert_eq!(name, typed, "each metric has a description and a type");
        rows += &format!("| `{name}` | {kind} | {help} |\n");
    }
    let generated = format!("| metric | type | description |\n|---|---|---|\n{rows}");
    let (open, close) = ("<!-- metrics -->\n", "<!-- /metrics -->");
    let start = text.find(open).expect("a mark before the table") + open.len();
    let end = text.find(close).expect("a mark after the table");
    if std::env::var_os("UPDATE_TABLES").is_some() {
        text.replace_range(start..end, &generated);
        std::fs::write(&path, text).unwrap();
    } else {
        let command = "UPDATE_TABLES=1 cargo test -p pollux-daemon";
        assert!(text[start..end] == generated, "metrics.md is out of date: run {command}");
    }
}

#[test]
fn the_process_serves_a_data_plane_and_stops() {
    let folder = tempfile::tempdir().unwrap();
    let metrics = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let options = options(folder.path(), metrics);
    assert_eq!(formatted_ids(&options.directory).unwrap(), None);
    let listener = UnixListener::bind(&options.link).unwrap();
    let pages = arena::SharedPages::create(&options.counters, mapping_bytes(1)).unwrap();
    let counters = CoreCounters::new(Arc::new(pages), CoreId(0));
    counters.add(Counter::ProduceBytes, 4242);
    counters.record_request(3, Duration::from_millis(3), true);

    // The first start formats the directory. The data plane connects later.
    let (process, ready) = start(options.clone());
    let before = wait_for("the metrics", || http(metrics, "/ready"));
    assert_eq!(before.0, 503);
    let mut plane = Plane::accept(&listener, 1);
    plane.next(|down| matches!(down, ToDataplane::ProducerIds { first: 1000, .. }));
    ready.recv_timeout(PATIENCE).unwrap();
    assert_eq!(http(metrics, "/ready").unwrap(), (200, "ready\n".to_owned()));
    create_topic(&mut plane, "t");
    let (status, page) = http(metrics, "/metrics").unwrap();
    assert_eq!(status, 200);
    for line in [
        "pollux_produce_bytes_total{core=\"0\"} 4242",
        "pollux_request_seconds_count{api=\"Metadata\"} 1",
        "pollux_request_seconds_bucket{api=\"Metadata\",le=\"0.005\"} 1",
        "pollux_request_latency_seconds{api=\"Metadata\",quantile=\"0.99\"} 0.003",
        "pollux_request_errors_total{api=\"Metadata\"} 1",
        "pollux_ready 1",
        "pollux_topics 1",
        "pollux_cluster_partitions 2",
        "pollux_quorum_state{state=\"leader\"} 1",
        "pollux_forwarded_requests_total 1",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    assert!(!page.contains("pollux_tier_process_up"));
    assert_eq!(http(metrics, "/nothing").unwrap().0, 404);
    assert_eq!(formatted_ids(&options.directory).unwrap(), Some((CLUSTER.to_owned(), Uuid(0x5000))));
    assert!(matches!(format_control_plane(&options), Err(DaemonError::Lock(_))));

    // After a lost connection, the same run of the data plane keeps its registration.
    let incarnation = plane.incarnation;
    drop(plane);
    let mut plane = Plane::accept(&listener, 1);
    plane.next(|down| matches!(down, ToDataplane::Hello(_)));
    assert_eq!(plane.incarnation, incarnation);

    // A clean stop.
    plane.next(|down| matches!(down, ToDataplane::View(_)));
    terminate();
    plane.next(|down| matches!(down, ToDataplane::Stop));
    plane.say(&ToControlPlane::Stopped);
    process.join().unwrap().unwrap();

    assert!(matches!(format_control_plane(&options), Err(DaemonError::Formatted(_))));
    let other = DaemonOptions { cluster_id: "another".to_owned(), ..options.clone() };
    assert!(matches!(run_control_plane(other, &mut drop), Err(DaemonError::OtherCluster { .. })));

    // The second start loads the same metadata. With tiered storage, its page has all metrics.
    let tiered = ["remote.log.storage.system.enable=true", "tier.store=/unused"].map(str::to_owned);
    let config = settings::NodeConfig::laptop(&tiered).unwrap();
    let (process, ready) = start(DaemonOptions { seed: 8, config, ..options.clone() });
    let mut plane = Plane::accept(&listener, 2);
    // The node creates a topic at once, and is ready only when the data plane has confirmed all metadata so far.
    wait_for("readiness", || {
        plane.next(|_| true);
        ready.try_recv().ok()
    });
    assert_ne!(plane.incarnation, incarnation, "after a clean stop, the broker registers under a new incarnation id");
    // The second topic is `__remote_log_metadata`.
    let (_, page) =
        wait_for("both topics", || http(metrics, "/metrics").filter(|(_, page)| page.contains("\npollux_topics 2\n")));
    check_documented_metrics(&page);

    // The control plane refuses a data plane of another cluster, and continues to run.
    drop(plane);
    let (stream, _) = listener.accept().unwrap();
    let mut stranger = Plane { stream, framer: Framer::default(), incarnation: None };
    let ToControlPlane::Hello(mut wrong) = hello(3) else { unreachable!("hello() returns a hello") };
    wrong.cluster_id = "another".into();
    stranger.say(&ToControlPlane::Hello(wrong));
    let mut rest = Vec::new();
    stranger.stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stranger.stream.read_to_end(&mut rest).unwrap();
    assert!(rest.is_empty());
    let mut plane = Plane::accept(&listener, 2);
    plane.next(|down| matches!(down, ToDataplane::View(_)));
    terminate();
    plane.next(|down| matches!(down, ToDataplane::Stop));
    drop(plane);
    process.join().unwrap().unwrap();
}
