"""Prints measurements as a table in Markdown, with the processor that they are from."""

import os
import platform
import re
from pathlib import Path


def show(head, rows):
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    print(f"\n{model[1] if model else platform.machine()}, {len(os.sched_getaffinity(0))} cores\n")
    for row in [head, ["---"] + ["--:"] * (len(head) - 1), *rows]:
        print("|", " | ".join(row), "|")
