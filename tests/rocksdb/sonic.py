"""Holds the search server sonic on Esker against the same on RocksDB, on a directory of RocksDB's and on an empty one.

The text is GCIDE, the GNU version of the Collaborative International Dictionary of English (GPL 2 or later), from Debian's package
dict-gcide, which is downloaded into the work folder. Answers are equal if they have the same hits; channel.py says why not the order.
"""

import gzip
import os
import random
import re
import shutil
import subprocess
import time
from collections import Counter
from pathlib import Path

import table
from channel import LIMIT, Server
from crates import WORK, cargo, fresh, patch, published, real_environment

HOME = WORK / "sonic"
KV = "data/store/kv"
ROWS = ["indexing, s", "consolidating, s", "queries after indexing, s", "opening and first query, s", "queries after opening, s"]
ROWS += ["peak VmHWM, MiB", "peak RssAnon, MiB", "kv store, MiB", "clean build, s", "clean build, CPU s"]


def declare(parser):
    parser.add_argument("--real", type=os.path.abspath, metavar="BINARY", help="sonic with RocksDB; default: build it")
    parser.add_argument("--esker", type=os.path.abspath, metavar="BINARY", help="sonic with Esker; default: build it")
    parser.add_argument("--text", type=Path, metavar="PATH", help="a document begins at each unindented line after an empty one")
    parser.add_argument("--documents", type=int, metavar="N", help="use only the first N")
    parser.add_argument("--queries", type=int, default=2000, metavar="N")


def build(name, figures):
    folder = published("sonic-server", "1.10.2", HOME / "build")
    if name == "esker":
        patch(folder, "0.19")
    cargo(folder, "fetch", "--quiet", "--locked")
    print(f"building {HOME / name}")
    before, environment = os.times(), {key: value for key, value in os.environ.items() if key != "ROCKSDB_LIB_DIR"}
    cargo(folder, "build", "--quiet", "--release", "--locked", "--target-dir=target", env=environment)
    spent = [now - then for now, then in zip(os.times(), before)]
    figures |= {"clean build, s": spent[4], "clean build, CPU s": spent[2] + spent[3]}
    return shutil.copy(folder / "target/release/sonic", HOME / name)


def documents(path):
    if not path and not (path := HOME / "gcide/usr/share/dictd/gcide.dict.dz").exists():
        subprocess.run("apt-get -qq download dict-gcide && dpkg-deb -x *.deb .", shell=True, check=True, cwd=fresh(HOME / "gcide"))
    text = (gzip.decompress(path.read_bytes()) if path.suffix in [".dz", ".gz"] else path.read_bytes()).decode(errors="replace")
    # A command has at most 20,000 bytes.
    return [words for entry in re.split(r"\n\n(?=\S)", text) if (words := re.findall(r"\b\w{1,30}\b", entry.lower(), re.ASCII)[:600])]


def commands(texts, count):
    """Returns pushes for nine tenths of the texts, later changes, and queries of one to three words that at most 500 texts have."""
    choice, first = random.Random(1), len(texts) * 9 // 10
    push = lambda number, words: f'PUSH c b d{number} "{" ".join(words)}" LANG(eng)'
    frequency = Counter(word for words in texts for word in set(words))
    rare = [(number, [word for word in words if len(word) > 3 and frequency[word] <= 500]) for number, words in enumerate(texts)]
    queries, changes = [], [push(number, texts[number]) for number in range(first, len(texts))]
    for number, words in choice.choices([text for text in rare if text[1]], k=count):
        terms = " ".join(choice.sample(words, min(len(words), choice.choice([1, 1, 2, 3]))))
        queries.append(f'QUERY c b "{terms}" LIMIT({LIMIT}) LANG(eng)')
        changes.append(choice.choice([f'POP c b d{number} "{terms}"', f"FLUSHO c b d{number}", push(choice.randrange(first), words)]))
    choice.shuffle(changes)
    return [push(number, texts[number]) for number in range(first)], changes, queries


def timed(server, mode, lines, figures=None, row=None):
    start = time.perf_counter()
    answers = [server.ask(mode, line) for line in lines]
    if row:
        figures[row] = time.perf_counter() - start
    for line, answer in zip(lines, answers):
        if not answer.startswith(("OK", "RESULT", "HITS")):
            raise RuntimeError(f"{line[:80]}: {answer}; see {server.log}")
    return answers


def files(folder):
    return {path: path.read_bytes() for path in (folder / KV).rglob("*") if path.is_file()}


def main(options):
    figures, verdicts = {"RocksDB": {}, "Esker": {}, "Esker, taken over": {}}, []
    pushes, changes, queries = commands(documents(options.text)[: options.documents], options.queries)
    esker, real = options.esker or build("esker", figures["Esker"]), options.real or build("real", figures["RocksDB"])

    def check(holds, claim):
        print("ok    " if holds else "FAILED", claim)
        verdicts.append(holds)

    def compare(what, lines, wanted, got):
        wrong = [(line, a, b) for line, a, b in zip(lines, wanted, got) if sorted(a.split()) != sorted(b.split())]
        same = sum(a == b for a, b in zip(wanted, got))
        check(not wrong, f"{what}: {len(lines) - len(wrong)} of {len(lines)} answers are equal, {same} in their order too")
        for line, a, b in wrong[:3]:
            print(f"       {line[:80]}: missing {set(a.split()) - set(b.split())}, extra {set(b.split()) - set(a.split())}")

    def index(column, binary, folder, environment):
        with Server(binary, fresh(folder), environment) as server:
            timed(server, "ingest", pushes, column, "indexing, s")
            timed(server, "control", ["TRIGGER consolidate"], column, "consolidating, s")
            answers = timed(server, "search", queries, column, "queries after indexing, s")
        column |= {f"peak {name}, MiB": mib for name, mib in server.peak.items()}
        column["kv store, MiB"] = sum(path.stat().st_blocks for path in (folder / KV).rglob("*")) / 2048
        return answers

    def reopen(column, binary, folder, environment):
        with Server(binary, folder, environment) as server:
            timed(server, "search", queries[:1], column, "opening and first query, s")
            answers = [timed(server, "search", queries, column, "queries after opening, s")]
            answers += [timed(server, "ingest", changes), timed(server, "search", queries)]
        with Server(binary, folder, {name: value for name, value in environment.items() if name != "ESKER_TAKE_OVER"}) as server:
            return answers + [timed(server, "search", queries)]

    stores = fresh(HOME / "stores")
    indexed = index(figures["RocksDB"], real, stores / "first", real_environment())
    hits = sum(len(answer.split()) - 1 for answer in indexed)
    check(hits > 0, f"RocksDB has indexed {len(pushes)} documents, and finds {hits} hits for {len(queries)} queries")
    wanted = reopen(figures["RocksDB"], real, shutil.copytree(stores / "first", stores / "copy"), real_environment())
    compare("RocksDB against itself, opened again", queries, indexed, wanted[0])
    before = files(stores / "first")
    with Server(esker, stores / "first", {}) as server:
        check(all(server.ask("search", query).startswith("ERR") for query in queries[:20]), "without ESKER_TAKE_OVER, queries fail")
    check("ESKER_TAKE_OVER" in server.log.read_text(), "the error names the variable")
    check(files(stores / "first") == before, "the store's files are unchanged")

    steps = [("opened", queries), ("pushes, pops and flushes", changes), ("changed", queries), ("restarted", queries)]
    got = reopen(figures["Esker, taken over"], esker, stores / "first", {"ESKER_TAKE_OVER": "1"})
    for (step, lines), a, b in zip(steps, wanted, got):
        compare(f"taken over, {step}", lines, a, b)
    compare("from empty, indexed", queries, indexed, index(figures["Esker"], esker, stores / "second", {}))
    for (step, lines), a, b in zip(steps, wanted, reopen(figures["Esker"], esker, stores / "second", {})):
        compare(f"from empty, {step}", lines, a, b)
    table.show(["", *figures], [[row, *(f"{one[row]:.2f}" if row in one else "" for one in figures.values())] for row in ROWS])
    return all(verdicts)
