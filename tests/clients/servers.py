"""Servers for the scripts that test and measure Esker: nodes, redis-server, and a small client. Needs only Python's library."""
import atexit
import contextlib
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SCRATCH = Path(tempfile.mkdtemp(prefix="esker-", dir=os.environ.get("DIR")))
processes = []
ports_taken = set()


@atexit.register
def clean_up():
    for process in processes:
        process.kill()
    shutil.rmtree(SCRATCH, ignore_errors=True)


signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))


def wait_for(what, is_so, seconds=120):
    deadline = time.monotonic() + seconds
    while not is_so():
        if time.monotonic() > deadline:
            sys.exit(f"waited {seconds} s in vain for {what}")
        time.sleep(0.05)


def free_port():
    """A port below those that the system hands out, so that it stays free while its server is down."""
    while True:
        port = random.randrange(20000, 30000)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            if port not in ports_taken:
                ports_taken.add(port)
                return port


class ErrorReply(Exception):
    pass


def encode(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Client:
    """Speaks RESP2, and returns replies as they are."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=600)
        self.replies = self.socket.makefile("rb")

    def __call__(self, *words):
        self.socket.sendall(encode(*words))
        return self.read()

    def read(self):
        line = self.replies.readline()
        if not line:
            raise ConnectionError("the server has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            raise ErrorReply(rest.decode(errors="replace"))
        if kind == b"+":
            return rest
        number = int(rest)
        if kind == b":":
            return number
        if number < 0:
            return None
        return self.replies.read(number + 2)[:-2] if kind == b"$" else [self.read() for _ in range(number)]


class Process:
    """A program that can be killed with its children, and started again. Its output goes to `log`."""

    def __init__(self, name, command, **options):
        self.name, self.command, self.options = name, [str(word) for word in command], options
        self.log = SCRATCH / f"{len(processes)}.log"
        self.child = None
        processes.append(self)
        self.start()

    def start(self):
        with self.log.open("ab") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **self.options}
            self.child = subprocess.Popen(self.command, start_new_session=True, **options)

    def kill(self):
        if self.child:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.child.pid, signal.SIGKILL)
            self.child.wait()
            self.child = None

    def stop(self):
        self.child.terminate()
        if self.child.wait(120) != 0:
            sys.exit(f"{self.name} did not stop cleanly\n{self.last_words()}")
        self.child = None

    def must_run(self):
        if self.child and self.child.poll() is not None:
            sys.exit(f"{self.name} has ended with {self.child.returncode}\n{self.last_words()}")

    def last_words(self, lines=15):
        return "\n".join(f"{self.name}: {line[:300]}" for line in self.log.read_text(errors="replace").splitlines()[-lines:])


class Server(Process):
    """A process that answers Redis clients at `port`."""

    def start(self):
        super().start()
        wait_for(f"{self.name} to answer", lambda: self.answers("PING"))

    def answers(self, *words):
        self.must_run()
        with contextlib.suppress(OSError, ErrorReply):
            return Client(self.port)(*words)


class Redis(Server):
    def __init__(self, *flags):
        self.port, self.data = free_port(), Path(tempfile.mkdtemp(dir=SCRATCH))
        flags = ["--bind", "127.0.0.1", "--port", self.port, "--dir", self.data, "--save", "", *flags]
        super().__init__("redis-server", ["redis-server", *flags])


class Node(Server):
    def __init__(self, *flags, binary=None):
        self.port, self.data = free_port(), Path(tempfile.mkdtemp(dir=SCRATCH))
        self.peer, self.http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        ports = ["--listen-resp", f"127.0.0.1:{self.port}", "--listen-peer", self.peer, "--listen-http", self.http]
        super().__init__(f"node {self.port}", [binary or os.environ["ESKER"], "serve", "--data", self.data, *ports, *flags])


def three_nodes():
    """A cluster whose keyspace is linearizable."""
    first = Node("--conflicts", "linearizable")
    nodes = [first, Node("--join", first.peer), Node("--join", first.peer)]
    for node in nodes:
        wait_for("three nodes", lambda: b"cluster_known_nodes:3" in (node.answers("CLUSTER", "INFO") or b""))
        wait_for("a linearizable write", lambda: node.answers("INCR", "a key"))
    Client(first.port)("DEL", "a key")
    return nodes


class Relay(Server):
    def __init__(self, target):
        self.port = free_port()
        super().__init__(f"relay {self.port}", [sys.executable, Path(__file__).with_name("relay.py"), self.port, target])


def three_relays():
    """Stands in for `three_nodes`: three ports of one redis-server, which refuses commands with keys of several hash tags."""
    redis = Redis("--cluster-enabled", "yes", "--cluster-port", free_port())
    Client(redis.port)("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_for("the slots", lambda: redis.answers("EXISTS", "a key") == 0)
    return [Relay(redis.port) for _ in range(3)]
