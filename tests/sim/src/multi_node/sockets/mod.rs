//! The kernel of a machine: it joins the sockets of both processes to the fabric.

mod control;
mod data;
mod dialed;
mod tunnels;

pub use control::ControlSockets;
pub use data::DataSockets;
pub use dialed::{DialedSocket, take_frame};
