//! What `pollux start` does once, when its node or its cluster is ready.

use crate::cli::NodeArgs;
use crate::console::beside_node::NodeConsole;
use crate::standard_output::print_event;
use serde_json::json;
use std::net::SocketAddr;

/// Who waits for the addresses.
pub enum Audience {
    /// A person reads them in the log.
    Person,
    /// A test suite reads a line of JSON.
    Program,
    /// `start --nodes` also needs the address of the metrics.
    Launcher,
}

impl Audience {
    pub fn of(args: &NodeArgs) -> Audience {
        if args.ephemeral { Audience::Program } else { Audience::Person }
    }
}

pub struct Announcement {
    pub audience: Audience,
    pub metrics: Vec<SocketAddr>,
    pub console: Option<NodeConsole>,
}

impl Announcement {
    /// Starts the console, and prints the addresses. A node that is only a controller has none for clients.
    pub fn make(self, bootstrap: Option<&str>) {
        let mut line = json!({ "bootstrap": bootstrap });
        if let Some((console, bootstrap)) = self.console.zip(bootstrap) {
            line["console"] = console.start(bootstrap, &self.metrics).into();
        }
        match self.audience {
            Audience::Person => return,
            Audience::Program => {}
            Audience::Launcher => line["metrics"] = json!(self.metrics.first()),
        }
        print_event(line);
    }
}
