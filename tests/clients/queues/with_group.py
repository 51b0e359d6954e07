"""A consumer group of a stream, through redis-py. One key needs no hash tag."""
import os
import sys
import time

import redis

from roles import PORT, eventually, note_done, play

client = redis.Redis(port=PORT, decode_responses=True, protocol=2)
STREAM, GROUP = "jobs", "workers"


def join():
    try:
        client.xgroup_create(STREAM, GROUP, "0", mkstream=True)
    except redis.ResponseError as error:
        assert "BUSYGROUP" in str(error), error


def take(name):
    """Entries that another consumer has left unacknowledged for three seconds, or else new ones."""
    _, claimed, _ = client.xautoclaim(STREAM, GROUP, name, 3000, count=10)
    return claimed or [entry for _, new in client.xreadgroup(GROUP, name, {STREAM: ">"}, count=10, block=500) for entry in new]


def work():
    join()
    while True:
        try:
            for entry, fields in take(f"worker-{os.getpid()}"):
                if "number" in fields:
                    note_done(fields["number"])
                else:
                    client.hset("squares", fields["square"], int(fields["square"]) ** 2)
                client.xack(STREAM, GROUP, entry)
        except redis.RedisError as error:
            print(error, file=sys.stderr)
            time.sleep(0.2)


def check():
    join()
    # A consumer takes the first five entries before the workers can, and never acknowledges them.
    with client.pipeline() as transaction:
        for n in range(5):
            transaction.xadd(STREAM, {"square": n})
        *ids, [(_, taken)] = transaction.xreadgroup(GROUP, "gone", {STREAM: ">"}).execute()
    assert taken == [(ids[n], {"square": str(n)}) for n in range(5)], taken
    ids += [client.xadd(STREAM, {"square": n}) for n in range(5, 30)]
    eventually(lambda: client.hgetall("squares"), {str(n): str(n * n) for n in range(30)})
    eventually(lambda: client.xpending(STREAM, GROUP)["pending"], 0)
    [group] = client.xinfo_groups(STREAM)
    assert (group["last-delivered-id"], group["entries-read"], group["lag"]) == (ids[-1], 30, 0), group
    assert [entry for entry, _ in client.xrange(STREAM)] == ids
    assert client.xtrim(STREAM, minid=ids[20], approximate=False) == 20


play(check, work, lambda number: client.xadd(STREAM, {"number": number}))
