//! [`Header`]: the first line of a script, if it begins with `#!`. Since Redis 7.0 it may be
//! `#!lua flags=a,b`.

use crate::error_reply::ErrorReply;

/// Flags that make no difference here: there are no stale replicas, and a script that does not fit writes
/// nothing anyway.
const IGNORED_FLAGS: [&str; 3] = ["allow-oom", "allow-stale", "allow-cross-slot-keys"];

/// What the first line of a script says.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Header {
    is_there: bool,
    no_writes: bool,
    no_cluster: bool,
}

impl Header {
    /// Returns the header and the code of a script. The code keeps the header's line end, so that line
    /// numbers stay right.
    pub(super) fn split(text: &[u8]) -> Result<(Header, &[u8]), ErrorReply> {
        if !text.starts_with(b"#!") {
            return Ok((Header::default(), text));
        }
        let end = memchr::memchr(b'\n', text).ok_or(ErrorReply::fixed("ERR Invalid script shebang"))?;
        let line = String::from_utf8_lossy(&text[..end]);
        let mut words = line.split_ascii_whitespace().map(|word| word.trim_matches(['"', '\'']));
        if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
            return Err(ErrorReply::new(format!("ERR Unexpected engine in script shebang: {engine}")));
        }
        let mut header = Header { is_there: true, ..Header::default() };
        for word in words {
            let flags = word.strip_prefix("flags=");
            let flags =
                flags.ok_or_else(|| ErrorReply::new(format!("ERR Unknown lua shebang option: {word}")))?;
            for flag in flags.split(',').filter(|_| !flags.is_empty()) {
                match flag {
                    "no-writes" => header.no_writes = true,
                    "no-cluster" => header.no_cluster = true,
                    flag if IGNORED_FLAGS.contains(&flag) => {}
                    flag => {
                        return Err(ErrorReply::new(format!(
                            "ERR Unexpected flag in script shebang: {flag}"
                        )));
                    }
                }
            }
        }
        Ok((header, &text[end..]))
    }

    /// Whether the script promises not to write.
    pub(crate) fn only_reads(&self) -> bool {
        self.no_writes
    }

    /// Checks that the script may run. `is_ro` is set for `EVAL_RO` and `EVALSHA_RO`, and `is_shared` on
    /// several nodes.
    pub(crate) fn check(&self, is_ro: bool, is_shared: bool) -> Result<(), ErrorReply> {
        if self.no_cluster && is_shared {
            Err(ErrorReply::refusal("ERR Can not run script on cluster, 'no-cluster' flag is set."))
        } else if self.is_there && is_ro && !self.no_writes {
            Err(ErrorReply::fixed("ERR Can not execute a script with write flag using *_ro command."))
        } else {
            Ok(())
        }
    }
}
