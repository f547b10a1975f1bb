//! What the player of scripts needs from a TCP.

use super::text::Fields;
use std::io;

/// The settings that a script may have. `README.md` in the folder of the scripts explains them.
pub const SETTINGS: &str =
    "ipv6 isn mtu backlog receive_buffer keepalive cubic neighbors vlan allow receive_budget send_budget";

/// A TCP with its application. Times are microseconds. Sockets are numbered from 0, as `accept` and `connect` make
/// them.
pub trait Subject {
    fn now(&self) -> i64;

    /// By how much the subject may be early, and by how much late, when it should act after this time.
    fn tolerance(&self, time: i64) -> (i64, i64);

    /// The milliseconds of a timer that is too long for a test in real time: `idle`, `interval` or `limit`.
    fn long_timer(&self, name: &str) -> i64;

    fn inject(&mut self, frame: Vec<u8>);

    /// The frames arrive together, if the subject knows bursts.
    fn inject_burst(&mut self, frames: Vec<Vec<u8>>) {
        frames.into_iter().for_each(|frame| self.inject(frame));
    }

    /// The next frame that the subject sends. Lets the time pass until then, but not beyond the deadline.
    fn next_frame(&mut self, deadline: i64) -> Option<Vec<u8>>;

    fn listen(&mut self);

    /// Whether a connection was waiting.
    fn accept(&mut self) -> bool;

    fn connect(&mut self, host: &str, port: u16);

    fn read(&mut self, socket: usize, into: &mut [u8]) -> io::Result<usize>;

    /// Takes all bytes.
    fn write(&mut self, socket: usize, bytes: &[u8]) -> io::Result<()>;

    fn shutdown(&mut self, socket: usize);

    fn close(&mut self, socket: usize);

    /// What the subject holds, and the events about its address since the last call. Only our stack tells that.
    fn state(&mut self) -> Fields {
        Fields::default()
    }
}
