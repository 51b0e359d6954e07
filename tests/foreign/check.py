"""Holds Esker against the real LevelDB and RocksDB. `run` explains the arguments."""

import base64
import json
import os
import pickle
import random
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from stores import options_of

ESKER = os.environ["ESKER"]
LIBRARIES = dict(zip([1, 6, 7, 11], os.environ["LIBRARIES"].split()))
WORK = Path(tempfile.mkdtemp(prefix="esker-foreign-"))


def fresh(name):
    shutil.rmtree(WORK / name, ignore_errors=True)
    return WORK / name


def library(version, *arguments):
    # This build frees the C library's memory with jemalloc, unless that comes first.
    preload = ["env", f"LD_PRELOAD={Path(LIBRARIES[6]).with_name('libjemalloc.so.2')}"] * (version == 6)
    return [*preload, sys.executable, Path(__file__).with_name("stores.py"), LIBRARIES[version], *map(str, arguments)]


def real(version, task, path, options=""):
    """What the real library reads. It changes a store that it opens, so it gets a copy."""
    return pickle.loads(subprocess.check_output(library(version, task, shutil.copytree(path, fresh("copy")), options)))


def write(version, path, options, seed, *operations):
    status = subprocess.run(library(version, "write", path, options, seed, *operations)).returncode
    assert status == (-9 if seed % 3 else 0), f"the library has ended with status {status}; options: {options}"
    return path


def taken_over(path):
    """Lets RocksDB 6 open a store of LevelDB. RocksDB 11 cannot, and Debian's build of 7 fails an assertion."""
    subprocess.check_output(library(6, "dump", path, ""))
    return path


def esker(*arguments):
    ended = subprocess.run([ESKER, *map(str, arguments)], capture_output=True)
    assert ended.returncode == 0, f"{arguments}: {ended.stderr.decode()}"
    return ended.stdout


def pairs(db, *more):
    field = lambda pair, name: pair[name].encode() if name in pair else base64.b64decode(pair[name + "_b64"])
    scan = lambda name: map(json.loads, esker("scan", "--db", db, "--keyspace", name, "--json", *more).split(b"\n")[:-1])
    return {name: [(field(p, "key"), field(p, "value")) for p in scan(name)] for name in json.loads(esker("keyspaces", "--db", db, "--json"))}


def picture(path):
    return {file.name: (file.read_bytes(), file.stat().st_mtime_ns) for file in path.iterdir()}


def compare(source, version, options, r):
    """Reads a store in place, attached and rewritten, compacts it with crashes, and exports it."""
    expected, before = real(version, "dump", source, options), picture(source)

    def same(db, how):
        assert pairs(db) == expected, f"{source} differs {how}; options: {options}"

    same(source, "in place")
    assert {name: found[::-1] for name, found in pairs(source, "--reverse").items()} == expected, f"{source} differs backwards"
    esker("verify", "--db", source)
    for name, found in expected.items():
        for key, value in r.sample(found, min(5, len(found))):
            assert esker("get", "--db", source, "--keyspace", name, "--json", "".join(f"\\x{byte:02x}" for byte in key)) == esker(
                "scan", "--db", source, "--keyspace", name, "--json", "--limit", 1, "--from", "".join(f"\\x{byte:02x}" for byte in key)
            )
    esker("import", source, "--db", fresh("rewritten"), "--rewrite")
    same(WORK / "rewritten", "rewritten")
    db, killed = fresh("attached"), 0
    esker("import", source, "--db", db, "--attach")
    same(db, "attached")
    # Each attempt is killed when it has begun more tables than the one before.
    for tables in range(1, 4):
        old, compaction = set(os.listdir(db)), subprocess.Popen([ESKER, "compact", "--db", db], stdout=subprocess.DEVNULL)
        while compaction.poll() is None and sum(".sst" in name for name in set(os.listdir(db)) - old) < tables:
            pass
        compaction.kill()
        killed += compaction.wait() == -9
        same(db, "after a crash in a compaction")
    esker("compact", "--db", db)
    same(db, "after a compaction")
    esker("verify", "--db", db)
    assert picture(source) == before, f"{source} was changed"
    export(db, expected, r.choice(["none", "fast", "zstd"]))
    return f"{sum(map(len, expected.values()))} pairs, {len(before)} files, {killed} compactions killed"


def export(db, expected, codec):
    written = lambda found: sorted((dict(found) | {b"\0": b"first", b"\xff\xff\xff": b"last"}).items())
    esker("export", "--to", "rocksdb", "--db", db, fresh("exported"), "--compression", codec)
    for version in [7, 11]:
        assert real(version, "dump", WORK / "exported", "block_based_table_factory={filter_policy=bloomfilter:10:false}") == expected
        assert real(version, "continue", WORK / "exported") == {name: written(found) for name, found in expected.items()}
    name = max(expected)
    esker("export", "--to", "leveldb", "--db", db, fresh("exported"), "--keyspace", name, *["--compression", "fast"] * (codec == "fast"))
    assert real(1, "dump", WORK / "exported", "filter_policy=10") == {"default": expected[name]}
    assert real(1, "continue", WORK / "exported") == {"default": written(expected[name])}


def random_stores(count="24", first="0"):
    for seed in range(int(first), int(first) + int(count)):
        version = [1, 6, 7, 11][seed % 4]
        options = options_of(version, seed)
        said = compare(write(version, fresh("source"), options, seed), version, options, random.Random(seed))
        print(f"seed {seed}, {'LevelDB' if version == 1 else f'RocksDB {version}'}, {'killed' if seed % 3 else 'closed'}: {said}", flush=True)
        if version == 1:
            print(f"seed {seed}, opened by RocksDB 6: {compare(taken_over(WORK / 'source'), 6, '', random.Random(seed))}", flush=True)


def given(*directories):
    for path in map(Path, directories):
        print(f"{path.name}: {compare(path, 11 if any(path.glob('OPTIONS-*')) else 1, '', random.Random(0))}", flush=True)


def refused(source, *words, commands=(["scan"], ["import", "--attach"], ["import", "--rewrite"])):
    for command, *flags in commands:
        places = [source, "--db", fresh("refused")] if command == "import" else ["--db", source]
        ended = subprocess.run([ESKER, command, *places, *flags], capture_output=True)
        said = [line for line in ended.stderr.decode().splitlines() if not line.startswith("esker: note:")]
        assert ended.returncode == 2 and len(said) == 1 and all(word in said[0] for word in words), f"{command} {words}: {ended.returncode} {said}"
        assert not list(WORK.glob("refused*"))
    return said[0]


def unreadable():
    """Yields stores that Esker must refuse, each with the words that name the reason."""
    yield write(11, fresh("source"), "comparator=rocksdb.ReverseBytewiseComparator", 0, 0), "custom comparator"
    yield write(11, fresh("source"), "comparator=leveldb.BytewiseComparator.u64ts", 0, 0), "user timestamps"
    subprocess.check_call(library(11, "lists", fresh("source"), "merge_operator=sortlist"))
    yield WORK / "source", "MergeSortOperator"
    subprocess.check_call(library(11, "prepare", fresh("source"), "allow_2pc=1", "leave"))
    yield WORK / "source", "prepared transaction"
    for flush, words in [("", "has wide columns"), ("db.flush()", "wide columns")]:
        entity = f"import rocksdict as r, os; db = r.Rdict('{fresh('source')}', r.Options(True)); db.put_entity(b'k', [b'a'], [b'1']); {flush}\nos._exit(0)"
        subprocess.check_call([sys.executable, "-c", entity])
        yield WORK / "source", words
    subprocess.check_output(["ldb", "--fs_uri=id=EncryptedFileSystem;provider=1://test", f"--db={fresh('source')}", "--create_if_missing", "put", "k", "v"])
    yield WORK / "source", "is encrypted"


def golden(to, *seeds):
    keep = lambda store, name: shutil.copytree(store, Path(to, name), ignore=shutil.ignore_patterns("LOG*", "LOCK", "*.json"))
    for seed in map(int, seeds):
        version = [1, 6, 7, 11][seed % 4]
        options = options_of(version, seed)
        store = keep(write(version, fresh("source"), options, seed, 400), f"read/{seed}")
        lines = (f"{name}\t{key.hex()}\t{value.hex()}\n" for name, found in sorted(real(version, "dump", store, options).items()) for key, value in found)
        Path(to, f"read/{seed}.pairs").write_text("".join(lines))
        if version == 1:
            # Without a log, all pairs are in LevelDB's tables.
            subprocess.check_output(library(1, "dump", WORK / "source", options))
            keep(taken_over(WORK / "source"), f"read/{seed}-taken-over")
            shutil.copy(Path(to, f"read/{seed}.pairs"), Path(to, f"read/{seed}-taken-over.pairs"))
        print(seed, options)
    for store, words in unreadable():
        keep(store, f"refused/{words}")
    subprocess.check_call(library(11, "prepare", fresh("source"), "allow_2pc=1", "commit"))
    keep(WORK / "source", "committed")
    subprocess.check_call(library(11, "tables", to, ""))


def lost_logs():
    in_manifest, in_logs = "track_and_verify_wals_in_manifest=true", "track_and_verify_wals=true"
    for options in [in_manifest, in_logs, f"{in_logs};wal_compression=kZSTD", f"{in_logs};recycle_log_file_num=2"]:
        source = fresh("source")
        subprocess.check_call(library(11, "logs", source, options))
        assert pairs(source) == real(11, "dump", source, options)
        older, _ = sorted(source.glob("*.log"))
        for lose in [lambda: older.write_bytes(b""), older.unlink]:
            lose()
            print(refused(source, older.name, "--accept-loss"))
            esker("import", source, "--db", fresh("db"), "--accept-loss")
            assert pairs(WORK / "db") == {"default": [(b"flushed", b"")], "other": []}


def cut_in_half(name, intact):
    """A MANIFEST that ends between two records is an intact older one, so that cut moves into the next record."""
    half, header, boundary = len(intact) // 2, 7, 0
    while name.startswith("MANIFEST") and boundary < half:
        boundary += header + int.from_bytes(intact[boundary + 4 : boundary + 6], "little")
    return intact[: half + header if boundary == half else half]


def refusals():
    lost_logs()
    subprocess.check_call(library(11, "long key", fresh("source"), ""))
    print(refused(WORK / "source", "65535", commands=[["import", "--attach"], ["import", "--rewrite"]]))
    for store, words in unreadable():
        print(refused(store, words))
    for version in [1, 11]:
        with subprocess.Popen(library(version, "hold", fresh("source"), ""), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            holder.stdout.readline()
            print(refused(WORK / "source", "in use"))
    for version, options in [(1, "write_buffer_size=65536"), (11, "write_buffer_size=65536;disable_auto_compactions=1;enable_blob_files=1;min_blob_size=9999")]:
        whole = write(version, fresh("whole"), options, 0, 1000)
        for pattern in ["CURRENT", "MANIFEST-*", "*.ldb" if version == 1 else "*.sst", "*.log"] + ["*.blob"] * (version > 1):
            victim = max(whole.glob(pattern), key=lambda file: file.stat().st_size)
            intact = victim.read_bytes()
            flipped = intact[: len(intact) // 3] + bytes([intact[len(intact) // 3] ^ 1]) + intact[len(intact) // 3 + 1 :]
            # A log that is cut looks like one whose writer was killed.
            for damaged in [flipped] + [cut_in_half(victim.name, intact)] * (pattern != "*.log"):
                victim.write_bytes(damaged)
                print(refused(whole, victim.name, commands=[["verify"]]))
            victim.write_bytes(intact)


def speed(count="5000000"):
    def seconds(*arguments):
        times = []
        for _ in range(3):
            db = fresh("db")
            os.sync()
            began = time.monotonic()
            esker(*arguments, "--db", db)
            times.append(time.monotonic() - began)
        return sorted(times)[1]

    for version, name in [(11, "RocksDB"), (1, "LevelDB")]:
        with open(WORK / "pairs.tsv", "wb") as text:
            subprocess.check_call(library(version, "load", fresh("source"), "", count), stdout=text)
        logs = sum(file.stat().st_size for file in (WORK / "source").glob("*.log"))
        load, attach, rewrite = seconds("load", WORK / "pairs.tsv"), seconds("import", WORK / "source", "--attach"), seconds("import", WORK / "source")
        print(f"{name}, {count} pairs, {logs >> 20} MiB in logs: attach {attach:.2f} s, rewrite {rewrite:.2f} s, load {load:.2f} s", flush=True)


{"random": random_stores, "given": given, "refusals": refusals, "speed": speed, "golden": golden}[sys.argv[1]](*sys.argv[2:])
shutil.rmtree(WORK)
