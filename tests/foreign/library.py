"""Calls the C interface of a real LevelDB or RocksDB. Both name their functions alike."""

import ctypes as c

POINTER, SIZE = c.c_void_p, c.c_size_t


class Library:
    def __init__(self, path):
        self.is_rocksdb = "rocksdb" in path.rsplit("/", 1)[-1]
        self.library = c.CDLL(path)

    def call(self, name, *arguments):
        """Bytes are passed with their length, and a text without. The result is only good if it is a pointer."""
        function = getattr(self.library, ("rocksdb_" if self.is_rocksdb else "leveldb_") + name)
        function.restype = POINTER
        flat = []
        for argument in arguments:
            if isinstance(argument, bytes):
                flat += [argument, SIZE(len(argument))]
            elif isinstance(argument, int):
                flat.append(SIZE(argument))
            else:
                flat.append(argument.encode() if isinstance(argument, str) else argument)
        return POINTER(function(*flat))

    def checked(self, name, *arguments):
        error = c.c_char_p()
        result = self.call(name, *arguments, c.byref(error))
        if error.value:
            raise RuntimeError(f"{name}: {error.value.decode()}")
        return result

    def options(self, text):
        """RocksDB parses the text. For LevelDB it names setters, as in `block_size=512`."""
        options = self.call("options_create")
        self.call("options_set_create_if_missing", options, 1)
        if self.is_rocksdb:
            self.checked("get_options_from_string", options, text, options)
            return options
        for name, value in (part.split("=") for part in text.split(";") if part):
            value = self.call("filterpolicy_create_bloom", int(value)) if name == "filter_policy" else int(value)
            self.call("options_set_" + name, options, value)
        return options


class Store:
    """An open store with all its column families. LevelDB's only one is called `default`."""

    def __init__(self, library, path, text=""):
        self.library, self.options = library, library.options(text)
        self.writing = library.call("writeoptions_create")
        if not library.is_rocksdb:
            self.db, self.families = library.checked("open", self.options, path), {"default": None}
            return
        try:
            count = SIZE()
            listed = c.cast(library.checked("list_column_families", self.options, path, c.byref(count)), c.POINTER(c.c_char_p))
            names = listed[: count.value]
        except RuntimeError:
            names = [b"default"]
        n = len(names)
        handles = (POINTER * n)()
        arrays = (c.c_char_p * n)(*names), (POINTER * n)(*[self.options] * n), handles
        self.db = library.checked("open_column_families", self.options, path, n, *arrays)
        self.families = {name.decode(): POINTER(handle) for name, handle in zip(names, handles)}

    def in_family(self, name, family):
        return (name + "_cf", [self.families[family]]) if self.library.is_rocksdb else (name, [])

    def write(self, operations):
        """Writes a batch of (kind, family, key, value...)."""
        batch = self.library.call("writebatch_create")
        for kind, family, *arguments in operations:
            name, handle = self.in_family("writebatch_" + kind, family)
            self.library.call(name, batch, *handle, *arguments)
        self.library.checked("write", self.db, self.writing, batch)
        self.library.call("writebatch_destroy", batch)

    def compact(self, family, start=None, end=None):
        name, handle = self.in_family("compact_range", family)
        self.library.call(name, self.db, *handle, *([None, 0, None, 0] if start is None else [start, end]))

    def reading(self):
        options = self.library.call("readoptions_create")
        self.library.call("readoptions_set_verify_checksums", options, 1)
        if self.library.is_rocksdb:
            self.library.call("readoptions_set_total_order_seek", options, 1)
        return options

    def pairs(self, family):
        """All pairs. Each is also looked up, which asks the filters."""
        call, length, options, pairs = self.library.call, SIZE(), self.reading(), []
        name, handle = self.in_family("create_iterator", family)
        iterator = call(name, self.db, options, *handle)
        call("iter_seek_to_first", iterator)
        while (call("iter_valid", iterator).value or 0) & 0xFF:
            key, value = (c.string_at(call(part, iterator, c.byref(length)), length.value) for part in ("iter_key", "iter_value"))
            found = self.library.checked(self.in_family("get", family)[0], self.db, options, *handle, key, c.byref(length))
            assert found.value and c.string_at(found, length.value) == value, f"the library's lookup of {key} differs from its scan"
            call("free", found)
            pairs.append((key, value))
            call("iter_next", iterator)
        self.library.checked("iter_get_error", iterator)
        call("iter_destroy", iterator)
        return pairs

    def close(self):
        for handle in filter(None, self.families.values()):
            self.library.call("column_family_handle_destroy", handle)
        self.library.call("close", self.db)
