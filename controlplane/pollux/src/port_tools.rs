//! The subcommands `connections` and `capture`, which show the TCP connections of a running node's ports.

use crate::directories::{inspection_path, run_path};
use crate::start_error::{StartError, system};
use base::{FileError, IpNetwork};
use clap::Args;
use inspect::{CaptureOptions, CaptureTotals, ConnectionFilter, ConnectionRow, InspectionClient, SNAP_LENGTH_MAX};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::fs::File;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use terminal::note;

/// A node, and some of its connections.
#[derive(Args, Debug)]
struct ChoiceArgs {
    /// The data directory of a running node.
    #[arg(value_name = "DIR", default_value = "./pollux-data")]
    data: PathBuf,
    /// The node's socket, if it is not in DIR/run. The node logs its path at the start.
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Only connections from this address, or from this network, such as 10.0.0.0/24.
    #[arg(long, value_name = "ADDRESS", value_parser = address_or_network)]
    peer: Option<IpNetwork>,
    /// Only connections that have this TCP port at one of their ends.
    #[arg(long, value_name = "NUMBER")]
    tcp_port: Option<u16>,
}

#[derive(Args, Debug)]
pub struct ConnectionsArgs {
    #[command(flatten)]
    choice: ChoiceArgs,
    /// Print one JSON object for each connection.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
pub struct CaptureArgs {
    #[command(flatten)]
    choice: ChoiceArgs,
    /// The pcap file, or - for the standard output.
    #[arg(long, short = 'w', value_name = "FILE")]
    output: PathBuf,
    /// Capture only on the `[[port]]` with this name.
    #[arg(long, value_name = "NAME")]
    port: Option<String>,
    /// Keep only so many bytes of each frame. 128 keeps all headers.
    #[arg(long, value_name = "BYTES", default_value_t = SNAP_LENGTH_MAX as u32)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=SNAP_LENGTH_MAX as i64))]
    snap_length: u32,
    /// End after so many seconds [default: at Ctrl-C].
    #[arg(long, value_name = "SECONDS")]
    duration: Option<u64>,
}

impl ChoiceArgs {
    fn connect(&self) -> Result<InspectionClient, StartError> {
        let path = self.socket.clone().unwrap_or_else(|| inspection_path(&run_path(&self.data)));
        Ok(InspectionClient::connect(&path)?)
    }

    fn filter(&self) -> ConnectionFilter {
        ConnectionFilter { peer: self.peer, tcp_port: self.tcp_port }
    }
}

fn address_or_network(text: &str) -> Result<IpNetwork, String> {
    match text.parse() {
        Ok(IpAddr::V4(address)) => format!("{address}/32").parse(),
        Ok(IpAddr::V6(address)) => format!("{address}/128").parse(),
        Err(_) => text.parse(),
    }
}

pub fn connections(args: &ConnectionsArgs) -> Result<ExitCode, StartError> {
    let rows = args.choice.connect()?.connections(args.choice.filter())?;
    let as_json = |row| serde_json::to_string(row).expect("a row has only numbers and text") + "\n";
    let text = if args.json { rows.iter().map(as_json).collect() } else { table(&rows) };
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(system("the output")(error)),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Text is aligned at the left, and numbers at the right.
fn table(rows: &[ConnectionRow]) -> String {
    const TEXT_COLUMNS: usize = 3;
    let titles =
        ["STATE", "LOCAL", "PEER", "CORE", "RTT-MS", "RETRANS", "CWND", "SEND-WND", "RECV-WND", "UNACKED", "UNREAD"];
    let cells = |row: &ConnectionRow| {
        [
            row.state.to_string(),
            row.local.to_string(),
            row.peer.to_string(),
            row.core.to_string(),
            row.round_trip_micros.map_or("-".to_owned(), |micros| format!("{:.3}", micros as f64 / 1000.0)),
            row.retransmissions.to_string(),
            row.congestion_window.to_string(),
            row.send_window.to_string(),
            row.receive_window.to_string(),
            row.unacknowledged.to_string(),
            row.unread.to_string(),
        ]
    };
    let lines: Vec<_> = [titles.map(str::to_owned)].into_iter().chain(rows.iter().map(cells)).collect();
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..titles.len()).map(width).collect();
    let align = |(column, cell): (usize, &String)| match (column < TEXT_COLUMNS, widths[column]) {
        (true, width) => format!("{cell:<width$}"),
        (false, width) => format!("{cell:>width$}"),
    };
    lines.iter().map(|line| line.iter().enumerate().map(align).collect::<Vec<_>>().join("  ") + "\n").collect()
}

pub fn capture(args: &CaptureArgs) -> Result<ExitCode, StartError> {
    let client = args.choice.connect()?;
    let mut out: Box<dyn Write> = if args.output.as_os_str() == "-" {
        Box::new(io::stdout())
    } else {
        // The file shows the records of clients, so other users may not read it.
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&args.output);
        Box::new(file.map_err(FileError::on("creating", &args.output))?)
    };
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        // A second signal ends the tool at once, for example if its output is blocked.
        signal_hook::flag::register_conditional_default(signal, Arc::clone(&is_interrupted))
            .and_then(|_| signal_hook::flag::register(signal, Arc::clone(&is_interrupted)))
            .map_err(system("a signal handler"))?;
    }
    let snap_length = args.snap_length as usize;
    let options = CaptureOptions { port: args.port.clone(), filter: args.choice.filter(), snap_length };
    let mut began = None;
    let CaptureTotals { captured, dropped } = client.capture(options, &mut out, || {
        let began = began.get_or_insert_with(|| {
            note("capturing; Ctrl-C ends it");
            Instant::now()
        });
        let is_late = args.duration.is_some_and(|seconds| began.elapsed() >= Duration::from_secs(seconds));
        is_late || is_interrupted.load(Ordering::Relaxed)
    })?;
    note(&format!("{captured} frames captured, {dropped} dropped"));
    if dropped > 0 {
        note("the output was too slow; choose fewer connections, or keep less of each frame (--snap-length 128)");
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_an_address_or_a_network() {
        let read = |text| address_or_network(text).ok().map(|network| network.to_string());
        let expected = [Some("10.0.0.1/32"), Some("fd00::1/128"), Some("10.0.0.0/8"), None];
        assert_eq!(
            ["10.0.0.1", "fd00::1", "10.0.0.0/8", "host"].map(read),
            expected.map(|text| text.map(String::from))
        );
    }
}
