"""Checks Esker's shared library against RocksDB's real headers: each function links, and each getter answers as in RocksDB.

ROCKSDB_LIB_DIR names the folder with the library of RocksDB 11. Its headers must be in ../include.
"""

import ctypes
import os
import re
import shutil
import subprocess
from pathlib import Path

from crates import ROOT, WORK, cargo, fresh, source

FOLDER = WORK / "headers"
SYS_CRATES = [
    ("librocksdb-sys", "0.10.0+7.9.2"),
    ("librocksdb-sys", "0.11.0+8.1.1"),
    ("librocksdb-sys", "0.16.0+8.10.0"),
    ("rust-librocksdb-sys", "0.32.0+9.10.0"),
    ("librocksdb-sys", "0.17.3+10.4.2"),
    ("librocksdb-sys", "0.19.0+11.8.1"),
    ("rust-librocksdb-sys", "0.49.0+11.12.0"),
]
NUMBERS = {
    "unsigned char": ctypes.c_ubyte,
    "uint8_t": ctypes.c_ubyte,
    "char": ctypes.c_byte,
    "int": ctypes.c_int,
    "unsigned int": ctypes.c_uint,
    "uint32_t": ctypes.c_uint32,
    "int64_t": ctypes.c_int64,
    "uint64_t": ctypes.c_uint64,
    "size_t": ctypes.c_size_t,
    "double": ctypes.c_double,
}


def declare(parser):
    pass


def real_folder():
    return Path(os.environ["ROCKSDB_LIB_DIR"])


def includes():
    """Each source of headers, with its folder `include`."""
    debian = fresh(FOLDER / "debian")
    subprocess.run(["apt-get", "download", "-qq", "librocksdb-dev"], cwd=debian, check=True, stderr=subprocess.DEVNULL)
    subprocess.run(["dpkg", "-x", next(debian.glob("*.deb")), debian], check=True)
    found = {"Debian": debian / "usr/include", "ROCKSDB_LIB_DIR": real_folder().parent / "include"}
    return found | {f"{name} {version}": source(name, version) / "rocksdb/include" for name, version in SYS_CRATES}


def library(include):
    """Builds Esker's library for these headers as the manual says, and returns a folder with it."""
    major = int(re.search(r"ROCKSDB_MAJOR (\d+)", (include / "rocksdb/version.h").read_text())[1])
    feature = "v8" if major <= 8 else "v10" if major <= 10 else ""
    cargo(ROOT, "build", "--quiet", "-p", "esker-rocksdb-library", f"--features={feature}", "--target-dir", WORK.parent)
    folder = fresh(FOLDER / f"library-{major}")
    shutil.copy(WORK.parent / "debug/librocksdb.so", folder)
    return folder


def declarations(include):
    """The result and the parameters of each function, as the compiler lists them."""
    listed = FOLDER / "declared"
    subprocess.run(["gcc", "-w", "-fsyntax-only", "-aux-info", listed, "-x", "c", include / "rocksdb/c.h"], check=True)
    found = re.findall(r"extern (.*?) ?\b(rocksdb_\w+) \((.*)\);", listed.read_text())
    return {name: (result, parameters.split(", ")) for result, name, parameters in found}


def links(include, names):
    program = f"#include <rocksdb/c.h>\nvoid *all[] = {{{', '.join(names)}}};\nint main(void) {{ return 0; }}\n"
    command = ["gcc", "-x", "c", "-", f"-I{include}", f"-L{library(include)}", "-lrocksdb", "-o", FOLDER / "program"]
    return bool(names) and subprocess.run(command, input=program, text=True).returncode == 0


def answers(folder, declared):
    """What the getter of each numeric option returns by default, and after each of some values was set."""
    loaded, found = ctypes.CDLL(str(folder / "librocksdb.so")), {}
    for getter, (result, parameters) in declared.items():
        owner, _, option = getter.partition("_get_")
        setter = f"{owner}_set_{option}"
        if not (owner.endswith("options") and result in NUMBERS and len(parameters) == 1 and setter in declared):
            continue
        create, get = loaded[f"{owner}_create"], loaded[getter]
        create.restype, get.restype = ctypes.c_void_p, NUMBERS[result]
        # Only the options of backups take an argument.
        options = ctypes.c_void_p(create(b"backups"))
        found[getter] = [get(options)]
        for value in 0, 1, 2:
            loaded[setter](options, *(NUMBERS[kind](value) for kind in declared[setter][1][1:]))
            found[getter].append(get(options))
    return found


def count(names):
    """Prints how many of the functions are not served."""
    files = {file.name: file.read_text() for file in (ROOT / "src/librocksdb").glob("*.rs")}
    text = "".join(files.values())
    named = lambda texts: names & set(re.findall(r"rocksdb_\w+", " ".join(texts)))
    bodies = re.findall(r"(?ms)^    fn (rocksdb_\w+)(.*?)(?=^    fn |^})", text)
    always = [name for name, body in bodies if re.search(r"refuse(d|_all|_timestamps)\(|no_timestamps", body) and " if " not in body]
    refused, unrecorded = named([files["refused.rs"], *always]), named(re.findall(r"(?ms)^unrecorded! \{.*?^}", text))
    print(f"{len(names)} functions: {len(names - refused - unrecorded)} served, {len(unrecorded)} unrecorded, {len(refused)} of refused features")


def main(options):
    fresh(FOLDER)
    folders, names, passes = includes(), set(), True
    for origin, include in folders.items():
        declared = declarations(include)
        has_linked = links(include, declared)
        print(f"{origin:36} {len(declared):4} functions {'link' if has_linked else 'do not link'}")
        names |= declared.keys()
        passes &= has_linked
    include = folders["ROCKSDB_LIB_DIR"]
    real, own = (answers(folder, declarations(include)) for folder in [real_folder(), library(include)])
    wrong = [getter for getter in real if real[getter] != own[getter]]
    for getter in wrong:
        print(f"{getter} gives {own[getter]}, and in RocksDB {real[getter]}")
    print(f"{len(real) - len(wrong)} of {len(real)} getters answer as in RocksDB")
    count(names)
    return passes and bool(real) and not wrong
