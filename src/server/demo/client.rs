//! [`Client`]: a small RESP client for the demonstration.

use esker_tools::pairs::write_command;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// How long a reply may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// A reply of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// A simple string, or a number as text.
    Word(String),
    /// A bulk string, or `None` for null.
    Bytes(Option<Vec<u8>>),
    /// An array.
    List(Vec<Reply>),
}

/// A connection to a node.
#[derive(Debug)]
pub(super) struct Client {
    stream: BufReader<TcpStream>,
}

impl Client {
    /// Connects to a port of this machine.
    pub(super) fn connect(port: u16) -> io::Result<Client> {
        let stream = TcpStream::connect_timeout(&SocketAddr::from(([127, 0, 0, 1], port)), PATIENCE)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Client { stream: BufReader::new(stream) })
    }

    /// Sends a request and waits for the reply. An error reply becomes an error with the same text.
    pub(super) fn ask(&mut self, words: &[&str]) -> io::Result<Reply> {
        let mut request = Vec::new();
        write_command(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>(), &mut request);
        self.stream.get_mut().write_all(&request)?;
        self.reply()
    }

    fn reply(&mut self) -> io::Result<Reply> {
        let mut line = String::new();
        self.stream.read_line(&mut line)?;
        let line = line.trim_end();
        let (kind, rest) = line.split_at_checked(1).ok_or(io::ErrorKind::UnexpectedEof)?;
        let foreign = || io::Error::new(io::ErrorKind::InvalidData, "the node gave an invalid reply");
        match kind {
            "+" | ":" => Ok(Reply::Word(rest.to_owned())),
            "-" => Err(io::Error::other(rest.to_owned())),
            "$" if rest == "-1" => Ok(Reply::Bytes(None)),
            "$" => {
                let mut bytes = vec![0; rest.parse().map_err(|_| foreign())?];
                self.stream.read_exact(&mut bytes)?;
                self.stream.read_exact(&mut [0; 2])?;
                Ok(Reply::Bytes(Some(bytes)))
            }
            "*" => {
                let count: usize = rest.parse().map_err(|_| foreign())?;
                (0..count).map(|_| self.reply()).collect::<io::Result<_>>().map(Reply::List)
            }
            _ => Err(foreign()),
        }
    }
}

impl Reply {
    /// The reply as text, to be printed.
    pub(super) fn text(&self) -> String {
        match self {
            Reply::Word(word) => word.clone(),
            Reply::Bytes(None) => "(nothing)".to_owned(),
            Reply::Bytes(Some(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            Reply::List(replies) => replies.iter().map(Reply::text).collect::<Vec<_>>().join(", "),
        }
    }

    /// Returns the elements of an array reply. Any other reply becomes a single element.
    pub(super) fn items(self) -> Vec<Reply> {
        match self {
            Reply::List(replies) => replies,
            one => vec![one],
        }
    }
}
