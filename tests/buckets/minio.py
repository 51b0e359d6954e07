#!/usr/bin/env python3
"""Backups in MinIO, on loopback with TLS: refusals, Object Lock, and what each job costs at two sizes.

    tests/buckets/minio.py ESKER

ESKER is a binary with the feature `s3`. `.ci/deep minio` builds it, and installs `minio`, `curl` and `openssl`.
"""

import base64
import contextlib
import hashlib
import http.client
import os
import random
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from typing import NamedTuple

HOST = "127.0.0.1"
USER = "tester"
PASSWORD = "secret-of-the-tester"

# The small size. The large one has SCALE times the rows and the generations.
ROWS = 2000
GENERATIONS = 3
SCALE = 10
VALUE_BYTES = 1000

# Allows for the rounding to whole parts, and for numbers that get more digits.
SLACK = 1.1

PATIENCE_SECONDS = 120
REFUSAL_SECONDS = 15
POLL_SECONDS = 0.05
QUIET_SECONDS = 0.3
KEEP_SECONDS = 1

RETENTION = (
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
    "<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)


def free_address():
    with socket.create_server((HOST, 0)) as listener:
        return f"{HOST}:{listener.getsockname()[1]}"


ADDRESS = free_address()

# Nothing is inherited, so that no setting of the caller leads to another server.
ENV = {
    "PATH": os.environ["PATH"],
    "AWS_ENDPOINT_URL": f"https://{ADDRESS}",
    "AWS_ACCESS_KEY_ID": USER,
    "AWS_SECRET_ACCESS_KEY": PASSWORD,
    "AWS_CA_BUNDLE": "ca.pem",
    "MINIO_ROOT_USER": USER,
    "MINIO_ROOT_PASSWORD": PASSWORD,
    "MINIO_UPDATE": "off",
    "MINIO_CALLHOME_ENABLE": "off",
    "MINIO_BROWSER": "off",
    "MINIO_PROMETHEUS_AUTH_TYPE": "public",
}


class Cost(NamedTuple):
    requests: int
    up: int
    down: int


def run(*words, text=None):
    done = subprocess.run(
        words, env=ENV, input=text, capture_output=True, text=True, timeout=PATIENCE_SECONDS
    )
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def esker(*words, text=None):
    return run(ESKER, *words, text=text)


@contextlib.contextmanager
def running(*words):
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(words, env=ENV | {"HOME": os.getcwd()}, stdout=log, stderr=log)
        try:
            yield
        except BaseException:
            log.seek(0)
            print(log.read(), file=sys.stderr)
            raise
        finally:
            process.terminate()
            process.wait()


def wait_until(what, condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if condition():
                return
        time.sleep(POLL_SECONDS)
    sys.exit(f"waited in vain until {what}")


def ask_minio(path):
    context = ssl.create_default_context(cafile="ca.pem")
    connection = http.client.HTTPSConnection(ADDRESS, context=context, timeout=PATIENCE_SECONDS)
    connection.request("GET", path)
    return connection.getresponse()


def configure(path, body="", *options):
    md5 = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
    run(
        *"curl --disable --silent --show-error --fail-with-body --cacert ca.pem --request PUT".split(),
        *("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{USER}:{PASSWORD}"),
        *("--header", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}"),
        *("--header", f"Content-MD5: {md5}", "--data", body, *options),
        f"https://{ADDRESS}/{path}",
    )


def make_certificates():
    os.mkdir("certs")
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
    run(*make, *"-keyout ca.key -out ca.pem -subj /CN=authority -addext keyUsage=keyCertSign".split())
    run(
        *make,
        *"-CA ca.pem -CAkey ca.key -keyout certs/private.key -out certs/public.crt -subj /CN=minio".split(),
        *f"-addext subjectAltName=IP:{HOST} -addext basicConstraints=CA:FALSE".split(),
    )


def counters():
    """MinIO's own counts. It adds a request after the answer, so they need a moment to settle."""
    last = None
    while True:
        text = ask_minio("/minio/metrics/v3/api/requests").read().decode()
        names = ("total", "traffic_received_bytes", "traffic_sent_bytes")
        values = (re.findall(rf"^minio_api_requests_{name}{{.*}} (.*)", text, re.M) for name in names)
        now = Cost(*(int(sum(map(float, found))) for found in values))
        if now == last:
            return now
        last = now
        time.sleep(QUIET_SECONDS)


def cost_of(job, *arguments):
    before = counters()
    job(*arguments)
    return Cost(*(new - old for new, old in zip(counters(), before)))


def load(store, rows):
    draw = random.Random(rows)
    lines = (f"{row:08}\t{draw.randbytes(VALUE_BYTES // 2).hex()}\n" for row in range(rows))
    esker("load", "--db", store, "-", text="".join(lines))


def assert_same(store, restored):
    assert esker("scan", "--db", store) == esker("scan", "--db", restored), f"{restored} differs"


def generations(prefix):
    """Looks into MinIO's folder, because a listing would be counted."""
    folder = f"data/backups/{prefix}/generations"
    return set(filter(str.isdigit, os.listdir(folder))) if os.path.isdir(folder) else set()


def check_refusals():
    esker("put", "--db", "small", "k", "v")
    for words, change in [
        ("SignatureDoesNotMatch: The request", {"AWS_SECRET_ACCESS_KEY": "secret-of-another"}),
        ("InvalidAccessKeyId", {"AWS_ACCESS_KEY_ID": "secret-of-nobody"}),
        ("AWS_CA_BUNDLE", {"AWS_CA_BUNDLE": ""}),
        ("AWS_CA_BUNDLE", {"AWS_CA_BUNDLE": "", "SSL_CERT_FILE": os.devnull}),
        ("AWS_ENDPOINT_URL", {"AWS_ENDPOINT_URL": f"http://{ADDRESS}"}),
        ("AWS_ENDPOINT_URL", {"AWS_ENDPOINT_URL": f"https://{free_address()}"}),
    ]:
        began = time.monotonic()
        command = [ESKER, "backup", "create", "--db", "small", "s3://backups/small"]
        done = subprocess.run(
            command, env=ENV | change, capture_output=True, text=True, timeout=REFUSAL_SECONDS
        )
        print(f"{time.monotonic() - began:.1f} s: {done.stderr.strip()}")
        assert done.returncode != 0 and words in done.stderr and "secret-of" not in done.stderr


def check_object_lock():
    configure("locked", "", "--header", "x-amz-bucket-object-lock-enabled: true")
    configure("locked?object-lock=", RETENTION)
    load("locked", ROWS * SCALE)
    # MinIO does not demand checksums, so the first backup asks for what S3 would get.
    for algorithm in ("sha256", ""):
        create = (ESKER, "backup", "create", "--db", "locked", "--keep", "1", "s3://locked")
        run("env", f"AWS_CHECKSUM_ALGORITHM={algorithm}", *create)
    esker("restore", "--db", "unlocked", "s3://locked")
    assert_same("locked", "unlocked")


def costs_by_data(rows):
    store = f"rows-{rows}"
    place = f"s3://backups/{store}"
    load(store, rows)
    costs = {
        "backup": cost_of(esker, "backup", "create", "--db", store, place),
        "unchanged backup": cost_of(esker, "backup", "create", "--db", store, place),
        "restore": cost_of(esker, "restore", "--db", f"{store}-restored", place),
    }
    assert_same(store, f"{store}-restored")
    size = rows * VALUE_BYTES
    assert size / 2 < costs["backup"].up < size * SLACK, costs
    assert size / 2 < costs["restore"].down < size * SLACK, costs
    assert costs["unchanged backup"].up + costs["unchanged backup"].down < size / SCALE, costs
    return costs


def rewrite(store):
    """Gives the next generation a table of its own, without growing the store."""
    load(store, 1)
    esker("compact", "--db", store)


def costs_by_generations(count):
    """`count` generations go, and the newest stays."""
    store = f"generations-{count}"
    place = f"s3://backups/{store}"
    for _ in range(count + 1):
        rewrite(store)
        esker("backup", "create", "--db", store, place)
    assert len(generations(store)) == count + 1
    costs = {
        "list": cost_of(esker, "backup", "list", place),
        "restore of the newest": cost_of(esker, "restore", "--db", f"{store}-restored", place),
        "remove": cost_of(esker, "backup", "remove", "--keep", "1", place),
    }
    assert len(generations(store)) == 1
    esker("backup", "verify", place)
    return costs


def serve_until(store, keep, what, condition):
    rewrite(store)
    ports = [f"--listen-{port}={free_address()}" for port in ("resp", "peer", "http")]
    backup = ("--backup-to", f"s3://backups/{store}", "--backup-keep", keep)
    with running(ESKER, "serve", "--data", store, *ports, *backup):
        wait_until(what, condition)


def cost_of_pruning(count):
    """Only a node prunes. So the cost includes the generation that it makes at its start."""
    store = f"node-{count}"
    for number in range(count):
        serve_until(store, "1d", "a generation is made", lambda: len(generations(store)) > number)
    old = generations(store)
    serve_until(store, "1d", "a generation is made", lambda: generations(store) > old)
    time.sleep(2 * KEEP_SECONDS)
    keep = f"{KEEP_SECONDS}s"
    cost = cost_of(serve_until, store, keep, "the node has pruned", lambda: not generations(store) & old)
    esker("backup", "verify", f"s3://backups/{store}")
    return {"prune": cost}


def check_growth(unit, size, costs_at):
    small = costs_at(size)
    large = costs_at(size * SCALE)
    for job in small:
        print(f"{job}, {size} and {size * SCALE} {unit}: {small[job]}, {large[job]}", flush=True)
        for name, little, much in zip(Cost._fields, small[job], large[job]):
            assert much <= little * SCALE * SLACK, f"{job}: {name} grows faster than the job"
        assert small[job].requests > 0, "MinIO has counted nothing"


def main():
    make_certificates()
    with running("minio", "server", "--quiet", "--address", ADDRESS, "--certs-dir", "certs", "data"):
        wait_until("MinIO is ready", lambda: ask_minio("/minio/health/cluster").status == 200)
        configure("backups")
        check_refusals()
        check_object_lock()
        check_growth("rows", ROWS, costs_by_data)
        check_growth("generations", GENERATIONS, costs_by_generations)
        check_growth("generations", GENERATIONS, cost_of_pruning)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    ESKER = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        main()
