#!/usr/bin/env python3
"""What the work of a cluster costs. All nodes run on this machine, with 256 MiB each, and keep their data in TMPDIR.

requests  the processor time of SET and GET on three nodes; needs redis-benchmark
join      a fourth node joins three, and they remove what they gave up
restore   three nodes restore the backup of three others
trial     beside a client: a join in which a sender and the receiver are killed, a lost disk, and a drain; then reads all keys

ESKER names the binary. A byte that is moved is one of a key or a value.
"""

import argparse
import hashlib
import random
import shutil
import subprocess
import sys
import threading
import time

from nodes import BUDGET, ESKER, SCRATCH, Client, Node, cluster, until

KEY_BYTES = 16
# The fourth node gets this share of the keys.
SHARE = 0.75


class Data:
    def __init__(self, options):
        self.size, self.keys = options.value_bytes, options.keys
        self.moved = self.keys * (KEY_BYTES + self.size) * SHARE
        # For the keys that have changed. `None` if the outcome of the last write is unknown.
        self.versions = {}

    def value(self, key):
        return hashlib.shake_128(b"%d %d" % (key, self.versions.get(key) or 0)).digest(self.size)

    def batches(self):
        step = min(2000, 1_000_000 // self.size)
        return (range(first, min(first + step, self.keys)) for first in range(0, self.keys, step))

    def fill(self, nodes):
        client = Client(nodes[0])
        for keys in self.batches():
            pairs = [(key, self.value(key)) for key in keys]
            until(lambda: set(client.set(pairs)) == {b"+OK"}, 120)
        rest(nodes)

    def wrong(self, client, keys):
        replies = zip(keys, client.get(keys))
        return [reply[:200] for key, reply in replies if self.versions.get(key, 0) is not None and reply != self.value(key)]


class Traffic(threading.Thread):
    """One client that overwrites and reads random keys in turn, with pauses of 5 ms."""

    def __init__(self, data, node):
        super().__init__(daemon=True)
        self.data, self.client, self.latencies, self.failures, self.stops = data, Client(node), [], [], False
        self.start()
        time.sleep(20)
        print(f"at rest: {self.p99()}")

    def write(self, key):
        self.data.versions[key] = time.monotonic_ns()
        replies = self.client.set([(key, self.data.value(key))])
        if replies == [b"+OK"]:
            return []
        self.data.versions[key] = None
        return replies

    def read(self, key):
        return self.data.wrong(self.client, [key])

    def run(self):
        while not self.stops:
            for request in (self.write, self.read):
                began = time.monotonic()
                try:
                    self.failures += request(random.randrange(self.data.keys))
                except OSError as error:
                    return self.failures.append(error)
                self.latencies.append(time.monotonic() - began)
                time.sleep(0.005)

    def p99(self):
        """Since the last call."""
        latencies, self.latencies = sorted(self.latencies), []
        return f"p99 {latencies[len(latencies) * 99 // 100] * 1e3:.1f} ms, longest {latencies[-1] * 1e3:.0f} ms"


class Memory(threading.Thread):
    """Samples the most memory of a node, without the pages of mapped files, which the kernel can take back."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.most = nodes, 0
        self.start()

    def run(self):
        while True:
            for node in self.nodes:
                try:
                    self.most = max(self.most, node.number_in("status", "RssAnon") << 10)
                except (OSError, StopIteration):
                    pass  # It was killed.
            time.sleep(0.25)

    def peak(self):
        """Since the last call."""
        most, self.most = self.most, 0
        return f"memory {most / BUDGET:.2f} budgets"


def spent(nodes):
    return sum(node.seconds() for node in nodes), sum(node.written() for node in nodes)


def rest(nodes):
    """Waits until compactions have ended."""
    while True:
        _, written = spent(nodes)
        time.sleep(12)
        if spent(nodes)[1] - written < 8 << 20:
            return


def is_steady(nodes):
    return all(node.is_ready() and not node.status().get("ring_change") for node in nodes)


def has_copied(node, per_mille):
    members = node.status().get("members", [])
    return any(member["copying"] and member["copying"]["per_mille"] >= per_mille for member in members) or node.is_ready()


def requests(options):
    for mode in ("causal", "linearizable"):
        nodes = cluster(f"--conflicts={mode}")
        until(lambda: Client(nodes[0]).set([(0, b"")]) == [b"+OK"], 60)
        for command in ("SET", "GET"):
            before, _ = spent(nodes)
            flags = f"-q -c 16 -t {command} -d {options.value_bytes} -r {options.keys} -n {options.keys}".split()
            clients = [subprocess.Popen(["redis-benchmark", "-p", str(node.port), *flags], stdout=subprocess.DEVNULL) for node in nodes]
            if any(client.wait() for client in clients):
                sys.exit("a request has failed")
            print(f"{mode} {command}: {(spent(nodes)[0] - before) / (3 * options.keys) * 1e6:.1f} µs")
        for node in nodes:
            node.kill()
            shutil.rmtree(node.data)


def join(options):
    nodes, data = cluster(encrypted=options.encrypted), Data(options)
    data.fill(nodes)
    traffic = options.traffic and Traffic(data, nodes[0])
    (seconds, written), memory, stored = spent(nodes), Memory(nodes), nodes[0].stored()

    def costs():
        now = spent(nodes)
        return f"{(now[0] - seconds) / data.moved * 1e9:.1f} s of processor a GB, {(now[1] - written) / data.moved:.2f} bytes written for one"

    nodes.append(Node(4, encrypted=options.encrypted))
    until(lambda: nodes[3].has_logged("copies it"))
    began = time.monotonic()
    until(lambda: nodes[3].has_logged("rebuild is done"))
    print(f"copy: {data.moved / (time.monotonic() - began) / 1e6:.0f} MB/s, {costs()}, {memory.peak()}")
    if traffic:
        return print(f"clients: {traffic.p99()}, {len(traffic.failures)} failures")
    until(lambda: is_steady(nodes))
    time.sleep(10)
    rest(nodes)
    print(f"with cleanup: {costs()}; a giver has {nodes[0].stored() / stored:.2f} of its bytes")


def restore(options):
    nodes, data, backup = cluster(), Data(options), f"{SCRATCH}/backup"
    data.fill(nodes)
    subprocess.run([ESKER, "cluster", "backup", backup, "--at", nodes[0].http], check=True, capture_output=True)
    for node in nodes:
        node.kill()
        shutil.rmtree(node.data)
    nodes, began = cluster(), time.monotonic()
    subprocess.run([ESKER, "cluster", "restore", backup, "--at", nodes[0].http], check=True, capture_output=True)
    (seconds, written), moved = spent(nodes), len(nodes) * data.moved / SHARE
    rate = moved / (time.monotonic() - began) / 1e6
    print(f"all copies: {rate:.0f} MB/s, {seconds / moved * 1e9:.1f} s of processor a GB, {written / moved:.2f} bytes written for one")


def trial(options):
    nodes, data = cluster(encrypted=options.encrypted), Data(options)
    data.fill(nodes)
    print(f"a node has {nodes[0].stored() / 1e9:.1f} GB")
    memory, traffic = Memory(nodes), Traffic(data, nodes[0])
    print(f"at rest: {memory.peak()}")

    def join_with_kills():
        nodes.append(Node(4, encrypted=options.encrypted))
        for victim, per_mille in ((nodes[1], 250), (nodes[3], 600)):
            until(lambda: has_copied(nodes[3], per_mille), pause=1)
            if nodes[3].is_ready():
                sys.exit("the join has ended before a kill: use more keys")
            victim.kill()
            time.sleep(1)
            victim.start()

    def lost_disk():
        nodes[2].kill()
        shutil.rmtree(nodes[2].data)
        nodes[2].start()

    def drain():
        subprocess.run([ESKER, "cluster", "drain", "--at", nodes[1].http], check=True, capture_output=True)
        nodes.pop(1).kill()

    for step in (join_with_kills, lost_disk, drain):
        began = time.monotonic()
        step()
        until(lambda: is_steady(nodes), pause=1)
        print(f"{step.__name__}: {time.monotonic() - began:.0f} s, {traffic.p99()}, {memory.peak()}, failures so far: {traffic.failures[:5]}")
    traffic.stops = True
    traffic.join()
    # Only the nodes that have copied all their data are left to answer.
    nodes.pop(0).kill()
    time.sleep(3)
    client = Client(nodes[0])
    wrong = sum(len(data.wrong(client, keys)) for keys in data.batches())
    print(f"{wrong} of {data.keys} values are wrong")
    sys.exit(1 if wrong or traffic.failures else 0)


if __name__ == "__main__":
    runs = {run.__name__: run for run in (requests, join, restore, trial)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("run", choices=runs)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--traffic", action="store_true", help="join beside a client")
    parser.add_argument("--encrypted", action="store_true", help="each node has a key of its own")
    sys.stdout.reconfigure(line_buffering=True)
    options = parser.parse_args()
    runs[options.run](options)
