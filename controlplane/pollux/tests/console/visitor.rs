//! Sends requests as the pages do, and keeps their cookie.

use crate::common::PATIENCE;
use client::connection::ClientSecurity;
use harness::secured_run::tls_file;
use serde_json::{Value, json};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use tls::rustls::StreamOwned;

pub struct Reply {
    pub status: u16,
    pub head: String,
    /// Null if it is no JSON.
    pub body: Value,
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
