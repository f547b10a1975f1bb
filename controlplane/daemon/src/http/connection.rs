//! Serves one HTTP request for metrics or readiness with hyper, and closes the connection.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::io::{self, Cursor};
use std::pin::Pin;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, BufReader};

/// The request line and all headers.
const REQUEST_BYTES_MAX: usize = 8 << 10;
/// As many as fit into a request, so that its size is the only limit.
const HEADERS_MAX: usize = REQUEST_BYTES_MAX / "a:\n".len();
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Connections are trait objects, so that hyper's server is compiled once for all kinds of sockets.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(crate) struct TextResponse {
    status: StatusCode,
    text: Bytes,
}

impl TextResponse {
    pub(crate) fn new(status: StatusCode, text: impl Into<Bytes>) -> TextResponse {
        TextResponse { status, text: text.into() }
    }

    fn into_http(self) -> Response<Full<Bytes>> {
        Response::builder()
            .status(self.status)
            .header(CONTENT_TYPE, PROMETHEUS_TEXT)
            .header(CONTENT_LENGTH, self.text.len())
            .header(CONNECTION, "close")
            .body(Full::new(self.text))
            .expect("the headers are valid")
    }
}

/// An error closes the connection without a response.
pub(crate) type PendingResponse<'a> = Pin<Box<dyn Future<Output = io::Result<TextResponse>> + Send + 'a>>;

pub(crate) trait Routes: Send + Sync {
    fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_>;
}

/// Returns when the socket has taken the whole response. The caller limits the time.
pub(crate) async fn serve_request(client: Box<dyn Stream>, routes: &dyn Routes) -> io::Result<()> {
    let (input, output) = tokio::io::split(client);
    let stream = TokioIo::new(tokio::io::join(completed(input).await?, output));
    let service = service_fn(|request: Request<_>| {
        let response = routes.respond(request.method().clone(), request.uri().clone());
        async { response.await.map(TextResponse::into_http) }
    });
    http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .ignore_invalid_headers(true)
        .max_header_size(REQUEST_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .title_case_headers(true)
        .auto_date_header(false)
        .serve_connection(stream, service)
        .await
        .map_err(io::Error::other)
}

/// Adds what hyper needs and probes like `echo GET /ready | nc -N` leave out: the version, and the empty line before
/// the end of the input. The version is always 1.1, because hyper repeats it and scripts look for `HTTP/1.1 200`.
async fn completed(input: impl AsyncRead + Unpin) -> io::Result<impl AsyncRead + Unpin> {
    let mut input = BufReader::new(input);
    let mut line = Vec::new();
    if (&mut input).take(REQUEST_BYTES_MAX as u64).read_until(b'\n', &mut line).await? == 0 {
        // A TCP probe connects and sends nothing.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut words: Vec<&[u8]> = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).take(2).collect();
    words.push(b"HTTP/1.1\r\n");
    Ok(Cursor::new(words.join(&b' ')).chain(input).chain(Cursor::new(*b"\n\n")))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};

    /// Answers with the method and the target.
    pub(crate) struct Echo;

    impl Routes for Echo {
        fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_> {
            Box::pin(async move {
                // The server sees the end of the input before it has the response.
                tokio::task::yield_now().await;
                Ok(TextResponse::new(StatusCode::ACCEPTED, format!("{method} {uri}")))
            })
        }
    }

    /// The client closes its half of the connection after the request.
    pub(crate) async fn response_of(routes: &dyn Routes, request: &str) -> String {
        let (mut client, server) = duplex(2 * REQUEST_BYTES_MAX);
        client.write_all(request.as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        let mut response = String::new();
        let (_, read) = tokio::join!(serve_request(Box::new(server), routes), client.read_to_string(&mut response));
        read.unwrap();
        response
    }

    #[tokio::test]
    async fn all_forms_of_a_request_get_the_same_response() {
        let expected = "HTTP/1.1 202 Accepted\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
                        Content-Length: 6\r\nConnection: close\r\n\r\nGET /a";
        for request in [
            "GET /a HTTP/1.1\r\nHost: node\r\nConnection: keep-alive\r\n\r\nGET /b HTTP/1.1\r\n\r\n",
            "GET /a HTTP/1.0\r\n\r\n",
            "GET /a HTTP/1.1\nHost: node\n\n",
            "GET  /a\tHTTP/1.1 \r\nno header\r\n\r\n",
            "GET /a HTTP/1.1\r\nHost: node",
            "GET /a\n",
            "GET /a",
            &format!("GET /a HTTP/1.1\n{}\n", "a:\n".repeat(2000)),
        ] {
            assert_eq!(response_of(&Echo, request).await, expected, "{request:?}");
        }
    }

    #[tokio::test]
    async fn bad_requests_are_refused() {
        let padded = |bytes: usize| format!("{:a<1$}\r\n\r\n", "GET / HTTP/1.1\r\nA: ", bytes - "\r\n\r\n".len());
        for (request, status) in [
            (padded(REQUEST_BYTES_MAX), Some("202")),
            (padded(REQUEST_BYTES_MAX + 1), Some("431")),
            (format!("GET /{}", "a".repeat(REQUEST_BYTES_MAX)), Some("431")),
            ("\x16\x03\x01".to_owned(), Some("400")),
            (String::new(), None),
        ] {
            assert_eq!(response_of(&Echo, &request).await.split(' ').nth(1), status, "{request:?}");
        }
    }
}
