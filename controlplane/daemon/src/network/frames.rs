//! Kafka's frames on a connection with or without TLS.

use bytes::{Buf, Bytes};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(super) struct FrameStream(BufReader<Box<dyn Duplex>>);

impl FrameStream {
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> FrameStream {
        FrameStream(BufReader::new(Box::new(stream)))
    }

    /// The next frame, without its size.
    pub async fn read(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        let size = self.read_size().await?;
        self.read_body(size, bytes_max).await
    }

    pub async fn read_size(&mut self) -> io::Result<u32> {
        self.0.read_u32().await
    }

    pub async fn read_body(&mut self, size: u32, bytes_max: usize) -> io::Result<Bytes> {
        if size as usize > bytes_max {
            return Err(io::Error::other(format!(
                "a frame of {size} bytes exceeds the limit of {bytes_max}; check that the peer speaks Kafka's \
                 protocol, and has the same listener.security.protocol.map"
            )));
        }
        // The buffer grows with the bytes that arrive, and not with the size that the peer claims.
        let mut frame = Vec::new();
        if (&mut self.0).take(size.into()).read_to_end(&mut frame).await? < size as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(frame.into())
    }

    /// Waits until a connection fails on which no response is due.
    pub async fn failure(&mut self) -> io::Error {
        self.0.read_u8().await.err().unwrap_or_else(|| io::Error::other("bytes came without a request"))
    }

    /// Sends the size of the frame, and the frame.
    pub async fn write(&mut self, frame: Bytes) -> io::Result<()> {
        let size = i32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
        self.0.write_all_buf(&mut Buf::chain(&size[..], frame)).await?;
        self.0.flush().await
    }

    /// Sends a frame that begins with its size.
    pub async fn write_sized(&mut self, frame: &[u8]) -> io::Result<()> {
        self.0.write_all(frame).await?;
        self.0.flush().await
    }
}
