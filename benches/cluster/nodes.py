"""Nodes on this machine, and a client for them. Linux only: the costs come from /proc."""

import atexit
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

ESKER = os.environ.get("ESKER", "target/release/esker")
PORT = int(os.environ.get("PORT", 31100))
BUDGET = 256 << 20
SCRATCH = tempfile.mkdtemp()
atexit.register(shutil.rmtree, SCRATCH)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))


def until(holds, seconds=3600, pause=0.1):
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            raise TimeoutError(f"nothing happened for {seconds} s")
        time.sleep(pause)


class Node:
    def __init__(self, number, *flags, encrypted=False):
        self.port, self.http = PORT + number, f"127.0.0.1:{PORT + 20 + number}"
        self.data = f"{SCRATCH}/{number}"
        seeds = ",".join(f"127.0.0.1:{PORT + 10 + seed}" for seed in (1, 2, 3))
        self.command = [ESKER, "serve", f"--data={self.data}", f"--join={seeds}", f"--memory-budget={BUDGET >> 20}MiB",
                        f"--listen-resp=127.0.0.1:{self.port}", f"--listen-peer=127.0.0.1:{self.port + 10}",
                        f"--listen-http={self.http}", *flags]
        if encrypted:
            with open(f"{self.data}.key", "wb") as key:
                key.write(os.urandom(32))
            self.command.append(f"--key-file={self.data}.key")
        self.start()
        atexit.register(self.kill)

    def start(self):
        with open(f"{self.data}.log", "w") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def has_logged(self, text):
        with open(f"{self.data}.log") as log:
            return text in log.read()

    def get(self, path):
        try:
            connection = http.client.HTTPConnection(self.http, timeout=20)
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.read() if answer.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None

    def is_ready(self):
        return self.get("/readyz") is not None

    def status(self):
        return json.loads(self.get("/status") or "{}").get("node") or {}

    def number_in(self, file, name):
        with open(f"/proc/{self.process.pid}/{file}") as lines:
            return int(next(line for line in lines if line.startswith(name)).split()[1])

    def seconds(self):
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def written(self):
        """Leaves out the bytes whose file was deleted before they reached the device."""
        return self.number_in("io", "write_bytes") - self.number_in("io", "cancelled_write_bytes")

    def stored(self):
        return int(subprocess.run(["du", "-sk", self.data], capture_output=True).stdout.split()[0]) << 10


def cluster(*flags, encrypted=False):
    nodes = [Node(number, *flags, encrypted=encrypted) for number in (1, 2, 3)]
    until(lambda: all(node.is_ready() and len(node.status().get("members", [])) == 3 for node in nodes), 60)
    return nodes


class Client:
    def __init__(self, node):
        self.socket = socket.create_connection(("127.0.0.1", node.port), 60)
        self.replies = self.socket.makefile("rb")

    def reply(self):
        """The bytes of a value, or else the first line of the reply."""
        line = self.replies.readline()
        if line[:1] == b"$" and line[1:2] != b"-":
            return self.replies.read(int(line[1:]) + 2)[:-2]
        return line[:-2]

    def ask(self, commands):
        self.socket.sendall(b"".join(commands))
        return [self.reply() for _ in commands]

    def set(self, pairs):
        return self.ask([b"*3\r\n$3\r\nSET\r\n$16\r\n%016d\r\n$%d\r\n%s\r\n" % (key, len(value), value) for key, value in pairs])

    def get(self, keys):
        return self.ask([b"*2\r\n$3\r\nGET\r\n$16\r\n%016d\r\n" % key for key in keys])
