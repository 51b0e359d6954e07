"""Writes and reads stores with a real library. Each call is a process, because the libraries cannot share one, and some are killed.

    stores.py LIBRARY write DIR OPTIONS SEED [OPERATIONS]   random operations
    stores.py LIBRARY dump DIR OPTIONS                      pickles the pairs of each column family to standard output
    stores.py LIBRARY continue DIR OPTIONS                  writes a key, compacts, opens again, and dumps
    stores.py LIBRARY prepare DIR OPTIONS commit|leave      a transaction in two phases
    stores.py LIBRARY lists DIR OPTIONS                     one key with operands in tables and in the log
    stores.py LIBRARY tables DIR OPTIONS                    three files of SstFileWriter
    stores.py LIBRARY load DIR OPTIONS PAIRS                pairs in random order, also as text to standard output
    stores.py LIBRARY hold DIR OPTIONS                      keeps the store open until standard input ends
"""

import ctypes
import os
import pickle
import random
import signal
import sys

from library import Library, Store

WORDS = b"the a river stone gravel ridge glacier melt sand winding long narrow".split()


def options_of(version, seed):
    """Random options for a library. The version is 1 for LevelDB."""
    r = random.Random(seed)
    if version == 1:
        chosen = dict(compression=r.choice([0, 1, 1]), block_size=r.choice([256, 4096]), block_restart_interval=r.choice([1, 4, 16]))
        chosen |= dict(write_buffer_size=65536) | r.choice([{}, dict(filter_policy=10)])
        return ";".join(f"{name}={value}" for name, value in chosen.items())
    formats = {6: range(0, 6), 7: range(0, 6), 11: range(2, 8)}[version]
    table = dict(format_version=formats[seed // 4 % len(formats)], block_size=r.choice([256, 1024, 4096]), metadata_block_size=256)
    checksums = ["kCRC32c", "kNoChecksum", "kxxHash", "kxxHash64", "kXXH3"][: 4 if version == 6 else 5]
    table["checksum"] = r.choice(checksums) if table["format_version"] > 0 else "kCRC32c"
    table["index_type"] = r.choice(["kBinarySearch", "kHashSearch", "kTwoLevelIndexSearch", "kTwoLevelIndexSearch", "kBinarySearchWithFirstKey"])
    table["block_restart_interval"] = r.choice([1, 4, 16])
    table["index_block_restart_interval"] = 1 if table["index_type"] == "kHashSearch" else r.choice([1, 8])
    table["data_block_index_type"] = r.choice(["kDataBlockBinarySearch", "kDataBlockBinaryAndHash"])
    table["filter_policy"] = r.choice(["bloomfilter:10:false", "bloomfilter:10:true" if version == 6 else "ribbonfilter:10:-1"])
    table["partition_filters"] = int(table["index_type"] == "kTwoLevelIndexSearch" and not table["filter_policy"].endswith("true"))
    codecs = ["kNoCompression", "kSnappyCompression", "kLZ4Compression", "kLZ4HCCompression", "kZSTD", "kZSTD"]
    codecs += {6: [], 7: ["kZlibCompression", "kBZip2Compression"], 11: ["kZlibCompression"]}[version]
    chosen = dict(compression_per_level=":".join(r.choice(codecs) for _ in range(7)))
    chosen["compression_opts"] = r.choice(["-14:3:0:0", "-14:3:0:2048"] + ([] if version == 6 else ["-14:3:0:2048:20000"]))
    chosen |= dict(write_buffer_size=65536, target_file_size_base=16384, max_bytes_for_level_base=65536, max_bytes_for_level_multiplier=3)
    chosen |= r.choice([{}, dict(num_levels=9), dict(compaction_style="kCompactionStyleUniversal"), dict(atomic_flush=1), dict(disable_auto_compactions=1)])
    if table["index_type"] == "kHashSearch" or r.random() < 0.2:
        chosen["prefix_extractor"], table["whole_key_filtering"] = r.choice(["fixed:3", "capped:5"]), r.choice([0, 1])
        if table["index_type"] == "kHashSearch":
            # The hash index takes the prefix of every key. Builds with assertions abort if a key is shorter than a fixed prefix.
            chosen["prefix_extractor"] = "capped:5"
    if version > 6:
        operators = ["uint64add", "{id=StringAppendOperator;delimiter=:}", "stringappend", "max", "put", "bytesxor"]
        chosen |= r.choice([{}, dict(merge_operator=r.choice(operators))])
        chosen |= r.choice([{}, {}, dict(enable_blob_files=1, min_blob_size=100, enable_blob_garbage_collection=1, blob_compression_type=r.choice(codecs))])
        chosen |= r.choice([{}, dict(wal_compression="kZSTD"), dict(recycle_log_file_num=2)])
    if version == 7:
        # Debian's build crashes with recycled logs here, and its lookups differ from its scans if operands lie above blobs.
        chosen.pop("recycle_log_file_num", None)
        chosen.pop("merge_operator" if "enable_blob_files" in chosen else "", None)
    if version == 11:
        # This version's own lookups may differ from its scans if operands of `max` lie above blobs.
        if chosen.get("merge_operator") == "max":
            chosen.pop("enable_blob_files", None)
        table["separate_key_value_in_data_block"] = r.choice([0, 1])
    text = lambda options: ";".join(f"{name}={value}" for name, value in options.items())
    return text(chosen) + ";block_based_table_factory={" + text(table) + "}"


def key_of(number):
    """Keys of all lengths that the filters' hashes treat apart, with bytes above 127."""
    length = [0, 0, 0, 1, 3, 6, 13, 30, 70, 110, 150, 230, 300][number % 13]
    return number.to_bytes(2, "big") + bytes((number * i + 200) % 256 for i in range(length)) if number else b""


def value_of(r):
    return b" ".join(r.choices(WORDS, k=r.choice([0, 1, 3, 10, 40]) if r.random() < 0.998 else 9000))


def ingest(store, r, family, path):
    library = store.library
    writer = library.call("sstfilewriter_create", library.call("envoptions_create"), store.options)
    library.checked("sstfilewriter_open", writer, path)
    first = r.randrange(1, 4000)
    for key in map(key_of, range(first, first + 60)):
        library.checked(*(["sstfilewriter_delete", writer, key] if r.random() < 0.2 else ["sstfilewriter_put", writer, key, value_of(r)]))
    library.checked("sstfilewriter_finish", writer)
    names = (ctypes.c_char_p * 1)(path.encode())
    library.checked("ingest_external_file_cf", store.db, store.families[family], names, 1, library.call("ingestexternalfileoptions_create"))
    # RocksDB 6 caches blocks by inode. If the next table overwrote this file, it could get wrong bounds in the MANIFEST.
    os.remove(path)


def write(library, path, text, seed, operations="3000"):
    r, store, made = random.Random(int(seed)), Store(library, path, text), 0
    kinds = ["put"] * 12 + ["delete"] * 3 + ["merge"] * 4 * ("merge_operator" in text)
    for step in range(int(operations)):
        family, luck, number = r.choice(sorted(store.families)), r.random(), r.randrange(3000)
        if luck < 0.002:
            store.compact(family, key_of(number), key_of(number + 500))
        elif luck < 0.004 and (library.is_rocksdb or int(seed) % 3):
            # Tables keep the versions that a snapshot sees. LevelDB does not close while it has one.
            library.call("create_snapshot", store.db)
        elif luck > 0.03 or not library.is_rocksdb:
            chosen = [(r.choice(kinds), r.choice(sorted(store.families)), key_of(r.randrange(r.choice([20, 3000])))) for _ in range(r.choice([1, 1, 8]))]
            store.write(one if one[0] == "delete" else (*one, r.randbytes(8) if one[0] == "merge" else value_of(r)) for one in chosen)
        elif luck < 0.006 and len(store.families) < 4:
            name, made = f"family #{made}: größer", made + 1
            store.families[name] = library.checked("create_column_family", store.db, store.options, name)
        elif luck < 0.0065 and family != "default":
            library.checked("drop_column_family", store.db, store.families.pop(family))
        elif luck < 0.009 and "format_version=0" not in text:
            ingest(store, r, family, path + ".ingest.sst")
        elif luck < 0.02:
            store.write([("delete_range", family, key_of(number), key_of(number + r.choice([1, 20, 150])))])
        elif hasattr(library.library, "rocksdb_writebatch_singledelete_cf"):
            # A single delete needs a key that was put only once.
            key = b"\xff once %d" % step
            store.write([("put", family, key, b"once")])
            if luck < 0.022:
                library.checked("flush_cf", store.db, library.call("flushoptions_create"), store.families[family])
            store.write([("singledelete", family, key)])
    if int(seed) % 3:
        os.kill(os.getpid(), signal.SIGKILL)
    store.close()


def dump(library, path, text):
    store = Store(library, path, text)
    pickle.dump({family: store.pairs(family) for family in store.families}, sys.stdout.buffer)
    store.close()


def go_on(library, path, text):
    store = Store(library, path, text)
    for family in store.families:
        store.write([("put", family, b"\0", b"first"), ("put", family, b"\xff\xff\xff", b"last")])
        store.compact(family)
    store.close()
    dump(library, path, text)


def prepare(library, path, text, end):
    db = library.checked("transactiondb_open", library.options(text), library.call("transactiondb_options_create"), path)
    transaction = library.call("transaction_begin", db, library.call("writeoptions_create"), library.call("transaction_options_create"), None)
    library.checked("transaction_set_name", transaction, b"payment")
    library.checked("transaction_put", transaction, b"key", b"value")
    library.checked("transaction_prepare", transaction)
    if end == "commit":
        library.checked("transaction_commit", transaction)
    os._exit(0)


def lists(library, path, text):
    store = Store(library, path, text)
    store.write([("put", "default", b"list", b"2"), ("merge", "default", b"list", b"1")])
    library.checked("flush", store.db, library.call("flushoptions_create"))
    store.write([("merge", "default", b"list", b"3")])
    library.checked("flush", store.db, library.call("flushoptions_create"))
    store.write([("merge", "default", b"list", b"4"), ("put", "default", b"plain", b"value")])
    store.close()


def tables(library, path, text):
    first = [("put", b"b", b"new"), ("delete", b"e"), ("delete_range", b"a", b"d")]
    for name, operations in [("a-to-e", first), ("e-to-x", [("put", b"e", b"again"), ("put", b"x", b"")]), ("m", [("merge", b"m", b"+more")])]:
        writer = library.call("sstfilewriter_create", library.call("envoptions_create"), library.options(text))
        library.checked("sstfilewriter_open", writer, f"{path}/{name}.sst")
        for kind, *arguments in operations:
            library.checked("sstfilewriter_" + kind, writer, *arguments)
        library.checked("sstfilewriter_finish", writer)


def load(library, path, text, pairs):
    store, r, pairs = Store(library, path, text), random.Random(1), int(pairs)
    for first in range(0, pairs, 1000):
        # Half of each value can be compressed away, as in db_bench.
        batch = [("put", "default", b"%016d" % (i * 2654435761 % pairs), r.randbytes(25).hex().encode() * 2) for i in range(first, min(pairs, first + 1000))]
        store.write(batch)
        sys.stdout.buffer.write(b"".join(b"%s\t%s\n" % pair[2:] for pair in batch))
    store.close()


def logs(library, path, text):
    """Leaves two logs that are both needed: the flush of one family begins a new log, and the other family keeps the old one."""
    store = Store(library, path, text)
    store.families["other"] = library.checked("create_column_family", store.db, store.options, "other")
    library.call("writeoptions_set_sync", store.writing, 1)
    store.write([("put", "default", b"flushed", b""), ("put", "other", b"first", b"")])
    library.checked("flush", store.db, library.call("flushoptions_create"))
    store.write([("put", "other", b"second", b"")])
    os._exit(0)


def long_key(library, path, text):
    store = Store(library, path, text)
    store.write([("put", "default", b"%03d" % i * (30000 if i == 69 else 1), os.urandom(1 << 20)) for i in range(71)])
    library.checked("flush", store.db, library.call("flushoptions_create"))
    store.close()


def hold(library, path, text):
    Store(library, path, text)
    print("open", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    tasks = {"write": write, "dump": dump, "continue": go_on, "prepare": prepare, "lists": lists, "tables": tables, "load": load, "hold": hold}
    tasks |= {"logs": logs, "long key": long_key}
    tasks[sys.argv[2]](Library(sys.argv[1]), *sys.argv[3:])
