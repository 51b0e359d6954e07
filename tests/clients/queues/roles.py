"""What the programs in Python do alike in the roles that drive.py describes."""
import os
import sys
import time

PORT, OTHER_PORT, TAG = int(os.environ["PORT"]), int(os.environ["OTHER_PORT"]), os.environ["TAG"]
URL = f"redis://127.0.0.1:{PORT}"
PATIENCE = 90


def note_done(number):
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{number}\n")


def eventually(read, expected):
    deadline = time.monotonic() + PATIENCE
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"{found!r} is not {expected!r}"
        time.sleep(0.1)


def become(module, *arguments):
    os.execv(sys.executable, [sys.executable, "-m", module, *arguments])


def play(check, work, send):
    if sys.argv[-1] != "send":
        return {"check": check, "work": work}[sys.argv[-1]]()
    for line in sys.stdin:
        try:
            send(int(line))
            print("ok", flush=True)
        except Exception as error:
            # The `repr` of redis-py's errors lacks their text.
            print(type(error).__name__, *str(error).split(), flush=True)
