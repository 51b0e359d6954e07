"""Runs the SPARQL server Oxigraph on RocksDB and on Esker: compares their answers, and then their speed.

pyoxigraph, which has a RocksDB of its own, writes a store. Esker takes it over, and must answer ten kinds of query as pyoxigraph does.
Then each build loads the same triples into a new store, serves those queries and some updates, and is stopped.
ROCKSDB_LIB_DIR names the folder with RocksDB's shared library. LD_PRELOAD reaches only the build with that.
"""

import hashlib
import http.client
import math
import os
import random
import shutil
import socket
import statistics
import subprocess
import sys
import time

from crates import PRELOAD, WORK, cargo, fresh, patch, published, real_environment

VERSION = "0.5.13"
FOLDER = WORK / "oxigraph"

# A shop: products, people, and their reviews. Each triple of `shop` is about one of them.
TRIPLES_FOR_A_PRODUCT = 50
BASE = "http://shop.example/"
PREFIX = f"PREFIX : <{BASE}> "
WORDS = [hashlib.md5(str(number).encode()).hexdigest()[: 3 + number % 7] for number in range(5000)]

# Each has the number of its calls in a round. {product} and {person} are random ones.
QUERIES = {
    "one subject": (1000, "SELECT ?p ?o {{ {product} ?p ?o }}"),
    "ask": (1000, "ASK {{ {person} :knows/:knows/:country :country3 }}"),
    "star join": (10, "SELECT ?s ?label ?price {{ ?s :type :type{small} ; :label ?label ; :price ?price ; :maker ?m . ?m :country ?c }}"),
    "chain join": (200, "SELECT ?label {{ {person} :knows ?a . ?a :knows ?b . ?r :by ?b ; :about ?p . ?p :label ?label }}"),
    "optional": (10, "SELECT ?s ?r {{ ?s :type :type{small} OPTIONAL {{ ?r :about ?s ; :rating 5 }} }}"),
    "path": (50, "SELECT (COUNT(*) AS ?n) {{ {person} :knows?/:knows?/:knows?/:knows?/:knows ?other }}"),
    "count all": (1, "SELECT (COUNT(*) AS ?n) {{ ?s ?p ?o }}"),
    "group": (1, "SELECT ?rating (COUNT(*) AS ?n) {{ ?r :rating ?rating }} GROUP BY ?rating"),
    "text filter": (1, "SELECT (COUNT(*) AS ?n) {{ ?r :text ?text FILTER(CONTAINS(?text, 'abc')) }}"),
    "top ten": (1, "SELECT ?s ?label {{ ?s :price ?price ; :label ?label }} ORDER BY DESC(?price) ?s LIMIT 10"),
}
UPDATES = {
    "insert data": (500, "INSERT DATA {{ {product} :tag :a{small}, :b{small}, :c{small} ; :note 'a longer note about {small} things' }}"),
    "delete and insert": (3, "DELETE {{ ?r :rating ?old }} INSERT {{ ?r :rating 0 }} WHERE {{ ?s :type :type{small} . ?r :about ?s ; :rating ?old }}"),
}


def declare(parser):
    parser.add_argument("--triples", type=int, default=5_000_000, metavar="N", help="default: 5000000")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="of the queries and updates; default: 3")


def build(engine):
    folder = published("oxigraph-cli", VERSION, FOLDER / engine)
    environment, features = {"CARGO_TARGET_DIR": str(FOLDER / "target")}, "rdf-12"
    if engine == "esker":
        patch(folder, "oxigraph")
    else:
        environment["PKG_CONFIG_PATH"] = os.environ["ROCKSDB_LIB_DIR"] + "/pkgconfig"
        features += ",rocksdb-pkg-config"
    cargo(folder, "build", "--quiet", "--release", "--no-default-features", f"--features={features}", env=os.environ | environment)
    return shutil.copy(FOLDER / "target/release/oxigraph", FOLDER / f"oxigraph-{engine}")


def shop(products):
    dice = random.Random(1)
    words = lambda count: '"' + " ".join(dice.choices(WORDS, k=count)) + '"'
    some = lambda kind, count: f"<{BASE}{kind}{dice.randrange(count)}>"
    number = lambda least, most: f'"{dice.randint(least, most)}"^^<http://www.w3.org/2001/XMLSchema#integer>'
    person = lambda: some("person", products)
    for at in range(products):
        product = [("type", some("type", 100)), ("label", words(4)), ("price", number(1, 10**6)), ("maker", person())]
        product += [("feature", f"<{BASE}feature{feature}>") for feature in dice.sample(range(2000), 7)]
        friends = [("knows", f"<{BASE}person{friend}>") for friend in dice.sample(range(products), 6)]
        things = {f"product{at}": product, f"person{at}": [("name", words(2)), ("country", some("country", 50)), ("age", number(18, 90)), *friends]}
        for review in range(6):
            facts = [("about", f"<{BASE}product{at}>"), ("by", person()), ("rating", number(1, 5)), ("text", words(20)), ("day", number(0, 9999))]
            things[f"review{at}-{review}"] = facts
        yield "".join(f"<{BASE}{subject}> <{BASE}{verb}> {value} .\n" for subject, facts in things.items() for verb, value in facts)


def calls(name, products, seed):
    dice, (count, text) = random.Random(f"{name} {seed}"), (QUERIES | UPDATES)[name]
    values = lambda: {kind: f":{kind}{dice.randrange(products)}" for kind in ["product", "person"]} | {"small": dice.randrange(100)}
    return [PREFIX + text.format(**values()) for _ in range(count)]


def summary(answers):
    """The order of rows is free."""
    rows = [sorted(answer.splitlines()) for answer in answers]
    return sum(map(len, rows)), hashlib.sha256(repr(rows).encode()).hexdigest()


def environment_of(program):
    return os.environ | (real_environment() | {"LD_PRELOAD": PRELOAD} if str(program).endswith("rocksdb") else {"ESKER_TAKE_OVER": "1"})


def anonymous_mib(process):
    return next(int(line.split()[1]) >> 10 for line in open(f"/proc/{process.pid}/status") if line.startswith("RssAnon"))


class Server:
    def __init__(self, program, store):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        command = [program, "serve", "--location", store, "--bind", f"127.0.0.1:{self.port}"]
        self.process = subprocess.Popen(command, env=environment_of(program), stderr=subprocess.PIPE, text=True)
        if "Listening" not in (said := self.process.stderr.readline()):
            sys.exit(f"{program} does not serve: {said}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def ask(self, kind, text):
        connection = http.client.HTTPConnection("127.0.0.1", self.port)
        connection.request("POST", f"/{kind}", text.encode(), {"Content-Type": f"application/sparql-{kind}", "Accept": "text/tab-separated-values"})
        response = connection.getresponse()
        answer = response.read()
        connection.close()
        if response.status >= 300:
            sys.exit(f"`{text}` has failed: {answer}")
        return answer

    def run(self, name, texts):
        began = time.monotonic()
        answers = [self.ask("query" if name in QUERIES else "update", text) for text in texts]
        return time.monotonic() - began, summary(answers)


def check_take_over(esker, data, products):
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--upgrade", "--target", FOLDER / "python", f"pyoxigraph=={VERSION}"], check=True)
    sys.path.insert(0, str(FOLDER / "python"))
    import pyoxigraph

    path = fresh(FOLDER / "taken-over")
    store = pyoxigraph.Store(path)
    store.bulk_load(path=data, format=pyoxigraph.RdfFormat.N_TRIPLES)
    # These writes are only in the log.
    for name in UPDATES:
        for text in calls(name, products, "before"):
            store.update(text)
    answer = lambda text: store.query(text).serialize(format=pyoxigraph.QueryResultsFormat.TSV)
    expected = {name: summary(map(answer, calls(name, products, 0))) for name in QUERIES}
    triples, store = len(store), None
    began = time.monotonic()
    with Server(esker, path) as server:
        print(f"Esker takes over {triples} triples of pyoxigraph in {time.monotonic() - began:.1f} s")
        differing = [name for name in QUERIES if server.run(name, calls(name, products, 0))[1] != expected[name]]
    print(f"these answers differ: {differing}" if differing else f"{len(QUERIES)} kinds of query give the same {sum(rows for rows, _ in expected.values())} rows")
    shutil.rmtree(path)
    return not differing


def timed(program, *arguments):
    """The seconds of a command, and its most memory."""
    began, most = time.monotonic(), 0
    process = subprocess.Popen([program, *arguments], env=environment_of(program), stderr=subprocess.DEVNULL)
    while process.poll() is None:
        try:
            most = max(most, anonymous_mib(process))
        except (StopIteration, OSError):
            pass
        time.sleep(0.02)
    if process.returncode:
        sys.exit(f"`{program} {arguments[0]}` has failed")
    return time.monotonic() - began, most


def compare(programs, data, products, rounds):
    seconds, sizes, answers = {}, {}, {}
    stores = [fresh(FOLDER / f"store-{number}") for number in range(2)]
    for program, store in zip(programs, stores):
        loading, memory = timed(program, "load", "--location", store, "--file", data)
        # The server advises this after a load.
        optimizing, _ = timed(program, "optimize", "--location", store)
        seconds.setdefault("load", []).append([loading])
        seconds.setdefault("load and optimize", []).append([loading + optimizing])
        sizes.setdefault("memory of the load", []).append(memory)
        sizes.setdefault("disk", []).append(sum(file.stat().st_blocks for file in store.iterdir()) >> 11)
    with Server(programs[0], stores[0]) as first, Server(programs[1], stores[1]) as second:
        for kinds in QUERIES, UPDATES:
            for seed in range(rounds):
                for name in kinds:
                    for number, server in enumerate([first, second]):
                        took, answer = server.run(name, calls(name, products, seed))
                        seconds.setdefault(name, [[], []])[number].append(took)
                        answers.setdefault((name, seed), set()).add(answer)
        answers["after the updates"] = {server.run("group", calls("group", products, 0))[1] for server in [first, second]}
        sizes["memory of the server"] = [anonymous_mib(server.process) for server in [first, second]]
    print("| | RocksDB | Esker | ratio |\n|---|--:|--:|--:|")
    ratios = []
    for name, both in seconds.items():
        theirs, ours = map(statistics.median, both)
        ratios.append(theirs / ours)
        print(f"| {name} | {theirs:.2f} s | {ours:.2f} s | {ratios[-1]:.2f} |")
    print(f"| geometric mean | | | {statistics.geometric_mean(ratios):.2f} |")
    for name, (theirs, ours) in sizes.items():
        print(f"| {name} | {theirs} MiB | {ours} MiB | {theirs / ours:.2f} |")
    differing = [call for call, different in answers.items() if len(different) > 1]
    print(f"these answers differ: {differing}" if differing else "all answers are the same")
    return not differing


def main(options):
    programs, products = [build("rocksdb"), build("esker")], math.ceil(options.triples / TRIPLES_FOR_A_PRODUCT)
    data = FOLDER / f"shop-{products}.nt"
    if not data.exists():
        with open(data.with_suffix(".part"), "w") as out:
            out.writelines(shop(products))
        data.with_suffix(".part").rename(data)
    return all([check_take_over(programs[1], data, products), compare(programs, data, products, options.rounds)])
