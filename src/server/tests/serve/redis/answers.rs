//! Reads replies as bytes, and takes them apart.

use super::requests::Request;
use crate::client::request;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

trait Stream: Read + Write {}
impl<S: Read + Write> Stream for S {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    received: Vec<u8>,
}

/// The read timeout. No reply takes this long unless something is wrong.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

impl Connection {
    pub(super) fn tcp(address: SocketAddr) -> Connection {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Connection { stream: Box::new(stream), received: Vec::new() }
    }

    pub(super) fn unix(path: &Path) -> Connection {
        let stream = UnixStream::connect(path).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Connection { stream: Box::new(stream), received: Vec::new() }
    }

    /// Sends a request and returns the bytes of the reply.
    pub(super) fn ask(&mut self, args: &Request) -> Vec<u8> {
        self.ask_all(std::slice::from_ref(args)).remove(0)
    }

    /// Sends requests in one write, and returns their replies.
    pub(super) fn ask_all(&mut self, requests: &[Request]) -> Vec<Vec<u8>> {
        self.send(requests);
        requests.iter().map(|_| self.reply()).collect()
    }

    pub(super) fn send(&mut self, requests: &[Request]) {
        let encode = |args: &Request| request(&args.iter().map(Vec::as_slice).collect::<Vec<_>>());
        self.stream.write_all(&requests.iter().map(encode).collect::<Vec<_>>().concat()).unwrap();
    }

    /// Reads up to a reply whose last text is `mark`, and returns those before it.
    pub(super) fn replies_before(&mut self, mark: &[u8]) -> Vec<Vec<u8>> {
        let end = [b"\n", mark, b"\r\n"].concat();
        std::iter::repeat_with(|| self.reply())
            .take_while(|reply| !reply.is_empty() && !reply.ends_with(&end))
            .collect()
    }

    /// Reads a reply. If the connection closes or stays silent, returns what has arrived.
    pub(super) fn reply(&mut self) -> Vec<u8> {
        loop {
            if let Some(end) = end_of(&self.received, 0) {
                return self.received.drain(..end).collect();
            }
            // The room grows, so that a long reply is not searched for its end too often.
            let mut more = vec![0; 65536.max(4 * self.received.len())];
            match self.stream.read(&mut more).unwrap_or(0) {
                0 => return std::mem::take(&mut self.received),
                len => self.received.extend_from_slice(&more[..len]),
            }
        }
    }
}

fn line(bytes: &[u8], at: usize) -> Option<(&str, usize)> {
    let len = bytes.get(at..)?.windows(2).position(|end| end == b"\r\n")?;
    Some((std::str::from_utf8(&bytes[at..at + len]).unwrap_or_default(), at + len + 2))
}

/// The end of the reply that begins at `at`. `None` if it is incomplete.
fn end_of(bytes: &[u8], at: usize) -> Option<usize> {
    let (head, mut end) = line(bytes, at + 1)?;
    match bytes[at] {
        b'$' | b'=' => match head.parse::<usize>() {
            Ok(len) => Some(end + len + 2).filter(|end| *end <= bytes.len()),
            Err(_) => Some(end),
        },
        kind @ (b'*' | b'~' | b'%' | b'>') => {
            let count = head.parse::<usize>().unwrap_or(0) * if kind == b'%' { 2 } else { 1 };
            for _ in 0..count {
                end = end_of(bytes, end)?;
            }
            Some(end)
        }
        _ => Some(end),
    }
}

/// The elements of an array.
pub(super) fn parts(answer: &[u8]) -> Vec<&[u8]> {
    let Some((_, mut at)) = line(answer, 1).filter(|_| b"*~%".contains(&answer[0])) else {
        return Vec::new();
    };
    let mut parts = Vec::new();
    while at < answer.len()
        && let Some(end) = end_of(answer, at)
    {
        parts.push(&answer[at..end]);
        at = end;
    }
    parts
}

pub(super) fn show(answer: &[u8]) -> String {
    let text = answer.escape_ascii().to_string();
    if text.len() > 4000 { format!("{}... ({} bytes)", &text[..4000], answer.len()) } else { text }
}

pub(super) fn is_error(answer: &[u8]) -> bool {
    answer.first() == Some(&b'-')
}

pub(super) fn is_nil(answer: &[u8]) -> bool {
    [&b"*-1\r\n"[..], b"$-1\r\n", b"_\r\n"].contains(&answer)
}

/// The command of a request, in lower case.
pub(super) fn name(request: &Request) -> String {
    String::from_utf8_lossy(&request[0]).to_lowercase()
}
