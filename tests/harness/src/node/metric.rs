//! Reads the metrics of a node of Pollux.

use crate::NODE_PATIENCE;
use crate::error::Result;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// `stream` leads to the port of the metrics.
pub fn page(mut stream: TcpStream) -> Result<String> {
    stream.set_read_timeout(Some(NODE_PATIENCE))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}

/// The sum of a metric over all its labels.
pub(super) fn sum_in(page: &str, name: &str) -> Result<f64> {
    let by_labels = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let values = by_labels.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    Ok(values.reduce(|sum, value| sum + value).ok_or_else(|| format!("the metrics have no {name}"))?)
}

/// The present sum of a metric that has whole numbers.
pub fn sum(address: SocketAddr, name: &str) -> Result<u64> {
    Ok(sum_in(&page(TcpStream::connect(address)?)?, name)? as u64)
}
