//! Sends requests as the pages do, and keeps their cookie.

use crate::common::PATIENCE;
use client::connection::ClientSecurity;
use harness::secured_run::tls_file;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use tls::rustls::StreamOwned;

pub struct Reply {
    pub status: u16,
    pub head: String,
    /// Null if it is no JSON.
    pub body: Value,
}

/// A response whose body is still unread.
pub struct Download(BufReader<TcpStream>);

impl Download {
    /// The error has what has arrived, if the last chunk has not.
    pub fn finish(mut self) -> Result<String, String> {
        let mut file = Vec::new();
        let mut read_chunk = || {
            let mut line = String::new();
            self.0.read_line(&mut line).ok()?;
            let mut chunk = vec![0; usize::from_str_radix(line.trim(), 16).ok()? + 2];
            self.0.read_exact(&mut chunk).ok()?;
            chunk.truncate(chunk.len() - 2);
            Some(chunk)
        };
        loop {
            match read_chunk() {
                None => return Err(String::from_utf8(file).unwrap()),
                Some(chunk) if chunk.is_empty() => return Ok(String::from_utf8(file).unwrap()),
                Some(chunk) => file.extend(chunk),
            }
        }
    }
}

#[derive(Clone)]
pub struct Visitor {
    address: String,
    security: ClientSecurity,
    cookie: String,
}

impl Visitor {
    pub fn new(url: &str) -> Visitor {
        let (scheme, address) = url.split_once("://").expect("a URL");
        let protocol = if scheme == "https" { "SSL" } else { "PLAINTEXT" };
        let pairs = [("security.protocol", protocol), ("ssl.truststore.location", &tls_file("ca.pem"))];
        let security = ClientSecurity::from_pairs(pairs).unwrap();
        Visitor { address: address.to_owned(), security, cookie: String::new() }
    }

    /// `rest` has further headers, the empty line and the body.
    pub fn send(&self, target: &str, host: &str, rest: &str) -> io::Result<Reply> {
        let request = format!(
            "{target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nContent-Type: application/json\r\n\
             Cookie: other=1; {}\r\n{rest}",
            self.cookie
        );
        let stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let text = match self.security.new_tls("localhost")? {
            Some(tls) => exchange(StreamOwned::new(tls, stream), &request)?,
            None => exchange(stream, &request)?,
        };
        let (head, body) = text.split_once("\r\n\r\n").ok_or(io::ErrorKind::InvalidData)?;
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status");
        Ok(Reply { status, head: head.to_owned(), body: serde_json::from_str(body).unwrap_or_default() })
    }

    /// A null body makes it a GET.
    pub fn call(&self, path: &str, body: &Value) -> Reply {
        let (method, body) = if body.is_null() { ("GET", String::new()) } else { ("POST", body.to_string()) };
        let rest = format!("Content-Length: {}\r\n\r\n{body}", body.len());
        self.send(&format!("{method} /api/{path}"), &self.address, &rest).expect("an answer")
    }

    /// Only for a console without HTTPS and without a login.
    #[track_caller]
    pub fn download(&self, path: &str) -> Download {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(format!("GET /api/{path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).unwrap();
        let mut reader = BufReader::new(stream);
        let head: Vec<_> = (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[0], "HTTP/1.1 200 OK", "{path}");
        Download(reader)
    }

    pub fn status(&self, path: &str) -> u16 {
        self.call(path, &Value::Null).status
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.post(path, Value::Null)
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: Value) -> Value {
        let reply = self.call(path, &body);
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        reply.body
    }

    pub fn log_in(&mut self, mechanism: &str, user: &str, password: &str) -> Reply {
        let reply = self.call("login", &json!({ "mechanism": mechanism, "username": user, "password": password }));
        if let Some(cookie) = reply.head.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next()) {
            self.cookie = cookie.to_owned();
        }
        reply
    }
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<String> {
    stream.write_all(request.as_bytes())?;
    io::read_to_string(stream)
}
