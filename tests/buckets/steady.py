"""Writes 20,000 pairs a second to a node for a minute. Prints the lag and the cost of its continuous backup.

Arguments: the node's process, its Redis port and its HTTP port.
"""

import glob
import http.client
import os
import socket
import sys
import time

SECONDS = 60
TICKS_A_SECOND = 100
IN_A_TICK = 200

process, redis_port, http_port = map(int, sys.argv[1:])


def shipping_seconds():
    """The processor time of the threads that read the log and send it."""
    ticks = 0
    for path in glob.glob(f"/proc/{process}/task/*/stat"):
        head, fields = open(path).read().rsplit(") ", 1)
        if head.endswith(("(esker-backup", "(esker-s3")):
            ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def lag():
    connection = http.client.HTTPConnection("127.0.0.1", http_port)
    connection.request("GET", "/metrics")
    lines = connection.getresponse().read().decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("esker_backup_lag_seconds "))


node = socket.create_connection(("127.0.0.1", redis_port))
replies = node.makefile("rb")
began, before, largest = time.monotonic(), shipping_seconds(), 0.0
for tick in range(SECONDS * TICKS_A_SECOND):
    node.sendall("".join(f"SET {os.urandom(8).hex()} {os.urandom(50).hex()}\r\n" for _ in range(IN_A_TICK)).encode())
    assert replies.read(5 * IN_A_TICK) == b"+OK\r\n" * IN_A_TICK
    if tick % 9 == 0:
        largest = max(largest, lag())
    time.sleep(max(0, began + (tick + 1) / TICKS_A_SECOND - time.monotonic()))
took = time.monotonic() - began
rate, cores = SECONDS * TICKS_A_SECOND * IN_A_TICK / took, (shipping_seconds() - before) / took
print(f"{rate:.0f} writes a second: the lag is at most {largest:.2f} s, and shipping takes {cores:.3f} of a core")
