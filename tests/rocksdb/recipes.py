"""Checks the manual's recipes: Esker builds with the oldest versions that it names, and takes the place of RocksDB in a git fork."""

import json
import os
import re
import subprocess

from crates import ROOT, WORK, cargo, fresh, locked, patch, published

FOLDER = WORK / "recipes"
ENVIRONMENT = {"CARGO_TARGET_DIR": str(FOLDER / "target"), "CARGO_PROFILE_DEV_DEBUG": "false"}

PROGRAM = """fn main() {
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.set_compression_type(rocksdb::DBCompressionType::Zstd);
    let db = rocksdb::DB::open(&options, "store").unwrap();
    db.put("key", "value".repeat(100)).unwrap();
    db.compact_range::<&str, &str>(None, None);
    assert_eq!(db.get("key").unwrap().unwrap(), "value".repeat(100).as_bytes());
    assert!(std::fs::read_to_string("store/LOG").unwrap().contains("Esker"));
}
"""


def declare(parser):
    pass


def program(name, dependency):
    folder = fresh(FOLDER / name)
    (folder / "src").mkdir()
    (folder / "src/main.rs").write_text(PROGRAM)
    package = f'[package]\nname = "{name}"\nversion = "0.0.0"\nedition = "2021"\n'
    (folder / "Cargo.toml").write_text(f"{package}[workspace]\n[dependencies]\nrocksdb = {dependency}\n")
    return folder


def runs(folder):
    has_run = cargo(folder, "run", "--quiet", "--locked", check=False, env=os.environ | ENVIRONMENT)
    print(f"{folder.name:20} {'runs' if has_run else 'fails'}")
    return has_run


def oldest():
    """Gives each crate that Esker names its least version, as an old lock file would."""
    folder = program("oldest", '"0.24"')
    patch(folder, "0.17")
    listed = subprocess.run(["cargo", "metadata", "--format-version=1"], cwd=folder, check=True, stdout=subprocess.PIPE)
    packages = json.loads(listed.stdout)["packages"]
    own = [package for package in packages if package["manifest_path"].startswith(str(ROOT)) and package["name"].startswith("esker")]
    needs = [need for package in own for need in package["dependencies"] if need["source"] and not need["kind"]]
    least = {need["name"]: re.search(r"[\d.]+", need["req"])[0] for need in needs if not need["name"].startswith("windows")}
    # Others may need a later libc until they are old themselves. jobserver is a part of zstd's build.
    least["jobserver"] = "0.1.32"
    for name in sorted(least.keys() & {package["name"] for package in packages}, key=lambda name: (name == "libc", name)):
        cargo(folder, "update", "--quiet", name, "--precise", least[name])

    # Now the program has these crates as its own, and the real RocksDB. The patch must fit its lock file.
    manifest = (folder / "Cargo.toml").read_text().split("[patch")[0]
    used = {package["name"] for package in locked(folder)} & least.keys()
    (folder / "Cargo.toml").write_text(manifest + "".join(f'{name} = {{ version = "{least[name]}", default-features = false }}\n' for name in used))
    cargo(folder, "metadata", "--quiet", "--format-version=1", stdout=subprocess.DEVNULL)
    is_narrow = patch(folder, "0.17")
    is_kept = {(name, least[name]) for name in used} <= {(package["name"], package["version"]) for package in locked(folder)}
    print(f"{folder.name:20} the patch {'keeps' if is_narrow and is_kept else 'changes'} the versions of {len(used)} crates")
    return runs(folder) and is_narrow and is_kept


def fork():
    """The fork has its sys crate in a folder of its repository, as that of the crate rocksdb does."""
    repository = published("rocksdb", "0.24.0", FOLDER / "repository")
    (repository / "librocksdb-sys/src").mkdir(parents=True)
    (repository / "librocksdb-sys/src/lib.rs").write_text('compile_error!("this is the real RocksDB");')
    own = (ROOT / "src/librocksdb/sys/0.17/Cargo.toml").read_text()
    bare = re.sub(r'(?s)\[lib].*?\n\n|"esker-librocksdb/zstd"|\[dependencies].*', "", own)
    (repository / "librocksdb-sys/Cargo.toml").write_text(bare)
    manifest = (repository / "Cargo.toml").read_text()
    heading = "[dependencies.librocksdb-sys]\n"
    (repository / "Cargo.toml").write_text(manifest.replace(heading, heading + 'path = "librocksdb-sys"\n'))
    for arguments in ["init -q", "add .", "-c user.name=fork -c user.email= commit -q -m fork"]:
        subprocess.run(["git", *arguments.split()], cwd=repository, check=True)
    address = json.dumps(repository.as_uri())
    folder = program("fork", f"{{ git = {address} }}")
    cargo(folder, "generate-lockfile", "--quiet")
    is_narrow = patch(folder, "0.17", source=address)
    return runs(folder) and is_narrow


def main(options):
    return all([oldest(), fork()])
