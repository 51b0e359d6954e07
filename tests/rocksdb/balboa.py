"""Runs Debian's passive DNS server balboa on RocksDB and, under that library's name, on Esker's shared library, and compares the dumps.

Its merge operator adds up observations. Esker takes a store over, adds to it, and is killed. It needs balboa-backend-rocksdb.
"""

import json
import os
import random
import re
import shutil
import socket
import struct
import subprocess
import sys
import time

from crates import ROOT, WORK, cargo, fresh

FOLDER = WORK / "balboa"
OBSERVATIONS = 100_000
PATIENCE = 120


def declare(parser):
    pass


def observations(seed):
    """The bytes of a dump: for each observation, a map of MessagePack whose keys are 0 to 6."""
    dice, entries = random.Random(seed), []
    for _ in range(OBSERVATIONS):
        host, seen = dice.randrange(OBSERVATIONS // 10), dice.randrange(10**9, 2 * 10**9)
        texts = [f"host{host}.example", "A", f"192.0.2.{host % 250 + dice.randrange(2)}", f"sensor{dice.randrange(2)}"]
        fields = [b"\xc4" + bytes([len(text)]) + text.encode() for text in texts]
        fields += [b"\xce" + struct.pack(">I", number) for number in [1, seen, seen + dice.randrange(1000)]]
        entries.append(b"\x87" + b"".join(bytes([key]) + field for key, field in enumerate(fields)))
    return b"".join(entries)


def console(*arguments, given=None):
    return subprocess.run(["balboa-backend-console", *arguments], input=given, capture_output=True, check=True).stdout


def session(store, environment, seed, total):
    """Starts a server, adds the observations of `seed` if there is one, and kills it once it has `total`. Returns its dump."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    with open(FOLDER / "server.log", "a") as log:
        server = subprocess.Popen(["balboa-rocksdb", "-d", store, "-p", port], env=os.environ | environment, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + PATIENCE
        while subprocess.run(["balboa-backend-console", "dump", "-p", port], capture_output=True).returncode:
            if server.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the server does not start; see {log.name}")
            time.sleep(0.1)
        if seed:
            console("replay", "-p", port, given=observations(seed))
        # The server acknowledges nothing.
        while time.monotonic() < deadline:
            dump = console("dump", "-p", port)
            if sum(json.loads(line)["count"] for line in console("jsonize", given=dump).splitlines()) == total:
                return dump
        sys.exit(f"{store} does not come to {total} observations")
    finally:
        server.kill()
        server.wait()


def main(options):
    target, library = WORK.parent, fresh(FOLDER) / "library"
    cargo(ROOT, "build", "--quiet", "-p", "esker-rocksdb-library", env=os.environ | {"CARGO_TARGET_DIR": str(target)})
    linked = subprocess.run(["ldd", shutil.which("balboa-rocksdb")], capture_output=True, text=True, check=True).stdout
    library.mkdir()
    shutil.copy(target / "debug/librocksdb.so", library / re.search(r"librocksdb\.so\S*", linked)[0])
    real, esker = {"LD_LIBRARY_PATH": ""}, {"LD_LIBRARY_PATH": str(library), "ESKER_TAKE_OVER": "1"}
    steps = [("RocksDB fills it", real, 1, 1), ("Esker takes it over", esker, None, 1), ("Esker adds to it", esker, 2, 2), ("after a kill", esker, None, 2)]
    is_same = True
    for what, environment, seed, rounds in steps:
        theirs = session(FOLDER / "twin", real, seed, rounds * OBSERVATIONS)
        ours = session(FOLDER / "moving", environment, seed, rounds * OBSERVATIONS)
        print(f"{what}: the dumps {f'are the same {len(ours)} bytes' if ours == theirs else 'differ'}")
        is_same &= ours == theirs
    return is_same and (FOLDER / "moving/before-esker").exists()
