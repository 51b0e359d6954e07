"""Runs the tests of published crates on Esker, and compares their failures with expected-failures.txt."""

import os
import re
import sys
from collections import Counter, namedtuple
from fnmatch import fnmatch
from pathlib import Path

from crates import WORK, append, cargo, fresh, locked, patch, published

# `series` is a folder of src/librocksdb/sys. `lacks` and `spare` are dev-dependencies: those that the published manifest has lost, and
# those that only benches and examples use. `only` has further arguments of `cargo test`. A fork may fail the tests of the judge that it is `like`.
Judge = namedtuple("Judge", "crate version series features lacks spare only like", defaults=["", {}, "", "", ""])
JUDGES = {
    "rocksdb-0.25": Judge("rocksdb", "0.25.0", "0.19"),
    "rocksdb-0.24": Judge("rocksdb", "0.24.0", "0.17"),
    "rocksdb-0.23": Judge("rocksdb", "0.23.0", "0.17"),
    "rocksdb-0.22": Judge("rocksdb", "0.22.0", "0.16"),
    "rocksdb-0.21": Judge("rocksdb", "0.21.0", "0.11"),
    "rust-rocksdb": Judge("rust-rocksdb", "0.36.0", "rust-0.32", like="rocksdb-0.23"),
    "rocksdb-0.20": Judge("rocksdb", "0.20.1", "0.10", like="rocksdb-0.21"),
    "rust-rocksdb-0.54": Judge("rust-rocksdb", "0.54.0", "rust-0.49"),
    "ckb-rocksdb": Judge("ckb-rocksdb", "0.22.2", "ckb"),
    "surrealdb-rocksdb": Judge("surrealdb-rocksdb", "0.24.0-surreal.5", "surrealdb", like="rocksdb-0.25"),
    "oxigraph": Judge("oxigraph", "0.5.13", "oxigraph", features="rdf-12", spare="bzip2 codspeed-criterion-compat oxhttp"),
    "linera-views": Judge(
        "linera-views", "0.15.23", "0.17", features="rocksdb,test", lacks={"linera-views": 'path = "."'}, spare="criterion", only="--lib --tests"
    ),
    "cnidarium": Judge("cnidarium", "0.84.0", "0.11", features="migration", only="--no-default-features"),
    "rocksmap": Judge("rocksmap", "0.1.0", "0.11", spare="criterion"),
    "indradb-lib": Judge("indradb-lib", "5.0.0", "0.17", features="rocksdb-datastore,test-suite"),
    "kvdb-rocksdb": Judge(
        "kvdb-rocksdb", "0.21.0", "0.17", lacks={"kvdb-shared-tests": 'version = "0.11"'}, spare="alloc_counter chrono criterion ctrlc rand sysinfo"
    ),
    "openraft-rocksstore": Judge("openraft-rocksstore", "0.9.21", "0.16"),
    "sonic-core": Judge("sonic-core", "0.4.2", "0.19"),
    "sonic-server": Judge("sonic-server", "1.10.2", "0.19", spare="arrow-array bus criterion hf-hub parquet serde_json"),
    "fedimint-rocksdb": Judge("fedimint-rocksdb", "0.13.0", "0.17"),
}
TARGET = WORK / "judges/target"
# Two tests of Oxigraph open stores that RocksDB has written.
ENVIRONMENT = {"CARGO_TARGET_DIR": str(TARGET), "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0", "ESKER_TAKE_OVER": "1"}


def declare(parser):
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(JUDGES)}; default: all")
    parser.add_argument("--timeout", type=int, default=900, metavar="S", help="ends a test binary that hangs; default: 900")


def prepare(name):
    judge = JUDGES[name]
    folder = published(judge.crate, judge.version, WORK / "judges" / name)
    if judge.spare:
        dropped = re.compile(rf"\[\[(bench|example)]]|\[.*dev-dependencies\.({'|'.join(judge.spare.split())})]")
        tables = re.split(r"(?m)^(?=\[)", (folder / "Cargo.toml").read_text())
        (folder / "Cargo.toml").write_text("".join(table for table in tables if not dropped.match(table)))
    for crate, source in judge.lacks.items():
        append(folder, f"[dev-dependencies.{crate}]\n{source}")
    patch(folder, judge.series)
    # With the same versions below it, judges can share a build of Esker.
    cargo(folder, "update", "--quiet", "--recursive", "esker-librocksdb")
    return folder


def read(log):
    """Returns the counts for src, tests and doc, the failed tests, and the binaries that crashed."""
    counts, failed, crashed = {}, set(), []
    parts = re.split(r"(?m)^ +(?:Running (unittests )?(\S+)\.rs \(.*\)|Doc-tests \S+)$", log)
    for unit, file, output in zip(parts[1::3], parts[2::3], parts[3::3]):
        group = "src" if unit else "tests" if file else "doc"
        binary = Path(file).name if group == "tests" else group
        # The summaries are whole, while what child processes print may tear the lines of single tests.
        results = re.findall(r"test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored", output)
        names = "".join(re.findall(r"(?m)^failures:\n((?:    .*\n)+)\ntest result", output)).split("\n")[:-1]
        if not results or re.search(r"process didn't exit successfully: .*\((signal|exit status: (?!101))", output):
            crashed.append(binary)
        if not results:
            results = [[len(re.findall(rf"(?m)^test .* \.\.\. {word}", output)) for word in ["ok", "FAILED", "ignored"]]]
            names = re.findall(r"(?m)^test (.*?)(?: - should panic)? \.\.\. FAILED", output)
        for result in results:
            counts.setdefault(group, Counter()).update(dict(zip(["passed", "failed", "ignored"], map(int, result))))
        failed |= {f"{binary}::" + re.sub(r" - .*\(line (\d+)\).*", r":\1", name.strip()) for name in names}
    return counts, failed, crashed


def expected(name):
    """The listed tests of a judge, each with its reason."""
    lines = [line.split(None, 2) for line in Path(__file__).with_name("expected-failures.txt").read_text().splitlines()]
    lines = [line for line in lines if line and not line[0].startswith("#")]
    for line in lines:
        if len(line) < 3 or not any(fnmatch(judge, line[0]) for judge in JUDGES):
            sys.exit(f"expected-failures.txt: not a judge, a test and a reason: {' '.join(line)}")
    inherited = {test: f"sometimes: {reason}" for pattern, test, reason in lines if fnmatch(JUDGES[name].like, pattern)}
    return inherited | {test: reason for pattern, test, reason in lines if fnmatch(name, pattern)}


def run(name, timeout):
    listed, folder, log = expected(name), prepare(name), WORK / "judges" / f"{name}.log"
    hot = {package["name"] for package in locked(folder) if re.fullmatch("esker-table|esker-format-block|crc32c|lz4_flex", package["name"])}
    settings = [f"profile.dev.package.{crate}.opt-level=1" for crate in hot]
    settings.append(f"target.'cfg(all())'.runner=['timeout', '--foreground', '--verbose', '{timeout}']")
    arguments = ["--locked", "--no-fail-fast", f"--features={JUDGES[name].features}", *(f"--config={line}" for line in settings)]
    arguments += JUDGES[name].only.split()
    fresh(TARGET / "tmp")
    with open(log, "w") as out:
        succeeded = cargo(folder, "test", *arguments, check=False, env=os.environ | ENVIRONMENT, stdout=out, stderr=out)
    counts, failed, crashed = read(log.read_text(errors="replace"))
    for group, count in counts.items():
        if count.total():
            print(f"{name:20} {group:6}", ", ".join(f"{number:3} {outcome}" for outcome, number in count.items()))
    faults = [f"fails, and is not listed: {test}" for test in sorted(failed - set(listed))]
    faults += [f"crashed or hung, so not all of its tests are counted: {binary}" for binary in crashed]
    if not counts:
        faults.append("does not build")
    elif not (succeeded or failed or crashed) or len(failed) != sum(count["failed"] for count in counts.values()):
        faults.append("has a failure that is not a named test's")
    else:
        certain = {test for test, reason in listed.items() if not reason.startswith("sometimes:")}
        faults += [f"is listed, and does not fail: {test}" for test in sorted(certain - failed) if test.split("::")[0] not in crashed]
    for fault in faults + [f"see {log}"] * bool(faults):
        print(f"{name:20} {fault}")
    return not faults


def main(options):
    if unknown := set(options.names) - set(JUDGES):
        sys.exit(f"no such judge: {', '.join(unknown)}; there are {', '.join(JUDGES)}")
    return all([run(name, options.timeout) for name in options.names or JUDGES])
