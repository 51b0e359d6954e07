"""Builds a Go program by the manual's steps, with the oldest and the newest header. It writes, iterates and reopens.

It uses plain cgo, and no binding. It needs `go`, and ROCKSDB_LIB_DIR as `headers` does.
"""

import os
import subprocess
from pathlib import Path

from crates import WORK, fresh
from headers import includes, library


def declare(parser):
    pass


def runs(origin, include):
    folder = library(include)
    flags = {"CGO_ENABLED": "1", "CC": "cc", "CGO_CFLAGS": f"-I{include}", "CGO_LDFLAGS": f"-L{folder} -Wl,-rpath,{folder}"}
    print(f"{origin:20}", end=" ", flush=True)
    command = ["go", "run", Path(__file__).with_name("program.go")]
    return subprocess.run(command, cwd=fresh(WORK / "go"), env=os.environ | flags).returncode == 0


def main(options):
    folders = includes()
    return all([runs(origin, folders[origin]) for origin in ["Debian", "ROCKSDB_LIB_DIR"]])
