//! Serves the tools on a Unix socket. One thread accepts them, and each tool gets a thread of its own.

use crate::capture::{Capture, CaptureHook, CaptureOrder};
use crate::listing::{ConnectionLister, ListingOrder, listing_order};
use crate::order::{Inbox, Order};
use crate::pcap::{SNAP_LENGTH_MAX, file_header};
use crate::protocol::{CaptureOptions, Channel, ConnectionFilter, Query, Reply};
use base::Monotonic;
use packet::Flow;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Tools that are served at the same time. Further ones are refused.
const TOOLS_MAX: usize = 8;
/// The server gives up a tool that does not ask or read for so long, and a core that does not answer.
const PATIENCE: Duration = Duration::from_secs(30);
/// The cores wake nobody, so the server looks for their pages this often while it serves a tool.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Pause after a failed accept, for example without file descriptors.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub struct InspectionServer {
    port_names: Vec<String>,
    /// The clock of the cores.
    clock: fn() -> Monotonic,
    /// The inbox of each core. The lock lets one tool list at a time.
    listings: Mutex<Vec<Inbox<ListingOrder>>>,
    /// The inbox of each hook, and the index of its port. The lock lets one tool capture at a time.
    captures: Mutex<Vec<(usize, Inbox<CaptureOrder>)>>,
}

/// The path of the server's socket. It is removed when this value is dropped.
#[derive(Debug)]
pub struct InspectionSocket(PathBuf);

impl Drop for InspectionSocket {
    fn drop(&mut self) {
        // Somebody may have deleted the path.
        let _ = std::fs::remove_file(&self.0);
    }
}

const NOT_POISONED: &str = "no thread of the server panics";

impl InspectionServer {
    pub fn new(port_names: Vec<String>, clock: fn() -> Monotonic) -> InspectionServer {
        InspectionServer { port_names, clock, listings: Mutex::default(), captures: Mutex::default() }
    }

    /// What the next core needs: its lister, and a hook for each port. The core has to poll all of them.
    pub fn add_core(&mut self) -> (ConnectionLister, Vec<CaptureHook>) {
        let (listings, listing) = (self.listings.get_mut().expect(NOT_POISONED), Inbox::new());
        let (captures, is_first) = (self.captures.get_mut().expect(NOT_POISONED), listings.is_empty());
        listings.push(listing.clone());
        let hooks = (0..self.port_names.len()).map(|port| {
            let inbox = Inbox::new();
            captures.push((port, inbox.clone()));
            CaptureHook::new(inbox, is_first)
        });
        (ConnectionLister::new(listing, self.port_names.len()), hooks.collect())
    }

    /// Serves tools until the process ends. It replaces a socket at the path, so no other node may use the path. The
    /// first thread calls `place` to move to its CPUs, and later threads inherit them.
    pub fn start(self, path: &Path, place: impl FnOnce() + Send + 'static) -> io::Result<InspectionSocket> {
        // If this fails though the path exists, `bind` reports that.
        let _ = std::fs::remove_file(path);
        let listener = UnixListener::bind(path)?;
        let socket = InspectionSocket(path.to_owned());
        // Only this user may connect: a capture shows the records of all clients.
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
        thread::Builder::new().name("inspection".into()).spawn(move || {
            place();
            Arc::new(self).accept(&listener);
        })?;
        Ok(socket)
    }

    fn accept(self: Arc<InspectionServer>, listener: &UnixListener) {
        let mut tools: Vec<JoinHandle<()>> = Vec::new();
        for socket in listener.incoming() {
            let Ok(socket) = socket else {
                thread::sleep(RETRY_PAUSE);
                continue;
            };
            tools.retain(|tool| !tool.is_finished());
            if tools.len() == TOOLS_MAX {
                let reason = format!("{TOOLS_MAX} other tools are connected; end one of them");
                // The tool may have gone.
                let _ = Channel::new(socket).send(&Reply::Refused(reason));
                continue;
            }
            let server = Arc::clone(&self);
            let serve = move || {
                if let Err(error) = server.serve(socket) {
                    tracing::info!(%error, "`pollux connections` or `pollux capture` ended before its answer did");
                }
            };
            match thread::Builder::new().name("inspection".into()).spawn(serve) {
                Ok(tool) => tools.push(tool),
                Err(error) => {
                    tracing::warn!(%error, "cannot start a thread for `pollux connections` or `pollux capture`")
                }
            }
        }
    }

    fn serve(&self, socket: UnixStream) -> io::Result<()> {
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        let tool = &mut Channel::new(socket);
        let last = match tool.receive()?.ok_or(io::ErrorKind::TimedOut)? {
            Query::Connections(filter) => self.list(tool, filter)?,
            Query::Capture(options) => self.capture(tool, &options)?,
        };
        tool.send(&last)
    }

    /// Returns the last reply.
    fn list(&self, tool: &mut Channel, filter: ConnectionFilter) -> io::Result<Reply> {
        let inboxes = self.listings.lock().expect(NOT_POISONED);
        let mut order = OpenOrder::give(listing_order(), inboxes.iter());
        order.finish(|page| {
            let rows = page.iter().filter(|row| filter.matches(Flow { local: row.local, remote: row.peer }));
            tool.send(&Reply::Connections(rows.cloned().collect()))
        })?;
        Ok(Reply::End { captured: 0, dropped: 0 })
    }

    /// Returns the last reply.
    fn capture(&self, tool: &mut Channel, options: &CaptureOptions) -> io::Result<Reply> {
        let Ok(hooks) = self.captures.try_lock() else {
            return Ok(Reply::Refused("another capture is running; end it first".to_owned()));
        };
        let is_chosen = |port: usize| options.port.as_ref().is_none_or(|name| *name == self.port_names[port]);
        let inboxes: Vec<_> = hooks.iter().filter(|(port, _)| is_chosen(*port)).map(|(_, inbox)| inbox).collect();
        if inboxes.is_empty() {
            return Ok(Reply::Refused(format!("there is no such port; name one of {:?}", self.port_names)));
        }
        let snap_length = options.snap_length.min(SNAP_LENGTH_MAX);
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let clock_origin = wall.saturating_sub((self.clock)().since(Monotonic::ZERO));
        let order = Capture::order(options.filter, snap_length, clock_origin, inboxes.len());
        let mut order = OpenOrder::give(order, inboxes.iter().copied());
        let began = Instant::now();
        while !inboxes.iter().all(|inbox| inbox.is_empty()) {
            wait_for_cores(began)?;
        }
        tracing::info!(?options, "a capture of frames begins");
        tool.send(&Reply::Pcap(file_header(snap_length)))?;
        // The tool says nothing more. It ends the capture by closing its side.
        while !has_closed(tool, order.0.has_full())? {
            order.pass_on(|page| tool.send(&Reply::Pcap(page.to_vec())))?;
        }
        order.0.cancel();
        order.finish(|page| tool.send(&Reply::Pcap(page.to_vec())))?;
        let (captured, dropped) = order.0.request().counts();
        tracing::info!(captured, dropped, "the capture of frames has ended");
        Ok(Reply::End { captured, dropped })
    }
}

/// Whether the tool has closed its side. Waits for `POLL_INTERVAL` unless the server `is_busy`.
fn has_closed(tool: &mut Channel, is_busy: bool) -> io::Result<bool> {
    tool.socket().set_read_timeout(Some(POLL_INTERVAL))?;
    tool.socket().set_nonblocking(is_busy)?;
    let has_closed = !matches!(tool.receive::<Query>(), Ok(None));
    tool.socket().set_nonblocking(false)?;
    Ok(has_closed)
}

fn wait_for_cores(since: Instant) -> io::Result<()> {
    if since.elapsed() > PATIENCE {
        return Err(io::Error::new(io::ErrorKind::TimedOut, "a data core does not answer"));
    }
    thread::sleep(POLL_INTERVAL);
    Ok(())
}

/// An order that the cores have got. Dropping it cancels the order.
struct OpenOrder<R, T>(Arc<Order<R, T>>);

impl<R, T> OpenOrder<R, T> {
    fn give<'a>(order: Arc<Order<R, T>>, inboxes: impl Iterator<Item = &'a Inbox<Order<R, T>>>) -> OpenOrder<R, T>
    where
        Order<R, T>: 'a,
    {
        inboxes.for_each(|inbox| inbox.put(&order));
        OpenOrder(order)
    }

    /// Sends one full page. Returns whether there was one.
    fn pass_on(&self, send: impl FnOnce(&[T]) -> io::Result<()>) -> io::Result<bool> {
        let Some(page) = self.0.take_full() else { return Ok(false) };
        send(&page)?;
        self.0.give_back(page);
        Ok(true)
    }

    /// Sends pages until all cores have finished.
    fn finish(&mut self, mut send: impl FnMut(&[T]) -> io::Result<()>) -> io::Result<()> {
        let mut last_page = Instant::now();
        loop {
            let have_finished = Arc::get_mut(&mut self.0).is_some();
            match self.pass_on(&mut send)? {
                true => last_page = Instant::now(),
                false if have_finished => return Ok(()),
                false => wait_for_cores(last_page)?,
            }
        }
    }
}

impl<R, T> Drop for OpenOrder<R, T> {
    fn drop(&mut self) {
        self.0.cancel();
        // To free the pages would hold a core for too long, so this thread stays the last owner if it can.
        let began = Instant::now();
        while Arc::strong_count(&self.0) > 1 && wait_for_cores(began).is_ok() {}
    }
}
