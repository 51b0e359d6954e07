"""Runs SurrealDB, embedded, on RocksDB and on Esker: compares their answers, and then their speed.

One binary loads either shared library. So `perf` can tell the time in the storage layer: that of all samples with the library on their
stack. ROCKSDB_LIB_DIR names the folder with RocksDB's library, version 11. LD_PRELOAD reaches only the runs with that.
"""

import hashlib
import json
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

import table
from crates import PRELOAD, ROOT, WORK, cargo, fresh, patch, real_environment, source

VERSION = "3.1.0"
FOLDER = WORK / "surrealdb"
PROGRAM = FOLDER / "target/release/embedded"
ENGINES = ["RocksDB", "Esker"]
SAMPLES_A_SECOND = 500
WORDS = [hashlib.md5(str(number).encode()).hexdigest()[: 3 + number % 7] for number in range(5000)]
SCHEMA = "DEFINE NAMESPACE shop; DEFINE DATABASE shop; DEFINE TABLE item; DEFINE TABLE likes; DEFINE INDEX makers ON item FIELDS maker"
MANIFEST = f"""
[package]
name = "embedded"
edition = "2024"

[[bin]]
name = "embedded"
path = {json.dumps(str(Path(__file__).with_suffix(".rs")))}

[dependencies]
surrealdb-core = {{ version = "={VERSION}", default-features = false, features = ["kv-rocksdb"] }}
tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}

# This shortens a long build. The storage libraries are built apart, and fully optimised.
[profile.release]
opt-level = 1

[workspace]
"""


def declare(parser):
    parser.add_argument("--records", type=int, default=50_000, metavar="N", help="default: 50000")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="default: 3")
    parser.add_argument("--sync", default="every", choices=["every", "never"], help="when commits are synced; default: every, as in SurrealDB")


def project(name):
    folder = fresh(FOLDER / name)
    (folder / "Cargo.toml").write_text(MANIFEST)
    shutil.copy(source("surrealdb-core", VERSION) / "Cargo.lock", folder)
    return folder


def build_program():
    cargo(project("shared"), "build", "--quiet", "--release", "--target-dir", FOLDER / "target")


def build_library():
    cargo(ROOT, "build", "--quiet", "--release", "-p", "esker-rocksdb-library")
    shutil.copy(WORK.parent / "release/librocksdb.so", fresh(FOLDER / "library") / "librocksdb.so.11")


def workload(records):
    """The queries of each phase. Those of one phase change different records, so no answer depends on their order."""
    dice = random.Random(1)
    numbers = lambda count: dice.sample(range(records), count)
    maker = lambda: dice.randrange(records // 20)
    # Every hundredth text is long enough for RocksDB's blob files.
    text = lambda number: " ".join(dice.choices(WORDS, k=60 if number % 100 else 1000))
    return {
        "create": [f"CREATE item:{n} SET maker = {maker()}, price = {n % 997}, text = '{text(n)}' RETURN NONE" for n in numbers(records)],
        "read": [f"SELECT * FROM item:{n}" for n in numbers(records)],
        "update": [f"UPDATE item:{n} SET maker = {maker()}, price += 1 RETURN price" for n in numbers(records // 2)],
        "scan a range": [f"SELECT id, price FROM item:{n}..{n + 100}" for n in numbers(records // 20)],
        "scan an index": [f"SELECT id, price FROM item WHERE maker = {maker()}" for _ in range(records // 10)],
        "scan all": [f"SELECT count() FROM item WHERE price > {price} GROUP ALL" for price in range(16)],
        "delete": [f"DELETE item:{n}" for n in numbers(records // 2)],
    }


class Embedded:
    """Its end is a kill, unless `close` comes first."""

    def __init__(self, engine, store, sync):
        if engine == "Esker":
            environment = {"LD_LIBRARY_PATH": str(FOLDER / "library"), "ESKER_TAKE_OVER": "1"}
        else:
            environment = real_environment() | {"LD_PRELOAD": PRELOAD}
        command = [PROGRAM, f"rocksdb://{store}?sync={sync}"]
        self.process = subprocess.Popen(command, env=os.environ | environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.run(["RETURN 1"])
        if any(store.glob("*.wal")) != (engine == "Esker"):
            sys.exit(f"{PROGRAM} has not loaded {engine}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def close(self):
        began = time.monotonic()
        self.process.communicate(timeout=600)
        if self.process.returncode:
            sys.exit("SurrealDB has failed to shut down")
        return time.monotonic() - began, None

    def run(self, queries):
        """The seconds, and a digest of the answers."""
        (FOLDER / "queries").write_text("\n".join(queries))
        print(FOLDER / "queries", file=self.process.stdin, flush=True)
        seconds = self.process.stdout.readline() or sys.exit(f"SurrealDB has failed at queries like `{queries[0]}`")
        return float(seconds), hashlib.sha256((FOLDER / "queries.answers").read_bytes()).hexdigest()

    def profile(self, work):
        """The processor seconds in the storage layer during `work`."""
        data = FOLDER / "perf.data"
        sampling = ["--event=cpu-clock", f"--freq={SAMPLES_A_SECOND}", "--call-graph=dwarf,4096", "--mmap-pages=8M", "--no-buildid", "--no-bpf-event"]
        control = ["--delay=-1", "--control=fd:0,1"]
        command = ["perf", "record", "--quiet", *sampling, *control, f"--pid={self.process.pid}", f"--output={data}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as perf:
            print("enable", file=perf.stdin, flush=True)
            if not perf.stdout.readline():
                sys.exit("perf cannot record; run as root, or lower kernel.perf_event_paranoid")
            work()
            perf.send_signal(signal.SIGINT)
            perf.wait()
        stacks = subprocess.check_output(["perf", "script", f"--input={data}", "--fields=ip,dso", "--no-inline"], text=True)
        return sum("librocksdb" in stack for stack in stacks.split("\n\n")) / SAMPLES_A_SECOND


def check_take_over(records):
    phases, original = workload(records), fresh(FOLDER / "store-RocksDB")
    relations = [f"RELATE item:{n}->likes:{n}->item:{n * 7 % records}" for n in range(0, records, 7)]
    contents = ["SELECT * FROM item ORDER BY id DESC", "SELECT ->likes->item.price FROM item", "SELECT count() FROM item GROUP ALL"]
    with Embedded("RocksDB", original, "every") as program:
        for queries in [SCHEMA], phases["create"], relations:
            program.run(queries)
        program.close()
    # These writes are only in the log.
    with Embedded("RocksDB", original, "every") as program:
        program.run(phases["update"])
    shutil.copytree(original, fresh(FOLDER / "store-Esker"), dirs_exist_ok=True)
    changes = ["BEGIN; DELETE item WHERE price < 300; UPDATE item SET price += 2; SELECT count() FROM item GROUP ALL; COMMIT"]
    steps = [contents, *(queries for name, queries in phases.items() if name not in ["create", "delete"]), changes, ["REBUILD INDEX makers ON item"]]
    answers = defaultdict(list)
    for engine in ENGINES:
        for run in steps, [contents, phases["scan an index"]]:
            with Embedded(engine, FOLDER / f"store-{engine}", "every") as program:
                answers[engine] += [program.run(queries)[1] for queries in run]
    is_same = answers["RocksDB"] == answers["Esker"]
    print(f"after a take-over of {records} records, further writes and a kill, the answers", "are the same" if is_same else "DIFFER")
    return is_same


def compare(options):
    phases = workload(options.records)
    seconds, storage, answers = defaultdict(lambda: defaultdict(list)), defaultdict(list), defaultdict(set)
    # Sampling slows the program, so it has rounds of its own.
    for number, is_sampled in enumerate([False] * options.rounds + [True] * options.rounds):
        for engine in ENGINES[:: -1 if number % 2 else 1]:
            store = fresh(FOLDER / f"store-{engine}")
            # The first shutdown flushes, so that the later phases read tables.
            for names in ["create"], list(phases)[1:]:
                with Embedded(engine, store, options.sync) as program:
                    if names == ["create"]:
                        program.run([SCHEMA])
                    works = {name: partial(program.run, phases[name]) for name in names} | {f"shut down after {names[-1]}": program.close}
                    for name, work in works.items():
                        if is_sampled:
                            storage[name, engine].append(program.profile(work))
                        else:
                            took, digest = work()
                            seconds[name][engine].append(took)
                            answers[name].add(digest)
            with Embedded(engine, store, options.sync) as program:
                answers["what is left"].add(program.run(["SELECT * FROM item"])[1])
    figures = {name: [statistics.median(seconds[name][e]) for e in ENGINES] + [statistics.median(storage[name, e]) for e in ENGINES] for name in seconds}
    figures["all"] = list(map(sum, zip(*figures.values())))
    cells = lambda theirs, ours: [f"{theirs:.2f}", f"{ours:.2f}", f"{theirs / ours:.2f}"]
    head = ["", "seconds: RocksDB", "Esker", "ratio", "processor seconds in storage: RocksDB", "Esker", "ratio"]
    table.show(head, [[name, *cells(*row[:2]), *cells(*row[2:])] for name, row in figures.items()])
    differing = [name for name, digests in answers.items() if len(digests) > 1]
    print(f"these answers differ: {differing}" if differing else "all answers are the same")
    return not differing


def main(options):
    # The manual's patch must fit SurrealDB's lock file. The judge surrealdb-rocksdb builds with it.
    patch(project("patched"), "surrealdb")
    build_program()
    build_library()
    return all([check_take_over(options.records // 5), compare(options)])
