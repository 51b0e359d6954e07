#!/usr/bin/env python3
"""Plays disasters with the command line alone. Each must end with all data, or with a failure that names its cause.

  tests/buckets/disasters.py ESKER ROOT [NAME...]

ROOT is an empty directory, or a bucket that rclone knows as `s3:`. `tests/buckets/run disasters` gives both.
"""
import datetime
import glob
import itertools
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
from collections.abc import Callable

ESKER, ROOT = os.path.abspath(sys.argv[1]), sys.argv[2]
KEYS = 20_000
PATIENCE_SECONDS = 120
children: list[subprocess.Popen] = []
disasters: list[Callable[[str], None]] = []
ports = itertools.count(21_000)
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def disaster(play):
    disasters.append(play)
    return play


def start(*words):
    child = subprocess.Popen([ESKER, *map(str, words)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    children.append(child)
    return child


def works(*words):
    child = start(*words)
    said = child.communicate(timeout=PATIENCE_SECONDS)[0]
    assert child.returncode == 0, said
    return said


def fails(cause, *words):
    child = start(*words)
    said = child.communicate(timeout=PATIENCE_SECONDS)[0]
    assert child.returncode > 0 and re.search(cause, said), (child.returncode, said)
    return said


def killed_until_done(*words, between=lambda: None):
    """Kills the command ever later, until it ends by itself."""
    for kills in itertools.count():
        child = start(*words)
        try:
            said = child.communicate(timeout=0.005 * 1.5**kills)[0]
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()
            if between():
                return
            continue
        assert child.returncode == 0 and kills > 0, said
        return


def until(is_so):
    end = time.monotonic() + PATIENCE_SECONDS
    while not is_so():
        assert time.monotonic() < end, "it never happens"
        time.sleep(0.05)


def rclone(command, *paths):
    words = ["rclone", *command.split(), *(path.replace("s3://", "s3:") for path in paths)]
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


def files(folder):
    return sorted(f"{folder}/{name}" for name in rclone("lsf -R --files-only", folder).splitlines())


def value(key):
    return random.Random(key).randbytes(100).hex()


class Node:
    def __init__(self, data, *options):
        self.data, self.resp, self.peer, self.http = data, next(ports), next(ports), next(ports)
        self.at = f"127.0.0.1:{self.http}"
        self.words = ["serve", "--data", data, "--listen-resp", f"127.0.0.1:{self.resp}", "--listen-http", self.at]
        self.words += ["--listen-peer", f"127.0.0.1:{self.peer}", *options]

    def page(self, path):
        try:
            return http.open(f"http://{self.at}/{path}").read().decode()
        except OSError:
            return None

    def start(self, ready="readyz"):
        with open(f"{self.data}.log", "a") as log:
            self.process = subprocess.Popen([ESKER, *self.words], stdout=log, stderr=log)
        children.append(self.process)
        until(lambda: self.process.poll() is not None or self.page(ready) is not None)
        assert self.process.poll() is None, open(f"{self.data}.log").read()
        return self

    def say(self, lines):
        """Returns the replies, of which none may be an array."""
        lines, replies = list(lines), []
        with socket.create_connection(("127.0.0.1", self.resp)) as connection, connection.makefile("rb") as answers:
            for first in range(0, len(lines), 100):
                some = lines[first : first + 100]
                connection.sendall("".join(f"{line}\r\n" for line in some).encode())
                for _ in some:
                    reply = answers.readline().decode().strip()
                    replies.append(answers.readline().decode().strip() if re.match(r"\$\d", reply) else reply)
        return replies

    def write(self, keys):
        assert set(self.say(f"SET k{key} {value(key)}" for key in keys)) == {"+OK"}
        return self

    def has(self, keys):
        assert self.say(f"GET k{key}" for key in keys) == [value(key) for key in keys]
        assert self.say(["DBSIZE"]) == [f":{len(keys)}"]
        return self

    def backed_up(self):
        time.sleep(2)
        until(lambda: "\nesker_backup_lag_seconds 0\n" in self.page("metrics"))
        return self

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
        return self

    def lose_disk(self):
        shutil.rmtree(self.data)
        return self


def prepare(place):
    if not place.startswith("s3://"):
        os.makedirs(place, exist_ok=True)


def lost_node(place, *options):
    """A node that has written all keys in three files of log, and has then lost its disk."""
    prepare(place)
    node = Node("node", "--backup-to", place, *options).start().write([0]).backed_up()
    for keys in (range(1, 100), range(100, 200), range(200, KEYS)):
        node.write(keys).backed_up()
    return node.stop().lose_disk()


def restoring(place, *options):
    return Node("node", "--backup-to", place, "--backup-restore", "yes", *options)


def loaded_store(keys=range(KEYS)):
    with open("pairs", "w") as pairs:
        pairs.writelines(f"k{key}\t{value(key)}\n" for key in keys)
    works("load", "--db", "store", "pairs")
    works("compact", "--db", "store")


def restores_as(place, store, *options):
    works("restore", "--db", "restored", place, *options)
    assert works("scan", "--db", "restored") == works("scan", "--db", store)
    shutil.rmtree("restored")


def is_refused(cause, place):
    fails(cause, "restore", "--db", "node", place)
    fails(cause, *restoring(place).words)
    fails("", "scan", "--db", "node")


def interrupt_restore(place, *options):
    while not glob.glob("node/unfinished-restore*"):
        shutil.rmtree("node", ignore_errors=True)
        restore = start("restore", "--db", "node", place, *options)
        while restore.poll() is None and not glob.glob("node/unfinished-restore*"):
            pass
        restore.kill()
        restore.wait()


def largest(folder):
    lines = rclone("lsf --format sp", folder).splitlines()
    return f"{folder}/" + max((int(line.split(";")[0]), line.split(";")[1]) for line in lines)[1]


def chunks(place):
    return [name for name in files(f"{place}/trails") if re.search(r"/\d+-\d+[^/]*$", name)]


@disaster
def lost_disk(place):
    lost_node(place)
    restoring(place).start().has(range(KEYS))


@disaster
def lost_disk_without_backup_restore(place):
    node = lost_node(place)
    fails("has no store, but .* has backups", *node.words)
    fails("would found an empty cluster", *node.words, "--join", f"127.0.0.1:{node.peer},127.0.0.1:{node.peer + 1}")
    works("restore", "--db", "node", place)
    node.start().has(range(KEYS))


@disaster
def three_crashes_that_each_take_the_disk(place):
    for count in (100, 200, 300):
        restoring(place).start().write(range(count - 100, count)).backed_up().kill().lose_disk()
    restoring(place).start().has(range(300))


@disaster
def kills_within_a_restore(place):
    lost_node(place)

    def is_whole():
        scan = start("scan", "--db", "node")
        said = scan.communicate()[0]
        assert scan.returncode != 0 or said.count("\n") >= KEYS, said[-500:]
        return scan.returncode == 0

    killed_until_done("restore", "--db", "node", place, between=is_whole)
    Node("node").start().has(range(KEYS))


@disaster
def kills_while_a_node_restores_itself(place):
    lost_node(place)
    node = restoring(place)
    for kills in range(12):
        node.process = start(*node.words)
        time.sleep(0.005 * 1.5**kills)
        node.kill()
    node.start().has(range(KEYS)).backed_up().stop().lose_disk().start().has(range(KEYS))


@disaster
def a_node_starts_on_an_interrupted_restore(place):
    lost_node(place)
    interrupt_restore(place)
    fails("restore", *Node("node").words)
    works("restore", "--db", "node", place)
    Node("node").start().has(range(KEYS))


@disaster
def the_folder_above_the_place(place):
    lost_node(f"{place}/shop")
    is_refused("no generations|other files|no backups|ESKER-BACKUPS", place)


@disaster
def a_misspelt_place(place):
    lost_node(f"{place}/shop")
    fails("shpo", "restore", "--db", "node", f"{place}/shpo")
    fails("", "scan", "--db", "node")


@disaster
def a_restore_into_another_store(place):
    lost_node(place)
    loaded_store(range(5))
    fails("replaces nothing", "restore", "--db", "store", place)
    assert works("scan", "--db", "store").count("\n") == 5


@disaster
def two_running_stores_share_a_place(place):
    first = Node("first", "--backup-to", place).start().write(range(10)).backed_up()
    Node("second").start().write(range(20)).stop()
    Node("second", "--backup-to", place).start().backed_up().stop()
    first.stop()
    fails("rival", *restoring(place).words)
    histories = set(re.findall(r"--history (\d+)", fails("--history", "restore", "--db", "node", place)))
    for history in histories:
        works("restore", "--db", history, "--history", history, place)
    assert sorted(Node(history).start().say(["DBSIZE"])[0] for history in histories) == [":10", ":20"]


@disaster
def the_last_log_is_deleted(place):
    lost_node(place)
    rclone("deletefile", chunks(place)[-1])
    is_refused("accept-loss", place)
    works("restore", "--db", "node", "--accept-loss", place)
    assert Node("node").start().say(["GET k199"]) == [value(199)]


@disaster
def log_in_the_middle_is_deleted(place):
    lost_node(place)
    rclone("deletefile", chunks(place)[-2])
    is_refused("missing|lost|lack|no log", place)


@disaster
def a_table_is_deleted(place):
    loaded_store()
    works("backup", "create", "--db", "store", place)
    rclone("deletefile", largest(f"{place}/files"))
    is_refused("missing", place)
    fails("missing", "backup", "verify", place)
    works("backup", "create", "--db", "store", place)
    restores_as(place, "store")


@disaster
def a_table_is_damaged(place):
    loaded_store()
    works("backup", "create", "--db", "store", place)
    table = largest(f"{place}/files")
    rclone("copyto", table, "table")
    with open("table", "r+b") as file:
        file.seek(1000)
        file.write(b"damage")
    rclone("copyto --ignore-times", "table", table)
    is_refused("checksum", place)
    fails("checksum", "backup", "verify", place)


@disaster
def all_catalogs_are_deleted(place):
    lost_node(place)
    rclone("delete", f"{place}/generations")
    is_refused("generation", place)


@disaster
def the_key_is_missing_or_wrong(place):
    for name in ("key", "other"):
        with open(os.open(name, os.O_CREAT | os.O_WRONLY, 0o600), "wb") as file:
            file.write(os.urandom(32))
    lost_node(place, "--key-file", "key")
    is_refused("key", place)
    fails("key", *restoring(place, "--key-file", "other").words)
    restoring(place, "--key-file", "key").start().has(range(KEYS))


@disaster
def flushall_by_mistake_and_then_a_lost_disk(place):
    lost_node(place)
    node = restoring(place).start().backed_up().write([KEYS]).backed_up()
    before = datetime.datetime.now(datetime.UTC).isoformat()
    time.sleep(1)
    node.say(["FLUSHALL"])
    node.backed_up().stop().lose_disk()
    interrupt_restore(place, "--until", before)
    fails("run that restore again", *node.words)
    works("restore", "--db", "node", "--until", before, place)
    node.start().has(range(KEYS + 1)).backed_up().kill().lose_disk().start().has(range(KEYS + 1))


@disaster
def kills_within_backups_and_removals(place):
    for first in range(0, 3 * KEYS, KEYS):
        loaded_store(range(first, first + KEYS))
        killed_until_done("backup", "create", "--db", "store", "--keep", 1, place)
        restores_as(place, "store")
    works("backup", "verify", place)


@disaster
def a_later_backup_of_the_other_kind(place):
    Node("node", "--backup-to", place).start().write(range(10)).backed_up().stop()
    node = Node("node").start().write(range(10, 20))
    works("cluster", "backup", "--at", node.at, place)
    node.stop().lose_disk()
    is_refused("cluster", place)
    new = Node("new").start()
    works("cluster", "restore", "--at", new.at, place)
    new.has(range(20))


@disaster
def a_cluster_restore_and_its_node_are_killed(place):
    old = Node("old").start().write(range(5 * KEYS))
    works("cluster", "backup", "--at", old.at, place)
    old.kill()
    nodes = [Node("new0").start()]
    nodes += [Node(name, "--join", f"127.0.0.1:{nodes[0].peer}").start() for name in ("new1", "new2")]
    restore = start("cluster", "restore", "--at", nodes[0].at, place)
    until(lambda: nodes[1].say(["DBSIZE"]) != [":0"] and "restore" in nodes[2].page("status"))
    restore.kill()
    nodes[0].kill()
    assert nodes[1].say(["GET k1"])[0].startswith("-LOADING")
    nodes[0].start(ready="status")
    assert "continues" in works("cluster", "restore", "--at", nodes[1].at, place)
    keys = range(5 * KEYS)
    assert nodes[2].say(f"GET k{key}" for key in keys) == [value(key) for key in keys]


def has_passed(play):
    place = f"{ROOT}/{play.__name__}"
    prepare(place)
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        try:
            play(place)
            print("pass", play.__name__, flush=True)
            return True
        except (AssertionError, OSError, subprocess.SubprocessError):
            print("FAIL", play.__name__, traceback.format_exc()[-2500:], flush=True)
            return False
        finally:
            while children:
                children[-1].kill()
                children.pop().wait()
            os.chdir("/")


chosen = [play for play in disasters if play.__name__ in sys.argv[3:] or not sys.argv[3:]]
sys.exit(0 if all([has_passed(play) for play in chosen]) else 1)
