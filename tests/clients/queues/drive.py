"""Lets a job queue or message layer work on servers of its own: drive.py NAME one|three. `../run` calls it.

Each library has a program in this folder. The environment tells it PORT, OTHER_PORT, and the hash tag TAG, which is empty on one
node. Its argument is its role:

  check   uses the library's features, and checks the results
  work    is a worker. A plain job appends its number to the file DONE, so that the count does not depend on the server
  send    enqueues a plain job for each number on standard input, and answers each with a line: `ok`, or the error

On three nodes, one is killed when a third of the jobs are done, and started again after two thirds.
"""
import collections
import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
import servers

WORK = Path(os.environ["ESKER_CLIENTS_DIR"])
PYTHON = WORK / "python/bin/python"
PATIENCE = 120
# The errors that a client of a living node may get while another node is down.
PASSING = re.compile("UNKNOWN|CLUSTERDOWN|TRYAGAIN", re.IGNORECASE)

# `keeps_taken`: a job stays on the server while a worker has it. The others pop it, and lose it if the reply is lost, also with
# Redis. So their workers stay away from the node that is killed.
# `needs_new_workers`: a job whose reply was lost returns to the queue only when its worker has ended.
Library = collections.namedtuple("Library", "command has_jobs keeps_taken needs_new_workers", defaults=(True, False, False))
LIBRARIES = {
    "celery": Library([PYTHON, "with_celery.py"]),
    "rq": Library([PYTHON, "with_rq.py"]),
    "bullmq": Library(["node", "with_bullmq.js"], keeps_taken=True),
    "sidekiq": Library(["ruby", "with_sidekiq.rb"]),
    "dramatiq": Library([PYTHON, "with_dramatiq.py"], keeps_taken=True, needs_new_workers=True),
    "arq": Library([WORK / "python-arq/bin/python", "with_arq.py"]),
    "consumer-group": Library([PYTHON, "with_group.py"], keeps_taken=True),
    "channels": Library([PYTHON, "with_channels.py", "core"], has_jobs=False),
    "channels-pubsub": Library([PYTHON, "with_channels.py", "pubsub"], has_jobs=False),
    "socket.io": Library(["node", "with_socketio.js", "plain"], has_jobs=False),
    "socket.io-sharded": Library(["node", "with_socketio.js", "sharded"], has_jobs=False),
}

library, is_cluster = LIBRARIES[sys.argv[1]], sys.argv[2] == "three"
JOBS = int(os.environ.get("JOBS", 10_000)) if is_cluster else 100
DONE = servers.SCRATCH / "done"
if is_cluster:
    first, victim, last = servers.three_relays() if os.environ.get("REDIS") else servers.three_nodes()
else:
    first = victim = last = servers.Redis() if os.environ.get("REDIS") else servers.Node()


def start(role, node, **options):
    settings = {"PORT": node.port, "OTHER_PORT": last.port, "TAG": "{jobs}" if is_cluster else "", "DONE": DONE}
    settings |= {"NODE_PATH": WORK / "node_modules", "PYTHONDONTWRITEBYTECODE": 1}
    environment = os.environ | {name: str(value) for name, value in settings.items()}
    return servers.Process(f"{role} at {node.port}", [*library.command, role], cwd=HERE, env=environment, **options)


class Jobs:
    """Hands out the numbers of jobs, and follows what becomes of them."""

    def __init__(self):
        self.numbers, self.allowed = iter(range(JOBS)), 0
        self.acknowledged, self.done, self.runs = set(), set(), 0
        self.errors, self.fault = collections.Counter(), None
        DONE.touch()
        self.file, self.rest = DONE.open(), ""

    def send_through(self, node):
        sender = start("send", node, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1).child
        threading.Thread(target=self.feed, args=(sender, is_cluster and node is victim), daemon=True).start()

    def feed(self, sender, loses_its_node):
        for number in self.numbers:
            while number >= self.allowed:
                time.sleep(0.01)
            while True:
                print(number, file=sender.stdin)
                if (answer := sender.stdout.readline().strip()) == "ok":
                    break
                passing = is_cluster and PASSING.search(answer)
                if not answer or not (passing or loses_its_node):
                    self.fault = f"job {number} was refused: {answer}"
                    return
                self.errors[passing[0].upper() if passing else "at the killed node"] += 1
                time.sleep(0.2)
            self.acknowledged.add(number)

    def wait(self, count, sent_at_most, when_stalled=lambda: None):
        """Waits until `count` jobs are done. The senders stay just ahead, so that they too are at work when a node dies."""
        progress = stalled = time.monotonic()
        while len(self.done) < count or (count == JOBS and len(self.acknowledged) < JOBS):
            self.allowed = min(len(self.done) + max(JOBS // 10, 20), sent_at_most)
            time.sleep(0.02)
            *lines, self.rest = (self.rest + self.file.read()).split("\n")
            self.runs += len(lines)
            self.done.update(map(int, lines))
            for process in servers.processes:
                process.must_run()
            now = time.monotonic()
            if lines:
                progress = stalled = now
            elif now - stalled > 20:
                when_stalled()
                stalled = now
            if self.fault or now - progress > PATIENCE:
                lost = sorted(self.acknowledged - self.done)
                sys.exit(self.fault or f"{len(self.done)} jobs are done; {len(lost)} are acknowledged but not done: {lost[:20]}")


def do_jobs(workers):
    def replace_workers():
        if library.needs_new_workers and is_cluster:
            for worker in workers:
                worker.kill()
                worker.start()

    jobs, began = Jobs(), time.monotonic()
    jobs.send_through(first)
    jobs.send_through(victim)
    if is_cluster:
        jobs.wait(JOBS // 3, JOBS)
        victim.kill()
        jobs.wait(JOBS * 2 // 3, JOBS * 5 // 6, replace_workers)
        victim.start()
    jobs.wait(JOBS, JOBS, replace_workers)
    assert jobs.done == jobs.acknowledged == set(range(JOBS))
    assert is_cluster or jobs.runs == JOBS, f"{jobs.runs} runs of {JOBS} jobs, although nothing has failed"
    errors = ", ".join(f"{count} {error}" for error, count in jobs.errors.items()) or "none"
    print(f"note: {JOBS} jobs in {time.monotonic() - began:.0f} s, {jobs.runs - JOBS} repeated; errors of senders: {errors}")


def main():
    workers = [start("work", last), start("work", victim if library.keeps_taken else last)] if library.has_jobs else []
    check = start("check", first)
    servers.wait_for("the check", lambda: check.child.poll() is not None, 2 * PATIENCE)
    if check.child.returncode != 0:
        sys.exit(f"the check has failed\n{check.last_words()}")
    check.kill()
    if library.has_jobs:
        do_jobs(workers)


try:
    main()
except BaseException:
    for process in servers.processes:
        print(process.last_words(6), flush=True)
    raise
