//! Reads a metric of a node.

use crate::Result;
use crate::node::NODE_PATIENCE;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// The sum of a metric over all its labels.
pub(crate) fn sum(address: SocketAddr, name: &str) -> Result<u64> {
    let mut stream = TcpStream::connect(address)?;
    let mut page = String::new();
    stream.set_read_timeout(Some(NODE_PATIENCE))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    let by_core = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let values = by_core.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    Ok(values.reduce(|sum, value| sum + value).ok_or_else(|| format!("the metrics have no {name}"))?)
}
