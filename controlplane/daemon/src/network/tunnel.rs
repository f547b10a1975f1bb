//! Opens a connection to a broker through the data plane, which has the port (dataplane/NETWORK.md#between-brokers).

use names::tunnel::{TunnelAnswer, encode_question};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// The pause between two attempts while the data plane is down.
const PAUSE: Duration = Duration::from_millis(50);

/// `None` if the port has no route to the address. Waits while the data plane is down: an error would look like a refusal
/// by the other broker, and this node would tell the controller that the other one is dead.
pub(super) async fn open(socket: &Path, address: SocketAddr) -> io::Result<Option<UnixStream>> {
    loop {
        match ask(socket, address).await {
            Ok((TunnelAnswer::Connected, stream)) => return Ok(Some(stream)),
            Ok((TunnelAnswer::NoRoute, _)) => return Ok(None),
            Ok((TunnelAnswer::Refused, _)) => return Err(ErrorKind::ConnectionRefused.into()),
            Ok((TunnelAnswer::Unreachable, _)) => return Err(ErrorKind::HostUnreachable.into()),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn ask(socket: &Path, address: SocketAddr) -> io::Result<(TunnelAnswer, UnixStream)> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(&encode_question(address)).await?;
    let answer = TunnelAnswer::decode(stream.read_u8().await?).ok_or(ErrorKind::InvalidData)?;
    Ok((answer, stream))
}
