//! A `redis-server` process on a Unix socket in its own directory.

use super::answers::Connection;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub(super) struct Redis {
    child: Child,
    dir: tempfile::TempDir,
}

impl Redis {
    /// Starts a server. `None` if it is not installed.
    pub(super) fn start() -> Option<Redis> {
        let dir = tempfile::tempdir().unwrap();
        let child = Command::new("redis-server")
            .args(["--port", "0", "--unixsocket"])
            .arg(dir.path().join("socket"))
            // `hz` is how many times per second Redis checks the timeouts of blocked clients.
            .args(["--hz", "500"])
            .args(["--save", "", "--appendonly", "no", "--dir"])
            .arg(dir.path())
            // `SORT` compares texts as the locale says.
            .env("LC_ALL", "C")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let child = match child {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            child => child.unwrap(),
        };
        let mut redis = Redis { child, dir };
        while UnixStream::connect(redis.dir.path().join("socket")).is_err() {
            assert!(redis.child.try_wait().unwrap().is_none(), "redis-server ended at its start");
            std::thread::sleep(Duration::from_millis(10));
        }
        Some(redis)
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::unix(&self.dir.path().join("socket"))
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
