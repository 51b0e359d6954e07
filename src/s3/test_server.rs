//! [`Server`]: gives prepared replies on loopback, and notes the requests.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// A slow reply pauses this long after each byte, and after each [`STEP_BYTES`] of the request.
pub(crate) const STEP: Duration = Duration::from_millis(20);
pub(crate) const STEP_BYTES: usize = 128 << 10;

#[derive(Clone)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// Each with its line break.
    pub(crate) headers: String,
    pub(crate) body: String,
    pub(crate) delivery: Delivery,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Delivery {
    Whole,
    Slow,
    /// Nothing comes, and the connection stays open.
    Lost,
    /// Half of the body comes, and the connection stays open.
    Stuck,
    /// Half of the body comes, and the connection ends.
    Cut,
}

impl Reply {
    pub(crate) fn delivered(self, delivery: Delivery) -> Reply {
        Reply { delivery, ..self }
    }
}

pub(crate) struct Server {
    pub(crate) url: String,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Gives the replies in their order, and then the last one for ever.
    pub(crate) fn replying(replies: &[Reply]) -> Server {
        let replies = replies.to_vec();
        Server::start(move |number, _| replies[number.min(replies.len() - 1)].clone())
    }

    /// `reply` gets the number of a request, and its head.
    pub(crate) fn start(mut reply: impl FnMut(usize, &str) -> Reply + Send + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server =
            Server { url: format!("http://{}", listener.local_addr().unwrap()), heads: Arc::default() };
        let heads = server.heads.clone();
        thread::spawn(move || {
            for (number, stream) in listener.incoming().enumerate() {
                let mut stream = BufReader::new(stream.unwrap());
                let lines = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                let head = Vec::from_iter(lines).join("\n");
                let reply = reply(number, &head);
                heads.lock().unwrap().push(head.clone());
                thread::spawn(move || answer(stream, &head, reply));
            }
        });
        server
    }

    /// How many requests had this text in their head.
    pub(crate) fn count(&self, text: &str) -> usize {
        self.heads.lock().unwrap().iter().filter(|head| head.contains(text)).count()
    }
}

fn answer(mut stream: BufReader<TcpStream>, head: &str, reply: Reply) -> io::Result<()> {
    let Reply { status, headers, body, delivery } = reply;
    let pause = if delivery == Delivery::Slow { STEP } else { Duration::ZERO };
    let len = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    for step in vec![0; len.unwrap_or(0)].chunks_mut(STEP_BYTES) {
        stream.read_exact(step)?;
        thread::sleep(pause);
    }
    if delivery != Delivery::Lost {
        let mut out = stream.get_ref();
        let len = body.len();
        write!(out, "HTTP/1.1 {status} X\r\nconnection: close\r\netag: 1\r\n")?;
        write!(out, "content-length: {len}\r\n{headers}\r\n")?;
        let sent = if matches!(delivery, Delivery::Stuck | Delivery::Cut) { len / 2 } else { len };
        for byte in body.bytes().take(sent) {
            out.write_all(&[byte])?;
            thread::sleep(pause);
        }
    }
    if delivery != Delivery::Cut {
        stream.read_to_end(&mut Vec::new())?;
    }
    Ok(())
}
