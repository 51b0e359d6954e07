"""Copies published crates into the work folder, and puts Esker in the place of their RocksDB."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve() / "rocksdb"
# Only for programs on the real RocksDB.
PRELOAD = os.environ.pop("LD_PRELOAD", "")


def fresh(path):
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir(parents=True)
    return path


def cargo(folder, *arguments, check=True, **more):
    done = subprocess.run(["cargo", "--color=never", *map(str, arguments)], cwd=folder, **more)
    if check and done.returncode:
        sys.exit(f"`cargo {arguments[0]}` has failed in {folder}")
    return done.returncode == 0


def append(folder, text):
    with open(folder / "Cargo.toml", "a") as manifest:
        manifest.write(f"\n{text}\n")


def source(name, version):
    """The folder of a published crate in Cargo's cache."""
    # Within a workspace, Cargo would look there first.
    cargo(tempfile.gettempdir(), "info", "--quiet", "--registry=crates-io", f"{name}@{version}", stdout=subprocess.DEVNULL)
    return next(Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo").glob(f"registry/src/*/{name}-{version}"))


def published(name, version, folder):
    """The copy keeps the times of its files, so it is not built again. It leaves out a pinned compiler, which is too old for Esker."""
    shutil.copytree(source(name, version), fresh(folder), dirs_exist_ok=True, ignore=shutil.ignore_patterns("rust-toolchain*"))
    append(folder, "[workspace]")  # The work folder may lie within another one.
    return folder


def locked(folder):
    return tomllib.loads((folder / "Cargo.lock").read_text())["package"]


def sys_crate(series, root=ROOT):
    """The name and the folder of the crate that takes RocksDB's place."""
    folder = root / "src/librocksdb/sys" / series
    return tomllib.loads((folder / "Cargo.toml").read_text())["package"]["name"], folder


def patch(folder, series, root=ROOT, source="crates-io"):
    """Does what a user does. The entry is in the manifest, where tests that run the compiler find it too. Returns whether the rest of
    the lock file could stay."""
    name, path = sys_crate(series, root)
    append(folder, f"[patch.{source}]\n{name} = {{ path = {json.dumps(str(path))} }}")
    # If the lock holds a crate at a version that is too old for Esker, the narrow update succeeds and leaves the patch unused.
    has_lock = (folder / "Cargo.lock").exists()
    for scope in [[name], []] if has_lock else [[]]:
        if cargo(folder, "update", "--quiet", *scope, check=not scope, stderr=subprocess.DEVNULL if scope else None):
            if [package.get("source") for package in locked(folder) if package["name"] == name] == [None]:
                return bool(scope) or not has_lock
        if scope:
            print(f"{folder.name:20} `cargo update {name}` is not enough, so the whole lock is updated")
    sys.exit(f"{folder} does not use the patch; `cargo update` there may say why")


def real_environment():
    """For a program that may be linked to the shared library in ROCKSDB_LIB_DIR."""
    paths = [os.environ[name] for name in ["ROCKSDB_LIB_DIR", "LD_LIBRARY_PATH"] if os.environ.get(name)]
    return {"LD_LIBRARY_PATH": ":".join(paths)} if paths else {}
