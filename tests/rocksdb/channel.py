"""Runs a sonic server on loopback, speaks its channel protocol, and watches its memory."""

import os
import re
import socket
import subprocess
import threading
import time
from pathlib import Path

# Sonic's merge operator reverses each operand that was merged before. So the order of a word's documents depends on when the store
# flushed and compacted, with RocksDB too. These settings keep that order from choosing the hits: none is cut off, none is guessed.
LIMIT = 60000
SETTINGS = f"store.kv.retain_word_objects = {LIMIT}\nsearch.query_limit_maximum = {LIMIT}\nsearch.query_alternates_try = 0\n"


class Server:
    """Within `with`, serves the stores in a folder. Leaving it stops the server cleanly."""

    def __init__(self, binary, folder, environment):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.log, self.channels, self.peak = folder / "sonic.log", {}, {"VmHWM": 0, "RssAnon": 0}
        (folder / "config.cfg").write_text(f'{SETTINGS}channel.inet = "127.0.0.1:{self.port}"\n')
        inherited = {name: value for name, value in os.environ.items() if name != "ESKER_TAKE_OVER" and not name.startswith("SONIC_")}
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([binary, "-c", "config.cfg"], cwd=folder, env=inherited | environment, stdout=log, stderr=log)
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        while self.process.poll() is None:
            try:
                status = Path(f"/proc/{self.process.pid}/status").read_text()
            except OSError:
                return
            for name, kib in re.findall(r"(VmHWM|RssAnon):\s*(\d+)", status):
                self.peak[name] = max(self.peak[name], int(kib) / 1024)
            time.sleep(0.05)

    def __enter__(self):
        deadline = time.monotonic() + 30
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                socket.create_connection(("127.0.0.1", self.port)).close()
                return self
            except ConnectionRefusedError:
                time.sleep(0.05)
        self.process.kill()
        raise RuntimeError(f"the server does not listen; see {self.log}")

    def __exit__(self, error, *_):
        for channel in self.channels.values():
            channel.close()
        self.process.terminate()
        try:
            if self.process.wait(300) and not error:
                raise RuntimeError(f"the server has ended with status {self.process.returncode}; see {self.log}")
        finally:
            self.process.kill()

    def ask(self, mode, command):
        """Returns the answer, for a query without its random marker."""
        if mode not in self.channels:
            with socket.create_connection(("127.0.0.1", self.port), timeout=600) as connection:
                self.channels[mode] = connection.makefile("rwb")
            self.channels[mode].readline()
            self.ask(mode, f"START {mode}")
        channel, answer = self.channels[mode], "PENDING"
        channel.write(f"{command}\r\n".encode())
        channel.flush()
        while answer.startswith("PENDING"):
            answer = channel.readline().decode()
        if not answer:
            raise RuntimeError(f"no answer to {command[:80]}; see {self.log}")
        return re.sub(r"^EVENT QUERY \S+", "HITS", answer.strip())
