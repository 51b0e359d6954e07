"""Measures the crate rocksdb on Esker beside Esker's own interface and the real RocksDB, with benches/peers.

The data is that of "All workloads" in docs/performance.md. Other options, such as --cache, go to `esker-peers child`.
ROCKSDB_LIB_DIR names a built RocksDB. Rates are medians, in operations a second.
"""

import json
import os
import shutil
import signal
import subprocess
from statistics import geometric_mean, median

import table
from crates import ROOT, WORK, cargo, fresh, patch, real_environment

HOME = WORK / "speed"
WORKLOADS = (
    "fillseq,fillrandom,fillrandom2,fillbatch100,overwrite,deleterandom,readrandom,readrandom2,readmissing,readseq,readreverse,"
    "seekrandom10,seekrandom100,readwhilewriting,syncedputs,syncedputs8,ycsb-a,ycsb-b,ycsb-c,ycsb-d,ycsb-e,ycsb-f,reopen"
)
# Those that begin without a filled store, as `Workload::start` has it. A campaign of esker-peers cannot take turns with another binary.
UNFILLED = ("fill", "overwrite3", "syncedputs", "longfill", "counters", "bulkload", "reopen")


def declare(parser):
    parser.add_argument("--real", metavar="BINARY", help="esker-peers with RocksDB; default: build it")
    parser.add_argument("--esker", metavar="BINARY", help="esker-peers with the patch; default: build it")
    for name, default in {"workloads": WORKLOADS, "rounds": 1, "seconds": 1, "keys": 1000000, "data": "paths"}.items():
        parser.add_argument(f"--{name}", type=type(default), default=default, help="default: %(default)s")


def build(name):
    """Builds in a copy, so that the checkout's lock stays as it is. Files keep their times, so only what has changed is compiled."""
    source = fresh(HOME / "source")
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    for file in filter(lambda file: (ROOT / file).is_file(), listed.split("\0")):
        (source / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / file, source / file)
    if name == "esker":
        patch(source, "0.19", root=source)
        shutil.copystat(ROOT / "Cargo.lock", source / "Cargo.lock")  # The build script watches it.
    print(f"building {HOME / name}")
    cargo(source, "build", "--quiet", "--release", "--package=esker-peers", "--features=rocksdb", "--target-dir", HOME / "target")
    return shutil.copy(HOME / "target/release/esker-peers", HOME / name)


def link_table(source, copy):
    (os.link if source.endswith(".sst") else shutil.copy)(source, copy)


def main(options):
    patched, real = options.esker or build("esker"), options.real or build("real")
    sides = {"Esker": (patched, "esker", {}), "crate on Esker": (patched, "rocksdb", {}), "RocksDB": (real, "rocksdb", real_environment())}
    settings = [f"--{name}={getattr(options, name)}" for name in ["seconds", "keys", "data"]] + options.rest
    stores, workloads = fresh(HOME / "stores"), options.workloads.split(",")

    def child(side, task, workload, folder):
        binary, peer, environment = sides[side]
        arguments = [binary, "child", task, peer, workload, folder, *settings]
        done = subprocess.run(arguments, env=os.environ | environment, stdout=subprocess.PIPE, text=True)
        if done.returncode != (-signal.SIGABRT if task == "die" else 0):
            raise SystemExit(f"{workload} on {side}: `{task}` has ended with status {done.returncode}")
        return done.stdout

    def measure(side, workload):
        folder = fresh(stores / "run")
        if workload == "reopen":
            child(side, "die", workload, folder)
        elif not workload.startswith(UNFILLED):
            if not (stores / side).exists():
                child(side, "load", workload, stores / side)
            shutil.copytree(stores / side, folder, copy_function=link_table, dirs_exist_ok=True)
        os.sync()
        return json.loads(child(side, "measure", workload, folder))["ops_per_s"]

    rates, order = {workload: {side: [] for side in sides} for workload in workloads}, list(sides)
    for workload in workloads * options.rounds:
        for side in order:
            rates[workload][side].append(measure(side, workload))
        print(f"{workload}:", ", ".join(f"{side} {rates[workload][side][-1]:,.1f}" for side in sides))
        order = order[1:] + order[:1]
    shutil.rmtree(stores)
    rows = {workload: [median(rates[workload][side]) for side in sides] for workload in workloads}
    rows["geometric mean"] = [geometric_mean(column) for column in zip(*rows.values())]
    cells = lambda own, crate, rocks: [f"{rate:,.{2 * (rate < 100)}f}" for rate in (own, crate, rocks)] + [
        f"{crate / rate:.2f}" for rate in (own, rocks)
    ]
    table.show(["workload", *sides, "crate / Esker", "crate / RocksDB"], [[name, *cells(*row)] for name, row in rows.items()])
    return True
