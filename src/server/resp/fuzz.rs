//! The fuzz target for requests. It is a plain function, so that tests can run it too.

use super::parse::{Limits, Parser, ProtocolError};

const LIMITS: Limits = Limits { arguments: 64, bulk: 512, request: 4096 };

/// Parses `bytes` as if they arrived in pieces of `piece` bytes. Returns the requests, the offset after the
/// last one, and the error, if any.
fn requests(bytes: &[u8], piece: usize) -> (Vec<Vec<Vec<u8>>>, usize, Option<ProtocolError>) {
    let mut parser = Parser::default();
    let (mut found, mut start, mut end) = (Vec::new(), 0, 0);
    while end < bytes.len() {
        end = (end + piece).min(bytes.len());
        loop {
            let rest = bytes.get(start..end).unwrap_or_default();
            match parser.next(rest, &LIMITS) {
                Ok(Some(len)) => {
                    found.push(parser.args(rest).iter().map(<[u8]>::to_vec).collect());
                    start += len;
                }
                Ok(None) => break,
                Err(error) => return (found, start, Some(error)),
            }
        }
    }
    (found, start, None)
}

/// Parses bytes as requests, in one piece and in several.
///
/// # Panics
/// If the results differ, or if a request is over a limit.
pub fn fuzz_requests(bytes: &[u8]) {
    let whole = requests(bytes, bytes.len().max(1));
    for piece in [1, 3, 64] {
        assert_eq!(requests(bytes, piece), whole, "in pieces of {piece} bytes");
    }
    let (found, end, _) = whole;
    assert!(end <= bytes.len());
    for request in &found {
        let inline = request.iter().map(Vec::len).sum::<usize>() <= LIMITS.request;
        assert!(inline, "a request is over the limit");
    }
}

#[cfg(test)]
mod tests {
    use super::fuzz_requests;
    use esker::layers::random::Random;

    #[test]
    fn splitting_does_not_change_how_requests_are_parsed() {
        const PARTS: [&[u8]; 14] = [
            b"*2\r\n",
            b"$3\r\nGET\r\n",
            b"$1\r\nk\r\n",
            b"PING\r\n",
            b"*",
            b"$",
            b"\r\n",
            b"\n",
            b"'a b'",
            b"\"\\x41\"",
            b"*1000\r\n",
            b"$600\r\n",
            b"-",
            b"\x00",
        ];
        let mut random = Random::new(1);
        for _ in 0..5000 {
            let mut bytes = Vec::new();
            for _ in 0..random.below(12) + 1 {
                bytes.extend_from_slice(PARTS[random.index(PARTS.len())]);
            }
            fuzz_requests(&bytes);
        }
        fuzz_requests(&vec![b'x'; 10_000]);
    }
}
