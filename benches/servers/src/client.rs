//! One connection. The two protocols share all code except their bytes, so the client costs each server the same.

use std::io::{Error, ErrorKind, Result, Write};
use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const ADD: &str = r#"[{"op":"add","at":"/n","amount":1}]"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Redis,
}

pub(crate) struct Client {
    protocol: Protocol,
    stream: BufReader<TcpStream>,
    request: Vec<u8>,
    line: String,
    /// The body of the last answer.
    body: Vec<u8>,
}

impl Client {
    pub(crate) async fn connect(protocol: Protocol, address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = BufReader::new(stream);
        Ok(Self { protocol, stream, request: Vec::new(), line: String::new(), body: Vec::new() })
    }

    pub(crate) async fn check_ready(&mut self) -> Result<()> {
        match self.protocol {
            Protocol::Http => self.http("GET /ready", "")?,
            Protocol::Redis => self.command(&["PING"])?,
        }
        self.exchange(1).await
    }

    /// Adds 1 to each of these counters in one round trip. Returns when the server has stored that.
    pub(crate) async fn add(&mut self, keys: &[usize]) -> Result<()> {
        match (self.protocol, keys) {
            (Protocol::Redis, _) => {
                for key in keys {
                    self.command(&["INCR", &format!("counters/{key}")])?;
                }
                return self.exchange(keys.len()).await;
            }
            (Protocol::Http, [key]) => self.http(&format!("POST /documents/counters/{key}"), ADD)?,
            (Protocol::Http, _) => {
                let changes: Vec<String> = keys
                    .iter()
                    .map(|key| format!(r#"{{"method":"POST","name":"counters/{key}","body":{ADD}}}"#))
                    .collect();
                self.http("POST /batch", &format!("[{}]", changes.join(",")))?;
            }
        }
        self.exchange(1).await?;
        let stored = String::from_utf8_lossy(&self.body).matches(r#""stored":true"#).count();
        if stored == keys.len() { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(crate) async fn read(&mut self, key: usize) -> Result<u64> {
        match self.protocol {
            Protocol::Http => self.http(&format!("GET /documents/counters/{key}?at=/n"), "")?,
            Protocol::Redis => self.command(&["GET", &format!("counters/{key}")])?,
        }
        self.exchange(1).await?;
        String::from_utf8_lossy(&self.body).trim().parse().map_err(|_| self.unexpected())
    }

    /// Returns a gauge of `crdt-host`.
    pub(crate) async fn metric(&mut self, name: &str) -> Result<u64> {
        self.http("GET /metrics", "")?;
        self.exchange(1).await?;
        let text = String::from_utf8_lossy(&self.body);
        let line =
            text.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with('{')));
        let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        value.ok_or_else(|| Error::other(format!("the host has no metric {name}")))
    }

    fn http(&mut self, target: &str, body: &str) -> Result<()> {
        write!(self.request, "{target} HTTP/1.1\r\nhost: localhost\r\n")?;
        if !body.is_empty() {
            write!(self.request, "content-type: application/json\r\ncontent-length: {}\r\n", body.len())?;
        }
        write!(self.request, "\r\n{body}")
    }

    fn command(&mut self, words: &[&str]) -> Result<()> {
        write!(self.request, "*{}\r\n", words.len())?;
        for word in words {
            write!(self.request, "${}\r\n{word}\r\n", word.len())?;
        }
        Ok(())
    }

    /// Sends the request, and reads this many answers. Each must be a success.
    async fn exchange(&mut self, answers: usize) -> Result<()> {
        self.stream.get_mut().write_all(&self.request).await?;
        self.request.clear();
        for _ in 0..answers {
            let (is_success, length) = match self.protocol {
                Protocol::Http => self.http_head().await?,
                Protocol::Redis => self.redis_head().await?,
            };
            self.body.resize(length, 0);
            self.stream.read_exact(&mut self.body).await?;
            if !is_success {
                return Err(self.unexpected());
            }
        }
        Ok(())
    }

    /// Returns whether the status is 200, and the length of the body.
    async fn http_head(&mut self) -> Result<(bool, usize)> {
        let is_success = self.next_line().await?.starts_with("HTTP/1.1 200");
        let mut length = 0;
        while !self.next_line().await?.is_empty() {
            if let Some(value) = self.line.strip_prefix("content-length:") {
                length = value.trim().parse().map_err(Error::other)?;
            }
        }
        Ok((is_success, length))
    }

    async fn redis_head(&mut self) -> Result<(bool, usize)> {
        let line = self.next_line().await?;
        Ok(match line.strip_prefix('$').map(str::parse::<usize>) {
            Some(length) => (length.is_ok(), length.map_or(0, |length| length + 2)),
            None => (line.starts_with([':', '+']), 0),
        })
    }

    async fn next_line(&mut self) -> Result<&str> {
        self.line.clear();
        match self.stream.read_line(&mut self.line).await? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(self.line.trim_end()),
        }
    }

    fn unexpected(&self) -> Error {
        let answer = format!("{}{}", self.line.trim(), String::from_utf8_lossy(&self.body).trim());
        Error::other(format!("unexpected answer ({:?}): {answer:.300}", self.protocol))
    }
}
